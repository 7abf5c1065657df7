//! Escapes characters that could control a terminal or reorder the text on it.

/// Escapes `text` onto a single line, using sequences such as `\n` and `\u{1b}`.
#[must_use]
pub fn escape_line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escaping(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Returns true for C0, DEL, C1, the line and paragraph separators, bidirectional controls, and the
/// zero-width spaces that make different names look the same.
#[must_use]
pub fn needs_escaping(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200b}' | '\u{2060}' | '\u{feff}')
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Drops the middle of a message that quotes excessively long input, keeping the cause at its start
/// and the remedy at its end.
#[must_use]
pub fn elide(message: &str) -> String {
    const KEPT_AT_EACH_END: usize = 500;
    let offsets = || message.char_indices().map(|(offset, _)| offset);
    match (
        offsets().nth(KEPT_AT_EACH_END),
        offsets().nth_back(KEPT_AT_EACH_END),
    ) {
        (Some(start), Some(end)) if start < end => {
            format!("{}…{}", &message[..start], &message[end..])
        }
        _ => message.to_owned(),
    }
}

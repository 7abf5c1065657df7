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

/// Returns true for C0, DEL, C1, the line and paragraph separators, and bidirectional controls.
#[must_use]
pub fn needs_escaping(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

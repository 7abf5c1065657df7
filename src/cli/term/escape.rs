//! Escapes characters that could control the terminal or reorder the text on it.
//!
//! `client` escapes every management port response, so commands only see safe strings unless they
//! ask for JSON. JSON is escaped at print time instead, in a way that preserves its values.

use std::mem;
use std::path::Path;

use serde_json::Value;

use super::terminal::clip;
use phalanx_common::{escape_line, needs_escaping, shell_quote};

/// Escapes each line of `text` and joins them with `separator`.
pub(crate) fn lines(text: &str, separator: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(escape_line).collect();
    lines.join(separator)
}

/// Escapes a path onto one line. Bytes that aren't UTF-8 become U+FFFD.
pub(crate) fn path(path: &Path) -> String {
    escape_line(&path.to_string_lossy())
}

/// Quotes a path for a suggested command, making sure that it can't be mistaken for a flag.
pub(crate) fn argument(path: &Path) -> String {
    if path.as_os_str().as_encoded_bytes().starts_with(b"-") {
        shell_quote(Path::new(".").join(path))
    } else {
        shell_quote(path)
    }
}

/// Escapes `text` onto one line of at most `width` characters.
pub(crate) fn clipped(text: &str, width: usize) -> String {
    // Clip first too, to avoid escaping a long text only to discard most of it.
    clip(&escape_line(&clip(text, width)), width)
}

/// Applies [`escape_line`] to all strings and keys in `value`.
pub(crate) fn strings(value: &mut Value) {
    match value {
        Value::String(text) => *text = escape_line(text),
        Value::Array(elements) => elements.iter_mut().for_each(strings),
        Value::Object(entries) => {
            for (key, mut value) in mem::take(entries) {
                strings(&mut value);
                entries.insert(escape_line(&key), value);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Escapes control characters in serialized JSON without changing its value.
///
/// `serde_json` already escapes characters below U+0020 in strings, so any of these that remain in
/// the output are formatting whitespace. All other control characters can only occur inside
/// strings.
pub(crate) fn json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        if character >= ' ' && needs_escaping(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MALICIOUS: &str = "é\n\r\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2066}\u{200b}\u{feff}";
    const ESCAPED: &str = r"é\n\r\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2066}\u{200b}\u{feff}";

    #[test]
    fn control_characters_in_nested_json_are_escaped() {
        let mut value = json!({ MALICIOUS: [1, { "a": MALICIOUS }] });
        strings(&mut value);
        assert_eq!(value, json!({ ESCAPED: [1, { "a": ESCAPED }] }));
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let value = json!({ MALICIOUS: [MALICIOUS, "\\\u{9b}"] });
        let text = json(&serde_json::to_string_pretty(&value).unwrap());
        assert!(
            !text.replace('\n', "").contains(needs_escaping),
            "unescaped: {text:?}"
        );
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }
}

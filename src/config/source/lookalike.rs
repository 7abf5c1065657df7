//! Explains why text that resembles YAML wasn't understood.
//!
//! YAML reads most lookalikes as one long key or value, so the resulting error misses the cause.

pub(super) const SPECIAL_SPACE: &str = "found a no-break or other special space, as pasted from a \
    web page; replace them all with ordinary spaces";
const ASSIGNMENT: &str = "this looks like a .properties or .env file; write `name: value`, or \
    export the lines as environment variables";
const NUL: &str = "found a NUL character, as in UTF-16 that lacks a byte order mark or was appended \
    to UTF-8; convert each part of the file to UTF-8";

/// Appends the likely cause to an error `message` about `text`, if there is one.
#[must_use]
pub fn explain(text: &str, message: String) -> String {
    let mut lines = (1..).zip(text.lines());
    match lines.find_map(|(number, line)| Some((number, cause(line)?))) {
        Some((number, cause)) => format!("{message}. On line {number}, {cause}"),
        None => message,
    }
}

/// Returns the likely reason why `line` isn't a `key: value` pair.
pub(super) fn cause(line: &str) -> Option<&'static str> {
    let is_name =
        |name: &str| name.starts_with(|c: char| c.is_ascii_alphabetic()) && !name.contains(':');
    let mut parts = line.trim_ascii_start().split([':', '-']);
    if line.contains('\0') {
        Some(NUL)
    } else if line.trim_ascii_start().starts_with('#') {
        None
    } else if parts.any(|part| part.starts_with(is_special_space)) {
        Some(SPECIAL_SPACE)
    } else if line.split_once('=').is_some_and(|(name, _)| is_name(name)) {
        Some(ASSIGNMENT)
    } else {
        None
    }
}

/// Returns whether `c` looks like a space, although YAML treats it as text.
pub(super) fn is_special_space(c: char) -> bool {
    !c.is_ascii() && (c.is_whitespace() || c == '\u{200b}')
}

//! Converts between a key's different spellings.

/// Reduces a name to its lower-case letters and digits, so that a path and all of its variable
/// spellings compare equal.
pub(crate) fn normalize(name: &str) -> String {
    name.chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|c| c.to_ascii_lowercase())
        .collect()
}

/// Converts a dotted path to its environment variable, without splitting camel-case words.
#[must_use]
pub fn variable(path: &str) -> String {
    path.replace('-', "").replace('.', "_").to_ascii_uppercase()
}

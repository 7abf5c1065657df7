//! Converts between the spellings of a key.

/// Normalizes a name to its letters and digits, in lower case. The result is equal for a path and
/// each spelling of its variable.
pub(crate) fn normalize(name: &str) -> String {
    name.chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|c| c.to_ascii_lowercase())
        .collect()
}

/// Returns the variable of a path, without extra underscores.
#[must_use]
pub fn variable(path: &str) -> String {
    path.replace('-', "").replace('.', "_").to_ascii_uppercase()
}

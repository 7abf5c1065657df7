//! Lets code refer to settings by names that are checked against the table at compile time.

use super::table::GROUPS;

/// The end of a key's path, such as `.security.enabled`. Brokers and gateways keep the same setting
/// under different prefixes, so a suffix identifies it for both. Create one with [`suffix!`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySuffix(&'static str);

/// Returns a [`KeySuffix`], or fails to compile if no key ends with the given string.
macro_rules! suffix {
    ($suffix:literal) => {{
        // Unlike an inline `const` block, an item is also evaluated by `cargo check`.
        const SUFFIX: $crate::schema::KeySuffix = $crate::schema::KeySuffix::new($suffix);
        SUFFIX
    }};
}
pub(crate) use suffix;

impl KeySuffix {
    /// Panics if no key ends with `suffix`, so it should only be called through [`suffix!`].
    pub(crate) const fn new(suffix: &'static str) -> Self {
        // Iterators aren't available in const functions.
        let mut groups = GROUPS.as_slice();
        while let [group, rest @ ..] = groups {
            groups = rest;
            let mut tables = group.rows;
            while let [table, rest @ ..] = tables {
                tables = rest;
                let mut rows = *table;
                while let [row, rest @ ..] = rows {
                    rows = rest;
                    if path_ends_with(&[group.prefix, ".", row.name], suffix) {
                        return Self(suffix);
                    }
                }
            }
        }
        panic!("no setting ends with this suffix");
    }

    pub(crate) fn matches(self, path: &str) -> bool {
        path.ends_with(self.0)
    }
}

/// Returns whether the concatenation of `parts` ends with `suffix`.
const fn path_ends_with(mut parts: &[&str], suffix: &str) -> bool {
    let mut suffix = suffix.as_bytes();
    while let [earlier @ .., part] = parts {
        parts = earlier;
        let mut part = part.as_bytes();
        while let ([part_rest @ .., actual], [suffix_rest @ .., expected]) = (part, suffix) {
            if *actual != *expected {
                return false;
            }
            part = part_rest;
            suffix = suffix_rest;
        }
    }
    suffix.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "no setting ends with this suffix")]
    fn misspelled_suffix_is_rejected() {
        KeySuffix::new(".securty.enabled");
    }
}

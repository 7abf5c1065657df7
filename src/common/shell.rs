//! Quotes the arguments of suggested commands.

use std::ffi::OsStr;

use crate::needs_escaping;

/// Quotes `word` so that a POSIX shell reads it back as one unchanged argument.
///
/// The result is also safe to print, because control characters and bytes that aren't UTF-8 are
/// written as `$'…'` escapes.
#[must_use]
pub fn shell_quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    match word.to_str() {
        Some(text) if is_plain(text) => text.to_owned(),
        Some(text) if !text.contains(needs_escaping) => {
            format!("'{}'", text.replace('\'', r"'\''"))
        }
        _ => format!("$'{}'", word.as_encoded_bytes().escape_ascii()),
    }
}

fn is_plain(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "+,-./:@_".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_special_words_are_quoted() {
        assert_eq!(shell_quote("certs/node-1.pem"), "certs/node-1.pem");
        assert_eq!(shell_quote(""), "''");
        assert_eq!(shell_quote("Zoë's key"), r"'Zoë'\''s key'");
        assert_eq!(shell_quote("a\n\u{1b}b"), r"$'a\n\x1bb'");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn bash_reads_back_any_word() {
        use std::os::unix::ffi::OsStrExt;

        use phalanx_test_support::isolated_command;
        use proptest::prelude::*;
        use proptest::strategy::ValueTree;
        use proptest::test_runner::TestRunner;

        let word = prop_oneof![
            "[ -~]{0,12}".prop_map(String::into_bytes),
            "[^\0]{0,12}".prop_map(String::into_bytes),
            proptest::collection::vec(1..=u8::MAX, 0..12),
        ];
        let mut runner = TestRunner::deterministic();
        let mut script = String::from(r"printf '%s\0'");
        let mut expected = Vec::new();
        for _ in 0..500 {
            let word = word.new_tree(&mut runner).unwrap().current();
            let quoted = shell_quote(OsStr::from_bytes(&word));
            assert!(!quoted.contains(needs_escaping), "unescaped: {quoted:?}");
            script = script + " " + &quoted;
            expected.extend(word);
            expected.push(0);
        }
        let output = isolated_command("bash")
            .args(["-c", &script])
            .output()
            .unwrap();
        assert_eq!(output.stdout, expected);
    }
}

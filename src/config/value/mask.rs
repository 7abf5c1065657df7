//! Keeps a token out of messages when it was pasted into the wrong place.

use std::path::{self, Path, PathBuf};

use super::MASK;

/// The length from which a token isn't weak. Anything shorter can't be told from a word.
const RANDOM_LEN_MIN: usize = 16;
/// How often random text must switch between digits, lower case and upper case. Names rarely do.
const SWITCHES_MIN: usize = 4;

/// Masks whatever could be a token in `message`: the part of an address before its `@`, the value of
/// `token=`, and any word that looks random.
#[must_use]
pub fn mask_tokens(message: &str) -> String {
    let mut masked = String::with_capacity(message.len());
    for piece in message.split_inclusive(|c| !is_token_char(c)) {
        let word = piece.trim_end_matches(|c| !is_token_char(c));
        let end = &piece[word.len()..];
        // Keep the slashes of `tls://`.
        let token = word.strip_prefix("//").unwrap_or(word);
        let is_secret = (end == "@" && token.len() > 1)
            || token.to_ascii_lowercase().contains("token=")
            || token.split('.').any(is_random);
        if is_secret {
            masked.extend([&word[..word.len() - token.len()], MASK, end]);
        } else {
            masked.push_str(piece);
        }
    }
    masked
}

/// Returns a file's absolute path for a message, or a mask if the path seems to be a pasted token.
pub(crate) fn masked_path(file: &Path) -> PathBuf {
    if is_pasted_token(&file.to_string_lossy()) {
        return MASK.into();
    }
    path::absolute(file).unwrap_or_else(|_| file.to_owned())
}

/// Returns whether a path that names no file seems to be a token, or an address with one.
#[must_use]
pub fn is_pasted_token(path: &str) -> bool {
    // Base64 can start with a slash too, but paths rarely end in `=`.
    let is_anchored = path.starts_with(['/', '.', '~']) && !path.ends_with('=');
    let is_address = path.split_once('@').is_some_and(|(before, host)| {
        host.contains(':') || before.split([',', ':']).any(is_random)
    });
    let has_token = is_address || path.contains("?token=") || (is_random(path) && !is_anchored);
    has_token && !Path::new(path).exists()
}

/// Returns whether `text` looks like random bytes encoded as hex or base64.
pub(crate) fn is_random(text: &str) -> bool {
    let is_switch = |[a, b]: &&[u8; 2]| {
        (a.is_ascii_digit() && b.is_ascii_alphabetic())
            || (a.is_ascii_alphabetic() && b.is_ascii_digit())
            || (a.is_ascii_lowercase() && b.is_ascii_uppercase())
    };
    text.len() >= RANDOM_LEN_MIN
        && text.chars().all(|c| is_token_char(c) && c != '.')
        && text.as_bytes().array_windows().filter(is_switch).count() >= SWITCHES_MIN
}

/// Returns whether `c` can be part of a token, which may be percent-encoded.
fn is_token_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-._~+/=%".contains(c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_possible_tokens_are_masked() {
        for (message, expected) in [
            ("'tls://hush-hush@a:1' is bad", "'tls://******@a:1' is bad"),
            ("a:1?token=hush-hush", "a:1?******"),
            ("use 8d6bff1b2c0e4a7f93:26502", "use ******:26502"),
        ] {
            assert_eq!(mask_tokens(message), expected);
        }
        for message in [
            "cannot resolve camunda-platform-zeebe-0.ip-10-0-0-1.eu-west-1.internal",
            "set management.server.ssl.certificatePrivateKeyPassword",
            "invalid character '@' in the part before @",
        ] {
            assert_eq!(mask_tokens(message), message);
        }
    }
}

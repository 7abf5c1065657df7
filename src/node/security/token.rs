//! Loads and checks the join and management tokens, taking care never to print them.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::runtime::traits::{NodeRuntime, ThreadError};
use phalanx_common::{decode_text, read_limited};
use phalanx_protocol::crypto::{TOKEN_LEN_MAX, Token};
use phalanx_trust::Secret;

/// The maximum size of a token file in bytes, enough for two tokens and some comments.
const FILE_LEN_MAX: usize = 4 * TOKEN_LEN_MAX;
/// Tokens shorter than this many bytes are considered weak.
const STRONG_LEN: usize = 16;
/// Tokens with fewer distinct characters than this are considered weak.
const STRONG_CHARACTERS: usize = 8;
/// A token containing any of these is probably a placeholder, and is considered weak.
const WEAK_WORDS: [&str; 10] = [
    "12345678",
    "change",
    "default",
    "example",
    "password",
    "placeholder",
    "replace",
    "sample",
    "secret",
    "token",
];

/// Where a join token or management token comes from.
///
/// A token consists of 8 to 1,024 ASCII letters, digits and `-._~+/=`, the characters of a bearer
/// token (RFC 6750, section 2.1). You can generate one with `openssl rand -hex 32`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenSource {
    /// A file of up to 4 KiB containing the token. Blank lines and lines starting with `#` are
    /// ignored.
    ///
    /// While rotating the token, you can put a second token on the next line. Both tokens are then
    /// accepted.
    File(PathBuf),
    /// The token itself.
    Inline(Secret),
}

/// Error returned when a token can't be loaded. It never includes the token itself.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TokenLoadError {
    /// The token file couldn't be read.
    #[error("cannot read token file {}", file.display())]
    #[non_exhaustive]
    Read {
        /// The path to the file.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The token is invalid.
    #[error("invalid token")]
    #[non_exhaustive]
    Unusable {
        /// The file it was read from, if any.
        file: Option<PathBuf>,
        /// What is wrong with the token.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The process is at its thread limit, so the token file couldn't be read.
    #[error(transparent)]
    Thread(#[from] ThreadError),
    /// A reloaded token is only the beginning of an earlier one, which would be easier to guess.
    #[error("the token file was cut off in the middle of a token")]
    Truncated,
    /// A reload would have introduced a weak token on a node that only has strong ones.
    #[error("the new token is easy to guess: {reason}")]
    #[non_exhaustive]
    Weak {
        /// What makes the token weak.
        reason: &'static str,
    },
}

impl TokenLoadError {
    /// Suggests how to fix the problem.
    #[must_use]
    pub const fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Read { .. } => {
                "check that the file exists and that this process can read it. Relative paths are \
                 resolved against the working directory"
            }
            Self::Unusable { file: Some(_), .. } => {
                "save the file as UTF-8 (UTF-16 needs a byte order mark), or generate a token with \
                 `openssl rand -hex 32`"
            }
            Self::Unusable { .. } | Self::Weak { .. } => "generate one with `openssl rand -hex 32`",
            Self::Thread(error) => return error.remedy(),
            Self::Truncated => "restore the whole token, or generate a different one",
        })
    }
}

phalanx_common::debug_as_text! { TokenLoadError, remedy; }

impl TokenSource {
    /// Reads the token, adding to `warnings` if it is easy to guess.
    #[doc(hidden)]
    pub async fn load(
        &self,
        runtime: &dyn NodeRuntime,
        name: &str,
        warnings: &mut Vec<String>,
    ) -> Result<Token, TokenLoadError> {
        let token = match self.clone() {
            Self::Inline(_) => self.read()?,
            file => runtime.unblock(move || file.read()).await??,
        };
        if let Some(weakness) = token.expose().find_map(weakness) {
            warnings.push(format!(
                "{name} is easy to guess: {weakness}; generate one with `openssl rand -hex 32`"
            ));
        }
        Ok(token)
    }

    /// Reads the token, blocking if it is in a file.
    #[doc(hidden)]
    pub fn read(&self) -> Result<Token, TokenLoadError> {
        let (text, file) = match self {
            Self::Inline(secret) => (Zeroizing::new(secret.expose().to_owned()), None),
            Self::File(file) => (read(file)?, Some(file.clone())),
        };
        Token::new(&text).map_err(|error| TokenLoadError::Unusable {
            file,
            source: error.into(),
        })
    }

    /// Returns a function that rereads the token file and passes any new token to `apply`, or
    /// `None` for inline tokens and pipes, which can only be read once.
    ///
    /// If the file is invalid, is truncated or would weaken a strong token, the previous token stays
    /// in effect.
    #[doc(hidden)]
    pub fn reloader(
        self,
        mut current: Token,
        apply: impl Fn(Token),
    ) -> Option<impl FnMut() -> Result<bool, TokenLoadError>> {
        // The file may briefly be missing while it is being replaced.
        let can_change = matches!(&self, Self::File(file) if file.is_file() || !file.exists());
        let mut accepted = vec![current.clone()];
        can_change.then_some(move || {
            let token = check_complete(self.read()?, &accepted)?;
            if token == current {
                return Ok(false);
            }
            check_not_weakened(&token, &current)?;
            if !accepted.contains(&token) {
                accepted.push(token.clone());
            }
            current = token.clone();
            apply(token);
            Ok(true)
        })
    }
}

/// Rejects a token with a new secret that is a prefix of an `accepted` one.
///
/// The current token isn't enough to compare with, because a file may lose its second line first
/// and then get half of that line back.
fn check_complete(token: Token, accepted: &[Token]) -> Result<Token, TokenLoadError> {
    let known = || accepted.iter().flat_map(Token::expose);
    let is_truncated = |secret: &[u8]| {
        known().all(|known| known != secret) && known().any(|known| known.starts_with(secret))
    };
    if token.expose().any(is_truncated) {
        return Err(TokenLoadError::Truncated);
    }
    Ok(token)
}

/// Rejects a weak secret, such as a template's `undefined`, unless the `current` token has one too.
/// That exception lets a cluster rotate away from a weak token.
fn check_not_weakened(token: &Token, current: &Token) -> Result<(), TokenLoadError> {
    let is_strong = current.expose().all(|secret| weakness(secret).is_none());
    match token.expose().find_map(weakness) {
        Some(reason) if is_strong => Err(TokenLoadError::Weak { reason }),
        _ => Ok(()),
    }
}

fn read(path: &Path) -> Result<Zeroizing<String>, TokenLoadError> {
    let file = path.to_owned();
    match File::open(path).and_then(|open| read_limited(&open, FILE_LEN_MAX as u64)) {
        Ok(bytes) => Ok(decode_text(&bytes)),
        Err(source) if source.kind() == io::ErrorKind::FileTooLarge => {
            Err(TokenLoadError::Unusable {
                file: Some(file),
                source: source.into(),
            })
        }
        Err(source) => Err(TokenLoadError::Read { file, source }),
    }
}

/// Explains why a token is easy to guess, if it is.
fn weakness(token: &[u8]) -> Option<&'static str> {
    let token = std::str::from_utf8(token).expect("tokens are read from UTF-8 text");
    let lower = Zeroizing::new(token.to_lowercase());
    if WEAK_WORDS.iter().any(|word| lower.contains(word)) {
        Some("it contains a common placeholder word")
    } else if token.len() < STRONG_LEN {
        Some("it is shorter than 16 characters")
    } else if BTreeSet::from_iter(token.chars()).len() < STRONG_CHARACTERS {
        Some("it has fewer than 8 distinct characters")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn weak_tokens_are_detected() {
        for (token, is_weak) in [
            ("8d6bff1b2c0e4a7f93", false),
            ("short-one-1", true),
            ("change-me-before-use", true),
            ("MySecretWhichIsLong", true),
            ("abababababababababab", true),
            ("correct-horse-battery-staple", false),
            ("zeebe-kf2apQQWuAatBrMTnE4v", false),
            ("9f3c7be1d04a5123456fa0c3d81e5b4451c07ae9", false),
            ("phalanx-3f0c9b1e-cafe-4d27-9a41-7be05c86d2f3", false),
            ("phalanx-token-3f0c9b1e-cafe-4d27-9a41-7be05c86d2f3", true),
            ("abcdefghabcdefgh", false),
            ("abcdefghabcdefg", true),
            ("abcdefgabcdefgab", true),
            ("REPLACE_ME_WITH_YOUR_SECRET_TOKEN_VALUE", true),
            ("Replace32ByteSecretBeforeDeploying", true),
            ("thisisaverylongsecretkeyfortesting", true),
            ("/run/credentials/phalanx-broker.service/join-token", true),
            (&"0123456789abcdef".repeat(4), true),
        ] {
            assert_eq!(weakness(token.as_bytes()).is_some(), is_weak, "{token}");
        }
    }

    #[test]
    fn docs_list_each_weak_word() {
        let page = phalanx_test_support::read_file("docs/howto/restrict-access.md");
        let (_, rest) = page.split_once("A token is *weak*").unwrap();
        let (rule, _) = rest.split_once('.').unwrap();
        assert_eq!(
            Vec::from_iter(rule.split('`').skip(1).step_by(2)),
            WEAK_WORDS
        );
    }

    #[test]
    fn token_is_first_line_of_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "8d6bff1b2c0e4a7f93\r\n# a note\n").unwrap();
        let token = TokenSource::File(file).read().unwrap();
        assert_eq!(token, Token::new("8d6bff1b2c0e4a7f93").unwrap());
    }

    #[test]
    fn token_file_may_use_any_encoding_and_line_ending() {
        let text = "\u{feff}# Zoë 改为“是”\r\n8d6bff1b2c0e4a7f93\r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [
            text.as_bytes().to_vec(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            b"# Zo\xeb\r\n8d6bff1b2c0e4a7f93".to_vec(),
            text.replace('\n', "").into_bytes(),
        ] {
            std::fs::write(&file, bytes).unwrap();
            let token = TokenSource::File(file.path().to_owned()).read().unwrap();
            assert_eq!(token, Token::new("8d6bff1b2c0e4a7f93").unwrap());
        }
    }

    #[test]
    fn token_appended_in_another_encoding_is_refused() {
        let utf8 = b"8d6bff1b2c0e4a7f93\r\n".to_vec();
        let units = "\u{feff}51c07ae9d3b8f2640a\r\n".encode_utf16();
        let utf16: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        for parts in [[&utf8[..], &utf16[2..]], [&utf16, &utf8]] {
            std::fs::write(&file, parts.concat()).unwrap();
            let error = TokenSource::File(file.path().to_owned()).read();
            assert!(error.unwrap_err().remedy().unwrap().contains("UTF-8"));
        }
    }

    #[test]
    fn oversized_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        let source = TokenSource::File(file.clone());
        let token = "\n8d6bff1b2c0e4a7f93";
        let text = "#".repeat(FILE_LEN_MAX - token.len()) + token;
        std::fs::write(&file, &text).unwrap();
        assert_eq!(source.read().unwrap(), Token::new(token).unwrap());

        // Stopping at the limit would leave a valid but shorter token.
        std::fs::write(&file, format!("#{text}")).unwrap();
        let error = source.read().unwrap_err();
        assert!(format!("{error:?}").contains("larger than"), "{error:?}");
    }

    #[test]
    fn reloader_survives_missing_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        let old = Token::new("8d6bff1b2c0e4a7f93").unwrap();
        let source = TokenSource::File(file.clone());
        let mut reload = source.reloader(old, drop).unwrap();
        assert!(reload().is_err());
        std::fs::write(file, "51c07ae9d3b8f2640a").unwrap();
        assert!(reload().unwrap());
        assert!(!reload().unwrap());
    }

    #[test]
    fn reload_never_weakens_strong_token() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        let weak = Token::new("changeme").unwrap();
        let source = TokenSource::File(file.clone());
        let mut reload = source.reloader(weak, drop).unwrap();
        for (text, is_accepted) in [
            ("changeme\n8d6bff1b2c0e4a7f93", true),
            ("8d6bff1b2c0e4a7f93\nchangeme", true),
            ("8d6bff1b2c0e4a7f93", true),
            ("undefined", false),
            ("8d6bff1b2c0e4a7f93\nundefined", false),
            ("changeme", false),
            ("51c07ae9d3b8f2640a", true),
            ("zeebe_9f3c7be1d04a58e26b7fa0c3d81e5b44", true),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(reload().is_ok(), is_accepted, "{text:?}");
        }
    }

    #[test]
    fn binary_file_is_reported_as_invalid_token() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, b"Salted__\xff\xfe").unwrap();
        let error = TokenSource::File(file).read().unwrap_err();
        assert!(format!("{error:?}").contains("encrypted"), "{error:?}");
    }

    #[test]
    fn only_new_prefixes_count_as_truncated() {
        let token = |text| Token::new(text).unwrap();
        let accepted = [token("8d6bff1b2c\n8d6bff1b2c0e4a"), token("51c07ae9d3")];
        for (text, is_complete) in [
            ("8d6bff1b2c", true),
            ("51c07ae9d3b8", true),
            ("3f97a4e0", true),
            ("51c07ae9d", false),
            ("51c07ae9d3\n8d6bff1b2c0e", false),
        ] {
            let result = check_complete(token(text), &accepted);
            assert_eq!(result.is_ok(), is_complete, "{text:?}");
        }
    }

    #[test]
    fn token_error_does_not_leak_token() {
        let error = TokenSource::Inline("seven77".into()).read().unwrap_err();
        let text = format!("{error:?} {error}");
        assert!(!text.contains("seven77"), "secret leaked: {text}");
        let dir = tempfile::tempdir().unwrap();
        let missing = TokenSource::File(dir.path().join("none")).read();
        assert_matches!(missing, Err(TokenLoadError::Read { .. }));
    }
}

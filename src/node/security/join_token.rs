//! The configured join token. This module reads and checks it, and never prints it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use zeroize::Zeroizing;

use phalanx_protocol::crypto::{JoinToken, TOKEN_LEN_MAX, TokenError};
use phalanx_time::ErrorChain;
use phalanx_trust::Secret;

/// The maximum number of bytes that are read from a file. This is enough for two tokens and some
/// comments.
const FILE_LEN_MAX: usize = 4 * TOKEN_LEN_MAX;
/// The shortest token that causes no warning, in bytes.
const STRONG_LEN: usize = 16;
/// The minimum number of different characters in a token that causes no warning.
const STRONG_CHARACTERS: usize = 8;
/// Words from examples and manuals, and other common words. A token with one of them is weak.
const WEAK_WORDS: [&str; 12] = [
    "0123456",
    "123456",
    "changeme",
    "change-me",
    "default",
    "example",
    "password",
    "phalanx",
    "sample",
    "secret",
    "token",
    "zeebe",
];

/// The source of the join token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinTokenSource {
    /// The token is the first line of this file. A second line has another token, which is accepted
    /// too while the token changes.
    File(PathBuf),
    /// The token itself.
    Inline(Secret),
}

/// The reason why the join token cannot be used. The error does not have the token.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TokenLoadError {
    /// The file cannot be read.
    #[error("cannot read token file {}", file.display())]
    #[non_exhaustive]
    Read {
        /// The path of the file.
        file: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The text is not a valid token.
    #[error("invalid token")]
    #[non_exhaustive]
    Unusable {
        /// The file, if the token comes from one.
        file: Option<PathBuf>,
        /// The problem with the text.
        #[doc(hidden)]
        source: TokenError,
    },
}

phalanx_time::debug_as_text! { TokenLoadError; }

impl JoinTokenSource {
    /// Reads the token, and logs a warning if it is easy to guess.
    #[doc(hidden)]
    pub fn load(&self, name: &str) -> Result<JoinToken, TokenLoadError> {
        let token = self.read()?;
        if let Some(weakness) = token.expose().find_map(weakness) {
            tracing::warn!(
                "{name} is easy to guess: {weakness}; generate one with `openssl rand -hex 32`"
            );
        }
        Ok(token)
    }

    fn read(&self) -> Result<JoinToken, TokenLoadError> {
        let (text, file) = match self {
            Self::Inline(secret) => (Zeroizing::new(secret.expose().to_owned()), None),
            Self::File(file) => (read(file)?, Some(file.clone())),
        };
        JoinToken::new(&text).map_err(|source| TokenLoadError::Unusable { file, source })
    }

    /// Reads the file again at intervals, and on each signal of `signal`. Passes on each new token.
    /// If the file has no valid token, the old one stays. A pipe is not read again, because it has
    /// its content only once.
    #[doc(hidden)]
    pub async fn watch(
        self,
        name: &'static str,
        current: JoinToken,
        interval: Duration,
        signal: Arc<Notify>,
        apply: impl Fn(JoinToken),
    ) {
        let mut last = Ok(current);
        // A file that is being replaced may be missing for a moment.
        let can_change = matches!(&self, Self::File(file) if file.is_file() || !file.exists());
        if !can_change {
            return;
        }
        loop {
            // Both the interval and the signal are reasons to read the file.
            let _ = timeout(interval, signal.notified()).await;
            let source = self.clone();
            let Ok(read) = spawn_blocking(move || source.read()).await else {
                return;
            };
            let read = read.map_err(|error| ErrorChain(&error).to_string());
            if read == last {
                continue;
            }
            match &read {
                Ok(token) => {
                    apply(token.clone());
                    tracing::info!("reloaded {name}");
                }
                Err(error) => {
                    tracing::error!(error, "failed to reload {name}; keeping the current value")
                }
            }
            last = read;
        }
    }
}

fn read(file: &PathBuf) -> Result<Zeroizing<String>, TokenLoadError> {
    let failed = |source| TokenLoadError::Read {
        file: file.clone(),
        source,
    };
    // The path may lead to something without an end. The buffer never grows, because that would
    // leave a copy of the token in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(FILE_LEN_MAX + 1));
    let mut start = File::open(file).map_err(failed)?.take(FILE_LEN_MAX as u64);
    let len = start.read_to_end(&mut bytes).map_err(failed)?;
    let text = match std::str::from_utf8(&bytes) {
        // The limit has cut a character in two.
        Err(error) if len == FILE_LEN_MAX && error.error_len().is_none() => {
            std::str::from_utf8(&bytes[..error.valid_up_to()])
        }
        text => text,
    };
    let text = text.map_err(|error| failed(io::Error::new(io::ErrorKind::InvalidData, error)))?;
    Ok(Zeroizing::new(text.to_owned()))
}

/// Returns why a token is easy to guess, or `None`.
fn weakness(token: &[u8]) -> Option<&'static str> {
    let token = std::str::from_utf8(token).expect("tokens are read from UTF-8 text");
    let lower = Zeroizing::new(token.to_lowercase());
    let characters: BTreeSet<char> = token.chars().collect();
    if WEAK_WORDS.iter().any(|word| lower.contains(word)) {
        Some("it contains a common placeholder word")
    } else if token.len() < STRONG_LEN {
        Some("it is shorter than 16 characters")
    } else if characters.len() < STRONG_CHARACTERS {
        Some("it has fewer than 8 distinct characters")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_tokens_are_detected() {
        for (token, is_weak) in [
            ("8d6bff1b2c0e4a7f93", false),
            ("short-one-1", true),
            ("change-me-before-use", true),
            ("MySecretWhichIsLong", true),
            ("abababababababababab", true),
            ("correct horse battery staple", false),
        ] {
            assert_eq!(weakness(token.as_bytes()).is_some(), is_weak, "{token}");
        }
    }

    #[test]
    fn token_is_first_line_of_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "8d6bff1b2c0e4a7f93\r\n# a note\n").unwrap();
        let token = JoinTokenSource::File(file).read().unwrap();
        assert_eq!(token, JoinToken::new("8d6bff1b2c0e4a7f93").unwrap());
    }

    #[tokio::test]
    async fn token_watch_survives_missing_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        let [old, new] = ["8d6bff1b2c0e4a7f93", "51c07ae9d3b8f2640a"];
        let (sender, mut tokens) = tokio::sync::mpsc::unbounded_channel();
        let watch = JoinTokenSource::File(file.clone()).watch(
            "the token",
            JoinToken::new(old).unwrap(),
            Duration::from_millis(1),
            Arc::default(),
            move |token| sender.send(token).unwrap(),
        );
        let replace = async {
            let next = dir.path().join("next");
            std::fs::write(&next, new).unwrap();
            std::fs::rename(&next, &file).unwrap();
            tokens.recv().await
        };
        tokio::select! {
            biased;
            () = watch => panic!("the watch has ended"),
            token = replace => assert_eq!(token, Some(JoinToken::new(new).unwrap())),
        }
    }

    #[test]
    fn token_error_does_not_leak_token() {
        let error = JoinTokenSource::Inline("seven77".into())
            .read()
            .unwrap_err();
        let text = format!("{error:?} {error}");
        assert!(!text.contains("seven77"), "{text}");
        let dir = tempfile::tempdir().unwrap();
        let missing = JoinTokenSource::File(dir.path().join("none")).read();
        assert!(matches!(missing, Err(TokenLoadError::Read { .. })));
    }
}

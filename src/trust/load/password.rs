//! Passwords for encrypted keys and key stores.

use phalanx_common::needs_escaping;

use super::error::CertLoadErrorKind;
use super::input::LoadedPem;
use super::secret::Secret;

/// A password as its owner sees it, and as it was stored.
///
/// Editors and templates add byte order marks and line breaks. These usually aren't part of the
/// password, but they are if the key was encrypted with the same file or variable, since tools such
/// as OpenSSL take the bytes as they find them.
pub(crate) struct Password {
    visible: Secret,
    stored: Secret,
}

impl Password {
    pub(crate) fn from_value(stored: &str) -> Self {
        Self {
            visible: strip_invisible(stored).into(),
            stored: stored.into(),
        }
    }

    /// Takes the file's first line.
    pub(crate) fn from_file(input: &LoadedPem) -> Self {
        let visible = input.text().lines().next().unwrap_or_default();
        let mut lines = input.bytes().split(|byte| *byte == b'\n');
        let stored = lines.next().unwrap_or_default();
        let stored = stored.strip_suffix(b"\r").unwrap_or(stored);
        Self {
            visible: strip_invisible(visible).into(),
            stored: String::from_utf8_lossy(stored).into_owned().into(),
        }
    }

    /// Returns the password to encrypt new keys with.
    pub(crate) fn into_visible(self) -> Secret {
        self.visible
    }

    /// Calls `decrypt` with each form of the password until one works.
    pub(crate) fn unlock<T>(
        &self,
        decrypt: impl Fn(&str) -> Result<T, CertLoadErrorKind>,
    ) -> Result<T, CertLoadErrorKind> {
        let error = match decrypt(self.visible.expose()) {
            Err(CertLoadErrorKind::WrongPassphrase { .. }) => {
                CertLoadErrorKind::WrongPassphrase { hint: self.hint() }
            }
            Err(error) => error,
            Ok(decrypted) => return Ok(decrypted),
        };
        if self.stored == self.visible {
            return Err(error);
        }
        decrypt(self.stored.expose()).map_err(|_| error)
    }

    /// Points out a likely mistake that the owner can't see.
    fn hint(&self) -> Option<&'static str> {
        let text = self.visible.expose();
        let is_invisible = |it: char| {
            needs_escaping(it)
                || (it.is_whitespace() && it != ' ')
                || matches!(it, '\u{200c}' | '\u{200d}')
        };
        Some(if text.is_empty() {
            "no passphrase was given, or the first line of its file is empty"
        } else if text.contains([char::REPLACEMENT_CHARACTER, '\0']) {
            "the passphrase is not valid UTF-8; save it as UTF-8"
        } else if text.contains(is_invisible) {
            "the passphrase contains a line break or another invisible character; retype it"
        } else if text.trim() != text {
            "the passphrase starts or ends with a space; check whether that is intended"
        } else {
            return None;
        })
    }
}

fn strip_invisible(text: &str) -> &str {
    text.trim_matches(['\u{feff}', '\r', '\n'])
}

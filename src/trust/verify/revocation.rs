//! Revokes certificates by public key, regardless of their issuer.
//!
//! Entries identify keys because a certificate's hash is easy to change: if (r, s) is a valid ECDSA
//! signature, so is (r, -s). CAs also often issue new certificates for an existing key.
//!
//! Each line of the file holds the SHA-256 hash of a public key (its SubjectPublicKeyInfo, RFC 5280
//! §4.1.2.7). The hash is written as 64 hex digits, with or without colons, and may be followed by
//! a comment. Blank lines and lines starting with `#` are ignored, and anything else is an error.
//! Lines are independent of each other, so adding a line can never cause a peer to be accepted.
//!
//! A hash inside a comment is also an error, as it was probably appended to a file with no trailing
//! newline. Commenting out a whole entry is allowed.

use std::collections::BTreeSet;

use super::error::VerifyError;
use crate::load::error::{CertLoadError, CertLoadErrorKind};
use crate::load::input::LoadedPem;
use crate::store::warning::TlsWarning;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;

/// The set of revoked public keys. See the [module documentation](self) for the file format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevokedKeys {
    keys: BTreeSet<Fingerprint>,
}

impl RevokedKeys {
    /// Parses a revocation file, warning if it has no entries.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] for the first invalid line.
    pub(crate) fn read(input: &LoadedPem) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let text = String::from_utf8_lossy(input.bytes()).replace("\r\n", "\n");
        let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']);
        let mut keys = BTreeSet::new();
        for (entry, line) in lines.map(str::trim).zip(1..) {
            let invalid = || input.error(CertLoadErrorKind::BadRevocation { line });
            if entry.starts_with('#') {
                if contains_hash(entry) && parse_entry(entry.trim_start_matches('#')).is_none() {
                    return Err(invalid());
                }
            } else if !entry.is_empty() {
                keys.insert(parse_entry(entry).ok_or_else(invalid)?);
            }
        }
        let mut warnings = Vec::new();
        if keys.is_empty() {
            let file = input.name();
            warnings.push(TlsWarning::NothingRevoked { file });
        }
        Ok((Self { keys }, warnings))
    }

    /// Fails if the certificate's public key has been revoked.
    pub(crate) fn check(&self, certificate: &ParsedCertificate) -> Result<(), VerifyError> {
        // Also match the certificate's hash, in case the operator listed that by mistake. It won't
        // stop a determined attacker, but it honours the intent.
        let hashes = [&**certificate.spki(), &**certificate.der()].map(Fingerprint::of);
        if self.keys.is_empty() || !hashes.iter().any(|hash| self.keys.contains(hash)) {
            Ok(())
        } else {
            Err(VerifyError::Revoked {
                subject: certificate.subject().to_string(),
                key: hashes[0],
            })
        }
    }
}

/// Parses a line that either starts with a hash or is `openssl dgst` output.
fn parse_entry(line: &str) -> Option<Fingerprint> {
    let is_label = |word: &str| {
        (word.starts_with("SHA256(") || word.starts_with("SHA2-256(")) && word.ends_with(")=")
    };
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [label, hash] if is_label(label) => parse_hash(hash),
        [hash, ref comment @ ..] if !comment.iter().any(|it| contains_hash(it)) => parse_hash(hash),
        _ => None,
    }
}

/// Returns whether `text` contains a run of at least 64 hex digits, ignoring colons.
fn contains_hash(text: &str) -> bool {
    let text = text.replace(':', "");
    text.split(|it: char| !it.is_ascii_hexdigit())
        .any(|run| run.len() >= 64)
}

/// Parses a hex hash, allowing the colon separators that some tools print.
fn parse_hash(word: &str) -> Option<Fingerprint> {
    let word = match word.as_bytes().get(2) {
        Some(b':') => &word.replace(':', ""),
        _ => word,
    };
    let is_hash = word.len() == 64 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let digit = |at: usize| u8::from_str_radix(word.get(at..at + 2)?, 16).ok();
    let mut bytes = [0; 32];
    for (index, byte) in bytes.iter_mut().enumerate().filter(|_| is_hash) {
        *byte = digit(2 * index)?;
    }
    is_hash.then(|| Fingerprint::from_bytes(bytes))
}

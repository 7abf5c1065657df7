//! [`RevokedKeys`]: the public keys whose certificates this node refuses, whichever CA has issued
//! them.
//!
//! An entry is the hash of the key, because anybody can change the hash of an ECDSA certificate. If
//! (r, s) is a valid signature, (r, -s) is valid too. Also, CAs often issue a new certificate for
//! an old key.
//!
//! Each line of the file holds the SHA-256 of a public key (its SubjectPublicKeyInfo, RFC 5280
//! §4.1.2.7) as 64 hexadecimal digits, with or without colons, optionally followed by a comment.
//! Blank lines and lines starting with `#` are ignored, and anything else is an error. Since no
//! line affects the meaning of another, adding one can never admit anyone.
//!
//! A hash inside a comment is an error too, as it was probably appended to a line that lacked its
//! newline. The exception is a whole entry that has been commented out.

use std::collections::BTreeSet;

use super::error::VerifyError;
use crate::load::error::{CertLoadError, CertLoadErrorKind};
use crate::load::input::LoadedPem;
use crate::store::warning::TlsWarning;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;

/// The revoked public keys. See the [module documentation](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevokedKeys {
    keys: BTreeSet<Fingerprint>,
}

impl RevokedKeys {
    /// Reads a revocation file. Also returns warnings for the operator.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] for the first entry that cannot be used.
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

    /// Returns an error if the public key of a certificate is revoked.
    pub(crate) fn check(&self, certificate: &ParsedCertificate) -> Result<(), VerifyError> {
        // Somebody may have listed the hash of the certificate by mistake. This does not stop an
        // attacker, but it is what the operator wanted.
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

/// Reads a line that starts with a hash, or that `openssl dgst` printed.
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

/// Returns whether `text` has a run of at least 64 hexadecimal digits, ignoring colons.
fn contains_hash(text: &str) -> bool {
    let text = text.replace(':', "");
    text.split(|it: char| !it.is_ascii_hexdigit())
        .any(|run| run.len() >= 64)
}

/// Reads a hash. It may have colons between the bytes, because some tools write it in this way.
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

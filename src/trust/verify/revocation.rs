//! [`RevokedKeys`]: the public keys whose certificates this node refuses, whichever CA has issued
//! them.
//!
//! An entry is the hash of the key, because anybody can change the hash of an ECDSA certificate. If
//! (r, s) is a valid signature, (r, -s) is valid too. Also, CAs often issue a new certificate for
//! an old key.
//!
//! The file has entries of two kinds, in any order:
//!
//! * A line with the SHA-256 of a public key (its SubjectPublicKeyInfo, RFC 5280 §4.1.2.7) in 64
//!   hexadecimal digits, with or without colons. The rest of the line is a comment. A line that
//!   begins with `#` is a comment too.
//! * A certificate or a public key in PEM.
//!
//! Any other line is an error, because it may be a damaged entry. Between PEM blocks, tools may
//! write text. There, a line is an error only if it looks like a hash.

use std::collections::BTreeSet;

use super::error::VerifyError;
use crate::load::error::{CertLoadError, CertLoadErrorKind};
use crate::load::input::LoadedPem;
use crate::store::warning::TlsWarning;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::signature;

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
        let mut certificates = Vec::new();
        let mut keys = BTreeSet::new();
        let blocks = input.blocks()?;
        for block in &blocks {
            if block.is_certificate() {
                certificates.push(input.certificate(block, certificates.len() + 1)?);
            } else if block.label == "PUBLIC KEY" {
                let key = block.decode().map_err(|problem| input.error(problem))?;
                keys.insert(Fingerprint::of(&key));
            } else if block.label == "X509 CRL" {
                let line = block.line();
                return Err(input.error(CertLoadErrorKind::Crl { line }));
            } else {
                let line = block.line();
                return Err(input.error(CertLoadErrorKind::BadRevocation { line }));
            }
        }
        for (line, text) in lines_between_blocks(input.bytes()) {
            match parse_entry(&text) {
                Some(key) => {
                    keys.insert(key);
                }
                None if blocks.is_empty() || is_like_hash(&text) => {
                    return Err(input.error(CertLoadErrorKind::BadRevocation { line }));
                }
                None => {}
            }
        }
        let mut warnings = Vec::new();
        for certificate in &certificates {
            let key = Fingerprint::of(certificate.spki());
            if has_issued_another(certificate, &certificates) && !keys.contains(&key) {
                let subject = certificate.subject().to_string();
                warnings.push(TlsWarning::CaNotRevoked { subject, key });
            } else {
                keys.insert(key);
            }
        }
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

/// Returns the lines outside PEM blocks that are neither empty nor comments, with their numbers.
fn lines_between_blocks(bytes: &[u8]) -> Vec<(usize, String)> {
    let text = String::from_utf8_lossy(bytes).replace("\r\n", "\n");
    let mut is_inside = false;
    let mut lines = Vec::new();
    for (line, number) in text
        .trim_start_matches('\u{feff}')
        .split(['\n', '\r'])
        .zip(1..)
    {
        let begin = line.rfind("-----BEGIN ");
        let end = line.rfind("-----END ");
        let is_marker = begin.is_some() || end.is_some();
        if is_marker {
            is_inside = begin > end;
        }
        let line = line.trim();
        if !is_marker && !is_inside && !line.is_empty() && !line.starts_with('#') {
            lines.push((number, line.to_owned()));
        }
    }
    lines
}

/// Returns the hash at the beginning of a line, or at its end. `openssl dgst` writes it at the end.
fn parse_entry(line: &str) -> Option<Fingerprint> {
    let mut words = line.split_whitespace();
    let first = words.next().and_then(parse_hash);
    first.or_else(|| words.next_back().and_then(parse_hash))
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

/// Returns whether a line between PEM blocks is probably a damaged entry, or the hash of something
/// else.
fn is_like_hash(line: &str) -> bool {
    let last = line.rsplit(['=', ' ']).next().unwrap_or(line);
    let digits = last.bytes().filter(|byte| *byte != b':');
    digits.clone().all(|byte| byte.is_ascii_hexdigit()) && digits.count() >= DIGITS_MIN
}

/// Returns whether a CA is probably in the file only because it was copied with the rest of a chain
/// file.
fn has_issued_another(ca: &ParsedCertificate, all: &[ParsedCertificate]) -> bool {
    all.iter().any(|other| {
        other.issuer() == ca.subject()
            && other.spki() != ca.spki()
            && signature::verify_issued(other, ca).is_ok()
    })
}

/// The number of digits of a SHA-1 hash. Lines of `openssl x509 -text` have fewer.
const DIGITS_MIN: usize = 40;

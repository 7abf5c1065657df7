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
//!
//! On a running node, a key stays revoked until its line is commented out. A truncated file merely
//! lacks the line, so it can't readmit anyone. A blank file is an error, which also keeps a failed
//! download from readmitting anyone at the next restart.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::iter;
use std::path::{self, Path, PathBuf};

use hex::FromHex;
use phalanx_common::trim_line;

use super::error::VerifyError;
use crate::load::FILE_LEN_MAX;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;

/// The revoked public keys, and the file to reload them from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevocationList {
    file: Option<PathBuf>,
    /// For each key, how many lines named it when the file last revoked it, counting those already
    /// commented out.
    ///
    /// Undoing the revocation takes that many commented-out lines. A key can be revoked again below
    /// an old comment, and a file that is truncated between the two must not readmit it.
    keys: BTreeMap<Fingerprint, usize>,
}

/// The contents of a revocation file.
#[derive(Default)]
struct Entries {
    lines: BTreeMap<Fingerprint, LineCounts>,
    /// The error for the first invalid line.
    invalid: Option<CertLoadError>,
}

/// How many lines name one key.
#[derive(Clone, Copy, Default)]
struct LineCounts {
    active: usize,
    commented: usize,
}

impl RevocationList {
    /// Loads the list at startup. Without a file, nothing is revoked.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file is unreadable, blank or contains an invalid line.
    pub fn load(file: Option<&Path>) -> Result<Self, CertLoadError> {
        Self::default().with_file(file)
    }

    /// Appends `entry` as a line in the file's own encoding, creating the file if necessary.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file can't be written, or if nodes couldn't load the
    /// result. In the latter case, the file is left unchanged.
    pub fn append(file: &Path, entry: &str) -> Result<(), CertLoadError> {
        let error = |kind| CertLoadError {
            cert_source: CertSource::RevokedCertificates,
            file: path::absolute(file).ok(),
            kind,
        };
        // Reading a pipe or terminal would block.
        let existing = if file.is_file() {
            LoadedPem::read(CertSource::RevokedCertificates, file)?
        } else {
            LoadedPem::from_bytes(CertSource::RevokedCertificates, &[])
        };
        if let Some(invalid) = Entries::parse(&existing).invalid {
            return Err(invalid);
        }
        // The file might not end with a newline.
        let line = format!("\n{entry}\n");
        let utf16 = |to_bytes: fn(u16) -> [u8; 2]| {
            // Half a code unit at the end of a comment would garble the entry, unless completed.
            let padding = iter::repeat_n(0, existing.bytes().len() % 2);
            Vec::from_iter(padding.chain(line.encode_utf16().flat_map(to_bytes)))
        };
        let bytes = match existing.bytes() {
            [0xff, 0xfe, ..] => utf16(u16::to_le_bytes),
            [0xfe, 0xff, ..] => utf16(u16::to_be_bytes),
            _ => line.into_bytes(),
        };
        if (existing.bytes().len() + bytes.len()) as u64 > FILE_LEN_MAX {
            return Err(error(CertLoadErrorKind::RevocationsFull));
        }
        let open = OpenOptions::new().create(true).append(true).open(file);
        open.and_then(|mut file| file.write_all(&bytes))
            .map_err(|cause| error(CertLoadErrorKind::UnwritableFile(cause)))
    }

    /// Returns a copy that follows `file` from now on. Revoked keys stay revoked, as in a reload.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if `file` is a different file and is unreadable or invalid.
    pub(crate) fn with_file(&self, file: Option<&Path>) -> Result<Self, CertLoadError> {
        let mut list = self.clone();
        if file != self.file() {
            list.file = file.map(Path::to_owned);
            list.merge_file()?;
        }
        Ok(list)
    }

    /// Rereads the file, adding the keys it lists and removing those newly commented out.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file is unreadable or invalid, or if it has lost an entry,
    /// which a restart would readmit. The file's valid entries take effect regardless.
    pub fn reload(&mut self) -> Result<(), CertLoadError> {
        let is_blank = |it: &CertLoadError| matches!(it.kind, CertLoadErrorKind::BlankRevocations);
        let missing = match self.merge_file() {
            // Here we can say what the file has lost.
            Err(error) if is_blank(&error) && !self.keys.is_empty() => {
                self.keys.keys().copied().collect()
            }
            result => result?,
        };
        let Some(&first) = missing.first() else {
            return Ok(());
        };
        Err(CertLoadError {
            cert_source: CertSource::RevokedCertificates,
            file: self.file().and_then(|file| path::absolute(file).ok()),
            kind: CertLoadErrorKind::MissingRevocations {
                count: missing.len(),
                first,
            },
        })
    }

    /// Applies the file's entries, returning the keys that stay revoked without an entry.
    fn merge_file(&mut self) -> Result<Vec<Fingerprint>, CertLoadError> {
        let Entries { lines, invalid } = match &self.file {
            Some(file) => Entries::read(file)?,
            None => Entries::default(),
        };
        for (key, counts) in &lines {
            if counts.active > 0 {
                self.keys.insert(*key, counts.active + counts.commented);
            }
        }
        // The invalid line may be a damaged entry, so don't undo anything.
        if let Some(error) = invalid {
            return Err(error);
        }
        let counts = |key: &Fingerprint| lines.get(key).copied().unwrap_or_default();
        self.keys
            .retain(|key, total| counts(key).commented < *total);
        let keys = self.keys.keys().copied();
        Ok(keys.filter(|key| counts(key).active == 0).collect())
    }

    /// Returns the path of the revocation file, if there is one.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Returns whether the list follows a file, or still holds keys from an earlier one.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.file.is_some() || !self.keys.is_empty()
    }

    /// Returns the number of revoked keys.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Fails if the certificate's public key has been revoked.
    pub(crate) fn check(&self, certificate: &ParsedCertificate) -> Result<(), VerifyError> {
        if self.keys.is_empty() {
            return Ok(());
        }
        // Also match the certificate's hash, in case the operator listed that by mistake. It won't
        // stop a determined attacker, but it honours the intent.
        let hashes = [&**certificate.spki(), &**certificate.der()].map(Fingerprint::of);
        if !hashes.iter().any(|hash| self.keys.contains_key(hash)) {
            Ok(())
        } else {
            Err(VerifyError::Revoked {
                subject: certificate.subject().to_string(),
                key: hashes[0],
            })
        }
    }
}

impl Entries {
    fn read(file: &Path) -> Result<Self, CertLoadError> {
        let input = LoadedPem::read(CertSource::RevokedCertificates, file)?;
        if trim_line(input.text()).is_empty() {
            return Err(input.error(CertLoadErrorKind::BlankRevocations));
        }
        Ok(Self::parse(&input))
    }

    fn parse(input: &LoadedPem) -> Self {
        let text = input.text().replace("\r\n", "\n");
        let mut entries = Self::default();
        for (text, line) in text.split(['\n', '\r']).map(trim_line).zip(1..) {
            let is_comment = text.starts_with('#');
            if text.is_empty() || (is_comment && !contains_hash(text)) {
                continue;
            }
            match parse_entry(text.trim_start_matches('#')) {
                Some(key) if is_comment => entries.lines.entry(key).or_default().commented += 1,
                Some(key) => entries.lines.entry(key).or_default().active += 1,
                None => {
                    let error = || input.error(CertLoadErrorKind::BadRevocation { line });
                    entries.invalid.get_or_insert_with(error);
                }
            }
        }
        entries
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
    text.split(|c: char| !c.is_ascii_hexdigit() && c != ':')
        .any(|run| run.bytes().filter(|byte| *byte != b':').count() >= 64)
}

/// Parses a hex hash, allowing the colon separators that some tools print.
fn parse_hash(word: &str) -> Option<Fingerprint> {
    let word = match word.as_bytes().get(2) {
        Some(b':') => &word.replace(':', ""),
        _ => word,
    };
    <[u8; 32]>::from_hex(word).ok().map(Fingerprint::from_bytes)
}

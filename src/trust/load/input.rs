//! Reads PEM data from files and inline values.

use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use phalanx_common::{decode_text, escape_line, read_limited};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::FILE_LEN_MAX;
use super::decrypt;
use super::error::{CertLoadError, CertLoadErrorKind, CertSource};
use super::format;
use super::password::Password;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::pem::{self, PemBlock};

/// The contents of one input, along with where it came from for error reporting.
#[derive(Clone)]
pub(crate) struct LoadedPem {
    pub(crate) cert_source: CertSource,
    file: Option<PathBuf>,
    /// The file's Unix permissions, if available.
    mode: Option<u32>,
    /// The contents as they were read.
    bytes: Zeroizing<Vec<u8>>,
    /// The contents as text, which is meaningless if they are binary.
    text: Zeroizing<String>,
}

impl LoadedPem {
    pub(crate) fn from_bytes(cert_source: CertSource, bytes: &[u8]) -> Self {
        Self {
            cert_source,
            file: None,
            mode: None,
            bytes: Zeroizing::new(bytes.to_vec()),
            text: unescape_newlines(decode_text(bytes)),
        }
    }

    /// Reads inline PEM, which may be base64-encoded up to twice or have its newlines escaped as
    /// `\n`.
    pub(crate) fn from_text(cert_source: CertSource, text: &str) -> Result<Self, CertLoadError> {
        let mut bytes = Zeroizing::new(text.as_bytes().to_vec());
        for _ in 0..=ENCODED_TIMES_MAX {
            let input = Self::from_bytes(cert_source, &bytes);
            if input.text.contains("-----BEGIN") {
                return Ok(input);
            }
            match pem::decode_base64(input.text.as_bytes()) {
                Some(decoded) => bytes = decoded,
                None => break,
            }
        }
        Err(CertLoadError::new(cert_source, CertLoadErrorKind::BadText))
    }

    /// Reads a file, following symlinks.
    pub(crate) fn read(cert_source: CertSource, file: &Path) -> Result<Self, CertLoadError> {
        if file.as_os_str().is_empty() {
            return Err(CertLoadError::new(
                cert_source,
                CertLoadErrorKind::MissingSetting,
            ));
        }
        // If someone pastes a key where its path should go, don't leak it in the error.
        let is_shown = !format::is_inline_pem_or_der(&file.to_string_lossy());
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        match read_with_mode(&file) {
            Ok((bytes, mode)) => Ok(Self {
                file: Some(file),
                mode,
                ..Self::from_bytes(cert_source, &bytes)
            }),
            Err(error) => {
                let kind = match error.kind() {
                    // Windows reports opening a directory as a permission error.
                    _ if file.is_dir() => CertLoadErrorKind::IsDirectory,
                    io::ErrorKind::NotFound => CertLoadErrorKind::MissingFile,
                    _ => CertLoadErrorKind::UnreadableFile(error),
                };
                Err(CertLoadError {
                    cert_source,
                    file: is_shown.then_some(file),
                    kind,
                })
            }
        }
    }

    /// Decrypts a PKCS#12 key store, converting its certificates and key to PEM.
    pub(crate) fn open_store(self, password: &Password) -> Result<Self, CertLoadError> {
        if !format::is_pkcs12(&self.bytes) {
            let found = format::describe_format(&self.bytes);
            return Err(self.error(CertLoadErrorKind::BadKeyStore { found }));
        }
        match password.unlock(|password| decrypt::pkcs12(&self.bytes, password)) {
            Ok(text) => Ok(Self { text, ..self }),
            Err(kind) => Err(self.error(kind)),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the file's mode if it is writable by anyone but the owner, or world-readable.
    ///
    /// Group read access is allowed because orchestrators rely on it when mounting secrets.
    pub(crate) fn exposed_mode(&self) -> Option<u32> {
        self.mode
            .map(|mode| mode & 0o777)
            .filter(|mode| mode & 0o026 != 0)
    }

    /// Returns the file's path, or a description of the input if it isn't a file.
    pub(crate) fn name(&self) -> String {
        self.file.as_ref().map_or_else(
            || format!("the {}", self.cert_source),
            |file| escape_line(&file.to_string_lossy()),
        )
    }

    pub(crate) fn error(&self, kind: impl Into<CertLoadErrorKind>) -> CertLoadError {
        CertLoadError {
            cert_source: self.cert_source,
            file: self.file.clone(),
            kind: kind.into(),
        }
    }

    pub(crate) fn blocks(&self) -> Result<Vec<PemBlock<'_>>, CertLoadError> {
        pem::blocks(self.text.as_bytes()).map_err(|problem| self.error(problem))
    }

    /// Parses the input's certificates, failing if there are none.
    pub(crate) fn certificates(&self) -> Result<Vec<ParsedCertificate>, CertLoadError> {
        let blocks = self.blocks()?;
        let mut certificates = Vec::new();
        for block in blocks.iter().filter(|block| block.is_certificate()) {
            certificates.push(self.certificate(block, certificates.len() + 1)?);
        }
        if certificates.is_empty() {
            let found = format::describe_format(self.bytes());
            return Err(self.error(CertLoadErrorKind::NoCertificate { found }));
        }
        Ok(certificates)
    }

    /// Parses one certificate block. `position` starts at 1 and is only used in errors.
    pub(crate) fn certificate(
        &self,
        block: &PemBlock<'_>,
        position: usize,
    ) -> Result<ParsedCertificate, CertLoadError> {
        let der = block
            .check_not_commented_out()
            .and_then(|()| block.decode());
        let der = der.map_err(|problem| self.error(problem))?;
        let read = if block.may_have_trailer() {
            ParsedCertificate::from_der_with_trailer(&der)
        } else {
            ParsedCertificate::from_der(&der)
        };
        read.map_err(|problem| {
            // Microsoft's CA labels its PKCS#7 bundles as certificates.
            if format::is_pkcs7(&der) {
                let found = format::PKCS7_PEM.to_owned();
                return self.error(CertLoadErrorKind::NoCertificate { found });
            }
            self.error(CertLoadErrorKind::BadCertificate {
                position,
                line: block.line(),
                problem,
            })
        })
    }
}

/// Parses the certificates in a PEM file's contents, in order.
///
/// # Errors
///
/// Returns a [`CertLoadError`] if there are no certificates or any of them is invalid.
pub fn certificates_from_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    let certificates = LoadedPem::from_bytes(CertSource::Certificates, pem).certificates()?;
    Ok(certificates.iter().map(|it| it.der().clone()).collect())
}

/// Replaces JSON-style `\n` escapes with real newlines.
fn unescape_newlines(escaped: Zeroizing<String>) -> Zeroizing<String> {
    if !escaped.contains(r"-----\") {
        return escaped;
    }
    // Backslashes never occur in valid PEM. Preallocate, since reallocating would leave a copy of
    // the key in memory.
    let mut text = Zeroizing::new(String::with_capacity(escaped.len()));
    let mut characters = escaped.chars().peekable();
    while let Some(character) = characters.next() {
        match characters.next_if(|next| character == '\\' && matches!(next, 'n' | 'r')) {
            Some('n') => text.push('\n'),
            Some(_) => {}
            None => text.push(character),
        }
    }
    text
}

fn read_with_mode(file: &Path) -> io::Result<(Zeroizing<Vec<u8>>, Option<u32>)> {
    let open = File::open(file)?;
    Ok((read_limited(&open, FILE_LEN_MAX)?, mode(&open.metadata()?)))
}

#[cfg(unix)]
fn mode(metadata: &Metadata) -> Option<u32> {
    use std::os::unix::fs::PermissionsExt;
    Some(metadata.permissions().mode())
}

#[cfg(not(unix))]
const fn mode(_: &Metadata) -> Option<u32> {
    None
}

/// How many layers of base64 are decoded. Kubernetes encodes values that the user may have encoded
/// already.
const ENCODED_TIMES_MAX: usize = 2;

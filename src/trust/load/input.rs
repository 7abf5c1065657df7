//! [`LoadedPem`]: the text of a file or variable with certificates and keys.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::decrypt;
use super::error::{CertLoadError, CertLoadErrorKind, CertSource};
use super::format;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::pem::{self, PemBlock};

/// One input with its purpose, its source and its text.
#[derive(Clone)]
pub(crate) struct LoadedPem {
    pub(crate) cert_source: CertSource,
    file: Option<PathBuf>,
    /// The permissions of the file, if the system has such permissions.
    mode: Option<u32>,
    /// The PEM text, which may have other text around it. It is zeroed when it is dropped.
    bytes: Zeroizing<Vec<u8>>,
}

impl LoadedPem {
    /// Creates an input from bytes that are not from a file.
    pub(crate) fn from_bytes(cert_source: CertSource, bytes: &[u8]) -> Self {
        Self {
            cert_source,
            file: None,
            mode: None,
            bytes: Zeroizing::new(bytes.to_vec()),
        }
    }

    /// Reads PEM from the text of a variable. It may be encoded in base64 once or twice, or have
    /// line ends written as `\n`.
    pub(crate) fn from_text(cert_source: CertSource, text: &str) -> Result<Self, CertLoadError> {
        let mut bytes = Zeroizing::new(text.as_bytes().to_vec());
        for _ in 0..=ENCODED_TIMES_MAX {
            if str::from_utf8(&bytes).is_ok_and(|text| text.contains("-----BEGIN")) {
                return Ok(Self::from_bytes(cert_source, &unescape_newlines(bytes)));
            }
            match pem::decode_base64(&bytes) {
                Some(decoded) => bytes = decoded,
                None => break,
            }
        }
        Err(CertLoadError::new(cert_source, CertLoadErrorKind::BadText))
    }

    /// Reads a file, following links.
    pub(crate) fn read(cert_source: CertSource, file: &Path) -> Result<Self, CertLoadError> {
        if file.as_os_str().is_empty() {
            return Err(CertLoadError::new(
                cert_source,
                CertLoadErrorKind::MissingSetting,
            ));
        }
        // If somebody sets the text of a key where its path belongs, the error must not have that
        // text.
        let is_shown = !format::is_inline_pem_or_der(&file.to_string_lossy());
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        match read_bounded(&file) {
            Ok((bytes, mode)) => Ok(Self {
                cert_source,
                file: Some(file),
                mode,
                bytes: unescape_newlines(bytes),
            }),
            Err(error) => {
                let kind = match error.kind() {
                    io::ErrorKind::IsADirectory => CertLoadErrorKind::IsDirectory,
                    io::ErrorKind::NotFound => CertLoadErrorKind::MissingFile,
                    _ => CertLoadErrorKind::UnreadableFile(error),
                };
                Err(CertLoadError {
                    cert_source,
                    file: Some(file).filter(|_| is_shown),
                    kind,
                })
            }
        }
    }

    /// Opens a key store. The result has its certificates and its key in PEM.
    pub(crate) fn open_store(self, passphrase: &str) -> Result<Self, CertLoadError> {
        if !format::is_pkcs12(&self.bytes) {
            let found = format::describe_format(&self.bytes);
            return Err(self.error(CertLoadErrorKind::BadKeyStore { found }));
        }
        match decrypt::pkcs12(&self.bytes, passphrase) {
            Ok(bytes) => Ok(Self { bytes, ..self }),
            Err(kind) => Err(self.error(kind)),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the permissions of the file if they are too wide. This is the case if others than
    /// the owner can change it, or others than the owner and group can read it. Orchestrators make
    /// secrets readable for a group.
    pub(crate) fn exposed_mode(&self) -> Option<u32> {
        self.mode
            .map(|mode| mode & 0o777)
            .filter(|mode| mode & 0o026 != 0)
    }

    /// Returns the file's path, or a description if there is no file.
    pub(crate) fn name(&self) -> String {
        self.file.as_ref().map_or_else(
            || format!("the {}", self.cert_source),
            |file| file.display().to_string(),
        )
    }

    /// Creates an error of this input.
    pub(crate) fn error(&self, kind: impl Into<CertLoadErrorKind>) -> CertLoadError {
        CertLoadError {
            cert_source: self.cert_source,
            file: self.file.clone(),
            kind: kind.into(),
        }
    }

    /// Returns the blocks of the file, with any label.
    pub(crate) fn blocks(&self) -> Result<Vec<PemBlock<'_>>, CertLoadError> {
        pem::blocks(self.bytes()).map_err(|problem| self.error(problem))
    }

    /// Returns the certificates of the file, at least one.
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

    /// Returns the certificate in a block. `position` is its number in the file, from 1.
    pub(crate) fn certificate(
        &self,
        block: &PemBlock<'_>,
        position: usize,
    ) -> Result<ParsedCertificate, CertLoadError> {
        let der = block.decode().map_err(|problem| self.error(problem))?;
        let read = if block.may_have_trailer() {
            ParsedCertificate::from_der_with_trailer(&der)
        } else {
            ParsedCertificate::from_der(&der)
        };
        read.map_err(|problem| {
            self.error(CertLoadErrorKind::BadCertificate {
                position,
                line: block.line(),
                problem,
            })
        })
    }
}

/// Reads the certificates of a file in their order. There must be at least one.
///
/// # Errors
///
/// [`CertLoadError`] with the name of the file.
pub fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    let input = LoadedPem::read(CertSource::Certificates, file)?;
    ders_of(&input)
}

/// Reads the certificates of a PEM text in their order. There must be at least one.
///
/// # Errors
///
/// [`CertLoadError`] if there is no certificate, or if one cannot be read.
pub fn certificates_from_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    ders_of(&LoadedPem::from_bytes(CertSource::Certificates, pem))
}

fn ders_of(input: &LoadedPem) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    let certificates = input.certificates()?;
    Ok(certificates
        .iter()
        .map(|certificate| certificate.der().clone())
        .collect())
}

/// Returns PEM with real line ends, if they are written as `\n`, as in JSON.
fn unescape_newlines(bytes: Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> {
    if !bytes.windows(6).any(|window| window == br"-----\") {
        return bytes;
    }
    // A backslash has no meaning in PEM. The buffer never grows, because that would leave a copy of
    // a key in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    let mut rest = &bytes[..];
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match (byte, after) {
            (b'\\', [b'n', after @ ..]) => {
                text.push(b'\n');
                rest = after;
            }
            (b'\\', [b'r', after @ ..]) => rest = after,
            _ => text.push(*byte),
        }
    }
    text
}

/// Reads a whole file and its permissions. The buffer has the right size from the start, because a
/// growing buffer would leave copies in memory.
fn read_bounded(file: &Path) -> io::Result<(Zeroizing<Vec<u8>>, Option<u32>)> {
    let open = File::open(file)?;
    let metadata = open.metadata()?;
    let len = metadata.len().min(FILE_LEN_MAX + 1);
    let mut bytes = Zeroizing::new(Vec::with_capacity(len as usize + 1));
    let read = open.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes)?;
    if read as u64 > FILE_LEN_MAX {
        let text = format!("the file is larger than {FILE_LEN_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok((bytes, mode(&metadata)))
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

/// The longest accepted file. The root certificates of a machine have about a quarter of a
/// megabyte.
const FILE_LEN_MAX: u64 = 8 << 20;
/// The most times that a value is decoded. Kubernetes encodes values, and people may have encoded
/// them before.
const ENCODED_TIMES_MAX: usize = 2;

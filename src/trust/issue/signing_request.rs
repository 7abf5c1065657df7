//! Certificate signing requests (PKCS#10, RFC 2986), which let a node obtain a certificate without
//! revealing its private key.

use std::path::{Path, PathBuf};

use rcgen::SubjectPublicKeyInfo;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer;
use zeroize::Zeroizing;

use super::{IssueError, NodeCertRequest};
use crate::load::error::CertSource;
use crate::load::input::LoadedPem;
use crate::x509::certificate::SignedData;
use crate::x509::der::{DerFields, SEQUENCE};
use crate::x509::names::CertNames;
use crate::x509::pem;
use crate::x509::signature::{self, SignatureError};

/// A certificate signing request loaded from a file.
///
/// Its signature proves that the requester holds the private key, but not that they are entitled to
/// any of the requested names.
pub struct SigningRequest {
    file: PathBuf,
    key: SubjectPublicKeyInfo,
    names: CertNames,
}

impl SigningRequest {
    /// Loads a PEM or DER request, such as one created by `openssl req -new`.
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if the file can't be read or contains no request, if nodes
    /// couldn't use the key, or if the signature is invalid.
    pub fn load(file: &Path) -> Result<Self, IssueError> {
        let input = LoadedPem::read(CertSource::SigningRequest, file)?;
        let bad = |detail: String| IssueError::BadRequest {
            file: file.to_owned(),
            detail,
        };
        let der = decode_csr(&input).map_err(&bad)?;
        let (_, parsed) = X509CertificationRequest::from_der(&der)
            .map_err(|_| bad("the signing request is missing or corrupt".to_owned()))?;
        let info = &parsed.certification_request_info;
        let spki = SubjectPublicKeyInfoDer::from(info.subject_pki.raw);
        if let Some(key) = signature::unusable_key(&spki) {
            return Err(bad(format!("nodes cannot use its key ({key})")));
        }
        let algorithm = DerFields::of(&der).and_then(|mut fields| fields.nth(1));
        let signed = SignedData {
            message: info.raw.to_vec(),
            algorithm: algorithm.map_or_else(Vec::new, |field| field.data.to_vec()),
            signature: parsed.signature_value.data.to_vec(),
        };
        signature::verify_signed(&signed, &spki).map_err(|fault| {
            bad(match fault {
                SignatureError::Bad => "its signature does not match its key".to_owned(),
                SignatureError::Weak(algorithm) => format!(
                    "unsupported signature algorithm ({algorithm}). Sign it with SHA-256; for \
                     RSASSA-PSS, the salt must be as long as the hash"
                ),
            })
        })?;
        let key = SubjectPublicKeyInfo::from_der(info.subject_pki.raw)
            .map_err(|_| bad("unsupported key type".to_owned()))?;
        Ok(Self {
            file: file.to_owned(),
            key,
            names: CertNames::of_request(&parsed),
        })
    }

    pub(super) const fn key(&self) -> &SubjectPublicKeyInfo {
        &self.key
    }

    pub(super) const fn names(&self) -> &CertNames {
        &self.names
    }

    /// Fails if the request asks for an identity other than `granted`.
    ///
    /// The common name and URI identify the member, so they must be chosen by the issuer rather
    /// than the requester.
    pub(super) fn check_identity(&self, granted: &NodeCertRequest) -> Result<(), IssueError> {
        let asked = [
            (
                "--cn",
                self.names.common_name(),
                Some(&*granted.common_name),
            ),
            ("--spiffe", self.names.uri(), granted.uri.as_deref()),
        ];
        for (option, asked, granted) in asked {
            if asked.is_some() && asked != granted {
                return Err(IssueError::IdentityMismatch {
                    file: self.file.clone(),
                    option,
                    asked: asked.unwrap_or_default().to_owned(),
                    granted: granted.unwrap_or("none").to_owned(),
                });
            }
        }
        Ok(())
    }
}

/// Extracts the first request in a file as DER.
fn decode_csr(input: &LoadedPem) -> Result<Zeroizing<Vec<u8>>, String> {
    if input.bytes().first() == Some(&SEQUENCE) {
        return Ok(input.bytes().to_vec().into());
    }
    let blocks = pem::blocks(input.text().as_bytes()).map_err(|error| error.to_string())?;
    let found = blocks.iter().find(|block| LABELS.contains(&block.label));
    let block = found.ok_or("no CERTIFICATE REQUEST block found")?;
    block.decode().map_err(|error| error.to_string())
}

/// The second label dates from early OpenSSL versions, but some tools still write it.
const LABELS: [&str; 2] = ["CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"];

//! Detects a file's actual format, to explain why it couldn't be loaded.

use phalanx_common::{decode_text, elide};
use x509_parser::asn1_rs::Tag;

use crate::x509::certificate::ParsedCertificate;
use crate::x509::der::DerFields;
use crate::x509::pem;

/// Describes what a file contains, for use when it lacks the expected PEM block or isn't PKCS#12.
pub(crate) fn describe_format(bytes: &[u8]) -> String {
    let text = decode_text(bytes);
    let blocks = pem::blocks(text.as_bytes()).unwrap_or_default();
    let labels: Vec<&str> = blocks.iter().map(|block| block.label).collect();
    let format = match bytes {
        _ if text.trim().is_empty() => "the file is empty",
        _ if labels.contains(&"X509 CRL") => "the file is a PEM CRL, and CRLs are not supported",
        _ if labels.contains(&"PKCS7") || labels.contains(&"PKCS #7 SIGNED DATA") => PKCS7_PEM,
        _ if !labels.is_empty() => {
            return format!(
                "the file is PEM containing {}, so two paths may have been swapped",
                elide(&labels.join(", "))
            );
        }
        _ if is_java_key_store(bytes) => {
            "the file is a Java key store (JKS), which keytool can convert to PKCS#12"
        }
        _ if is_inline_pem_or_der(&text) => "the file is base64-encoded and must be decoded first",
        _ => DerFormat::detect(bytes).map_or("the file has no BEGIN line", DerFormat::description),
    };
    format.to_owned()
}

/// The kinds of binary file that are commonly supplied in place of PEM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DerFormat {
    Certificate,
    Pkcs7,
    Pkcs12,
    PrivateKey,
    Unknown,
}

impl DerFormat {
    /// Guesses what a DER file contains. Returns `None` unless it is a sequence with at least two
    /// elements.
    fn detect(der: &[u8]) -> Option<Self> {
        if ParsedCertificate::from_der_with_trailer(der).is_ok() {
            return Some(Self::Certificate);
        }
        // Some CAs deliver these formats as BER with an indefinite length.
        match der {
            [0x30, 0x80, 0x02, 0x01, 0x03, ..] => return Some(Self::Pkcs12),
            [0x30, 0x80, 0x06, ..] => return Some(Self::Pkcs7),
            _ => {}
        }
        let mut fields = DerFields::of(der)?;
        let first = fields.next()?;
        let second = fields.next()?;
        Some(match (first.tag(), second.tag()) {
            (Tag::Integer, Tag::Sequence) if first.data == [3] => Self::Pkcs12,
            (Tag::Integer, _) | (Tag::Sequence, Tag::OctetString) => Self::PrivateKey,
            (Tag::Oid, _) => Self::Pkcs7,
            _ => Self::Unknown,
        })
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Certificate => {
                "the file is a DER certificate, which `openssl x509 -inform DER` can convert to PEM"
            }
            Self::Pkcs7 => {
                "the file is a PKCS#7 bundle, which `openssl pkcs7 -print_certs -inform DER \
                 -in chain.p7b -out chain.pem` can convert"
            }
            Self::Pkcs12 => "the file is PKCS#12",
            Self::PrivateKey => {
                "the file is a DER private key, which `openssl pkey -inform DER` can convert to PEM"
            }
            Self::Unknown => "the file contains unrecognised DER data",
        }
    }
}

const fn is_java_key_store(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..]
    )
}

pub(crate) fn is_pkcs7(der: &[u8]) -> bool {
    DerFormat::detect(der) == Some(DerFormat::Pkcs7)
}

pub(crate) fn is_pkcs12(bytes: &[u8]) -> bool {
    DerFormat::detect(bytes) == Some(DerFormat::Pkcs12)
}

/// Returns whether `text` looks like certificate or key data, possibly base64-encoded, rather than
/// a file path.
#[must_use]
pub fn is_inline_pem_or_der(text: &str) -> bool {
    text.contains("-----BEGIN ")
        || text.contains("LS0tLS1CRUdJTi")
        || pem::decode_base64(text.as_bytes()).is_some_and(|bytes| {
            bytes.windows(11).any(|window| window == b"-----BEGIN ")
                || DerFormat::detect(&bytes).is_some()
        })
}

pub(crate) const PKCS7_PEM: &str = "the file is a PKCS#7 bundle, which `openssl pkcs7 -print_certs \
    -in chain.p7b -out chain.pem` can convert";

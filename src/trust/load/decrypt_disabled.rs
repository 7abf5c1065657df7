//! Stands in for `decrypt` when the `pkcs12` feature is disabled, rejecting all encrypted keys.

use zeroize::Zeroizing;

use super::error::CertLoadErrorKind;

pub(crate) fn pkcs8(_: &[u8], _: &str) -> Result<Zeroizing<Vec<u8>>, CertLoadErrorKind> {
    Err(missing_feature())
}

pub(crate) fn pkcs12(_: &[u8], _: &str) -> Result<Zeroizing<String>, CertLoadErrorKind> {
    Err(missing_feature())
}

fn missing_feature() -> CertLoadErrorKind {
    CertLoadErrorKind::MissingFeature { feature: "pkcs12" }
}

//! Decides whether a certificate may act as a CA.

use super::error::NotCaReason;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::signature;

/// Checks that a version 3 certificate may act as a CA. It needs `CA:TRUE` and, if it has a key
/// usage extension, `keyCertSign`.
pub(crate) fn check_v3_ca(certificate: &ParsedCertificate) -> Result<(), NotCaReason> {
    let extensions = certificate.extensions();
    if !extensions
        .basic_constraints
        .is_some_and(|constraints| constraints.is_ca)
    {
        return Err(NotCaReason::NoBasicConstraints);
    }
    if extensions
        .key_usage
        .is_some_and(|usage| !usage.key_cert_sign)
    {
        return Err(NotCaReason::NoKeyCertSign);
    }
    Ok(())
}

/// Checks that a trusted certificate may act as a CA.
///
/// `openssl x509 -req -signkey` creates roots that don't state their purpose. Up to OpenSSL 3.1
/// they are version 1, and since 3.2 they are version 3 with only a key identifier. We accept these
/// roots as CAs if they are self-signed. Comparing names isn't enough to establish that, since
/// OpenSSL's default answers give the CA and all of its nodes the same name, so we check the
/// signature.
pub(crate) fn check_anchor_ca(certificate: &ParsedCertificate) -> Result<(), NotCaReason> {
    if certificate.extensions().states_purpose() {
        check_v3_ca(certificate)
    } else if is_self_signed(certificate) {
        Ok(())
    } else {
        Err(NotCaReason::NotSelfSigned)
    }
}

/// Returns whether a certificate names itself as its issuer and was signed with its own key.
pub(crate) fn is_self_signed(certificate: &ParsedCertificate) -> bool {
    certificate.is_self_issued() && signature::verify_issued(certificate, certificate).is_ok()
}

//! Signature verification for certificates, handshakes and signed identities.
//!
//! No cryptography is implemented here. All three kinds of signature use the algorithms from
//! rustls's aws-lc-rs provider, which rejects SHA-1 and RSA keys under 2048 bits. We call them
//! through webpki's raw public key API, because webpki can't parse version 1 certificates.

use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::{self, cipher_suite, kx_group};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::sign::SigningKey;
use webpki::RawPublicKeyEntity;
use x509_parser::asn1_rs::{FromDer, Oid, Tag, oid};
use x509_parser::objects::oid_registry;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::certificate::{ParsedCertificate, SignedData};
use super::der::oid_text;

/// Why a signature was rejected.
#[derive(Debug)]
pub(crate) enum SignatureError {
    /// The signature doesn't match.
    Bad,
    /// The algorithm or key, described by the string, is too weak or unsupported.
    Weak(String),
}

/// Returns the aws-lc-rs provider, configured to prefer the hybrid post-quantum key exchange.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        Arc::new(CryptoProvider {
            kx_groups: vec![
                kx_group::X25519MLKEM768,
                kx_group::X25519,
                kx_group::SECP256R1,
                kx_group::SECP384R1,
            ],
            ..aws_lc_rs::default_provider()
        })
    });
    PROVIDER.clone()
}

/// Returns the provider for QUIC, which is restricted to the hybrid post-quantum key exchange.
pub(crate) fn post_quantum_provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        Arc::new(CryptoProvider {
            kx_groups: vec![kx_group::X25519MLKEM768],
            // Nodes negotiate the first suite. rustls and quinn require the second to protect
            // Initial packets (RFC 9001 §5.2).
            cipher_suites: vec![
                cipher_suite::TLS13_AES_256_GCM_SHA384,
                cipher_suite::TLS13_AES_128_GCM_SHA256,
            ],
            ..aws_lc_rs::default_provider()
        })
    });
    PROVIDER.clone()
}

pub(crate) fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// Checks that `child` was signed with `issuer`'s key.
pub(crate) fn verify_issued(
    child: &ParsedCertificate,
    issuer: &ParsedCertificate,
) -> Result<(), SignatureError> {
    verify_signed(child.signed(), issuer.spki())
}

/// Verifies the signature on a certificate or signing request against the key `spki`.
pub(crate) fn verify_signed(
    signed: &SignedData,
    spki: &SubjectPublicKeyInfoDer<'_>,
) -> Result<(), SignatureError> {
    if let Some(algorithm) = unusable_algorithm(signed) {
        return Err(SignatureError::Weak(algorithm));
    }
    let key = RawPublicKeyEntity::try_from(spki).map_err(|_| SignatureError::Bad)?;
    if algorithms_for(signed).any(|algorithm| {
        key.verify_signature(algorithm, &signed.message, &signed.signature)
            .is_ok()
    }) {
        return Ok(());
    }
    if has_explicit_curve(spki) {
        return Err(SignatureError::Weak(EXPLICIT_CURVE.to_owned()));
    }
    Err(match rsa_bits(spki) {
        Some(bits) if bits < *RSA_BITS.start() => {
            SignatureError::Weak(format!("{bits}-bit RSA key"))
        }
        _ => SignatureError::Bad,
    })
}

/// Names the signature's algorithm if it is weak or unsupported.
pub(crate) fn unusable_algorithm(signed: &SignedData) -> Option<String> {
    algorithms_for(signed)
        .next()
        .is_none()
        .then(|| algorithm_name(&signed.algorithm))
}

fn algorithms_for(
    signed: &SignedData,
) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    let all = algorithms().all.iter().copied();
    all.filter(|algorithm| algorithm.signature_alg_id().as_ref() == signed.algorithm)
}

/// Verifies a signature over `message` against the key `spki`. `scheme` must be one of
/// `TLS13_SCHEMES`.
pub(crate) fn verify_message(
    spki: &SubjectPublicKeyInfoDer<'_>,
    scheme: SignatureScheme,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let mapped = algorithms()
        .mapping
        .iter()
        .find(|(named, _)| *named == scheme);
    // TLS 1.3 ties each ECDSA scheme to one curve, and rustls lists that algorithm first.
    let Some(algorithm) = mapped.and_then(|(_, algorithms)| algorithms.first()) else {
        return false;
    };
    TLS13_SCHEMES.contains(&scheme)
        && RawPublicKeyEntity::try_from(spki)
            .is_ok_and(|key| key.verify_signature(*algorithm, message, signature).is_ok())
}

/// Returns whether `key` matches the certificate's public key, byte for byte.
pub(crate) fn belongs_to(key: &dyn SigningKey, certificate: &ParsedCertificate) -> bool {
    key.public_key()
        .is_some_and(|spki| spki == *certificate.spki())
}

/// Describes the key if it can't sign handshakes, or returns `None` if it can.
pub(crate) fn unusable_key(spki: &SubjectPublicKeyInfoDer<'_>) -> Option<String> {
    let parsed = SubjectPublicKeyInfo::from_der(spki.as_ref());
    let is_usable = parsed.is_ok_and(|(_, parsed)| {
        let algorithm = &parsed.algorithm;
        let curve = || algorithm.parameters.as_ref()?.as_oid().ok();
        match &algorithm.algorithm {
            kind if *kind == RSA => rsa_bits(spki).is_some_and(|bits| RSA_BITS.contains(&bits)),
            kind if *kind == EC => curve().is_some_and(|curve| CURVES.contains(&curve)),
            kind => *kind == ED25519,
        }
    });
    (!is_usable).then(|| key_name(spki))
}

/// Returns whether an EC key spells out its curve parameters instead of naming the curve, which RFC
/// 5480 §2.1.1 forbids.
pub(crate) fn has_explicit_curve(spki: &SubjectPublicKeyInfoDer<'_>) -> bool {
    SubjectPublicKeyInfo::from_der(spki.as_ref()).is_ok_and(|(_, parsed)| {
        let parameters = parsed.algorithm.parameters;
        parsed.algorithm.algorithm == EC
            && parameters.is_some_and(|parameters| parameters.tag() == Tag::Sequence)
    })
}

/// Describes a key by its size, curve or algorithm.
pub(crate) fn key_name(spki: &SubjectPublicKeyInfoDer<'_>) -> String {
    if let Some(bits) = rsa_bits(spki) {
        return format!("{bits}-bit RSA key");
    }
    if has_explicit_curve(spki) {
        return EXPLICIT_CURVE.to_owned();
    }
    let Ok((_, parsed)) = SubjectPublicKeyInfo::from_der(spki.as_ref()) else {
        return "unreadable key".to_owned();
    };
    let parameters = parsed.algorithm.parameters.as_ref();
    let curve = parameters.and_then(|curve| curve.as_oid().ok());
    name_of(&curve.unwrap_or(parsed.algorithm.algorithm))
}

/// Returns an RSA key's modulus size in bits, or `None` for other key types.
pub(crate) fn rsa_bits(spki: &SubjectPublicKeyInfoDer<'_>) -> Option<usize> {
    let (_, spki) = SubjectPublicKeyInfo::from_der(spki.as_ref()).ok()?;
    match spki.parsed().ok()? {
        PublicKey::RSA(key) => Some(key.key_size()),
        _ => None,
    }
}

/// Names an algorithm, given the contents of its AlgorithmIdentifier.
pub(crate) fn algorithm_name(identifier: &[u8]) -> String {
    Oid::from_der(identifier).map_or_else(
        |_| "unreadable algorithm".to_owned(),
        |(_, oid)| name_of(&oid),
    )
}

/// Returns an OID's short name, falling back to dotted notation.
pub(crate) fn name_of(oid: &Oid<'_>) -> String {
    let curve = UNSUPPORTED_CURVES.iter().find(|(curve, _)| curve == oid);
    curve
        .map(|(_, name)| *name)
        .or_else(|| oid_registry().get(oid).map(|entry| entry.sn()))
        .map_or_else(|| oid_text(oid), str::to_owned)
}

/// The TLS 1.3 schemes used for signed identities, one per key type.
pub(crate) const TLS13_SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ED25519,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::RSA_PSS_SHA256,
];
/// The RSA key sizes that the provider supports.
pub(crate) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
pub(crate) const EXPLICIT_CURVE: &str = "EC key with explicit parameters instead of a named curve";
pub(crate) const RSA: Oid<'static> = oid!(1.2.840.113549.1.1.1);
pub(crate) const EC: Oid<'static> = oid!(1.2.840.10045.2.1);
pub(crate) const ED25519: Oid<'static> = oid!(1.3.101.112);
/// P-256, P-384 and P-521.
pub(crate) const CURVES: [Oid<'static>; 3] = [
    oid!(1.2.840.10045.3.1.7),
    oid!(1.3.132.0.34),
    oid!(1.3.132.0.35),
];
/// Common curves that x509-parser has no name for.
static UNSUPPORTED_CURVES: [(Oid<'static>, &str); 4] = [
    (oid!(1.2.840.10045.3.1.1), "P-192"),
    (oid!(1.3.132.0.33), "P-224"),
    (oid!(1.3.132.0.10), "secp256k1"),
    (oid!(1.3.36.3.3.2.8.1.1.7), "brainpoolP256r1"),
];

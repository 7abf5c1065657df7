//! Tests signed identities with every supported key type.

use std::assert_matches;

use rcgen::{CertificateParams, KeyPair, SignatureAlgorithm};

use super::*;

const KINDS: [&SignatureAlgorithm; 5] = [
    &rcgen::PKCS_RSA_SHA256,
    &rcgen::PKCS_ECDSA_P256_SHA256,
    &rcgen::PKCS_ECDSA_P384_SHA384,
    &rcgen::PKCS_ECDSA_P521_SHA512,
    &rcgen::PKCS_ED25519,
];

fn shared(kind: &'static SignatureAlgorithm) -> TlsContext {
    let key = KeyPair::generate_for(kind).unwrap();
    let certificate = CertificateParams::default().self_signed(&key).unwrap();
    load(&certificate.pem(), &key.serialize_pem()).unwrap().0
}

#[test]
fn identity_signature_detects_tampering_for_every_key_kind() {
    let mut schemes = Vec::new();
    for kind in KINDS {
        let context = shared(kind);
        let signed = context.sign_identity(b"fields").unwrap();
        schemes.push(signed.scheme);
        let verify = |fields: &[u8], signature: &IdentitySignature| {
            context.verify_identity(
                fields,
                context.chain(),
                signature,
                &PeerClaims::default(),
                NOW,
            )
        };
        let proof = verify(b"fields", &signed).unwrap();
        assert!(proof.covers(b"fields") && !proof.covers(b"field"));
        assert_eq!(*proof.peer().leaf_sha256(), context.leaf_sha256());
        assert_eq!(
            verify(b"Fields", &signed).unwrap_err().reason(),
            "bad-signature"
        );
        for at in [0, signed.bytes.len() / 2, signed.bytes.len() - 1] {
            let mut altered = signed.clone();
            altered.bytes[at] ^= 1;
            assert_eq!(
                verify(b"fields", &altered).unwrap_err().reason(),
                "bad-signature"
            );
        }
    }
    assert_eq!(schemes, [0x0804, 0x0403, 0x0503, 0x0603, 0x0807]);
}

#[test]
fn identity_signature_fails_with_other_scheme_or_certificate() {
    let one = shared(&rcgen::PKCS_RSA_SHA256);
    let other = shared(&rcgen::PKCS_RSA_SHA256);
    let signed = one.sign_identity(b"fields").unwrap();
    // RSA-PSS with SHA-512, PKCS#1 with SHA-256 and SHA-1, and an unknown scheme.
    for scheme in [0x0806, 0x0401, 0x0201, 0xfefe] {
        let altered = IdentitySignature {
            scheme,
            ..signed.clone()
        };
        let verdict = one.verify_identity(
            b"fields",
            one.chain(),
            &altered,
            &PeerClaims::default(),
            NOW,
        );
        assert_eq!(
            verdict.unwrap_err().reason(),
            "bad-signature",
            "{scheme:#06x}"
        );
    }
    let verdict = other.verify_identity(
        b"fields",
        other.chain(),
        &signed,
        &PeerClaims::default(),
        NOW,
    );
    assert_eq!(verdict.unwrap_err().reason(), "bad-signature");
    let verdict =
        other.verify_identity(b"fields", one.chain(), &signed, &PeerClaims::default(), NOW);
    // The identity signature is valid, but the certificate merely has the same name as the trusted
    // one.
    assert_matches!(verdict, Err(VerifyError::BadSignature { .. }));
}

/// Signed identities are verified in the server role even if the peer was the dialer.
#[test]
fn signed_identity_needs_server_auth_usage() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let client = CertBuilder::v3("peer", "root")
        .with(extended_key_usage(&[2]))
        .sign(&TestKey::new(), &pki.root_key);
    let signature = IdentitySignature {
        scheme: 0x0403,
        bytes: vec![0; 70],
    };
    let verdict =
        pki.verifier()
            .verify_identity(b"", &[client], &signature, &PeerClaims::default(), NOW);
    assert_eq!(verdict.unwrap_err().reason(), "wrong-usage");
}

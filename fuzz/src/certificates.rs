//! Fuzz targets for peer certificate chains and PEM files.
//!
//! Keys are derived from fixed bytes so that every run trusts the same CA.

use std::sync::LazyLock;

use phalanx_common::Timestamp;
use phalanx_trust::{
    Fingerprint, PeerClaims, PeerIdentityConfig, PeerRole, TlsContext, TlsPem,
    certificates_from_pem, certificates_to_pem,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
    SanType, SerialNumber,
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

/// Verifies the input as if a peer had presented it as its chain in a handshake.
///
/// The fuzzer can't forge the CA's signature, so any accepted chain must have the key of the only
/// certificate the CA has issued.
pub fn chain(bytes: &[u8]) {
    let CertFixture { trust, chain, now } = &*FIXTURE;
    let presented: Vec<_> = split_certificates(bytes);
    let claim = PeerClaims {
        member_id: Some("1"),
        ..PeerClaims::default()
    };
    for role in [PeerRole::Client, PeerRole::Server] {
        if let Ok(peer) = trust.verify_claims(&presented, role, &claim, *now) {
            let known = trust
                .verify_peer(chain, role, *now)
                .expect("our own chain should verify");
            assert_eq!(peer.key_sha256(), known.key_sha256());
            assert_eq!(peer.subject(), known.subject());
        }
    }
    if let Some(first) = presented.first() {
        let _ = trust.matching_rules(first, "1");
        let _ = Fingerprint::of(first).to_string();
    }
}

/// Parses the input as PEM and checks it as a node's new chain file.
pub fn pem(bytes: &[u8]) {
    let CertFixture { trust, now, .. } = &*FIXTURE;
    let _ = trust.candidate(bytes, *now);
    if let Ok(certificates) = certificates_from_pem(bytes) {
        assert!(!certificates.is_empty());
        let text = certificates_to_pem(&certificates);
        let again = certificates_from_pem(text.as_bytes());
        assert_eq!(again.expect("re-encoded PEM should parse"), certificates);
    }
}

/// Splits the input into certificates using their DER lengths. Any remainder without a valid length
/// is treated as one last certificate.
fn split_certificates(mut bytes: &[u8]) -> Vec<CertificateDer<'_>> {
    let mut certificates = Vec::new();
    while !bytes.is_empty() {
        let len = match *bytes {
            [0x30, 0x82, high, low, ..] => 4 + usize::from(u16::from_be_bytes([high, low])),
            _ => bytes.len(),
        };
        let (first, rest) = bytes.split_at(len.min(bytes.len()));
        certificates.push(CertificateDer::from(first));
        bytes = rest;
    }
    certificates
}

struct CertFixture {
    trust: TlsContext,
    chain: Vec<CertificateDer<'static>>,
    now: Timestamp,
}

static FIXTURE: LazyLock<CertFixture> = LazyLock::new(|| {
    let [chain, key] = node_pem_files();
    let mut identity = PeerIdentityConfig::default();
    identity.common_name = vec!["node-{memberId}".to_owned()];
    identity.dns = vec!["{memberId}.a.test".to_owned()];
    identity.ip = vec!["10.0.0.1".to_owned()];
    identity.uri = vec!["spiffe://a.test/{memberId}".to_owned()];
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        identity,
        ..TlsPem::default()
    };
    // A time in 2030, well within rcgen's default validity of 1975 to 4096.
    let now = Timestamp::from_secs(1_900_000_000);
    let (trust, _) =
        TlsContext::from_pem(&pem, now).expect("the generated certificate should load");
    CertFixture {
        chain: trust.chain().to_vec(),
        trust,
        now,
    }
});

/// Returns a node's chain file and key, which are identical in every run.
fn node_pem_files() -> [String; 2] {
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "authority");
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    ca.serial_number = Some(SerialNumber::from(1));
    let ca = CertifiedIssuer::self_signed(ca, key(1)).expect("self-signing the CA should succeed");
    let mut node =
        CertificateParams::new(["1.a.test".to_owned()]).expect("the DNS name should be valid");
    node.distinguished_name.push(DnType::CommonName, "node-1");
    let uri = "spiffe://a.test/1"
        .try_into()
        .expect("the URI should be valid");
    node.subject_alt_names.push(SanType::URI(uri));
    node.serial_number = Some(SerialNumber::from(2));
    let node_key = key(2);
    let node = node
        .signed_by(&node_key, &ca)
        .expect("signing the certificate should succeed");
    let chain = certificates_to_pem(&[node.der().clone(), ca.der().clone()]);
    [chain, node_key.serialize_pem()]
}

/// Builds an Ed25519 key from fixed bytes (RFC 8410, section 7). Ed25519 is used because its
/// signatures are deterministic.
fn key(secret: u8) -> KeyPair {
    let header = [
        0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20,
    ];
    let der = [&header[..], &[secret; 32]].concat();
    let der = PrivatePkcs8KeyDer::from(der);
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &rcgen::PKCS_ED25519).expect("the key should parse")
}

/// Returns seed inputs based on the trusted chain.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let chain: Vec<_> = certificates_from_pem(node_pem_files()[0].as_bytes())
        .expect("the generated chain should parse");
    vec![
        chain.iter().flat_map(|one| one.to_vec()).collect(),
        chain[0].to_vec(),
    ]
}

/// Returns the chain file and key as seed inputs.
#[must_use]
pub fn pem_seeds() -> Vec<Vec<u8>> {
    node_pem_files().map(String::into_bytes).into()
}

//! Tests that revoking or disabling a CA reaches everything below it, on both ports.

use std::fs;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;

use super::*;
use crate::x509::der::{SEQUENCE, tlv};

const SERVER_AUTH: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 2];
const EMAIL: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 4];
const ANY: &[u8] = &[6, 4, 0x55, 0x1d, 37, 0];

/// An old root with two levels of intermediates, beside the root that the node itself uses.
struct Hierarchy {
    new: TestPki,
    old: TestPki,
    int: CertificateDer<'static>,
    int_key: TestKey,
    sub: CertificateDer<'static>,
    leaf: CertificateDer<'static>,
}

impl Hierarchy {
    fn new() -> Self {
        let old = TestPki::new(&CertBuilder::ca("old", "old"));
        let (int_key, sub_key) = (TestKey::new(), TestKey::new());
        Self {
            new: TestPki::new(&CertBuilder::ca("new", "new")),
            int: CertBuilder::ca("int", "old").sign(&int_key, &old.root_key),
            sub: CertBuilder::ca("sub", "int").sign(&sub_key, &int_key),
            leaf: CertBuilder::v3("peer", "sub").sign(&TestKey::new(), &sub_key),
            old,
            int_key,
        }
    }

    /// Returns a node whose chain file lists the new root and `listed`.
    fn node(&self, listed: &str) -> TlsContext {
        let chain = chain_file(&[&self.new.own, &self.new.root]) + listed;
        load(&chain, &self.new.own_key.pem()).unwrap().0
    }

    /// Returns whether the cluster port and the management port admit `sent`.
    fn admit(
        &self,
        listed: &str,
        revoked: &[&CertificateDer<'_>],
        sent: &[&CertificateDer<'static>],
    ) -> [bool; 2] {
        let node = self.node(listed).with_revocations(revoke(revoked));
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, chain_file(&[&self.new.root]) + listed).unwrap();
        let port = ClientVerifier::load(file.path(), true).unwrap();
        let port = port.with_revocations(revoke(revoked));
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.as_secs()));
        let intermediates: Vec<_> = sent[1..].iter().map(|it| (*it).clone()).collect();
        [
            verify_chain(&node, sent, PeerRole::Server).is_ok(),
            port.verify_client_cert(sent[0], &intermediates, now)
                .is_ok(),
        ]
    }
}

fn revoke(certificates: &[&CertificateDer<'_>]) -> RevocationList {
    let key = |der: &&CertificateDer<'_>| CertificateInfo::of(der).unwrap().key_sha256;
    let lines: String = certificates
        .iter()
        .map(|it| format!("{}\n", key(it)))
        .collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines + "#").unwrap();
    RevocationList::load(Some(file.path())).unwrap()
}

/// Encodes a certificate as `openssl x509 -addtrust … -addreject …` would.
fn with_settings(der: &CertificateDer<'_>, trusted: &[u8], rejected: &[u8]) -> String {
    let lists = [(SEQUENCE, trusted), (0xa0, rejected)].into_iter();
    let lists = lists.filter(|(_, usages)| !usages.is_empty());
    let fields: Vec<_> = lists.flat_map(|(tag, usages)| tlv(tag, usages)).collect();
    pem(
        "TRUSTED CERTIFICATE",
        &[der.as_ref(), &tlv(SEQUENCE, &fields)].concat(),
    )
}

#[test]
fn revoked_root_withdraws_listed_certificates_below_it() {
    let pki = Hierarchy::new();
    let (root, int, sub, leaf) = (&pki.old.root, &pki.int, &pki.sub, &pki.leaf);
    for listed in [
        &[root][..],
        &[int, root],
        &[root, int, sub],
        &[leaf, sub, int, root],
    ] {
        let listed = chain_file(listed);
        assert_eq!(pki.admit(&listed, &[], &[leaf, sub, int]), [true; 2]);
        assert_eq!(pki.admit(&listed, &[root], &[leaf, sub, int]), [false; 2]);
        assert_eq!(pki.admit(&listed, &[root], &[&pki.new.own]), [true; 2]);
        let node = pki.node(&listed).with_revocations(revoke(&[root]));
        assert_refused(&node, &[leaf, sub, int], "revoked");
    }
}

#[test]
fn peer_chain_links_listed_certificate_to_withdrawn_ca() {
    let pki = Hierarchy::new();
    let (root, int, sub, leaf) = (&pki.old.root, &pki.int, &pki.sub, &pki.leaf);
    let sent = [leaf, sub, int];
    for listed in [chain_file(&[root, sub]), chain_file(&[root, leaf, sub])] {
        assert_eq!(pki.admit(&listed, &[], &sent), [true; 2]);
        assert_eq!(pki.admit(&listed, &[root], &sent), [false; 2]);
        assert_eq!(pki.admit(&listed, &[int], &sent), [false; 2]);
    }
    let disabled = chain_file(&[sub]) + &with_settings(root, &[], ANY);
    assert_eq!(pki.admit(&disabled, &[], &sent), [false; 2]);

    let listed = chain_file(&[root, sub]);
    let cross = CertBuilder::ca("int", "new").sign(&pki.int_key, &pki.new.root_key);
    let sent = [leaf, sub, int, &cross];
    assert_eq!(pki.admit(&listed, &[root], &sent), [true; 2]);
    let namesake = CertBuilder::ca("int", "old").sign(&TestKey::new(), &pki.old.root_key);
    let sent = [leaf, sub, &namesake];
    assert_eq!(pki.admit(&listed, &[root], &sent), [true; 2]);
}

/// The intermediate's signature can't be verified, so only key identifiers tell the roots apart.
#[test]
fn revoked_root_spares_intermediate_of_its_namesake() {
    const ECDSA_SHA1: &[u8] = &[0x06, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1];
    let with_id = |id: u8| extension(&[0x55, 0x1d, 14], NonCritical, &tlv(0x04, &[id]));
    let issuer_id = tlv(SEQUENCE, &tlv(0x80, &[2]));
    let pki = Hierarchy::new();
    let (root, key) = (CertBuilder::ca("old", "old"), TestKey::new());
    let issuer = root.clone().with(with_id(2)).self_signed(&key);
    let reissued = root.clone().with(with_id(3)).self_signed(&key);
    let namesake = root.with(with_id(1)).self_signed(&pki.old.root_key);
    let namesake_without_id = &pki.old.root;
    let mut int = CertBuilder::ca("int", "old");
    (int.inner_algorithm, int.outer_algorithm) = (ECDSA_SHA1, ECDSA_SHA1);
    let int = int.with(extension(&[0x55, 0x1d, 35], NonCritical, &issuer_id));
    let int = int.sign(&pki.int_key, &key);
    for (roots, is_admitted) in [
        (&[&namesake, &issuer][..], true),
        (&[&namesake], false),
        (&[namesake_without_id, &issuer], true),
        (&[namesake_without_id], false),
        (&[&issuer, &namesake], false),
        // A root can be reissued with the same key and another identifier.
        (&[&reissued], false),
        (&[&reissued, &issuer], false),
        (&[&issuer, &reissued], false),
    ] {
        let listed = chain_file(roots) + &chain_file(&[&int]);
        let admitted = pki.admit(&listed, &roots[..1], &[&pki.leaf, &pki.sub]);
        assert_eq!(admitted, [is_admitted; 2]);
    }
}

#[test]
fn renamed_root_withdraws_what_its_key_signed() {
    let pki = Hierarchy::new();
    let (int, sub, leaf) = (&pki.int, &pki.sub, &pki.leaf);
    let namesake = CertBuilder::ca("old", "old").self_signed(&TestKey::new());
    for name in ["OLD", "another name"] {
        let root = CertBuilder::ca(name, name).self_signed(&pki.old.root_key);
        let sent = [leaf, sub, int];
        for below in [&[int][..], &[sub, int], &[int, &namesake], &[sub]] {
            let listed = chain_file(below) + &chain_file(&[&root]);
            assert_eq!(pki.admit(&listed, &[], &sent), [true; 2]);
            assert_eq!(pki.admit(&listed, &[&root], &sent), [false; 2]);
            assert_eq!(pki.admit(&listed, &[&root], &[&pki.new.own]), [true; 2]);
            let disabled = chain_file(below) + &with_settings(&root, &[], ANY);
            assert_eq!(pki.admit(&disabled, &[], &sent), [false; 2]);
        }
    }
}

#[test]
fn renamed_intermediate_passes_withdrawal_on_unless_cross_signed() {
    let pki = Hierarchy::new();
    let (old, new) = (&pki.old, &pki.new);
    let renamed = CertBuilder::ca("INT", "old").sign(&pki.int_key, &old.root_key);
    let listed = chain_file(&[&pki.sub, &renamed, &old.root]);
    assert_eq!(pki.admit(&listed, &[&old.root], &[&pki.leaf]), [false; 2]);
    for name in ["int", "INT"] {
        let cross = CertBuilder::ca(name, "new").sign(&pki.int_key, &new.root_key);
        let listed = listed.clone() + &chain_file(&[&cross]);
        assert_eq!(pki.admit(&listed, &[&old.root], &[&pki.leaf]), [true; 2]);
    }
}

#[test]
fn revoked_root_needs_no_ca_flag_to_withdraw() {
    const KEY_CERT_SIGN: u8 = 0x04;
    let pki = Hierarchy::new();
    let root = CertBuilder::v3("old", "old").with(key_usage(KEY_CERT_SIGN));
    let root = root.self_signed(&pki.old.root_key);
    let (listed, sent) = (chain_file(&[&pki.int, &root]), [&pki.leaf, &pki.sub]);
    assert_eq!(pki.admit(&listed, &[], &sent), [true; 2]);
    assert_eq!(pki.admit(&listed, &[&root], &sent), [false; 2]);
}

#[test]
fn disabled_intermediate_stays_out_when_renewed() {
    let pki = Hierarchy::new();
    let renewed = CertBuilder::ca("int", "old").serial(9);
    let renewed = renewed.sign(&pki.int_key, &pki.old.root_key);
    let listed = chain_file(&[&pki.old.root]) + &with_settings(&pki.int, &[], ANY);
    let sent = [&pki.leaf, &pki.sub, &renewed];
    assert_eq!(pki.admit(&listed, &[], &sent), [false; 2]);
}

#[test]
fn intermediate_listed_without_its_root_stays_trusted() {
    let pki = Hierarchy::new();
    let (root, sent) = (&pki.old.root, [&pki.leaf, &pki.sub]);
    let listed = chain_file(&[&pki.int]);
    assert_eq!(pki.admit(&listed, &[root], &sent), [true; 2]);

    // It makes no difference that the previous files listed the root.
    let previous = pki.node(&chain_file(&[&pki.int, root]));
    let node = pki.node(&listed).with_revocations(revoke(&[root]));
    let node = node.with_previous(&previous, [Fingerprint::of(&pki.leaf)]);
    assert_accepted(&node, &sent);
}

#[test]
fn revoked_root_withdraws_previous_anchors() {
    let pki = Hierarchy::new();
    let root = &pki.old.root;
    let previous = pki.node(&chain_file(&[&pki.leaf, &pki.sub, &pki.int, root]));
    let retained = [Fingerprint::of(&pki.leaf)];
    for listed in [String::new(), chain_file(&[root])] {
        let node = pki.node(&listed);
        assert_accepted(&node.with_previous(&previous, retained), &[&pki.leaf]);
        let node = node.with_revocations(revoke(&[root]));
        let node = node.with_previous(&previous, retained);
        assert_refused(&node, &[&pki.leaf], "revoked");
    }
}

#[test]
fn cross_signed_ca_outlives_one_revoked_root() {
    let pki = Hierarchy::new();
    let (old, new) = (&pki.old, &pki.new);
    let cross_root = CertBuilder::ca("new", "old").sign(&new.root_key, &old.root_key);
    let cross_int = CertBuilder::ca("int", "new").sign(&pki.int_key, &new.root_key);
    let listed = chain_file(&[&cross_root, &pki.sub, &pki.int, &cross_int, &old.root]);
    for sent in [
        &[&new.own, &cross_root][..],
        &[&pki.leaf, &pki.sub, &pki.int],
    ] {
        assert_eq!(pki.admit(&listed, &[&old.root], sent), [true; 2]);
        assert_eq!(
            pki.admit(&listed, &[&old.root, &new.root], sent),
            [false; 2]
        );
    }
    let node = pki.node(&listed).with_revocations(revoke(&[&old.root]));
    assert_eq!(node.check_not_revoked(), Ok(()));
}

#[test]
fn mutually_signed_cas_fall_with_their_root() {
    let pki = Hierarchy::new();
    let key = TestKey::new();
    let twin = CertBuilder::ca("twin", "int").sign(&key, &pki.int_key);
    let back = CertBuilder::ca("int", "twin").sign(&pki.int_key, &key);
    let listed = chain_file(&[&twin, &back, &pki.int, &pki.old.root]);
    let sent = [&pki.leaf, &pki.sub];
    assert_eq!(pki.admit(&listed, &[&pki.old.root], &sent), [false; 2]);
}

#[test]
fn trust_settings_disable_ca_for_their_roles() {
    const NONE: &[u8] = &[];
    let pki = Hierarchy::new();
    for (trusted, rejected, expected) in [
        (NONE, NONE, [true, true]),
        (NONE, EMAIL, [true, true]),
        (ANY, NONE, [true, true]),
        (SERVER_AUTH, EMAIL, [true, false]),
        (CLIENT_AUTH, NONE, [false, true]),
        (EMAIL, NONE, [false, false]),
        (NONE, SERVER_AUTH, [false, true]),
        (NONE, CLIENT_AUTH, [false, false]),
        (SERVER_AUTH, ANY, [false, false]),
    ] {
        let listed = with_settings(&pki.old.root, trusted, rejected);
        let admitted = pki.admit(&listed, &[], &[&pki.old.own]);
        assert_eq!(admitted, expected, "{trusted:?}, {rejected:?}");
    }
}

#[test]
fn no_other_listed_certificate_revives_disabled_ca() {
    let pki = Hierarchy::new();
    let (root, int) = (&pki.old.root, &pki.int);
    for (disabled, plain) in [(root, root), (root, int), (int, root)] {
        let listed = chain_file(&[plain]) + &with_settings(disabled, &[], ANY);
        let sent = [&pki.leaf, &pki.sub, int];
        assert_eq!(pki.admit(&listed, &[], &sent), [false; 2]);
        assert_refused(&pki.node(&listed), &sent, "disabled");
    }
}

#[test]
fn disabling_ca_expels_its_members_with_one_warning() {
    let pki = Hierarchy::new();
    let disabled = with_settings(&pki.old.root, &[], ANY) + &with_settings(&pki.int, &[], ANY);
    let chain = chain_file(&[&pki.new.own, &pki.new.root]) + &disabled;
    let (node, warnings) = load(&chain, &pki.new.own_key.pem()).unwrap();
    assert!(
        matches!(warnings[..], [TlsWarning::Disabled { more: 1, .. }]),
        "{warnings:?}"
    );
    let previous = pki.node(&chain_file(&[&pki.old.root]));
    let node = node.with_previous(&previous, [Fingerprint::of(&pki.old.own)]);
    assert_refused(&node, &[&pki.old.own], "disabled");
}

#[test]
fn management_client_refuses_server_below_disabled_ca() {
    let pki = Hierarchy::new();
    let (root, int) = (&pki.old.root, &pki.int);
    let server = CertBuilder::v3("server", "int").with(dns_name("localhost"));
    let server = server.sign(&TestKey::new(), &pki.int_key);
    let accepts = |listed: String| {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, chain_file(&[&pki.new.root]) + &listed).unwrap();
        let verifier = ServerVerifier::load(file.path()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.as_secs()));
        let (sent, name) = ([int.clone()], "localhost".try_into().unwrap());
        verifier
            .verify_server_cert(&server, &sent, &name, &[], now)
            .is_ok()
    };
    assert!(accepts(chain_file(&[root])));
    for (disabled, plain) in [(root, root), (root, int), (int, root)] {
        assert!(!accepts(
            chain_file(&[plain]) + &with_settings(disabled, &[], SERVER_AUTH)
        ));
    }
}

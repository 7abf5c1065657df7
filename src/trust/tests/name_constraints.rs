//! Tests that a listed CA's name constraints apply below the listed CAs that it signed.

use std::fs;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;

use super::*;
use crate::x509::der::{SEQUENCE, tlv};

const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;

/// A root with name constraints, and an intermediate without any.
struct Hierarchy {
    root_key: TestKey,
    root: CertificateDer<'static>,
    int_key: TestKey,
    int: CertificateDer<'static>,
}

impl Hierarchy {
    fn new(constraints: Vec<u8>) -> Self {
        let (root_key, int_key) = (TestKey::new(), TestKey::new());
        let root = CertBuilder::ca("root", "root").with(constraints);
        Self {
            root: root.self_signed(&root_key),
            int: CertBuilder::ca("int", "root").sign(&int_key, &root_key),
            root_key,
            int_key,
        }
    }

    fn issue(&self, host: &str) -> CertificateDer<'static> {
        self.sign(&CertBuilder::v3("peer", "int").with(dns_name(host)))
    }

    fn sign(&self, leaf: &CertBuilder) -> CertificateDer<'static> {
        leaf.sign(&TestKey::new(), &self.int_key)
    }
}

/// Returns a node with a self-signed certificate that also trusts `listed`.
fn listing(listed: &[&CertificateDer<'_>]) -> TlsContext {
    let key = TestKey::new();
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    node(&[&[&own], listed].concat(), &key)
}

fn constraints(subtrees: u8, bases: &[Vec<u8>]) -> Vec<u8> {
    let bases: Vec<_> = bases.iter().flat_map(|it| tlv(SEQUENCE, it)).collect();
    let value = tlv(SEQUENCE, &tlv(subtrees, &bases));
    extension(&[0x55, 0x1d, 30], Critical, &value)
}

fn with_names(names: &[Vec<u8>]) -> CertBuilder {
    let names = tlv(SEQUENCE, &names.concat());
    CertBuilder::v3("peer", "int").with(extension(&[0x55, 0x1d, 17], NonCritical, &names))
}

fn email(name: &str) -> Vec<u8> {
    tlv(0x81, name.as_bytes())
}

fn dns(name: &str) -> Vec<u8> {
    tlv(0x82, name.as_bytes())
}

/// Encodes a directory name that consists of common names with the given string type.
fn directory(string_type: u8, names: &[&[u8]]) -> Vec<u8> {
    let attribute = |name: &&[u8]| [&[0x06, 3, 0x55, 4, 3], &tlv(string_type, name)[..]].concat();
    let parts = names.iter().map(|it| tlv(SEQUENCE, &attribute(it)));
    let parts: Vec<_> = parts.flat_map(|it| tlv(0x31, &it)).collect();
    tlv(0xa4, &tlv(SEQUENCE, &parts))
}

fn uri(name: &str) -> Vec<u8> {
    tlv(0x86, name.as_bytes())
}

fn ip(bytes: &[u8]) -> Vec<u8> {
    tlv(0x87, bytes)
}

#[test]
fn root_constraints_apply_below_listed_intermediate() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let (root, int) = (&pki.root, &pki.int);
    for listed in [[int, root], [root, int]] {
        let node = listing(&listed);
        assert_accepted(&node, &[&pki.issue("n.a.test")]);
        let outside = pki.issue("n.b.test");
        for sent in [&[&outside][..], &[&outside, int], &[&outside, int, root]] {
            let error = assert_refused(&node, sent, "name-constraint");
            assert!(error.to_string().ends_with("CN=root"), "{error}");
        }
    }
    assert_accepted(&listing(&[int]), &[&pki.issue("n.b.test"), int, root]);
}

/// webpki decides when the intermediate isn't listed.
#[test]
fn listing_the_intermediate_changes_no_verdict_on_hosts() {
    let bases = [
        dns(""),
        dns("a.test"),
        dns(".a.test"),
        dns("N.A.test"),
        ip(&[10, 1, 0, 0, 255, 255, 0, 0]),
        ip(&[0; 32]),
    ];
    let hosts = ["a.test", "n.a.test", "X.N.a.TEST", "xa.test", "*.a.test"];
    let addresses = [ip(&[10, 1, 2, 3]), ip(&[10, 2, 2, 3]), ip(&[1; 16])];
    let names: Vec<_> = hosts.map(dns).into_iter().chain(addresses).collect();
    for subtrees in [PERMITTED, EXCLUDED] {
        for bases in bases.chunks(1).chain(bases.windows(2)) {
            let pki = Hierarchy::new(constraints(subtrees, bases));
            let nodes = [listing(&[&pki.root]), listing(&[&pki.int, &pki.root])];
            for names in names.chunks(1).chain(names.windows(2)) {
                let leaf = pki.sign(&with_names(names));
                let [unlisted, listed] = nodes.each_ref().map(|node| {
                    let verdict = verify_chain(node, &[&leaf, &pki.int], PeerRole::Server);
                    verdict.map(drop).map_err(|error| error.reason())
                });
                assert_eq!(listed, unlisted, "{subtrees:x} {bases:?} {names:?}");
            }
        }
    }
}

#[test]
fn uri_email_and_directory_constraints_apply_below_listed_intermediate() {
    const UTF8: u8 = 0x0c;
    const PRINTABLE: u8 = 0x13;
    const BMP: u8 = 0x1e;
    let host = || dns("n.a.test");
    for (base, name, is_within) in [
        (uri("a.test"), uri("spiffe://A.test/x"), true),
        (uri("a.test"), uri("https://me@a.test:443?x"), true),
        (uri("a.test"), uri("spiffe://n.a.test/x"), false),
        (uri("a.test"), uri("spiffe://a.test@b.test/a.test"), false),
        (uri(".a.test"), uri("spiffe://n.a.test/x"), true),
        (uri(".a.test"), uri("spiffe://a.test/x"), false),
        (email("a.test"), email("ops@a.test"), true),
        (email("a.test"), email("ops@n.a.test"), false),
        (email(".a.test"), email("ops@n.a.test"), true),
        (email("ops@a.test"), email("ops@A.test"), true),
        (email("ops@a.test"), email("dev@a.test"), false),
        (directory(UTF8, &[b"peer"]), host(), true),
        (directory(PRINTABLE, &[b" PEER"]), host(), true),
        (directory(BMP, &[b"\0p\0e\0e\0r"]), host(), true),
        (directory(UTF8, &[b"other"]), host(), false),
        (directory(UTF8, &[b"peer", b"more"]), host(), false),
    ] {
        for subtrees in [PERMITTED, EXCLUDED] {
            let pki = Hierarchy::new(constraints(subtrees, std::slice::from_ref(&base)));
            let leaf = pki.sign(&with_names(std::slice::from_ref(&name)));
            let node = listing(&[&pki.int, &pki.root]);
            assert_eq!(
                verify_chain(&node, &[&leaf], PeerRole::Server).is_ok(),
                is_within == (subtrees == PERMITTED),
                "{subtrees:x} {} {}",
                base.escape_ascii(),
                name.escape_ascii()
            );
        }
    }
}

#[test]
fn name_that_cannot_be_compared_does_not_escape_exclusion() {
    for (base, name) in [
        (dns("b.test"), dns("n.b.test.")),
        (uri("b.test"), uri("urn:b.test")),
        (uri("b.test"), uri("spiffe://%62.test/x")),
        (email("b.test"), email("b.test")),
    ] {
        let pki = Hierarchy::new(constraints(EXCLUDED, &[base]));
        let node = listing(&[&pki.int, &pki.root]);
        assert_refused(&node, &[&pki.sign(&with_names(&[name]))], "name-constraint");
    }
}

#[test]
fn constraints_accumulate_down_the_listed_chain() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let (policy_key, key) = (TestKey::new(), TestKey::new());
    let policy = CertBuilder::ca("policy", "int").with(excluded_dns("x.a.test"));
    let policy = policy.sign(&policy_key, &pki.int_key);
    let issuing = CertBuilder::ca("issuing", "policy").with(permitted_dns("test"));
    let issuing = issuing.sign(&key, &policy_key);
    for listed in [
        &[&issuing, &policy, &pki.int, &pki.root][..],
        &[&policy, &pki.int, &pki.root],
    ] {
        let node = listing(listed);
        let issue = |host| {
            let leaf = CertBuilder::v3("peer", "issuing").with(dns_name(host));
            leaf.sign(&TestKey::new(), &key)
        };
        assert_accepted(&node, &[&issue("n.a.test"), &issuing]);
        for host in ["x.a.test", "n.b.test"] {
            assert_refused(&node, &[&issue(host), &issuing], "name-constraint");
        }
    }
}

#[test]
fn constraints_reach_intermediate_of_renamed_root() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let renamed = CertBuilder::ca("ROOT", "ROOT").with(permitted_dns("a.test"));
    let node = listing(&[&pki.int, &renamed.self_signed(&pki.root_key)]);
    assert_refused(&node, &[&pki.issue("n.b.test")], "name-constraint");
}

#[test]
fn constraints_of_a_namesake_do_not_apply() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let namesake = Hierarchy::new(permitted_dns("b.test"));
    let node = listing(&[&pki.int, &namesake.root]);
    assert_accepted(&node, &[&pki.issue("n.c.test")]);
}

#[test]
fn only_a_usable_path_avoids_constraints() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let outside = pki.issue("n.b.test");
    let with = |more: &[&CertificateDer<'_>]| listing(&[&[&pki.int, &pki.root], more].concat());

    let other = TestPki::new(&CertBuilder::ca("other", "other"));
    let cross = CertBuilder::ca("int", "other").sign(&pki.int_key, &other.root_key);
    assert_accepted(&with(&[&cross, &other.root]), &[&outside]);

    let unconstrained = CertBuilder::ca("root", "root");
    let current = unconstrained.self_signed(&pki.root_key);
    assert_accepted(&with(&[&current]), &[&outside]);
    let expired = unconstrained.valid_until("250601000000Z");
    let expired = expired.self_signed(&pki.root_key);
    assert_refused(&with(&[&expired]), &[&outside], "name-constraint");

    let key = TestKey::new();
    let twin = CertBuilder::ca("twin", "int").sign(&key, &pki.int_key);
    let back = CertBuilder::ca("int", "twin").sign(&pki.int_key, &key);
    assert_refused(&with(&[&twin, &back]), &[&outside], "name-constraint");
}

#[test]
fn irregular_certificates_are_checked_against_root_constraints() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let node = listing(&[&pki.int, &pki.root]);
    assert_accepted(&node, &[&pki.sign(&CertBuilder::v1("peer", "int"))]);
    let ca = |host| pki.sign(&CertBuilder::ca("peer", "int").with(dns_name(host)));
    assert_accepted(&node, &[&ca("n.a.test")]);
    assert_refused(&node, &[&ca("n.b.test")], "name-constraint");
}

#[test]
fn common_name_cannot_name_a_host_outside_root_constraints() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let node = listing(&[&pki.int, &pki.root]);
    for (name, counts) in [
        ("node-1", true),
        ("x.a.test", true),
        ("Acme Inc. node 1", true),
        ("Acme Inc.", true),
        ("Acme node v1.2", true),
        ("n.b.test", false),
        ("n.b.test.", false),
        ("n 1.b.test", false),
    ] {
        let leaf = pki.sign(&CertBuilder::v3(name, "int").with(dns_name("n.a.test")));
        let peer = assert_accepted(&node, &[&leaf]);
        assert_eq!(peer.names().common_name(), counts.then_some(name));
    }
}

#[test]
fn own_certificate_outside_root_constraints_warns() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let warnings = |host| {
        let key = TestKey::new();
        let own = CertBuilder::v3("own", "int").with(dns_name(host));
        let chain = chain_file(&[&own.sign(&key, &pki.int_key), &pki.int, &pki.root]);
        load(&chain, &key.pem()).unwrap().1
    };
    assert_eq!(warnings("n.a.test"), []);
    let cause = VerifyError::NameConstraint {
        subject: "CN=own".to_owned(),
        issuer: "CN=root".to_owned(),
    };
    assert_eq!(
        warnings("n.b.test"),
        [TlsWarning::OwnCertificateRefused { cause }]
    );
}

#[test]
fn removed_root_only_constrains_removed_intermediates() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let outside = pki.issue("n.b.test");
    let previous = listing(&[&pki.int, &pki.root]);
    let reload = |listed| listing(listed).with_previous(&previous, [Fingerprint::of(&outside)]);
    assert_refused(&reload(&[]), &[&outside], "name-constraint");
    assert_accepted(&reload(&[&pki.int]), &[&outside]);
}

#[test]
fn root_constraints_apply_on_management_port() {
    let pki = Hierarchy::new(permitted_dns("a.test"));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, chain_file(&[&pki.int, &pki.root])).unwrap();
    let clients = ClientVerifier::load(file.path(), true).unwrap();
    let servers = ServerVerifier::load(file.path()).unwrap();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.as_secs()));
    for (host, is_accepted) in [("n.a.test", true), ("n.b.test", false)] {
        let (leaf, name) = (pki.issue(host), host.try_into().unwrap());
        for sent in [&[][..], std::slice::from_ref(&pki.int)] {
            let as_client = clients.verify_client_cert(&leaf, sent, now);
            let as_server = servers.verify_server_cert(&leaf, sent, &name, &[], now);
            assert_eq!([as_client.is_ok(), as_server.is_ok()], [is_accepted; 2]);
        }
    }
}

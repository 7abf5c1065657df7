//! Tests certificates that X.509 allows but webpki doesn't support. Each error must suggest a
//! workaround.

use super::*;
use crate::x509::der::{SEQUENCE, tlv};

/// Checks that `leaf` is refused both as a peer's certificate and as the node's own.
#[track_caller]
fn assert_unsupported(root: &CertBuilder, leaf: &CertBuilder, cause: &str) {
    let (root_key, key) = (TestKey::new(), TestKey::new());
    let (root, leaf) = (root.self_signed(&root_key), leaf.sign(&key, &root_key));
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    let verifier = node(&[&own, &root], &key);
    let error = assert_refused(&verifier, &[&leaf], "unsupported");
    let (refusal, remedy) = (error.to_string(), error.remedy().unwrap());
    assert!(refusal.contains(cause), "expected {cause:?} in: {refusal}");

    let file = chain_file(&[&leaf, &root]);
    let at_startup = load(&file, &key.pem()).unwrap_err();
    assert!(
        at_startup.to_string().contains(&refusal),
        "expected {refusal:?} in: {at_startup}"
    );
    assert!(
        at_startup.remedy().unwrap().contains(remedy),
        "{at_startup:?}"
    );
    let as_candidate = verifier.candidate(file.as_bytes(), NOW).unwrap_err();
    assert_eq!(as_candidate.reason(), "unsupported");
}

fn policy_extensions() -> [Vec<u8>; 3] {
    let mapping = [0x30, 12, 0x30, 10, 6, 3, 0x2a, 3, 4, 6, 3, 0x2a, 3, 5];
    [
        policies(&[ANY_POLICY], Critical),
        extension(&[0x55, 0x1d, 33], Critical, &mapping),
        extension(&[0x55, 0x1d, 54], Critical, &[2, 1, 0]),
    ]
}

#[test]
fn reencoded_issuer_name_is_unsupported() {
    let root = CertBuilder::ca("Acme Root", "Acme Root");
    let leaf = CertBuilder::v3("peer", "ACME  Root");
    assert_unsupported(&root, &leaf, "encodes the CA's name differently");
}

#[test]
fn directory_name_and_uri_constraints_are_unsupported() {
    let attribute = [&[0x06, 3, 0x55, 4, 3], &tlv(0x0c, b"peer")[..]].concat();
    let directory = tlv(0xa4, &tlv(SEQUENCE, &tlv(0x31, &tlv(SEQUENCE, &attribute))));
    let uri = tlv(SEQUENCE, &tlv(0x86, b"spiffe://a.test/x"));
    let leaf =
        CertBuilder::v3("peer", "root").with(extension(&[0x55, 0x1d, 17], NonCritical, &uri));
    for base in [directory, tlv(0x86, b"a.test")] {
        for subtrees in [0xa0, 0xa1] {
            let value = tlv(SEQUENCE, &tlv(subtrees, &tlv(SEQUENCE, &base)));
            let constraints = extension(&[0x55, 0x1d, 30], Critical, &value);
            let root = CertBuilder::ca("root", "root").with(constraints);
            assert_unsupported(&root, &leaf, "only DNS and IP name constraints");
        }
    }
}

#[test]
fn unsupported_constraint_is_blamed_only_if_it_applies() {
    let upn_oid = tlv(0x06, &[0x2b, 6, 1, 4, 1, 0x82, 0x37, 20, 2, 3]);
    let upn = tlv(
        0xa0,
        &[upn_oid, tlv(0xa0, &tlv(0x0c, b"ops@a.test"))].concat(),
    );
    let (email, uri) = (tlv(0x81, b"ops@a.test"), tlv(0x86, b"a.test"));
    for name in [upn, email, uri] {
        let subtrees = [tlv(SEQUENCE, &tlv(0x82, b"a.test")), tlv(SEQUENCE, &name)];
        let value = tlv(SEQUENCE, &tlv(0xa0, &subtrees.concat()));
        let root =
            CertBuilder::ca("root", "root").with(extension(&[0x55, 0x1d, 30], Critical, &value));
        let leaf = |names| CertBuilder::v3("peer", "root").with(names);
        let names = extension(&[0x55, 0x1d, 17], NonCritical, &tlv(SEQUENCE, &name));
        assert_unsupported(&root, &leaf(names), "only DNS and IP name constraints");

        let pki = TestPki::new(&root);
        let issue = |host| leaf(dns_name(host)).sign(&TestKey::new(), &pki.root_key);
        assert_accepted(&pki.verifier(), &[&issue("a.test")]);
        assert_refused(&pki.verifier(), &[&issue("b.test")], "name-constraint");
    }
}

#[test]
fn leaf_with_any_usage_or_critical_policies_is_unsupported() {
    let root = CertBuilder::ca("root", "root");
    let leaf = |extension| CertBuilder::v3("peer", "root").with(extension);
    let any_usage = leaf(extended_key_usage(&[0]));
    assert_unsupported(&root, &any_usage, "anyExtendedKeyUsage");
    for extension in policy_extensions() {
        assert_unsupported(&root, &leaf(extension), "critical policy extension");
    }
}

#[test]
fn v1_leaf_below_constrained_ca_is_unsupported() {
    let root = CertBuilder::ca("root", "root").with(permitted_dns("a.test"));
    assert_unsupported(&root, &CertBuilder::v1("peer", "root"), "version 1");
}

#[test]
fn intermediate_with_any_usage_or_critical_policies_must_be_listed() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let (int_key, key) = (TestKey::new(), TestKey::new());
    let leaf = CertBuilder::v3("peer", "int").sign(&key, &int_key);
    let any_usage = extended_key_usage(&[0]);
    for extension in policy_extensions().into_iter().chain([any_usage]) {
        let int = CertBuilder::ca("int", "root").with(extension);
        let int = int.sign(&int_key, &pki.root_key);
        let error = assert_refused(&pki.verifier(), &[&leaf, &int], "unsupported");
        assert!(error.to_string().starts_with("CN=int "), "{error}");
        assert_accepted(&node(&[&pki.own, &int], &pki.own_key), &[&leaf, &int]);
        load(&chain_file(&[&leaf, &int, &pki.root]), &key.pem()).unwrap();
    }
}

#[test]
fn shared_unsupported_certificate_loads_if_listed_as_trusted() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let shared = CertBuilder::v3("shared", "root").with(extended_key_usage(&[0]));
    let shared = shared.sign(&pki.own_key, &pki.root_key);
    let (chain, key) = (chain_file(&[&shared, &pki.root]), pki.own_key.pem());
    let error = format!("{:?}", load(&chain, &key).unwrap_err());
    assert!(
        error.contains("add it to trustedCertificatesPath"),
        "{error}"
    );
    assert!(!error.contains("every peer"), "{error}");
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        trusted_certificates: Some(chain.as_bytes()),
        ..TlsPem::default()
    };
    assert_accepted(&TlsContext::from_pem(&pem, NOW).unwrap().0, &[&shared]);
}

#[test]
fn member_id_in_constrained_common_name_is_refused_at_startup() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root").with(permitted_dns("a.test")));
    let own = CertBuilder::v3("node-1", "root").with(dns_name("1.a.test"));
    let chain = chain_file(&[&own.sign(&pki.own_key, &pki.root_key), &pki.root]);
    let key = pki.own_key.pem();
    let load = |chain: &str, dns: &[&str]| {
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: key.as_bytes(),
            identity: PeerIdentityConfig {
                common_name: vec!["node-{memberId}".to_owned()],
                dns: dns.iter().map(|&rule| rule.to_owned()).collect(),
                ..PeerIdentityConfig::default()
            },
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, NOW)
    };
    assert_eq!(load(&chain, &[]).unwrap_err().reason(), "unsupported");
    load(&chain, &["{memberId}.a.test"]).unwrap();

    let current = CertBuilder::v3("node-1", "node-1").self_signed(&pki.own_key);
    let (current, _) = load(&chain_file(&[&current]), &[]).unwrap();
    let error = current.candidate(chain.as_bytes(), NOW).unwrap_err();
    assert_eq!(error.reason(), "unsupported");
}

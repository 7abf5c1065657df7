//! Paths of companies and clouds, with CAs that replace each other, critical extensions and missing
//! CAs.

use super::*;
use crate::x509::der::{SEQUENCE, tlv};

/// This is the most common mistake with tutorials that accept openssl's defaults. The chain files
/// lack the CA, and all certificates have the same name.
#[test]
fn missing_ca_is_reported_despite_equal_subjects() {
    let root_key = TestKey::new();
    let one_key = TestKey::new();
    let two_key = TestKey::new();
    let one = CertBuilder::v1("same", "same").sign(&one_key, &root_key);
    let two = CertBuilder::v1("same", "same").sign(&two_key, &root_key);
    let (context, warnings) = load(&chain_file(&[&one]), &one_key.pem()).unwrap();
    let issuer = "CN=same".to_owned();
    assert_eq!(
        warnings,
        [TlsWarning::OwnIssuerNotListed {
            issuer: issuer.clone()
        }]
    );
    for chain in [&[&two][..], &[&two, &one], &[&two, &two]] {
        let error = assert_refused(&context, chain, "unknown-issuer");
        assert!(
            matches!(&error, VerifyError::UnknownIssuer { issuer: named, .. } if *named == issuer)
        );
    }
    // A CA with the same name but another key is still recognized.
    let other = CertBuilder::v1("same", "same").self_signed(&TestKey::new());
    assert_refused(&node(&[&one, &other], &one_key), &[&two], "bad-signature");
}

/// The error must name the missing CA, and not a CA that the peer has sent.
#[test]
fn unknown_issuer_error_names_first_missing_ca() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let top = TestKey::new();
    let int = TestKey::new();
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int);
    let int = CertBuilder::ca("int", "top").sign(&int, &top);
    let top = CertBuilder::ca("top", "top").self_signed(&top);
    for chain in [&[&leaf, &int][..], &[&leaf, &int, &top]] {
        let error = assert_refused(&pki.verifier(), chain, "unknown-issuer");
        let text = error.to_string();
        assert!(
            text.starts_with("CN=int (above CN=peer) was signed by CN=top, which is not among"),
            "{text}"
        );
    }
}

/// While a CA is replaced, the old CA has also signed the new CA's certificate. Members know only
/// one of the two.
#[test]
fn cross_signed_chain_verifies_under_either_root() {
    let old = TestPki::new(&CertBuilder::ca("old", "old"));
    let new = TestPki::new(&CertBuilder::ca("new", "new"));
    let cross = CertBuilder::ca("new", "old").sign(&new.root_key, &old.root_key);
    let int_key = TestKey::new();
    let int = CertBuilder::ca("int", "new").sign(&int_key, &new.root_key);
    let below = CertBuilder::v3("own", "int").sign(&new.own_key, &int_key);
    for (own, others) in [
        (&new.own, vec![&cross, &new.root, &old.root]),
        (&below, vec![&int, &cross, &new.root]),
    ] {
        let mut others = others;
        for _ in 0..others.len() {
            others.rotate_left(1);
            for order in [others.clone(), others.iter().rev().copied().collect()] {
                let files: Vec<_> = std::iter::once(own).chain(order).collect();
                let context = node(&files, &new.own_key);
                let chain: Vec<_> = context.chain().iter().collect();
                assert_accepted(&old.verifier(), &chain);
                assert_accepted(&new.verifier(), &chain);
            }
        }
    }
}

/// These are extensions that CAs of companies and clouds mark as critical. The test sets them on
/// each certificate of the path.
#[test]
fn unsupported_critical_extension_is_rejected_with_remedy() {
    let policy_mappings = extension(
        &[0x55, 0x1d, 33],
        true,
        &[0x30, 12, 0x30, 10, 6, 3, 0x2a, 3, 4, 6, 3, 0x2a, 3, 5],
    );
    let rows = [
        (policies(&[ANY_POLICY]), None),
        (policies(&[&[0x2a, 3, 4]]), None),
        (policy_mappings, None),
        (extension(&[0x55, 0x1d, 54], true, &[2, 1, 0]), None),
        (key_usage(0x84), None),
        (
            extension(&[0x55, 0x1d, 36], true, &[0x30, 3, 0x80, 1, 0]),
            Some("policyConstraints 2.5.29.36; nodes cannot enforce policies"),
        ),
        (
            extension(&[0x2b, 6, 1, 4, 1, 0x82, 0x37, 21, 10], true, &[0x30, 0]),
            Some("application policies of Microsoft"),
        ),
        (
            extension(&[0x2a, 3], true, &[5, 0]),
            Some("1.2.3; nodes do not know it. Issue the certificate without"),
        ),
    ];
    for (added, remedy) in rows {
        for position in 0..3 {
            let with = |builder: CertBuilder, at| {
                if at == position {
                    builder.with(added.clone())
                } else {
                    builder
                }
            };
            let pki = TestPki::new(&with(CertBuilder::ca("root", "root"), 0));
            let int_key = TestKey::new();
            let int = with(CertBuilder::ca("int", "root"), 1).sign(&int_key, &pki.root_key);
            let leaf = with(CertBuilder::v3("peer", "int"), 2).sign(&TestKey::new(), &int_key);
            match remedy {
                None => drop(assert_accepted(&pki.verifier(), &[&leaf, &int])),
                Some(remedy) => {
                    let reason = "unknown-critical-extension";
                    let text = assert_refused(&pki.verifier(), &[&leaf, &int], reason).to_string();
                    assert!(text.contains(remedy), "{text}");
                }
            }
        }
    }
}

/// The CA below the one with policyConstraints can be a trusted certificate, as the error suggests.
/// No CA above it counts then.
#[test]
fn certificates_above_anchor_are_ignored() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let policy_key = TestKey::new();
    let int_key = TestKey::new();
    let constraints = extension(&[0x55, 0x1d, 36], true, &[0x30, 3, 0x80, 1, 0]);
    let policy = CertBuilder::ca("policy", "root")
        .with(constraints)
        .sign(&policy_key, &pki.root_key);
    let int = CertBuilder::ca("int", "policy").sign(&int_key, &policy_key);
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    assert_refused(
        &pki.verifier(),
        &[&leaf, &int, &policy],
        "unknown-critical-extension",
    );
    let verifier = node(&[&pki.own, &pki.root, &int], &pki.own_key);
    assert_accepted(&verifier, &[&leaf, &int, &policy]);
}

/// Name constraints also apply if there are critical policies, which webpki does not know.
#[test]
fn name_constraints_apply_with_critical_policies() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root").with(permitted_dns("good.example")));
    let int_key = TestKey::new();
    let int = CertBuilder::ca("int", "root")
        .with(policies(&[ANY_POLICY]))
        .sign(&int_key, &pki.root_key);
    let leaf = |name| {
        CertBuilder::v3("peer", "int")
            .with(dns_name(name))
            .sign(&TestKey::new(), &int_key)
    };
    assert_accepted(&pki.verifier(), &[&leaf("a.good.example"), &int]);
    assert_refused(
        &pki.verifier(),
        &[&leaf("bad.example"), &int],
        "name-constraint",
    );
}

/// The host is also found in a certificate with critical policies.
#[test]
fn hostname_verification_works_with_critical_policies() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let context = pki.verifier_with_rules(PeerIdentityConfig {
        hostname_verification: HostnameVerification::Require,
        ..PeerIdentityConfig::default()
    });
    let leaf = |san| {
        let builder = CertBuilder::v3("peer", "root")
            .with(policies(&[ANY_POLICY]))
            .with(san);
        builder.sign(&TestKey::new(), &pki.root_key)
    };
    let verdict = |leaf: CertificateDer<'static>, host: &str| {
        let hosts = [host.to_owned()];
        let claims = PeerClaims {
            member_id: None,
            hosts: &hosts,
        };
        context.verify_claims(&[leaf], PeerRole::Server, &claims, NOW)
    };
    assert!(verdict(leaf(dns_name("a.example")), "a.example").is_ok());
    assert!(verdict(leaf(ip_address(&[10, 0, 0, 1])), "10.0.0.1").is_ok());
    let error = verdict(leaf(dns_name("10.0.0.1")), "10.0.0.1")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("host 10.0.0.1 as a DNS name (an address needs IP:10.0.0.1)"),
        "{error}"
    );
}

/// Companies limit their CAs to names of their directory, and clouds to URIs. webpki refuses both
/// completely.
#[test]
fn directory_name_and_uri_constraints_are_enforced() {
    let constraint = |subtrees: u8, base: &[u8]| {
        let subtrees = tlv(subtrees, &tlv(SEQUENCE, base));
        extension(&[0x55, 0x1d, 30], true, &tlv(SEQUENCE, &subtrees))
    };
    let name = |text: &str| {
        let attribute = [&[0x06, 3, 0x55, 4, 3], &tlv(0x13, text.as_bytes())[..]].concat();
        tlv(0xa4, &tlv(SEQUENCE, &tlv(0x31, &tlv(SEQUENCE, &attribute))))
    };
    let uri = |base: &str| tlv(0x86, base.as_bytes());
    let permitted = 0xa0;
    let excluded = 0xa1;
    let peer = || CertBuilder::v3("peer", "root");
    let mut rows = vec![
        (constraint(permitted, &name("PEER")), peer(), true),
        (constraint(permitted, &name("other")), peer(), false),
        (constraint(excluded, &name("Peer")), peer(), false),
        (constraint(excluded, &name("other")), peer(), true),
    ];
    let other_kind = peer().with(dns_name("b.test"));
    rows.push((constraint(permitted, &uri("a.test")), other_kind, true));
    for (subtrees, base, shown, is_permitted) in [
        (permitted, "a.test", "spiffe://a.test/x", true),
        (permitted, "a.test", "spiffe://b.a.test/x", false),
        (permitted, ".a.test", "spiffe://b.a.test/x", true),
        (permitted, ".a.test", "spiffe://a.test/x", false),
        (excluded, "a.test", "spiffe://A.test", false),
        (excluded, "a.test", "urn:a", false),
    ] {
        let san = extension(&[0x55, 0x1d, 17], false, &tlv(SEQUENCE, &uri(shown)));
        let constraint = constraint(subtrees, &uri(base));
        rows.push((constraint, peer().with(san), is_permitted));
    }
    for (index, (constraint, leaf, is_permitted)) in rows.into_iter().enumerate() {
        let pki = TestPki::new(&CertBuilder::ca("root", "root").with(constraint));
        let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
        let verdict = verify_chain(&pki.verifier(), &[&leaf], PeerRole::Server);
        assert_eq!(verdict.is_ok(), is_permitted, "row {index}: {verdict:?}");
    }
}

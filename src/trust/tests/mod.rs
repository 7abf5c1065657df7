//! Tests each verification rule against hand-built certificates.
//!
//! Where we accept more than stock webpki does, the tests show both the difference and its limits.

use rustls::NamedGroup;
use rustls::pki_types::CertificateDer;

use super::*;
use crate::x509::certificate::ParsedCertificate;
use cert_builder::*;

pub(crate) mod cert_builder;
mod cert_sources;
#[cfg(feature = "pkcs12")]
mod encrypted_keys;
mod exceptions;
mod handshake;
mod identity;
mod loading;
mod name_constraints;
mod path_building;
mod public_ca;
mod revocation;
mod signed_identity;
mod system_roots;
mod unsupported;
mod withdrawal;
mod x509_limbo;

fn verify_chain(
    verifier: &TlsContext,
    chain: &[&CertificateDer<'_>],
    role: PeerRole,
) -> Result<VerifiedPeer, VerifyError> {
    let chain: Vec<CertificateDer<'_>> = chain.iter().map(|der| (*der).clone()).collect();
    verifier.verify_peer(&chain, role, NOW)
}

#[track_caller]
fn assert_accepted(verifier: &TlsContext, chain: &[&CertificateDer<'_>]) -> VerifiedPeer {
    verify_chain(verifier, chain, PeerRole::Client).unwrap();
    verify_chain(verifier, chain, PeerRole::Server).unwrap()
}

#[track_caller]
fn assert_refused(
    verifier: &TlsContext,
    chain: &[&CertificateDer<'_>],
    reason: &str,
) -> VerifyError {
    let error = verify_chain(verifier, chain, PeerRole::Server).unwrap_err();
    assert_eq!(error.reason(), reason, "{error}");
    error
}

/// Returns `text` in each encoding that a file may use.
fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ]
}

/// A CA, and the certificate it issued to the verifying node.
struct TestPki {
    root_key: TestKey,
    root: CertificateDer<'static>,
    own_key: TestKey,
    own: CertificateDer<'static>,
}

impl TestPki {
    fn new(root: &CertBuilder) -> Self {
        let root_key = TestKey::new();
        let own_key = TestKey::new();
        let own = CertBuilder::v3("own", root.subject).sign(&own_key, &root_key);
        Self {
            root: root.self_signed(&root_key),
            root_key,
            own_key,
            own,
        }
    }

    fn verifier(&self) -> TlsContext {
        node(&[&self.own, &self.root], &self.own_key)
    }

    fn verifier_with_rules(&self, identity: PeerIdentityConfig) -> TlsContext {
        let chain = chain_file(&[&self.own, &self.root]);
        let key = self.own_key.pem();
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: key.as_bytes(),
            identity,
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, NOW).unwrap().0
    }
}

/// webpki refuses version 1 leaves, which have no extensions and hence no subjectAltName or key
/// usages.
#[test]
fn v1_leaf_signed_by_ca_is_accepted() {
    for root in [
        CertBuilder::ca("root", "root"),
        CertBuilder::v1("root", "root"),
    ] {
        let pki = TestPki::new(&root);
        let leaf = CertBuilder::v1("peer", "root").sign(&TestKey::new(), &pki.root_key);
        let peer = assert_accepted(&pki.verifier(), &[&leaf]);
        assert_eq!(peer.anchor().subject, "CN=root");
        assert_eq!(peer.anchor().origin, AnchorOrigin::ChainFile);
    }
}

/// A certificate listed in the truststore is accepted even if it is self-signed, has `CA:TRUE` or
/// lacks a subjectAltName.
#[test]
fn pinned_certificate_is_accepted_as_peer() {
    for shared in [
        CertBuilder::ca("shared", "shared"),
        CertBuilder::v1("shared", "shared"),
        CertBuilder::v3("shared", "shared"),
        CertBuilder::v3("shared", "an authority nobody lists"),
    ] {
        let key = TestKey::new();
        let shared = shared.self_signed(&key);
        let peer = assert_accepted(&node(&[&shared], &key), &[&shared]);
        assert!(peer.anchor().is_pinned);
    }
}

#[test]
fn pinned_certificate_must_match_byte_for_byte() {
    let key = TestKey::new();
    for shared in [
        CertBuilder::v1("shared", "shared").with_issuer("other"),
        CertBuilder::v3("shared", "shared").with(not_ca_constraints()),
    ] {
        let verifier = node(&[&shared.self_signed(&key)], &key);
        let twin = shared.serial(2).self_signed(&key);
        let error = verify_chain(&verifier, &[&twin], PeerRole::Server).unwrap_err();
        assert!(
            ["not-a-ca", "unknown-issuer"].contains(&error.reason()),
            "{error}"
        );
    }
}

#[test]
fn extended_key_usage_must_allow_role() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier();
    for (usages, as_server, as_client) in [
        (&[1_u8][..], true, false),
        (&[2], false, true),
        (&[1, 2], true, true),
        (&[4], false, false),
    ] {
        let leaf = CertBuilder::v3("peer", "root")
            .with(extended_key_usage(usages))
            .sign(&TestKey::new(), &pki.root_key);
        for (role, expected) in [(PeerRole::Server, as_server), (PeerRole::Client, as_client)] {
            match verify_chain(&verifier, &[&leaf], role) {
                Ok(_) => assert!(expected, "{usages:?} should be rejected as {role}"),
                Err(error) => {
                    assert!(
                        !expected,
                        "{usages:?} should be accepted as {role}: {error}"
                    );
                    assert_eq!(error.reason(), "wrong-usage");
                    assert!(error.to_string().contains(role.usage()), "{error}");
                }
            }
        }
    }
}

/// As in webpki, an intermediate can be trusted without its root.
#[test]
fn intermediate_without_root_can_be_anchor() {
    let int_key = TestKey::new();
    let own_key = TestKey::new();
    let int = CertBuilder::ca("int", "root").sign(&int_key, &TestKey::new());
    let own = CertBuilder::v3("own", "int").sign(&own_key, &int_key);
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    assert_accepted(&node(&[&own, &int], &own_key), &[&leaf]);
}

/// Returns the two forms of certificate that `openssl x509 -req` creates: one from before OpenSSL
/// 3.2, and one from 3.2 onwards. With the default answers to OpenSSL's prompts, the CA and all
/// nodes share one name.
fn openssl_forms() -> [CertBuilder; 2] {
    [
        CertBuilder::v1("same", "same"),
        CertBuilder::v3("same", "same").with(key_identifier()),
    ]
}

#[test]
fn listed_root_without_stated_purpose_may_sign() {
    for root in openssl_forms() {
        let pki = TestPki::new(&root);
        for leaf in openssl_forms() {
            let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
            let peer = assert_accepted(&pki.verifier(), &[&leaf, &pki.root]);
            assert_eq!(peer.anchor().fingerprint, Fingerprint::of(&pki.root));
        }
    }
}

#[test]
fn unlisted_root_without_stated_purpose_may_not_sign() {
    for form in openssl_forms() {
        let (ours, theirs) = (TestPki::new(&form), TestPki::new(&form));
        let leaf = form.sign(&TestKey::new(), &theirs.root_key);
        assert_refused(&ours.verifier(), &[&leaf, &theirs.root], "not-a-ca");
    }
}

#[test]
fn root_with_usages_or_alt_names_needs_ca_flag() {
    for extension in [
        key_usage(0x84),
        extended_key_usage(&[1, 2]),
        dns_name("node.test"),
    ] {
        let pki = TestPki::new(&CertBuilder::v3("root", "root").with(extension));
        let leaf = CertBuilder::v3("peer", "root").sign(&TestKey::new(), &pki.root_key);
        assert_refused(&pki.verifier(), &[&leaf], "not-a-ca");
    }
}

/// Unlike webpki, we only let a trusted certificate sign others if it is a CA.
#[test]
fn certificate_signed_by_leaf_is_rejected() {
    for root in openssl_forms() {
        let pki = TestPki::new(&root);
        for form in openssl_forms() {
            let own_key = TestKey::new();
            let own = form.sign(&own_key, &pki.root_key);
            let minted = form.sign(&TestKey::new(), &own_key);
            let verifier = node(&[&own, &pki.root], &own_key);
            assert_accepted(&verifier, &[&own, &pki.root]);
            assert_refused(&verifier, &[&minted, &own, &pki.root], "not-a-ca");
            // The same goes for another node's certificate, which the verifier doesn't list.
            let other_key = TestKey::new();
            let other = form.sign(&other_key, &pki.root_key);
            let minted = form.sign(&TestKey::new(), &other_key);
            assert_refused(&verifier, &[&minted, &other, &pki.root], "not-a-ca");
        }
    }
}

/// Returns variants of a certificate with one flaw each, paired with the expected refusal. The
/// flaws apply at any position in the path.
fn invalid_variants(valid: &CertBuilder) -> [(CertBuilder, &'static str); 4] {
    let with = |extension| valid.clone().with(extension);
    let critical = extension(&[0x2a, 3], Critical, &[5, 0]);
    [
        (valid.clone().valid_until("251231235959Z"), "expired"),
        (valid.clone().valid_from("260101000001Z"), "not-yet-valid"),
        (with(extended_key_usage(&[4])), "wrong-usage"),
        (with(critical), "unknown-critical-extension"),
    ]
}

/// Unlike webpki, we check trust anchors for keyCertSign, dates, usages, path length and unknown
/// critical extensions.
#[test]
fn anchor_dates_and_extensions_are_enforced() {
    let valid = CertBuilder::ca("root", "root");
    let not_a_ca = [
        CertBuilder::v3("root", "root").with(not_ca_constraints()),
        valid.clone().with(key_usage(0x80)),
    ];
    let not_a_ca = not_a_ca.map(|root| (root, "not-a-ca"));
    for (root, reason) in invalid_variants(&valid).into_iter().chain(not_a_ca) {
        let pki = TestPki::new(&root);
        let leaf = CertBuilder::v3("peer", "root").sign(&TestKey::new(), &pki.root_key);
        assert_refused(&pki.verifier(), &[&leaf], reason);
    }
    let pki = TestPki::new(&CertBuilder::v3("root", "root").with(ca_constraints(Some(0))));
    let int_key = TestKey::new();
    let int = CertBuilder::ca("int", "root").sign(&int_key, &pki.root_key);
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    assert_refused(&pki.verifier(), &[&leaf, &int], "path-length");
}

#[test]
fn intermediate_dates_and_extensions_are_enforced() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier();
    let sign = |int: CertBuilder| {
        let int_key = TestKey::new();
        let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
        [leaf, int.sign(&int_key, &pki.root_key)]
    };
    let plain = CertBuilder::ca("int", "root");
    let with = |extension| plain.clone().with(extension);
    for int in [
        plain.clone(),
        with(key_usage(0x04)),
        with(extended_key_usage(&[1, 2])),
        with(extension(&[0x2a, 3], NonCritical, &[5, 0])),
    ] {
        assert_accepted(&verifier, &sign(int).each_ref());
    }
    let others = [
        (CertBuilder::v1("int", "root"), "not-a-ca"),
        (CertBuilder::v3("int", "root"), "not-a-ca"),
        (with(key_usage(0x80)), "not-a-ca"),
        (CertBuilder::v3("int", "root").version(2), "bad-certificate"),
    ];
    for (int, reason) in invalid_variants(&plain).into_iter().chain(others) {
        assert_refused(&verifier, &sign(int).each_ref(), reason);
    }
}

/// Unlike Java, we don't exempt a directly trusted certificate from any checks.
#[test]
fn pinned_certificate_dates_and_extensions_are_enforced() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let valid = CertBuilder::v3("peer", "peer");
    let no_signer = (valid.clone().with(key_usage(0x04)), "not-for-handshake");
    for (peer, reason) in invalid_variants(&valid).into_iter().chain([no_signer]) {
        let peer = peer.self_signed(&TestKey::new());
        let verifier = node(&[&pki.own, &pki.root, &peer], &pki.own_key);
        assert_refused(&verifier, &[&peer], reason);
    }
}

#[test]
fn validity_period_is_inclusive() {
    let key = TestKey::new();
    for peer in [
        CertBuilder::v3("peer", "peer").valid_until("260101000000Z"),
        CertBuilder::v3("peer", "peer").valid_from("260101000000Z"),
    ] {
        let peer = peer.self_signed(&key);
        assert_accepted(&node(&[&peer], &key), &[&peer]);
    }
}

/// Different CAs can have the same subject and serial number.
#[test]
fn all_anchors_with_issuer_name_are_tried() {
    let pki = TestPki::new(&CertBuilder::v1("same", "same"));
    let decoys: Vec<_> = (0..5)
        .map(|_| CertBuilder::v1("same", "same").self_signed(&TestKey::new()))
        .collect();
    let mut listed = vec![&pki.own];
    listed.extend(&decoys);
    listed.push(&pki.root);
    let leaf = CertBuilder::v1("same", "same").sign(&TestKey::new(), &pki.root_key);
    let peer = assert_accepted(&node(&listed, &pki.own_key), &[&leaf]);
    assert_eq!(peer.anchor().fingerprint, Fingerprint::of(&pki.root));
    let outsider = CertBuilder::v1("same", "same").sign(&TestKey::new(), &TestKey::new());
    assert_refused(&node(&listed, &pki.own_key), &[&outsider], "bad-signature");
}

#[test]
fn path_building_skips_bad_candidates() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let int_key = TestKey::new();
    let int = CertBuilder::ca("int", "root").sign(&int_key, &pki.root_key);
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    let expired = CertBuilder::ca("int", "root")
        .valid_until("251231000000Z")
        .sign(&int_key, &pki.root_key);
    let impostor = CertBuilder::ca("int", "root").sign(&TestKey::new(), &TestKey::new());
    let junk = CertificateDer::from(vec![1, 2, 3]);
    assert_accepted(
        &pki.verifier(),
        &[
            &leaf, &junk, &impostor, &expired, &leaf, &int, &int, &pki.root,
        ],
    );
    let error = assert_refused(
        &pki.verifier(),
        &[&leaf, &junk, &impostor, &expired],
        "expired",
    );
    assert!(error.to_string().contains("CN=int"), "{error}");
    assert_refused(&pki.verifier(), &[&leaf, &junk], "bad-certificate");
    assert_refused(&pki.verifier(), &[&leaf], "unknown-issuer");
}

#[test]
fn path_allows_at_most_five_intermediates() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let names = ["i0", "i1", "i2", "i3", "i4", "i5", "i6"];
    let mut issuer = "root";
    let mut issuer_key = &pki.root_key;
    let keys: Vec<TestKey> = names.iter().map(|_| TestKey::new()).collect();
    let mut chain = Vec::new();
    for (count, (name, key)) in names.iter().zip(&keys).enumerate() {
        chain.push(CertBuilder::ca(name, issuer).sign(key, issuer_key));
        (issuer, issuer_key) = (name, key);
        let leaf = CertBuilder::v3("peer", name).sign(&TestKey::new(), key);
        let sent: Vec<_> = [&leaf].into_iter().chain(&chain).collect();
        match count + 1 {
            0..=5 => drop(assert_accepted(&pki.verifier(), &sent)),
            _ => drop(assert_refused(
                &pki.verifier(),
                &sent,
                "too-many-intermediates",
            )),
        }
    }
}

/// A peer can't prolong the path search or make the node parse an unlimited number of certificates.
#[test]
fn path_building_work_is_bounded() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    // Two CAs cross-sign each other many times, so the number of paths grows exponentially.
    let left = TestKey::new();
    let right = TestKey::new();
    let mut sent = vec![CertBuilder::v3("peer", "left").sign(&TestKey::new(), &left)];
    for serial in 2..25 {
        sent.push(
            CertBuilder::ca("left", "right")
                .serial(serial)
                .sign(&left, &right),
        );
        sent.push(
            CertBuilder::ca("right", "left")
                .serial(serial)
                .sign(&right, &left),
        );
    }
    let error = assert_refused(
        &pki.verifier(),
        &sent.iter().collect::<Vec<_>>(),
        "too-many-intermediates",
    );
    assert!(error.to_string().contains("more than 5"), "{error}");
    let impostors: Vec<_> = (0..47)
        .map(|_| CertBuilder::ca("a", "a").self_signed(&TestKey::new()))
        .collect();
    let leaf = CertBuilder::v3("peer", "a").sign(&TestKey::new(), &TestKey::new());
    assert_refused(
        &pki.verifier(),
        &[&leaf].into_iter().chain(&impostors).collect::<Vec<_>>(),
        "bad-signature",
    );
    let many: Vec<_> = std::iter::repeat_n(&leaf, 49).collect();
    assert_refused(&pki.verifier(), &many, "too-many-certificates");
    assert_refused(&pki.verifier(), &[], "no-certificate");
}

#[test]
fn name_constraints_are_enforced() {
    for root in [
        CertBuilder::ca("root", "root"),
        CertBuilder::ca("root", "root").with(permitted_dns("good.example")),
    ] {
        let pki = TestPki::new(&root);
        let int_key = TestKey::new();
        let int = CertBuilder::ca("int", "root")
            .with(permitted_dns("good.example"))
            .sign(&int_key, &pki.root_key);
        let leaf = |builder: CertBuilder| builder.sign(&TestKey::new(), &int_key);
        let verifier = pki.verifier();
        assert_accepted(
            &verifier,
            &[
                &leaf(CertBuilder::v3("peer", "int").with(dns_name("a.good.example"))),
                &int,
            ],
        );
        assert_refused(
            &verifier,
            &[
                &leaf(CertBuilder::v3("peer", "int").with(dns_name("bad.example"))),
                &int,
            ],
            "name-constraint",
        );
    }
}

/// webpki doesn't apply name constraints to common names, so a constrained CA could otherwise admit
/// anyone under a `commonName` rule.
#[test]
fn constrained_common_name_needs_matching_alt_name() {
    // Each row lists the common name, the alternative name, and the result under a `commonName`
    // rule.
    let rows = [
        ("n.a.test", Some("n.a.test"), Ok(())),
        ("N.A.test", Some("n.a.test"), Ok(())),
        ("n.b.test", Some("n.b.test"), Err("name-constraint")),
        ("n.b.test", Some("x.a.test"), Err("unsupported")),
        ("n.b.test", None, Err("unsupported")),
        ("n.a.test", None, Err("unsupported")),
        ("node-1", None, Err("unsupported")),
    ];
    for constraint in [permitted_dns("a.test"), excluded_dns("b.test")] {
        for is_on_root in [true, false] {
            let mut cas = [
                CertBuilder::ca("root", "root"),
                CertBuilder::ca("int", "root"),
            ];
            cas[usize::from(!is_on_root)]
                .extensions
                .push(constraint.clone());
            let pki = TestPki::new(&cas[0]);
            let key = TestKey::new();
            let int = cas[1].sign(&key, &pki.root_key);
            // The verifier's own certificate has to satisfy the rules too.
            let own = CertBuilder::v3("own", "own").self_signed(&pki.own_key);
            let pki = TestPki { own, ..pki };
            for (name, alternative, expected) in rows {
                let leaf = (alternative.into_iter().map(dns_name))
                    .fold(CertBuilder::v3(name, "int"), CertBuilder::with)
                    .sign(&TestKey::new(), &key);
                let verify = |common_name: &[&str], dns: &[&str]| {
                    let texts = |rules: &[&str]| rules.iter().map(ToString::to_string).collect();
                    let verifier = pki.verifier_with_rules(PeerIdentityConfig {
                        common_name: texts(common_name),
                        dns: texts(dns),
                        ..PeerIdentityConfig::default()
                    });
                    verify_chain(&verifier, &[&leaf, &int], PeerRole::Client)
                };
                let case = format!("CN={name}, subjectAltName {alternative:?}");
                let result = verify(&[".*"], &[]).map(drop);
                assert_eq!(result.map_err(|error| error.reason()), expected, "{case}");
                // An unconstrained common name is harmless as long as no rule relies on it.
                let is_permitted = expected != Err("name-constraint");
                assert_eq!(verify(&[], &[]).is_ok(), is_permitted, "{case}");
                if alternative == Some("x.a.test") {
                    let peer = verify(&[".*"], &["x.a.test"]).unwrap();
                    assert_eq!(peer.names().common_name(), None);
                }
            }
        }
    }
}

#[test]
fn malformed_certificates_are_rejected() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier();
    let sign = |builder: CertBuilder| builder.sign(&TestKey::new(), &pki.root_key);
    let trailing = {
        let good = sign(CertBuilder::v3("peer", "root"));
        CertificateDer::from([good.as_ref(), &[0]].concat())
    };
    for (case, leaf) in [
        ("trailing", trailing),
        (
            "version 2",
            sign(CertBuilder::v3("peer", "root").version(2)),
        ),
        (
            "version 4",
            sign(CertBuilder::v3("peer", "root").version(4)),
        ),
        (
            "extensions in version 1",
            sign(CertBuilder::v1("peer", "root").with(not_ca_constraints())),
        ),
        (
            "repeated",
            sign(
                CertBuilder::v3("peer", "root")
                    .with(not_ca_constraints())
                    .with(ca_constraints(None)),
            ),
        ),
        (
            "algorithms differ",
            sign(CertBuilder {
                inner_algorithm: ECDSA_SHA384,
                ..CertBuilder::v3("peer", "root")
            }),
        ),
        (
            "malformed",
            sign(CertBuilder::v3("peer", "root").with(extension(
                &[0x55, 0x1d, 15],
                Critical,
                &[0x30, 0],
            ))),
        ),
        (
            "bytes behind",
            sign(CertBuilder::v3("peer", "root").with(extension(
                &[0x55, 0x1d, 19],
                Critical,
                &[0x30, 0, 0],
            ))),
        ),
    ] {
        let error = verify_chain(&verifier, &[&leaf], PeerRole::Server).expect_err(case);
        assert_eq!(error.reason(), "bad-certificate", "{case}: {error}");
    }
}

/// Bits outside the signed portion matter too, or one certificate could have many fingerprints.
#[test]
fn certificate_with_any_flipped_bit_is_rejected() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier();
    let leaf = CertBuilder::v3("peer", "root")
        .with(not_ca_constraints())
        .sign(&TestKey::new(), &pki.root_key);
    for bit in 0..leaf.len() * 8 {
        let mut altered = leaf.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        let altered = CertificateDer::from(altered);
        assert!(
            verify_chain(&verifier, &[&altered], PeerRole::Server).is_err(),
            "flipping bit {bit} should invalidate the certificate"
        );
    }
}

#[test]
fn certificate_parsing_never_panics() {
    let valid = CertBuilder::v3("peer", "peer")
        .with(not_ca_constraints())
        .with(dns_name("a.b"))
        .self_signed(&TestKey::new());
    for bytes in phalanx_test_support::corruptions(&valid) {
        let _ = ParsedCertificate::from_der(&bytes);
        let _ = ParsedCertificate::from_der_with_trailer(&bytes);
    }
}

/// These names are chosen by the peer and end up in the log.
#[test]
fn certificate_names_in_errors_are_escaped() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let leaf =
        CertBuilder::v3("x\n\u{1b}[31mERROR", "nobody").sign(&TestKey::new(), &TestKey::new());
    let text = assert_refused(&pki.verifier(), &[&leaf], "unknown-issuer").to_string();
    assert!(!text.contains(['\n', '\u{1b}']), "unescaped: {text:?}");
}

#[test]
fn tls_configs_disable_resumption_and_early_data() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let context = pki.verifier();
    let server = context.server_config().0;
    assert_eq!(
        (server.send_tls13_tickets, server.max_early_data_size),
        (0, 0)
    );
    assert!(!server.session_storage.can_cache());
    assert_eq!(server.alpn_protocols, [ALPN]);
    let client = context.client_config(&[]).0;
    assert_eq!(client.alpn_protocols, [ALPN]);
    assert!(!client.enable_early_data && !client.enable_sni);
    assert_eq!(
        client.crypto_provider().kx_groups[0].name(),
        NamedGroup::X25519MLKEM768
    );
}

#[test]
fn tls_context_debug_omits_private_key() {
    let key = TestKey::new();
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    let context = node(&[&own], &key);
    assert_eq!(
        format!("{context:?}"),
        "TlsContext { leaf: Certificate(V3, CN=own, until 2026-12-31T23:59:59Z), anchors: 1, .. }"
    );
}

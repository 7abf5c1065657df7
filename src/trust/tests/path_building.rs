//! Tests path building in the situations found in corporate and cloud PKIs, such as CA rollovers,
//! critical extensions and missing CAs.

use std::assert_matches;

use super::*;
use crate::x509::der::tlv;

/// This is the most common mistake when following a tutorial with OpenSSL's defaults: every
/// certificate has the same name, and the CA is left out of the chain files.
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
        assert_matches!(&error, VerifyError::UnknownIssuer { issuer: named, .. } if *named == issuer);
    }
    // A CA with the same name but a different key is still reported as a bad signature.
    let other = CertBuilder::v1("same", "same").self_signed(&TestKey::new());
    assert_refused(&node(&[&one, &other], &one_key), &[&two], "bad-signature");
}

#[test]
fn unknown_issuer_error_distinguishes_equal_names() {
    let (own_key, key, ca_key) = (TestKey::new(), TestKey::new(), TestKey::new());
    let own = CertBuilder::v3("dev", "dev")
        .with(not_ca_constraints())
        .self_signed(&own_key);
    let context = node(&[&own], &own_key);
    for (name, issuer, signer, expected) in [
        ("dev", "dev", &key, "CN=dev is self-signed"),
        ("peer", "peer", &key, "CN=peer is self-signed"),
        ("dev", "dev", &ca_key, "by a CA with the same name"),
        ("peer", "dev", &ca_key, "CN=peer was signed by CN=dev"),
    ] {
        let peer = CertBuilder::v3(name, issuer).sign(&key, signer);
        let text = assert_refused(&context, &[&peer], "unknown-issuer").to_string();
        assert!(text.contains(expected), "{text}");
        let has_note = text.contains("a different certificate with that name");
        assert_eq!(has_note, issuer == "dev", "{text}");
    }
}

/// The error must name the CA that is missing, not an intermediate that the peer sent.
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
            text.starts_with(
                "CN=int (in the chain for CN=peer) was signed by CN=top, which is not \
                among"
            ),
            "{text}"
        );
    }
}

/// During a rollover, the old CA cross-signs the new one, and each member may know only one of
/// them.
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

/// Corporate and cloud CAs mark these extensions as critical. Each is tried at every position in
/// the path.
#[test]
fn unsupported_critical_extension_is_rejected_with_remedy() {
    let rows = [
        (key_usage(0x84), None),
        (
            extension(&[0x55, 0x1d, 36], Critical, &[0x30, 3, 0x80, 1, 0]),
            Some("policyConstraints 2.5.29.36; since nodes cannot enforce policies"),
        ),
        (
            extension(
                &[0x2b, 6, 1, 4, 1, 0x82, 0x37, 21, 10],
                Critical,
                &[0x30, 0],
            ),
            Some("Microsoft application policies"),
        ),
        (
            extension(&[0x2a, 3], Critical, &[5, 0]),
            Some("1.2.3; reissue the certificate without"),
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
                    let error = assert_refused(&pki.verifier(), &[&leaf, &int], reason);
                    let text = format!("{error}; {}", error.remedy().unwrap());
                    assert!(text.contains(remedy), "expected {remedy:?} in: {text}");
                }
            }
        }
    }
}

/// Anyone can get these errors logged, since they don't require a trusted certificate.
#[test]
fn long_oid_is_truncated_in_errors() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let oid = [0x7f; 10_000];
    let added = extension(&oid, Critical, &[]);
    let algorithm = tlv(0x06, &oid).leak();
    let peer = || CertBuilder::v3("peer", "root");
    let unknown_algorithm = CertBuilder {
        inner_algorithm: algorithm,
        outer_algorithm: algorithm,
        ..peer()
    };
    for (leaf, reason) in [
        (peer().with(added.clone()), "unknown-critical-extension"),
        (peer().with(added.clone()).with(added), "bad-certificate"),
        (unknown_algorithm, "weak-signature"),
    ] {
        let leaf = leaf.sign(&TestKey::new(), &pki.root_key);
        let text = assert_refused(&pki.verifier(), &[&leaf], reason).to_string();
        assert!(text.contains("127.127"), "{text}");
        assert!(text.len() < 300, "{reason} took {} bytes", text.len());
    }
}

/// Follows the error's advice and trusts the CA just below the CA with policyConstraints. The CAs
/// above the trusted one then no longer matter.
#[test]
fn certificates_above_anchor_are_ignored() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let policy_key = TestKey::new();
    let int_key = TestKey::new();
    let constraints = extension(&[0x55, 0x1d, 36], Critical, &[0x30, 3, 0x80, 1, 0]);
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

#[test]
fn hostname_verification_distinguishes_addresses_from_dns_names() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let context = pki.verifier_with_rules(PeerIdentityConfig {
        hostname_verification: HostnameVerification::Require,
        ..PeerIdentityConfig::default()
    });
    let leaf = |san| {
        let builder = CertBuilder::v3("peer", "root").with(san);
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
        error.contains("host 10.0.0.1 as a DNS name (use IP:10.0.0.1 for an address)"),
        "{error}"
    );
}

/// Returns a leaf followed by `depth` intermediates that lead to the root of `pki`.
fn deep_chain(pki: &TestPki, depth: usize) -> Vec<CertificateDer<'static>> {
    let names = ["root", "i1", "i2", "i3", "i4", "i5", "i6", "i7", "i8"];
    let keys: Vec<_> = (0..depth).map(|_| TestKey::new()).collect();
    let keys: Vec<_> = [&pki.root_key].into_iter().chain(&keys).collect();
    let leaf = CertBuilder::v3("peer", names[depth]).sign(&TestKey::new(), keys[depth]);
    let cas = (1..=depth)
        .rev()
        .map(|at| CertBuilder::ca(names[at], names[at - 1]).sign(keys[at], keys[at - 1]));
    [leaf].into_iter().chain(cas).collect()
}

#[test]
fn unrelated_certificates_do_not_count_towards_intermediate_limit() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let chain = deep_chain(&pki, 5);
    let bundle: Vec<_> = (0..30)
        .map(|_| CertBuilder::ca("unrelated", "root").sign(&TestKey::new(), &pki.root_key))
        .collect();
    let mut sent = vec![&chain[0], &pki.root];
    sent.extend(bundle.iter().chain(&chain).chain(&chain));
    assert_accepted(&pki.verifier(), &sent);
}

#[test]
fn listing_an_intermediate_shortens_a_long_path() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let chain = deep_chain(&pki, 8);
    let sent: Vec<_> = chain.iter().collect();
    assert_refused(&pki.verifier(), &sent, "too-many-intermediates");
    assert_accepted(&node(&[&pki.own, &chain[6]], &pki.own_key), &sent);
}

/// A rotating node sends its current chain followed by its next one, usually with the same names.
#[test]
fn both_chains_of_a_rotation_may_have_five_intermediates() {
    let [old, new] = [(); 2].map(|()| TestPki::new(&CertBuilder::ca("root", "root")));
    let sent = [deep_chain(&old, 5), deep_chain(&new, 5)].concat();
    assert_accepted(&old.verifier(), &sent.iter().collect::<Vec<_>>());
    let refusal = new
        .verifier()
        .verify_tls_chain(&sent, PeerRole::Server, NOW);
    assert!(refusal.unwrap_err().is_outdated);
}

/// The valid intermediate is ignored if it comes sixth, which shows that webpki never sees it.
#[test]
fn at_most_five_intermediates_reach_webpki() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let chain = deep_chain(&pki, 1);
    let impostors = [(); 5].map(|()| CertBuilder::ca("i1", "root").self_signed(&TestKey::new()));
    let behind = |count| -> Vec<_> {
        let sent = [&chain[0]].into_iter().chain(&impostors[..count]);
        sent.chain([&chain[1]]).collect()
    };
    assert_accepted(&pki.verifier(), &behind(4));
    assert_refused(&pki.verifier(), &behind(5), "too-many-intermediates");
}

#[test]
fn renewed_anchor_is_preferred_to_its_expired_predecessor() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let expired =
        (CertBuilder::ca("root", "root").valid_until("251231000000Z")).self_signed(&pki.root_key);
    let verifier = node(&[&pki.own, &expired, &pki.root], &pki.own_key);
    for leaf in [
        CertBuilder::v1("peer", "root"),
        CertBuilder::v3("peer", "root"),
    ] {
        let peer = assert_accepted(&verifier, &[&leaf.sign(&TestKey::new(), &pki.root_key)]);
        assert_eq!(peer.anchor().fingerprint, Fingerprint::of(&pki.root));
    }
}

/// A member is disconnected when its path expires, so the path must not be an outdated one.
#[test]
fn longest_lasting_path_is_chosen() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let int_key = TestKey::new();
    let [old, renewed] = ["260201000000Z", "261201000000Z"].map(|not_after| {
        let int = CertBuilder::ca("int", "root").valid_until(not_after);
        int.sign(&int_key, &pki.root_key)
    });
    let expiry = ParsedCertificate::from_der(&renewed).unwrap().validity();
    let [v1, v3] = [CertBuilder::v1, CertBuilder::v3]
        .map(|form| form("peer", "int").sign(&TestKey::new(), &int_key));
    for (listed, sent) in [
        (&[&old, &renewed][..], &[&v1][..]),
        (&[&old, &renewed], &[&v3]),
        (&[&renewed, &old], &[&v3]),
        (&[&old], &[&v3, &renewed]),
        (&[], &[&v3, &old, &renewed]),
    ] {
        let verifier = node(&[&[&pki.own, &pki.root], listed].concat(), &pki.own_key);
        let peer = assert_accepted(&verifier, sent);
        assert_eq!(peer.path_not_after(), expiry.not_after);
    }
}

/// Members aren't expelled for a date error, so it must not mask a problem that only webpki can
/// find.
#[test]
fn date_error_is_reported_only_for_an_otherwise_valid_path() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root").with(permitted_dns("a.test")));
    let key = TestKey::new();
    let int = CertBuilder::ca("int", "root").valid_until("250601000000Z");
    let int = int.sign(&key, &pki.root_key);
    let leaf = |name| CertBuilder::v3("peer", "int").with(dns_name(name));
    for (leaf, reason) in [
        (leaf("a.test"), "expired"),
        (leaf("b.test"), "name-constraint"),
        (leaf("a.test").valid_from("250701000000Z"), "bad-path"),
    ] {
        let leaf = leaf.sign(&TestKey::new(), &key);
        let error = assert_refused(&pki.verifier(), &[&leaf, &int], reason).to_string();
        let names_the_expired_ca = error.contains("CN=int expired");
        assert_eq!(names_the_expired_ca, reason != "name-constraint", "{error}");
    }
}

#[test]
fn signature_cache_does_not_admit_a_forged_certificate() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier();
    verifier.set_signature_cache(SignatureCache::default());
    let key = TestKey::new();
    for form in [
        CertBuilder::v1("peer", "root"),
        CertBuilder::v3("peer", "root"),
    ] {
        assert_accepted(&verifier, &[&form.sign(&key, &pki.root_key)]);
        assert_refused(&verifier, &[&form.sign(&key, &key)], "bad-signature");
    }
}

#[test]
fn path_search_skips_unusable_intermediates() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let key = TestKey::new();
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &key);
    let int = CertBuilder::ca("int", "root").sign(&key, &pki.root_key);
    for useless in [
        CertBuilder::ca("int", "root").valid_until("250601000000Z"),
        CertBuilder::ca("int", "unlisted"),
    ] {
        let useless = [2, 3, 4, 5, 6].map(|n| useless.clone().serial(n).sign(&key, &pki.root_key));
        let sent: Vec<_> = [&leaf].into_iter().chain(&useless).chain([&int]).collect();
        assert_accepted(&pki.verifier(), &sent);
    }
}

#[test]
fn leaf_expiry_is_reported_despite_old_cross_certificate() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let key = TestKey::new();
    let leaf = CertBuilder::v3("peer", "int").valid_until("251201000000Z");
    let leaf = leaf.sign(&TestKey::new(), &key);
    for not_after in ["251215000000Z", "261231000000Z"] {
        let int = CertBuilder::ca("int", "root").valid_from("250701000000Z");
        let int = int.valid_until(not_after).sign(&key, &pki.root_key);
        for old_root in ["unlisted", "root"] {
            let old = CertBuilder::ca("int", old_root).valid_until("250601000000Z");
            let old = old.sign(&key, &TestKey::new());
            assert_refused(&pki.verifier(), &[&leaf, &old, &int], "expired");
            assert_refused(&pki.verifier(), &[&leaf, &int, &old], "expired");
        }
    }
}

#[test]
fn unusable_intermediate_is_not_a_pending_renewal() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let int_key = TestKey::new();
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    for int in [
        CertBuilder::v1("int", "root"),
        CertBuilder::v3("int", "root").with(not_ca_constraints()),
        CertBuilder::ca("int", "root").with(key_usage(0x80)),
    ] {
        let sent = [leaf.clone(), int.sign(&int_key, &pki.root_key)];
        for verifier in [pki.verifier(), node(&[&pki.own, &sent[1]], &pki.own_key)] {
            let refusal = verifier
                .verify_tls_chain(&sent, PeerRole::Server, NOW)
                .unwrap_err();
            assert_eq!(
                (refusal.error.reason(), refusal.is_outdated),
                ("not-a-ca", false)
            );
        }
    }
}

#[test]
fn self_signed_renewal_may_reuse_its_key() {
    let key = TestKey::new();
    let sent = [1, 2].map(|serial| {
        let shared = CertBuilder::v3("all", "all").with(not_ca_constraints());
        shared.serial(serial).self_signed(&key)
    });
    let verdict = node(&[&sent[1]], &key).verify_tls_chain(&sent, PeerRole::Server, NOW);
    assert!(verdict.unwrap_err().is_outdated);
}

/// After rotating its service CA, OpenShift leaves two CAs that share a name and sign each other.
#[test]
fn cross_signed_old_ca_does_not_shorten_own_path() {
    let [old_key, new_key, key] = [(); 3].map(|()| TestKey::new());
    let ca = |not_after| CertBuilder::ca("signer", "signer").valid_until(not_after);
    let leaf = CertBuilder::v3("node", "signer").sign(&key, &new_key);
    let new = ca("280101000000Z").self_signed(&new_key);
    let old_by_new = ca("260105000000Z").sign(&old_key, &new_key);
    for not_after in ["270101000000Z", "280101000000Z", "290101000000Z"] {
        let new_by_old = ca(not_after).sign(&new_key, &old_key);
        for [first, second] in [[&new, &new_by_old], [&new_by_old, &new]] {
            let context = node(&[&leaf, first, second, &old_by_new], &key);
            assert_eq!(context.path_not_after(), context.not_after(), "{not_after}");
        }
    }
}

#[test]
fn cross_signature_extends_expiring_root() {
    let [old_key, new_key, key] = [(); 3].map(|()| TestKey::new());
    let leaf = CertBuilder::v3("node", "old").sign(&key, &old_key);
    let old = CertBuilder::ca("old", "old").valid_until("260105000000Z");
    let old = old.self_signed(&old_key);
    let old_by_new = CertBuilder::ca("old", "new").sign(&old_key, &new_key);
    let new = CertBuilder::ca("new", "new").self_signed(&new_key);
    let context = node(&[&leaf, &old, &old_by_new, &new], &key);
    assert_eq!(context.path_not_after(), context.not_after());
}

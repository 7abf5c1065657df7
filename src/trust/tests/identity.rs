//! Tests for identity rules, both during the handshake and once the peer's signed identity has
//! arrived.

use super::*;

/// Creates a peer with the given common name and optional subjectAltName.
fn peer(pki: &TestPki, name: &'static str, san: Option<Vec<u8>>) -> TlsContext {
    let key = TestKey::new();
    let builder = san
        .into_iter()
        .fold(CertBuilder::v3(name, "root"), CertBuilder::with);
    node(&[&builder.sign(&key, &pki.root_key), &pki.root], &key)
}

fn verify_signed_identity(
    verifier: &TlsContext,
    peer: &TlsContext,
    claims: &PeerClaims<'_>,
) -> Result<bool, &'static str> {
    let signature = peer.sign_identity(b"fields").unwrap();
    let verified = verifier.verify_identity(b"fields", peer.chain(), &signature, claims, NOW);
    verified
        .map(|verified| verified.is_id_bound())
        .map_err(|error| error.reason())
}

fn common_name(rules: &[&str]) -> PeerIdentityConfig {
    PeerIdentityConfig {
        common_name: rules.iter().map(ToString::to_string).collect(),
        ..PeerIdentityConfig::default()
    }
}

/// A `{memberId}` rule can't be enforced until the peer has sent its id.
#[test]
fn identity_rule_binds_certificate_to_member_id() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let bound = pki.verifier_with_rules(common_name(&["node-{memberId}"]));
    let either = pki.verifier_with_rules(common_name(&["node-{memberId}", "admin"]));
    let node_1 = peer(&pki, "node-1", None);
    let admin = peer(&pki, "admin", None);
    for (verifier, peer, id, expected) in [
        (&bound, &node_1, "1", Ok(true)),
        (&bound, &node_1, "2", Err("identity")),
        (&bound, &node_1, ".", Err("identity")),
        (&bound, &admin, "1", Err("identity")),
        (&either, &node_1, "2", Err("identity")),
        (&either, &admin, "2", Ok(false)),
    ] {
        let claims = PeerClaims {
            member_id: Some(id),
            ..PeerClaims::default()
        };
        assert_eq!(
            verify_signed_identity(verifier, peer, &claims),
            expected,
            "{id}"
        );
        // The id isn't known yet during the handshake.
        let chain: Vec<_> = peer.chain().iter().collect();
        assert_accepted(verifier, &chain);
    }
    let strict = verify_handshake_chain(&pki.verifier_with_rules(common_name(&["admin"])), &node_1);
    assert_eq!(
        strict,
        Err("identity"),
        "a certificate that matches no possible id should fail the handshake"
    );
}

fn verify_handshake_chain(verifier: &TlsContext, peer: &TlsContext) -> Result<(), &'static str> {
    let verdict = verifier.verify_peer(peer.chain(), PeerRole::Client, NOW);
    verdict.map(|_| ()).map_err(|error| error.reason())
}

#[test]
fn hostname_check_can_be_off_optional_or_required() {
    use HostnameVerification::{IfPresent, Off, Require};
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifiers = [Off, IfPresent, Require].map(|hostname_verification| {
        let identity = PeerIdentityConfig {
            hostname_verification,
            ..PeerIdentityConfig::default()
        };
        pki.verifier_with_rules(identity)
    });
    let named = peer(&pki, "node-1", Some(dns_name("node-1")));
    let address = peer(&pki, "10.0.0.2", Some(ip_address(&[10, 0, 0, 1])));
    let nameless = peer(&pki, "node-1", None);
    for (peer, host, expected) in [
        (&named, "node-1", [true, true, true]),
        (&named, "NODE-1", [true, true, true]),
        (&named, "node-2", [true, false, false]),
        (&address, "10.0.0.1", [true, true, true]),
        (&address, "10.0.0.2", [true, false, false]),
        (&nameless, "node-1", [true, true, false]),
    ] {
        let hosts = [host.to_owned()];
        let claims = PeerClaims {
            member_id: Some("1"),
            hosts: &hosts,
        };
        for (verifier, accepted) in verifiers.iter().zip(expected) {
            let verdict = verify_signed_identity(verifier, peer, &claims);
            let expected = if accepted {
                Ok(false)
            } else {
                Err("name-mismatch")
            };
            assert_eq!(verdict, expected, "{host}");
        }
    }
}

/// The peer chooses its advertised host, and the error ends up in the log.
#[test]
fn host_mismatch_escapes_peer_host() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier_with_rules(PeerIdentityConfig {
        hostname_verification: HostnameVerification::Require,
        ..PeerIdentityConfig::default()
    });
    let peer = peer(&pki, "node-1", Some(dns_name("node-1")));
    let claims = PeerClaims {
        member_id: Some("1"),
        hosts: &["a\n\u{9b}\u{202e}b".to_owned()],
    };
    let verdict = verifier.verify_claims(peer.chain(), PeerRole::Server, &claims, NOW);
    let text = verdict.unwrap_err().to_string();
    assert!(text.contains(r"as a\n\u{9b}\u{202e}b,"), "{text:?}");
}

/// The names must also be escaped so that they can't break a log line.
#[test]
fn identity_mismatch_shows_expected_and_actual_names() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier_with_rules(common_name(&["admin"]));
    let peer = peer(&pki, "x\ny", Some(dns_name("a.b")));
    let chain: Vec<_> = peer.chain().iter().collect();
    let text = assert_refused(&verifier, &chain, "identity").to_string();
    assert!(
        text.contains("CN x\\ny, host a.b") && text.contains("common name `admin`"),
        "{text}"
    );
    assert!(!text.contains('\n'), "unescaped: {text:?}");
}

/// Invalid rules and likely mistakes are both reported at startup.
#[test]
fn identity_rules_are_validated_on_load() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let chain = chain_file(&[&pki.own, &pki.root]);
    let key = pki.own_key.pem();
    let load = |rules: &[&str]| {
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: key.as_bytes(),
            identity: common_name(rules),
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, NOW).map(|(_, warnings)| warnings)
    };
    let error = load(&["node-("]).unwrap_err();
    assert_eq!(
        error.cert_source,
        CertSource::PeerIdentity(IdentityRuleKind::CommonName)
    );
    assert_eq!(error.reason(), "bad-rule");
    let loose = TlsWarning::UnescapedDot {
        pattern: "o.n".to_owned(),
    };
    assert_eq!(load(&["o.n"]).unwrap(), [loose]);
    let in_part = load(&["node-{memberId}", "admin"]).unwrap();
    assert_eq!(in_part, [TlsWarning::IdsPartiallyBound]);
    assert_eq!(load(&["node-{memberId}", r"x\.{memberId}"]).unwrap(), []);
}

/// Member ids must match exactly, even though DNS names are case-insensitive and may contain
/// wildcards.
#[test]
fn certificate_matches_exactly_one_member_id() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let dns = PeerIdentityConfig {
        dns: vec!["{memberId}.a.test".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let by_dns = pki.verifier_with_rules(dns);
    let by_name = pki.verifier_with_rules(common_name(&["(?i){memberId}"]));
    let literal = peer(&pki, "node-1", Some(dns_name("Node-1.a.test")));
    let wildcard = peer(&pki, "node-1", Some(dns_name("*.a.test")));
    for id in ["node-1", "NODE-1", "nOde-1", "node-2", "*"] {
        let claims = PeerClaims {
            member_id: Some(id),
            ..PeerClaims::default()
        };
        let expected = match id {
            "node-1" => Ok(true),
            _ => Err("identity"),
        };
        assert_eq!(
            verify_signed_identity(&by_dns, &literal, &claims),
            expected,
            "{id}"
        );
        assert_eq!(
            verify_signed_identity(&by_name, &literal, &claims),
            expected,
            "{id}"
        );
        assert_eq!(
            verify_signed_identity(&by_dns, &wildcard, &claims),
            Err("identity"),
            "{id}"
        );
    }
}

#[test]
fn wildcard_common_name_matches_no_member_id() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let verifier = pki.verifier_with_rules(PeerIdentityConfig {
        common_name: vec![r"{memberId}\.a\.test".to_owned()],
        ..PeerIdentityConfig::default()
    });
    let chain = [CertBuilder::v3("*.a.test", "root").sign(&TestKey::new(), &pki.root_key)];
    let claims = PeerClaims {
        member_id: Some("*"),
        hosts: &[],
    };
    let verdict = verifier.verify_claims(&chain, PeerRole::Server, &claims, NOW);
    assert_eq!(verdict.unwrap_err().reason(), "identity");
}

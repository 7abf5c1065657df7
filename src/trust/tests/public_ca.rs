//! Tests that a publicly trusted certificate isn't enough to join, no matter which file lists its
//! CA.

use super::*;

/// A public CA and a node that trusts it through a chain file like certbot's `fullchain.pem`.
struct PublicCaFixture {
    int_key: TestKey,
    int: CertificateDer<'static>,
    own_key: TestKey,
    own: CertificateDer<'static>,
}

impl PublicCaFixture {
    fn new() -> Self {
        let int_key = TestKey::new();
        let own_key = TestKey::new();
        Self {
            int: CertBuilder::ca("R12", "X1").sign(&int_key, &TestKey::new()),
            own: leaf("own", dns_name("node-0.example")).sign(&own_key, &int_key),
            int_key,
            own_key,
        }
    }

    /// Creates a node with the given chain file, trusted certificates, contact hosts and identity
    /// rules.
    fn verifier(
        &self,
        chain: &[&CertificateDer<'_>],
        trusted: &[&CertificateDer<'_>],
        hosts: &[&str],
        identity: PeerIdentityConfig,
    ) -> (TlsContext, Vec<TlsWarning>) {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("chain.pem"), chain_file(chain)).unwrap();
        std::fs::write(path("trusted.pem"), chain_file(trusted)).unwrap();
        std::fs::write(path("own.key"), self.own_key.pem()).unwrap();
        let options = TlsInputs {
            credentials: Credentials::files(path("chain.pem"), path("own.key")),
            config: TlsConfig {
                trusted_certificates: (!trusted.is_empty()).then(|| path("trusted.pem")),
                system_roots: SystemRoots::Off,
                key_permissions: KeyPermissionPolicy::Ignore,
                contact_hosts: hosts.iter().map(ToString::to_string).collect(),
                peer_identity: identity,
                ..TlsConfig::default()
            },
        };
        TlsContext::load(&options, NOW).unwrap()
    }

    /// Issues `certificate`, and returns why `verifier` refuses it, if it does.
    fn refusal(
        &self,
        verifier: &TlsContext,
        certificate: &CertBuilder,
        member_id: Option<&str>,
    ) -> Option<&'static str> {
        let chain = [certificate.sign(&TestKey::new(), &self.int_key)];
        let claims = PeerClaims {
            member_id,
            hosts: &[],
        };
        let verdict = verifier.verify_claims(&chain, PeerRole::Server, &claims, NOW);
        verdict.err().map(|error| error.reason())
    }
}

fn leaf(subject: &'static str, san: Vec<u8>) -> CertBuilder {
    CertBuilder::v3(subject, "R12")
        .with(policies(&[ANY_POLICY, PUBLIC_POLICY], NonCritical))
        .with(san)
}

#[test]
fn public_ca_certificate_must_name_contact_point_host() {
    let public = PublicCaFixture::new();
    let outsider = leaf("evil", dns_name("evil.example")).sign(&TestKey::new(), &public.int_key);
    let member = leaf("node", dns_name("node-1.example")).sign(&TestKey::new(), &public.int_key);
    let company = CertBuilder::v3("own", "own").self_signed(&public.own_key);
    let own = &public.own;
    let int = &public.int;
    for (chain, trusted) in [
        (&[own, int][..], &[][..]),
        (&[own], &[int]),
        (&[&company], &[int]),
        (&[&company, int], &[int]),
    ] {
        let hosts = ["node-0.example", "node-1.example", "10.0.0.1"];
        let (context, _) = public.verifier(chain, trusted, &hosts, PeerIdentityConfig::default());
        assert_refused(&context, &[&outsider], "name-mismatch");
        assert_refused(&context, &[&outsider, int], "name-mismatch");
        assert_accepted(&context, &[&member]);
        for san in [
            dns_name("10.0.0.1"),
            dns_name("*.node-1.example"),
            ip_address(&[10, 0, 0, 2]),
        ] {
            let outsider = leaf("evil", san).sign(&TestKey::new(), &public.int_key);
            assert_refused(&context, &[&outsider], "name-mismatch");
        }
        // This certificate comes from the same CA but lacks the policy that marks it as public.
        let private = CertBuilder::v3("node", "R12")
            .with(policies(&[ANY_POLICY], NonCritical))
            .sign(&TestKey::new(), &public.int_key);
        assert_accepted(&context, &[&private]);
    }
}

/// The policy is in the leaf itself, so finding a path to a different anchor makes no difference.
#[test]
fn cross_signing_cannot_bypass_public_ca_rule() {
    let public = PublicCaFixture::new();
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let cross = CertBuilder::ca("R12", "root").sign(&public.int_key, &pki.root_key);
    let outsider = leaf("evil", dns_name("evil.example")).sign(&TestKey::new(), &public.int_key);
    assert_refused(
        &pki.verifier(),
        &[&outsider, &cross, &public.int],
        "name-mismatch",
    );
}

#[test]
fn public_ca_certificate_is_accepted_if_pinned_or_allowlisted() {
    let public = PublicCaFixture::new();
    let friend = leaf("friend", dns_name("friend.example")).sign(&TestKey::new(), &public.int_key);
    let own = &public.own;
    let int = &public.int;
    let (context, _) = public.verifier(
        &[own, int, &friend],
        &[],
        &[],
        PeerIdentityConfig::default(),
    );
    assert!(assert_accepted(&context, &[&friend]).anchor().is_pinned);
    let identity = PeerIdentityConfig {
        dns: vec!["friend.example".to_owned(), "node-0.example".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let (context, warnings) = public.verifier(&[own, int], &[], &[], identity);
    assert_eq!(warnings, []);
    assert_accepted(&context, &[&friend]);
    let outsider = leaf("evil", dns_name("evil.example")).sign(&TestKey::new(), &public.int_key);
    assert_refused(&context, &[&outsider], "identity");
}

/// The id only arrives after the handshake, which must already turn away foreign domains.
#[test]
fn member_id_rule_limits_public_hosts() {
    let public = PublicCaFixture::new();
    let identity = PeerIdentityConfig {
        dns: vec!["node-{memberId}.own.example".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let (context, _) = public.verifier(&[&public.own, &public.int], &[], &[], identity);
    for (host, member_id, refusal) in [
        ("node-1.own.example", None, None),
        ("NODE-1.own.example", None, None),
        ("node-1.own.example", Some("1"), None),
        ("node-1.own.example", Some("2"), Some("identity")),
        ("evil.test", None, Some("name-mismatch")),
        ("evil.test", Some("evil"), Some("identity")),
        ("node-1.own.example.evil.test", None, Some("name-mismatch")),
        ("node-1-own.example", None, Some("name-mismatch")),
        ("node-1.x.own.example", Some("1.x"), Some("identity")),
        ("*.own.example", None, Some("name-mismatch")),
        ("*.own.example", Some("1"), Some("identity")),
    ] {
        let certificate = leaf("peer", dns_name(host));
        let found = public.refusal(&context, &certificate, member_id);
        assert_eq!(found, refusal, "{host} as {member_id:?}");
    }
}

#[test]
fn public_certificate_needs_listed_host_and_rule() {
    let public = PublicCaFixture::new();
    let identity = PeerIdentityConfig {
        common_name: vec!["zeebe-.*".to_owned()],
        dns: vec!["rule.own.example".to_owned()],
        ip: vec!["192.0.2.1".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let chain = [&public.own, &public.int];
    let (context, _) = public.verifier(&chain, &[], &["contact.example"], identity);
    for (name, host, refusal) in [
        ("zeebe-1", dns_name("evil.test"), Some("name-mismatch")),
        ("zeebe-1", dns_name("contact.example"), None),
        ("other", dns_name("contact.example"), Some("identity")),
        ("other", dns_name("rule.own.example"), None),
        ("other", dns_name("*.own.example"), None),
        ("other", ip_address(&[192, 0, 2, 1]), None),
    ] {
        let found = public.refusal(&context, &leaf(name, host.clone()), Some("1"));
        assert_eq!(found, refusal, "{name} with {}", host.escape_ascii());
    }
}

#[test]
fn own_publicly_trusted_certificate_causes_warning() {
    let public = PublicCaFixture::new();
    let own = &public.own;
    let int = &public.int;
    let warnings = |hosts: &[&str]| {
        let (_, warnings) = public.verifier(&[own, int], &[], hosts, PeerIdentityConfig::default());
        warnings
    };
    let [warning] = &warnings(&["10.0.0.1"])[..] else {
        panic!("there should be exactly one warning");
    };
    let remedy = "belongs to a member, add the certificate itself to trustedCertificatesPath";
    assert!(warning.to_string().contains(remedy), "{warning}");
    assert_eq!(warnings(&["node-0.example"]), []);
}

#[test]
fn member_id_cannot_choose_public_domain() {
    let public = PublicCaFixture::new();
    let identity = PeerIdentityConfig {
        common_name: vec!["node-{memberId}".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let (context, _) = public.verifier(&[&public.own, &public.int], &[], &[], identity);
    let (name, id) = ("node-1.stranger.example", Some("1.stranger.example"));
    let refusal = public.refusal(&context, &leaf(name, dns_name(name)), id);
    assert_eq!(refusal, Some("name-mismatch"));
    let private = CertBuilder::v3(name, "R12");
    assert_eq!(public.refusal(&context, &private, id), None);
}

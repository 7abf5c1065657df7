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

/// A `{memberId}` rule lets the certificate through the handshake, but is enforced on the signed
/// identity.
#[test]
fn publicly_trusted_certificate_must_match_member_id_rule() {
    let public = PublicCaFixture::new();
    let identity = PeerIdentityConfig {
        dns: vec!["{memberId}.example".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let (context, _) = public.verifier(&[&public.own, &public.int], &[], &[], identity);
    let outsider = leaf("evil", dns_name("evil.test")).sign(&TestKey::new(), &public.int_key);
    let claims = PeerClaims {
        member_id: Some("evil"),
        hosts: &[],
    };
    let verdict = context.verify_claims(&[outsider], PeerRole::Server, &claims, NOW);
    assert_eq!(verdict.unwrap_err().reason(), "identity");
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
    let subject = "CN=own".to_owned();
    let expected = [TlsWarning::OwnCertificatePubliclyTrusted { subject }];
    assert_eq!(warnings(&["10.0.0.1"]), expected);
    assert_eq!(warnings(&["node-0.example"]), []);
}

/// Covers listed CAs that are system roots themselves, or that chain up to one directly or
/// indirectly.
#[test]
fn trusting_publicly_signed_ca_warns_with_its_name() {
    let root_key = TestKey::new();
    let int_key = TestKey::new();
    let own_key = TestKey::new();
    let root = CertBuilder::ca("X1", "X1").self_signed(&root_key);
    let int = CertBuilder::ca("R12", "X1").sign(&int_key, &root_key);
    let below = CertBuilder::ca("R12a", "R12").sign(&TestKey::new(), &int_key);
    let company = CertBuilder::ca("company", "company").self_signed(&TestKey::new());
    let own = CertBuilder::v3("own", "R12").sign(&own_key, &int_key);
    let roots = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(roots.path(), chain_file(&[&root])).unwrap();
    let roots = SystemRoots::Bundle(roots.path().to_owned());
    let warned = |listed: &[&CertificateDer<'_>]| {
        let context = node(listed, &own_key);
        let warning = roots.public_ca_warning(context.truststore());
        warning.map(|warning| warning.to_string())
    };
    assert_eq!(warned(&[&own, &company]), None);
    assert_eq!(warned(&[&own]), None);
    let text = warned(&[&own, &company, &int]).unwrap();
    assert_eq!(
        text,
        "a public CA trusted by this system signed CN=R12 (chain file), so outsiders may hold \
         certificates issued by it. List your nodes' names in peerIdentity"
    );
    let text = warned(&[&own, &root, &below, &int]).unwrap();
    assert!(
        text.contains("CN=X1 (chain file) and CN=R12a (chain file) and CN=R12 (chain file)"),
        "{text}"
    );
}

#[test]
fn dotted_id_matches_only_private_common_name() {
    let public = PublicCaFixture::new();
    let identity = PeerIdentityConfig {
        common_name: vec![
            "node-{memberId}".to_owned(),
            r"{memberId}\.own\.example".to_owned(),
        ],
        ..PeerIdentityConfig::default()
    };
    let (context, _) = public.verifier(&[&public.own, &public.int], &[], &[], identity);
    let verify = |certificate: CertBuilder, id| {
        let chain = [certificate.sign(&TestKey::new(), &public.int_key)];
        let claims = PeerClaims {
            member_id: Some(id),
            hosts: &[],
        };
        context.verify_claims(&chain, PeerRole::Server, &claims, NOW)
    };
    let (name, id) = ("node-1.stranger.example", "1.stranger.example");
    let error = verify(leaf(name, dns_name(name)), id).unwrap_err();
    assert!(
        error.to_string().contains("must not contain dots"),
        "{error}"
    );
    verify(CertBuilder::v3(name, "R12"), id).unwrap();
    verify(leaf("1.own.example", dns_name("1.own.example")), "1").unwrap();
}

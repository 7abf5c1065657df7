//! Tests when the system roots are used, and that they only admit peers matching a contact host or
//! identity rule.

use std::fs;

use super::*;
use crate::store::system_roots::SystemRootsSelector;
use crate::verify::truststore::is_self_signed;

struct SystemRootsFixture {
    directory: tempfile::TempDir,
    public_key: TestKey,
}

impl SystemRootsFixture {
    /// Creates a node whose only certificate comes from a public CA. That CA's root stands in for
    /// the system roots.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let public_key = TestKey::new();
        let own_key = TestKey::new();
        let root = CertBuilder::ca("public", "public").self_signed(&public_key);
        let own = CertBuilder::v3("own", "public").sign(&own_key, &public_key);
        fs::write(directory.path().join("roots.pem"), chain_file(&[&root])).unwrap();
        fs::write(directory.path().join("own.pem"), chain_file(&[&own])).unwrap();
        fs::write(directory.path().join("own.key"), own_key.pem()).unwrap();
        Self {
            directory,
            public_key,
        }
    }

    fn load(
        &self,
        system_roots: SystemRoots,
        hosts: &[&str],
    ) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
        self.load_with(system_roots, hosts, PeerIdentityConfig::default())
    }

    fn load_with(
        &self,
        system_roots: SystemRoots,
        hosts: &[&str],
        identity: PeerIdentityConfig,
    ) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
        TlsContext::load(&self.inputs(system_roots, hosts, identity), NOW)
    }

    fn inputs(
        &self,
        system_roots: SystemRoots,
        hosts: &[&str],
        identity: PeerIdentityConfig,
    ) -> TlsInputs {
        TlsInputs {
            credentials: Credentials::files(
                self.directory.path().join("own.pem"),
                self.directory.path().join("own.key"),
            ),
            config: TlsConfig {
                system_roots,
                peer_identity: identity,
                key_permissions: KeyPermissionPolicy::Ignore,
                contact_hosts: hosts.iter().map(ToString::to_string).collect(),
                ..TlsConfig::default()
            },
        }
    }

    fn bundle(&self) -> SystemRoots {
        SystemRoots::Bundle(self.directory.path().join("roots.pem"))
    }

    fn leaf(&self, san: Option<Vec<u8>>) -> CertificateDer<'static> {
        let builder = CertBuilder::v3("peer", "public");
        san.into_iter()
            .fold(builder, CertBuilder::with)
            .sign(&TestKey::new(), &self.public_key)
    }
}

#[test]
fn system_roots_trust_only_certificates_naming_contact_points() {
    let setup = SystemRootsFixture::new();
    let (context, warnings) = setup
        .load(setup.bundle(), &["node1.example.com", "10.0.0.1", "[::1]"])
        .unwrap();
    assert_eq!(
        warnings,
        [
            TlsWarning::SystemRootsUsed { count: 1 },
            TlsWarning::OwnCertificatePubliclyTrusted {
                subject: "CN=own".to_owned()
            }
        ]
    );
    let mut v6 = [0; 16];
    v6[15] = 1;
    for (san, accepted) in [
        (Some(dns_name("node1.example.com")), true),
        (Some(dns_name("NODE1.example.com")), true),
        (Some(dns_name("*.example.com")), true),
        (Some(dns_name("node2.example.com")), false),
        (Some(dns_name("10.0.0.1")), false),
        (Some(ip_address(&[10, 0, 0, 1])), true),
        (Some(ip_address(&[10, 0, 0, 2])), false),
        (Some(ip_address(&v6)), true),
        (None, false),
    ] {
        let leaf = setup.leaf(san.clone());
        if accepted {
            let peer = assert_accepted(&context, &[&leaf]);
            assert_eq!(peer.anchor().origin, AnchorOrigin::SystemRoots);
        } else {
            assert_refused(&context, &[&leaf], "name-mismatch");
        }
    }
    let v1 =
        CertBuilder::v1("node1.example.com", "public").sign(&TestKey::new(), &setup.public_key);
    assert_refused(&context, &[&v1], "name-mismatch");
}

/// Once there is an identity rule, only the rule matters, whether or not contact hosts are
/// configured.
#[test]
fn system_roots_trust_only_certificates_matching_identity_rule() {
    let setup = SystemRootsFixture::new();
    let identity = PeerIdentityConfig {
        dns: vec!["node2.example.com".to_owned()],
        ..PeerIdentityConfig::default()
    };
    for hosts in [&[][..], &["node1.example.com"]] {
        let loaded = setup.load_with(setup.bundle(), hosts, identity.clone());
        let (context, _) = loaded.unwrap();
        let peer = assert_accepted(
            &context,
            &[&setup.leaf(Some(dns_name("node2.example.com")))],
        );
        assert_eq!(peer.anchor().origin, AnchorOrigin::SystemRoots);
        for san in [Some(dns_name("node1.example.com")), None] {
            assert_refused(&context, &[&setup.leaf(san)], "identity");
        }
    }
}

/// Certificates from the node's own files are tried first and don't need to cover a contact host.
#[test]
fn listed_anchors_take_precedence_over_system_roots() {
    let setup = SystemRootsFixture::new();
    let (context, _) = setup.load(setup.bundle(), &["node1"]).unwrap();
    let peer = assert_accepted(&context, &[&context.chain()[0]]);
    assert_eq!(peer.anchor().origin, AnchorOrigin::ChainFile);
}

#[test]
fn explicit_system_roots_require_contact_point() {
    let setup = SystemRootsFixture::new();
    for roots in [SystemRoots::On, setup.bundle()] {
        let error = setup.load(roots, &[]).unwrap_err();
        assert_eq!(error.reason(), "system-roots-without-contact-points");
    }
    let error = setup.load(setup.bundle(), &["not a host"]).unwrap_err();
    assert_eq!(error.reason(), "system-roots-without-contact-points");
}

/// Returns whether the system roots would be used, and any warning, given the chain file `listed`
/// and the system store `roots`.
fn chosen(
    listed: &[&CertificateDer<'_>],
    roots: &[&CertificateDer<'_>],
    is_restricted: bool,
) -> (bool, Option<TlsWarning>) {
    let read = |ders: &[&CertificateDer<'_>]| -> Vec<ParsedCertificate> {
        ders.iter()
            .map(|der| ParsedCertificate::from_der(der).unwrap())
            .collect()
    };
    let listed = read(listed);
    let mut warnings = Vec::new();
    let listed: Vec<_> = listed.iter().collect();
    let selector = SystemRootsSelector {
        option: &SystemRoots::Auto,
        listed: &listed,
        is_restricted,
    };
    // `load` is only safe to call with a self-signed certificate, as it would otherwise read this
    // machine's real roots.
    if listed.iter().any(|one| is_self_signed(one)) {
        assert!(selector.load(&mut warnings).unwrap().is_empty());
        return (false, warnings.pop());
    }
    let (chosen, warning) = selector.choose(Ok(read(roots)));
    (!chosen.is_empty(), warning)
}

#[test]
fn system_roots_are_fallback_when_no_root_is_configured() {
    let root_key = TestKey::new();
    let int_key = TestKey::new();
    let own_key = TestKey::new();
    let root = CertBuilder::ca("root", "root").self_signed(&root_key);
    let int = CertBuilder::ca("int", "root").sign(&int_key, &root_key);
    let own = CertBuilder::v3("own", "int").sign(&own_key, &int_key);
    let company = CertBuilder::ca("company", "company").self_signed(&TestKey::new());
    let alone = CertBuilder::v3("own", "own").self_signed(&own_key);
    let used = Some(TlsWarning::SystemRootsUsed { count: 1 });
    for (case, listed, roots, expected) in [
        (
            "certbot's fullchain.pem",
            &[&own, &int][..],
            &root,
            (true, used.clone()),
        ),
        ("a lone leaf", &[&own], &int, (true, used.clone())),
        ("a lone leaf of a company", &[&own], &company, (true, used)),
        (
            "a company's intermediate",
            &[&own, &int],
            &company,
            (false, None),
        ),
        ("a listed root", &[&own, &int, &root], &root, (false, None)),
        (
            "another listed root",
            &[&own, &int, &company],
            &root,
            (false, None),
        ),
        ("self-signed", &[&alone], &root, (false, None)),
    ] {
        assert_eq!(chosen(listed, &[roots], true), expected, "{case}");
    }
    let (is_chosen, warning) = chosen(&[&own, &int], &[&root], false);
    assert!(!is_chosen && matches!(warning, Some(TlsWarning::SystemRootsSkipped { .. })));
}

#[test]
fn disabled_system_roots_are_not_loaded() {
    let setup = SystemRootsFixture::new();
    let (context, warnings) = setup.load(SystemRoots::Off, &["node1"]).unwrap();
    let issuer = "CN=public".to_owned();
    let expected = vec![TlsWarning::OwnIssuerNotListed { issuer }];
    assert_eq!((context.anchor_count(), warnings), (1, expected));
}

#[test]
fn intermediates_of_one_public_ca_trust_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let root_key = TestKey::new();
    let root = CertBuilder::ca("X1", "X1").self_signed(&root_key);
    fs::write(path("roots.pem"), chain_file(&[&root])).unwrap();
    let node = |own: &'static str, int: &'static str, host| {
        let own_key = TestKey::new();
        let int_key = TestKey::new();
        let int_der = CertBuilder::ca(int, "X1").sign(&int_key, &root_key);
        let own_der = CertBuilder::v3(own, int)
            .with(policies(&[PUBLIC_POLICY], NonCritical))
            .with(dns_name(host))
            .sign(&own_key, &int_key);
        fs::write(path("own.pem"), chain_file(&[&own_der, &int_der])).unwrap();
        fs::write(path("own.key"), own_key.pem()).unwrap();
        let options = TlsInputs {
            credentials: Credentials::files(path("own.pem"), path("own.key")),
            config: TlsConfig {
                system_roots: SystemRoots::Bundle(path("roots.pem")),
                key_permissions: KeyPermissionPolicy::Ignore,
                contact_hosts: vec!["a.example".to_owned(), "b.example".to_owned()],
                ..TlsConfig::default()
            },
        };
        TlsContext::load(&options, NOW).unwrap().0
    };
    let a = node("a", "R12", "a.example");
    let b = node("b", "R13", "b.example");
    assert_accepted(&a, &b.chain().iter().collect::<Vec<_>>());
    assert_accepted(&b, &a.chain().iter().collect::<Vec<_>>());
    let outsider = node("c", "R12", "c.example");
    assert_refused(
        &a,
        &outsider.chain().iter().collect::<Vec<_>>(),
        "name-mismatch",
    );
}

#[test]
fn dotted_id_is_refused_below_system_root() {
    let fixture = SystemRootsFixture::new();
    let roots = SystemRoots::Bundle(fixture.directory.path().join("roots.pem"));
    let identity = PeerIdentityConfig {
        common_name: vec!["node-{memberId}".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let (context, _) = fixture.load_with(roots, &[], identity).unwrap();
    for (name, is_accepted) in [("node-1", true), ("node-1.stranger.example", false)] {
        let chain = [CertBuilder::v3(name, "public").sign(&TestKey::new(), &fixture.public_key)];
        let claims = PeerClaims {
            member_id: name.strip_prefix("node-"),
            hosts: &[],
        };
        let verdict = context.verify_claims(&chain, PeerRole::Server, &claims, NOW);
        assert_eq!(verdict.is_ok(), is_accepted, "{name}");
    }
}

#[cfg(feature = "system-roots")]
#[test]
fn reload_from_bundle_to_auto_adds_no_roots() {
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    let fixture = SystemRootsFixture::new();
    if !is_child_test() {
        let native_roots = fixture.directory.path().join("roots.pem");
        return assert_child_passes(child_test(&[]).env("SSL_CERT_FILE", native_roots));
    }
    let hosts = ["node1.example.com"];
    let (context, _) = fixture.load(fixture.bundle(), &hosts).unwrap();
    let auto = fixture.inputs(SystemRoots::Auto, &hosts, PeerIdentityConfig::default());
    let (context, warnings) = context.reload(&auto, NOW).unwrap();
    assert_eq!(
        context.anchor_count(),
        1,
        "only the node's own certificate should be trusted"
    );
    assert!(
        warnings.contains(&TlsWarning::SystemRootsDeferred),
        "{warnings:?}"
    );
}

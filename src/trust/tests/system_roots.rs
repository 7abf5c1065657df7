//! Tests when the system roots are used, and that they only admit peers that name a listed host.

use std::fs;

use super::*;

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
    assert!(
        matches!(
            warnings[..],
            [
                TlsWarning::SystemRootsUsed { count: 1 },
                TlsWarning::OwnCertificateRefused {
                    cause: VerifyError::NameMismatch { .. }
                }
            ]
        ),
        "{warnings:?}"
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

/// Naming a contact point doesn't exempt a certificate from the identity rules.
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

/// Cribl's recipe yields version 1 certificates, which can only be told apart by their common name.
#[test]
fn common_name_rule_needs_listed_ca() {
    let setup = SystemRootsFixture::new();
    let identity = PeerIdentityConfig {
        common_name: vec![r"worker\.cribl".to_owned()],
        ..PeerIdentityConfig::default()
    };
    let worker = CertBuilder::v1("worker.cribl", "public").sign(&TestKey::new(), &setup.public_key);
    let mut inputs = setup.inputs(setup.bundle(), &[], identity);
    let (context, _) = TlsContext::load(&inputs, NOW).unwrap();
    let error = assert_refused(&context, &[&worker], "name-mismatch");
    let remedy = "belongs to a member, add your own CA (which admits every certificate it issues)";
    assert!(error.to_string().contains(remedy), "{error}");

    inputs.config.trusted_certificates = Some(setup.directory.path().join("roots.pem"));
    let (context, _) = TlsContext::load(&inputs, NOW).unwrap();
    assert_accepted(&context, &[&worker]);
}

#[test]
fn reloaded_contact_hosts_replace_previous_ones() {
    let setup = SystemRootsFixture::new();
    let [first, second] = ["a.example", "b.example"].map(|host| setup.leaf(Some(dns_name(host))));
    let (context, _) = setup.load(setup.bundle(), &["a.example"]).unwrap();
    assert_accepted(&context, &[&first]);
    let inputs = setup.inputs(
        setup.bundle(),
        &["b.example"],
        PeerIdentityConfig::default(),
    );
    let (context, _) = context.reload(&inputs, NOW).unwrap();
    assert_refused(&context, &[&first], "name-mismatch");
    assert_accepted(&context, &[&second]);
}

#[test]
fn removed_ca_retains_members_despite_system_copy() {
    let setup = SystemRootsFixture::new();
    let (member, newcomer) = (setup.leaf(None), setup.leaf(None));
    let mut inputs = setup.inputs(setup.bundle(), &[], PeerIdentityConfig::default());
    let (unlisted, _) = TlsContext::load(&inputs, NOW).unwrap();
    inputs.config.trusted_certificates = Some(setup.directory.path().join("roots.pem"));
    let (listed, _) = TlsContext::load(&inputs, NOW).unwrap();
    let both = unlisted.with_previous(&listed, [Fingerprint::of(&member)]);
    assert_accepted(&both, &[&member]);
    assert_refused(&both, &[&newcomer], "name-mismatch");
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

/// Tests that replace the operating system's store, each in a process of its own.
#[cfg(feature = "system-roots")]
mod native_store {
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    use super::*;

    /// A node whose certificate comes from an intermediate below `root`.
    struct StoreFixture {
        own_key: TestKey,
        root_key: TestKey,
        own: CertificateDer<'static>,
        int: CertificateDer<'static>,
        root: CertificateDer<'static>,
        /// A root that has nothing to do with the node's certificate.
        unrelated: CertificateDer<'static>,
    }

    impl StoreFixture {
        /// Reruns the test in a child process, and only returns the fixture there.
        fn in_child() -> Option<Self> {
            if !is_child_test() {
                let store = tempfile::NamedTempFile::new().unwrap();
                let mut child = child_test(&[]);
                child.env("SSL_CERT_FILE", store.path());
                assert_child_passes(&mut child);
                return None;
            }
            let [own_key, int_key, root_key] = [(); 3].map(|()| TestKey::new());
            Some(Self {
                own: CertBuilder::v3("own", "int").sign(&own_key, &int_key),
                int: CertBuilder::ca("int", "root").sign(&int_key, &root_key),
                root: CertBuilder::ca("root", "root").self_signed(&root_key),
                unrelated: CertBuilder::ca("other", "other").self_signed(&TestKey::new()),
                own_key,
                root_key,
            })
        }

        fn inputs(&self, chain: &[&CertificateDer<'_>]) -> TlsInputs {
            TlsInputs::new(Credentials::pem(chain_file(chain), self.own_key.pem()))
        }
    }

    fn set_store(roots: &[&CertificateDer<'_>]) {
        let file = std::env::var_os("SSL_CERT_FILE").unwrap();
        fs::write(file, chain_file(roots)).unwrap();
    }

    fn uses_roots(warnings: &[TlsWarning]) -> bool {
        let mut warnings = warnings.iter();
        warnings.any(|warning| matches!(warning, TlsWarning::SystemRootsUsed { .. }))
    }

    #[test]
    fn auto_needs_roots_to_vouch_for_node() {
        let Some(setup) = StoreFixture::in_child() else {
            return;
        };
        let (own, int, root, unrelated) = (&setup.own, &setup.int, &setup.root, &setup.unrelated);
        let namesake = CertBuilder::ca("root", "root").self_signed(&TestKey::new());
        let expired = CertBuilder::ca("root", "root")
            .valid_until("250601000000Z")
            .self_signed(&setup.root_key);
        let unverifiable = CertBuilder::ca("old", "old").sign(&TestKey::new(), &TestKey::new());
        let sibling = CertBuilder::ca("sibling", "root").sign(&TestKey::new(), &setup.root_key);
        for (case, chain, store, expected) in [
            ("fullchain.pem", &[own, int][..], &[root][..], true),
            ("a lone leaf from a system CA", &[own], &[int], true),
            ("a private lone leaf", &[own], &[unrelated], false),
            ("a missing intermediate", &[own], &[root], false),
            ("a private intermediate", &[own, int], &[unrelated], false),
            ("someone else's CA", &[own, &sibling], &[root], false),
            ("a root's namesake", &[own, int], &[&namesake], false),
            ("an expired root", &[own, int], &[&expired], false),
            ("the leaf in the store", &[own], &[own], false),
            ("an empty store", &[own, int], &[], false),
            ("its own root", &[own, int, root], &[root], false),
            ("another root", &[own, int, unrelated], &[root], false),
            ("an old root", &[own, int, &unverifiable], &[root], false),
        ] {
            set_store(store);
            let (context, warnings) = TlsContext::load(&setup.inputs(chain), NOW).unwrap();
            assert_eq!(context.anchor_count() > chain.len(), expected, "{case}");
            assert_eq!(uses_roots(&warnings), expected, "{case}");
        }
    }

    #[test]
    fn reload_keeps_decision_of_auto() {
        let Some(setup) = StoreFixture::in_child() else {
            return;
        };
        set_store(&[&setup.root]);
        let rootless = setup.inputs(&[&setup.own, &setup.int]);
        let rooted = setup.inputs(&[&setup.own, &setup.int, &setup.root]);
        let (context, _) = TlsContext::load(&rootless, NOW).unwrap();
        let (context, warnings) = context.reload(&rootless, NOW).unwrap();
        assert!(uses_roots(&warnings), "a plain reload should keep them");
        let (_, warnings) = context.reload(&rooted, NOW).unwrap();
        assert!(
            uses_roots(&warnings),
            "a newly listed root should keep them"
        );

        let (context, _) = TlsContext::load(&rooted, NOW).unwrap();
        let (context, _) = context.reload(&rootless, NOW).unwrap();
        assert_eq!(context.anchor_count(), 2);

        let mut bundle = rootless.clone();
        let file = std::env::var_os("SSL_CERT_FILE").unwrap();
        bundle.config.system_roots = SystemRoots::Bundle(file.into());
        let (context, _) = TlsContext::load(&bundle, NOW).unwrap();
        let (context, _) = context.reload(&rootless, NOW).unwrap();
        assert_eq!(context.anchor_count(), 2);
    }

    /// Turning the roots off instead would last until the next restart.
    #[test]
    fn reload_fails_while_store_is_empty() {
        let Some(setup) = StoreFixture::in_child() else {
            return;
        };
        set_store(&[&setup.root]);
        let inputs = setup.inputs(&[&setup.own, &setup.int]);
        let (context, _) = TlsContext::load(&inputs, NOW).unwrap();
        set_store(&[]);
        let error = context.reload(&inputs, NOW).unwrap_err();
        assert_eq!(error.reason(), "no-system-roots");
    }

    #[test]
    fn listed_system_ca_causes_warning() {
        let Some(setup) = StoreFixture::in_child() else {
            return;
        };
        let (own, int, root, unrelated) = (&setup.own, &setup.int, &setup.root, &setup.unrelated);
        let warned = |chain: &[&CertificateDer<'_>]| {
            let (_, warnings) = TlsContext::load(&setup.inputs(chain), NOW).unwrap();
            warnings.into_iter().find_map(|warning| match warning {
                TlsWarning::PubliclySignedAnchors { authorities, .. } => Some(authorities.concat()),
                _ => None,
            })
        };
        set_store(&[root]);
        assert_eq!(warned(&[own, int]).unwrap(), "CN=int (chain file)");
        assert_eq!(warned(&[own, unrelated]), None);
        set_store(&[unrelated]);
        let bundle = warned(&[own, int, root, unrelated]);
        assert_eq!(bundle.unwrap(), "CN=other (chain file)");
    }
}

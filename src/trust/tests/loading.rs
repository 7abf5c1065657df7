//! Tests for loading certificates: which ones are presented, which are refused at startup, and how
//! errors are reported.

use std::time::Duration;

use super::*;

/// The chain file can be in any order and may list unrelated trusted certificates, which must not
/// be sent.
#[test]
fn presented_chain_has_only_issuers_of_leaf() {
    let old_key = TestKey::new();
    let new_key = TestKey::new();
    let int_key = TestKey::new();
    let own_key = TestKey::new();
    let old = CertBuilder::ca("old", "old").self_signed(&old_key);
    let new = CertBuilder::ca("new", "new").self_signed(&new_key);
    let cross = CertBuilder::ca("new", "old").sign(&new_key, &old_key);
    let int = CertBuilder::ca("int", "new").sign(&int_key, &new_key);
    let renewed = CertBuilder::ca("int", "new")
        .serial(2)
        .sign(&int_key, &new_key);
    let impostor = CertBuilder::ca("int", "new").sign(&TestKey::new(), &TestKey::new());
    let other = CertBuilder::v3("other", "other").self_signed(&TestKey::new());
    let own = CertBuilder::v3("own", "int").sign(&own_key, &int_key);
    let mut others = [&other, &impostor, &old, &new, &cross, &int, &renewed];
    for _ in 0..others.len() {
        others.rotate_left(1);
        let files: Vec<_> = std::iter::once(&own).chain(others).collect();
        let context = node(&files, &own_key);
        let (first, rest) = context.chain().split_first().unwrap();
        assert_eq!((first, rest.len()), (&own, 3));
        assert!(
            [&cross, &int, &renewed]
                .iter()
                .all(|one| rest.contains(one))
        );
    }
    let alone = CertBuilder::v3("own", "own").self_signed(&own_key);
    assert_eq!(node(&[&alone, &other], &own_key).chain(), [alone]);
}

/// A signed identity can't hold more than sixteen.
#[test]
fn at_most_sixteen_certificates_are_presented() {
    let root_key = TestKey::new();
    let own_key = TestKey::new();
    let above = (1..30).map(|serial| {
        let one = CertBuilder::ca("int", "root").serial(serial);
        one.sign(&root_key, &root_key)
    });
    let own = CertBuilder::v3("own", "int").sign(&own_key, &root_key);
    let files: Vec<_> = std::iter::once(own).chain(above).collect();
    let context = node(&files.iter().collect::<Vec<_>>(), &own_key);
    assert_eq!(context.chain().len(), 16);
}

#[test]
fn openssl_trust_settings_are_stripped_from_chain() {
    let key = TestKey::new();
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    let file = pem(
        "TRUSTED CERTIFICATE",
        &[own.as_ref(), b"\x30\x03\x0c\x01x"].concat(),
    );
    assert_eq!(load(&file, &key.pem()).unwrap().0.chain(), [own]);
}

#[test]
fn key_mismatch_error_names_matching_certificate() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let file = chain_file(&[&pki.root, &pki.own]);
    let error = load(&file, &pki.own_key.pem()).unwrap_err();
    assert_eq!(error.reason(), "key-mismatch");
    assert_eq!(error.cert_source, CertSource::PrivateKey);
    assert!(
        error
            .to_string()
            .contains("but does match certificate 2 (CN=own)"),
        "{error}"
    );
}

#[test]
fn load_rejects_unusable_own_certificate() {
    for (own, reason) in [
        (
            CertBuilder::v3("own", "own").valid_until("251231000000Z"),
            "expired",
        ),
        (
            CertBuilder::v3("own", "own").valid_from("260102000000Z"),
            "not-yet-valid",
        ),
        (
            CertBuilder::v3("own", "own").with(extended_key_usage(&[2])),
            "wrong-usage",
        ),
        (
            CertBuilder::v3("own", "own").with(key_usage(0x04)),
            "not-for-handshake",
        ),
    ] {
        let key = TestKey::new();
        let file = chain_file(&[&own.self_signed(&key)]);
        let error = load(&file, &key.pem()).unwrap_err();
        assert_eq!(
            (error.reason(), error.cert_source),
            (reason, CertSource::CertificateChain),
            "{error}"
        );
    }
}

/// Mimics how orchestrators mount secrets: each file is a symlink into a symlinked directory, which
/// is swapped out as a whole.
#[cfg(unix)]
#[test]
fn certificate_files_are_read_through_symlinks() {
    use std::fs;
    use std::os::unix::fs::symlink;

    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let options = TlsInputs::new(Credentials::files(path("tls.crt"), path("tls.key")));
    symlink("..data/tls.crt", path("tls.crt")).unwrap();
    symlink("..data/tls.key", path("tls.key")).unwrap();
    for version in ["..one", "..two"] {
        let key = TestKey::new();
        let own = CertBuilder::v3(version, version).self_signed(&key);
        fs::create_dir(path(version)).unwrap();
        fs::write(path(version).join("tls.crt"), chain_file(&[&own])).unwrap();
        fs::write(path(version).join("tls.key"), key.pem()).unwrap();
        symlink(version, path("..new")).unwrap();
        fs::rename(path("..new"), path("..data")).unwrap();
        assert_eq!(TlsContext::load(&options, NOW).unwrap().0.chain(), [own]);
    }
}

#[test]
fn expiring_and_expired_certificates_cause_warnings() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let old = CertBuilder::ca("old", "old")
        .valid_until("251231000000Z")
        .self_signed(&TestKey::new());
    let expiring = CertBuilder::v3("own", "root")
        .valid_until("260115000000Z")
        .sign(&pki.own_key, &pki.root_key);
    let warnings = |own: &CertificateDer<'_>| {
        let file = chain_file(&[own, &pki.root, &old]);
        let warnings = load(&file, &pki.own_key.pem()).unwrap().1;
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let anchor = "certificate CN=old in the chain file expired at 2025-12-31T00:00:00Z and is no \
        longer trusted";
    assert_eq!(warnings(&pki.own), [anchor]);
    assert_eq!(
        warnings(&expiring),
        [
            "certificate CN=own expires at 2026-01-15T00:00:00Z; renew it",
            anchor
        ]
    );
}

#[test]
fn future_root_is_trusted_from_date_in_warning() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let next = TestPki::new(&CertBuilder::ca("next", "next").valid_from("260102000000Z"));
    let file = chain_file(&[&pki.own, &pki.root, &next.root]);
    let (context, warnings) = load(&file, &pki.own_key.pem()).unwrap();
    assert_eq!(
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "certificate CN=next in the chain file is not valid yet; it will be trusted from \
             2026-01-02T00:00:00Z, without a reload"
        ]
    );

    assert_refused(&context, &[&next.own], "not-yet-valid");
    let start = NOW + Duration::from_secs(24 * 60 * 60);
    context
        .verify_peer(&[next.own], PeerRole::Server, start)
        .unwrap();
}

#[test]
fn server_only_issuer_warns_with_client_auth() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root").with(extended_key_usage(&[1])));
    let (chain, key) = (chain_file(&[&pki.own, &pki.root]), pki.own_key.pem());
    assert_eq!(load(&chain, &key).unwrap().1, []);
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        client_auth: ClientAuth::Optional,
        ..TlsPem::default()
    };
    let cause = VerifyError::WrongUsage {
        subject: "CN=root".to_owned(),
        role: PeerRole::Client,
    };
    assert_eq!(
        TlsContext::from_pem(&pem, NOW).unwrap().1,
        [TlsWarning::OwnCertificateRefused { cause }]
    );
}

#[test]
fn issued_node_certificate_marked_as_ca_warns() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let warnings = |own| {
        load(&chain_file(&[&own, &pki.root]), &pki.own_key.pem())
            .unwrap()
            .1
    };
    let issued = CertBuilder::ca("own", "root").sign(&pki.own_key, &pki.root_key);
    let subject = "CN=own".to_owned();
    assert_eq!(
        warnings(issued),
        [TlsWarning::OwnCertificateIsCa { subject }]
    );
    assert_eq!(
        warnings(CertBuilder::ca("own", "own").self_signed(&pki.own_key)),
        []
    );
}

#[test]
fn renewed_intermediate_among_trusted_certificates_is_presented() {
    let pki = TestPki::new(&CertBuilder::ca("root", "root"));
    let int_key = TestKey::new();
    let [older, old, renewed] = ["260115000000Z", "260201000000Z", "261201000000Z"].map(|end| {
        let int = CertBuilder::ca("int", "root").valid_until(end);
        int.sign(&int_key, &pki.root_key)
    });
    let own = CertBuilder::v3("own", "int").sign(&pki.own_key, &int_key);
    let presented = |chain: &[&CertificateDer<'_>], trusted: &CertificateDer<'_>| {
        let (chain, key, trusted) = (chain_file(chain), pki.own_key.pem(), chain_file(&[trusted]));
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: key.as_bytes(),
            trusted_certificates: Some(trusted.as_bytes()),
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, NOW).unwrap().0.chain()[1..].to_vec()
    };
    let chain = [&own, &old, &pki.root];
    assert_eq!(presented(&chain, &renewed), [old.clone(), renewed.clone()]);
    assert_eq!(presented(&chain, &older), std::slice::from_ref(&old));
    assert_eq!(presented(&[&own], &renewed), []);
}

//! Tests for parsing revocation files and refusing revoked certificates.

use std::fs;

use super::*;

/// A node with a CA and a revocation file.
struct RevocationFixture {
    directory: tempfile::TempDir,
    cluster: TestPki,
}

impl RevocationFixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let cluster = TestPki::new(&CertBuilder::ca("root", "root"));
        let path = |name| directory.path().join(name);
        fs::write(path("own.pem"), chain_file(&[&cluster.own, &cluster.root])).unwrap();
        fs::write(path("own.key"), cluster.own_key.pem()).unwrap();
        Self { directory, cluster }
    }

    fn load(
        &self,
        revoked: impl AsRef<[u8]>,
    ) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
        let path = |name| self.directory.path().join(name);
        fs::write(path("revoked"), revoked).unwrap();
        self.load_as_is()
    }

    fn load_as_is(&self) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
        let path = |name| self.directory.path().join(name);
        let options = TlsInputs {
            credentials: Credentials::files(path("own.pem"), path("own.key")),
            config: TlsConfig {
                revoked_certificates: Some(path("revoked")),
                key_permissions: KeyPermissionPolicy::Ignore,
                ..TlsConfig::default()
            },
        };
        TlsContext::load(&options, NOW)
    }

    fn issue(&self) -> CertificateDer<'static> {
        CertBuilder::v3("peer", "root").sign(&TestKey::new(), &self.cluster.root_key)
    }
}

fn colons(text: &str) -> String {
    text.as_bytes()
        .chunks(2)
        .map(|pair| String::from_utf8_lossy(pair).into_owned())
        .collect::<Vec<_>>()
        .join(":")
}

fn key_of(der: &CertificateDer<'_>) -> Fingerprint {
    Fingerprint::of(ParsedCertificate::from_der(der).unwrap().spki())
}

#[test]
fn every_revocation_entry_format_revokes_only_its_key() {
    let node = RevocationFixture::new();
    let leaked = node.issue();
    let other = node.issue();
    let key = key_of(&leaked);
    for entry in [
        key.to_string(),
        key.to_string().to_uppercase(),
        colons(&key.to_string()),
        format!("{}  CN=peer", colons(&key.to_string().to_uppercase())),
        format!("\u{feff}# the laptop\r\n\r\n{key}  CN=peer, valid to 2027\r\n"),
        format!("SHA2-256(stdin)= {key}\n"),
        format!("SHA256(key.der)= {key}\n"),
        format!(
            "{key}  CN={}..., valid until 2027-01-01T00:00:00Z",
            "a".repeat(48)
        ),
        format!("# {}  CN=restored\n{key}", key_of(&other)),
        format!("{}\n{key}", key_of(&node.issue())),
        // It's easy to list the certificate's hash instead of the key's by mistake.
        Fingerprint::of(&leaked).to_string(),
    ] {
        let (context, _) = node
            .load(&entry)
            .unwrap_or_else(|error| panic!("{entry}: {error}"));
        assert_refused(&context, &[&leaked], "revoked");
        assert_accepted(&context, &[&other]);
    }
}

#[test]
fn revocation_file_accepts_only_hashes() {
    let node = RevocationFixture::new();
    assert_eq!(node.load_as_is().unwrap_err().reason(), "missing-file");
    let leaked = node.issue();
    let key = key_of(&leaked).to_string();
    let pem = chain_file(&[&leaked]);
    for file in [
        key[1..].to_owned(),
        format!("{key}\n{key}0"),
        colons(&key[2..]),
        format!("sha256 Fingerprint={}", colons(&key)),
        // Appending to a file without a final newline must not drop its last entry.
        format!("SHA2-256(stdin)= {key}SHA2-256(stdin)= {key}"),
        format!("{key} {key}"),
        format!("{key}  CN=peer{}", colons(&key)),
        format!("# the laptop{key}"),
        format!("# {key}  CN=restored{key}"),
        format!("SHA3-256(stdin)= {key}"),
        format!("SHA512-256(stdin)= {key}"),
        "node2.pem".to_owned(),
        pem.clone(),
        format!("{key}\n{pem}"),
        format!("Certificate:\n    Data:\n{pem}"),
        pem.replace("CERTIFICATE", "PUBLIC KEY"),
        pem.replace("CERTIFICATE", "X509 CRL"),
        node.cluster.own_key.pem(),
    ] {
        let error = node.load(&file).unwrap_err();
        assert_eq!(error.reason(), "bad-revocation", "{file}: {error}");
        assert!(
            error.remedy().unwrap().contains("certs revoke"),
            "{error:?}"
        );
        assert_eq!(error.cert_source, CertSource::RevokedCertificates);
    }
}

/// Nodes only reread a list that is in use, so they would otherwise miss its first entry.
#[test]
fn list_without_entries_is_in_use() {
    let (context, _) = RevocationFixture::new().load("# nobody yet\n").unwrap();
    assert!(context.revocations().is_in_use());
    assert!(!RevocationList::default().is_in_use());
}

#[test]
fn blank_revocation_file_is_refused() {
    let node = RevocationFixture::new();
    for file in [&b""[..], b" \n", b"\xef\xbb\xbf\r\n", b"\xff\xfe\r\0\n\0"] {
        let error = node.load(file).unwrap_err();
        assert_eq!(error.reason(), "blank-revocations", "{file:?}");
    }
    let (context, _) = node.load("#").unwrap();
    fs::write(node.directory.path().join("revoked"), "").unwrap();
    let error = context.revocations().clone().reload().unwrap_err();
    assert_eq!(error.reason(), "blank-revocations");
}

#[test]
fn appended_entry_matches_file_encoding() {
    let node = RevocationFixture::new();
    let file = node.directory.path().join("revoked");
    let (first, second) = (node.issue(), node.issue());
    let text = format!("# Zoë 改为“是”\r\n\u{feff}{}", key_of(&first));
    for bytes in encodings(&text) {
        fs::write(&file, bytes).unwrap();
        RevocationList::append(&file, &key_of(&second).to_string()).unwrap();
        let (context, _) = node.load_as_is().unwrap();
        assert_refused(&context, &[&first], "revoked");
        assert_refused(&context, &[&second], "revoked");
    }
}

#[test]
fn entry_in_another_encoding_is_not_ignored() {
    let node = RevocationFixture::new();
    let [comment, entry] = ["# none\n", &format!("{}\n", key_of(&node.issue()))].map(encodings);
    for (first, second) in [(0, 2), (0, 3), (2, 0), (3, 0), (2, 3)] {
        let error = node.load([&comment[first][..], &entry[second]].concat());
        assert!(error.unwrap_err().remedy().unwrap().contains("UTF-8"));
    }
}

#[test]
fn append_never_produces_unloadable_file() {
    let node = RevocationFixture::new();
    let file = node.directory.path().join("revoked");
    let entry = key_of(&node.issue()).to_string();
    let almost_full = "#".repeat(load::FILE_LEN_MAX as usize - entry.len());
    let key = node.cluster.own_key.pem();
    for (text, reason) in [(almost_full, "revocations-full"), (key, "bad-revocation")] {
        fs::write(&file, &text).unwrap();
        let error = RevocationList::append(&file, &entry).unwrap_err();
        assert_eq!(error.reason(), reason);
        assert!(fs::read_to_string(&file).unwrap() == text);
    }
}

#[test]
fn key_stays_revoked_until_commented_out() {
    const MISSING: Option<&str> = Some("missing-revocations");
    const INVALID: Option<&str> = Some("bad-revocation");
    let node = RevocationFixture::new();
    let leaked = node.issue();
    let certificate = ParsedCertificate::from_der(&leaked).unwrap();
    let file = node.directory.path().join("revoked");
    fs::write(&file, "#").unwrap();
    let mut list = RevocationList::load(Some(&file)).unwrap();
    for (text, is_revoked, problem) in [
        ("KEY", true, None),
        ("", true, MISSING),
        ("# KEY", false, None),
        ("#", false, None),
        // The key is revoked again below the old comment, which doesn't count a second time.
        ("# KEY\nKEY", true, None),
        ("# KEY\n", true, MISSING),
        ("", true, MISSING),
        ("# KEY\n", true, MISSING),
        ("# KEY\n# KEY", false, None),
        // An entry can be uncommented and commented out again.
        ("KEY", true, None),
        ("# KEY", false, None),
        // An invalid file can revoke a key, but not readmit one.
        ("typo\nKEY", true, INVALID),
        ("typo\n# KEY", true, INVALID),
        // Duplicates must all be commented out.
        ("KEY\nKEY", true, None),
        ("# KEY\n", true, MISSING),
        ("# KEY\nKEY", true, None),
        ("# KEY\n# KEY", false, None),
        ("KEY", true, None),
    ] {
        fs::write(&file, text.replace("KEY", &key_of(&leaked).to_string())).unwrap();
        let error = list.reload().err();
        assert_eq!(error.map(|it| it.reason()), problem, "{text:?}");
        assert_eq!(list.check(&certificate).is_err(), is_revoked, "{text:?}");
    }
    fs::remove_file(&file).unwrap();
    assert_eq!(list.reload().unwrap_err().reason(), "missing-file");
    assert!(list.check(&certificate).is_err());
}

#[test]
fn revoked_ca_invalidates_every_path_through_it() {
    let node = RevocationFixture::new();
    let root_key = &node.cluster.root_key;
    let key = TestKey::new();
    let middle = CertBuilder::ca("middle", "root").sign(&key, root_key);
    let below = CertBuilder::v3("peer", "middle").sign(&TestKey::new(), &key);
    let direct = node.issue();
    // Listing one of the CA's leaves as well makes no difference.
    let laptop = CertBuilder::v3("laptop", "middle").sign(&TestKey::new(), &key);
    let file = format!("{}\n{}", key_of(&middle), key_of(&laptop));
    let (context, _) = node.load(file).unwrap();
    assert_refused(&context, &[&below, &middle], "revoked");
    assert_accepted(&context, &[&direct]);
    assert_eq!(context.check_not_revoked(), Ok(()));

    // Revoke the root that all nodes depend on.
    let (context, warnings) = node.load(key_of(&node.cluster.root).to_string()).unwrap();
    assert_refused(&context, &[&below, &middle], "revoked");
    assert_refused(&context, &[&direct], "revoked");
    assert_eq!(context.check_not_revoked().unwrap_err().reason(), "revoked");
    let is_own = |warning| matches!(warning, TlsWarning::Revoked(_));
    assert!(warnings.into_iter().any(is_own));
}

/// Listed certificates, including the node's own, skip path validation but must still be checked
/// for revocation.
#[test]
fn pinned_certificate_can_be_revoked() {
    let node = RevocationFixture::new();
    let (context, _) = node.load(key_of(&node.cluster.own).to_string()).unwrap();
    assert_refused(&context, &[&node.cluster.own], "revoked");
    assert_eq!(context.check_not_revoked().unwrap_err().reason(), "revoked");
    let chain = chain_file(&[&node.issue(), &node.cluster.root]);
    let candidate = context.candidate(chain.as_bytes(), NOW).unwrap();
    let verdict = candidate.verify(
        std::slice::from_ref(&node.cluster.own),
        &PeerClaims::default(),
        NOW,
    );
    assert_eq!(verdict.unwrap_err().reason(), "revoked");
}

/// Nodes keep a member whose certificate is merely outside its validity period, so a date error
/// must not take precedence over an error that would expel the member.
#[test]
fn validity_period_hides_no_revoked_or_removed_ca() {
    const PAST: &str = "251231235959Z";
    const FUTURE: &str = "260101000001Z";
    let node = RevocationFixture::new();
    let (other_root, _) = RevocationFixture::new().load("#").unwrap();
    let (unrevoked, _) = node.load("#").unwrap();
    let ca_key = TestKey::new();
    let (ca, leaf) = (
        || CertBuilder::ca("team", "root"),
        || CertBuilder::v3("peer", "team"),
    );
    for (ca, leaf, reason) in [
        (ca(), leaf().valid_until(PAST), "expired"),
        (ca().valid_until(PAST), leaf().valid_until(PAST), "expired"),
        (ca().valid_until(PAST), leaf(), "expired"),
        (ca(), leaf().valid_from(FUTURE), "not-yet-valid"),
    ] {
        let ca = ca.sign(&ca_key, &node.cluster.root_key);
        let leaf = leaf.sign(&TestKey::new(), &ca_key);
        assert_refused(&unrevoked, &[&leaf, &ca], reason);
        for revoked in [&leaf, &ca, &node.cluster.root] {
            let (context, _) = node.load(key_of(revoked).to_string()).unwrap();
            assert_refused(&context, &[&leaf, &ca], "revoked");
        }
        // The other root has the same name but a different key.
        assert_refused(&other_root, &[&leaf, &ca], "bad-signature");
    }
}

#[test]
fn date_error_on_one_path_hides_no_revocation_on_another() {
    let node = RevocationFixture::new();
    let TestPki {
        own,
        root,
        root_key,
        ..
    } = &node.cluster;
    let [int_key, parent_key, other_key] = [(); 3].map(|()| TestKey::new());
    let leaf = CertBuilder::v3("peer", "int").sign(&TestKey::new(), &int_key);
    let int = CertBuilder::ca("int", "parent").sign(&int_key, &parent_key);
    let cross = CertBuilder::ca("int", "other").sign(&int_key, &other_key);
    let parent = || CertBuilder::ca("parent", "root");
    let other = || CertBuilder::ca("other", "other");
    for other in [
        other().valid_until("251231000000Z"),
        other().valid_from("260102000000Z"),
    ] {
        let file = chain_file(&[own, root, &other.self_signed(&other_key)]);
        fs::write(node.directory.path().join("own.pem"), file).unwrap();
        // webpki never completes the path through an expired parent.
        for parent in [parent(), parent().valid_until("250601000000Z")] {
            let parent = parent.sign(&parent_key, root_key);
            for revoked in [&parent, root] {
                let (context, _) = node.load(key_of(revoked).to_string()).unwrap();
                assert_refused(&context, &[&leaf, &int, &parent, &cross], "revoked");
                assert_refused(&context, &[&leaf, &cross, &int, &parent], "revoked");
            }
        }
    }
}

#[test]
fn entry_is_appended_after_half_a_utf16_character() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for comment in encodings("# revoked keys") {
        fs::write(&file, [&comment[..], b"!"].concat()).unwrap();
        RevocationList::append(file.path(), &"0f".repeat(32)).unwrap();
        let list = RevocationList::load(Some(file.path())).unwrap();
        assert_eq!(list.key_count(), 1);
    }
}

#[test]
fn der_file_is_told_that_crls_are_unsupported() {
    let node = RevocationFixture::new();
    let error = node.load(node.issue()).unwrap_err();
    assert!(error.remedy().unwrap().contains("CRLs"), "{error:?}");
}

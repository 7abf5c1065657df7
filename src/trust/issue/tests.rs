use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use phalanx_test_support::isolated_command;
use tempfile::TempDir;

use super::*;
use crate::tests::cert_builder::{CertBuilder, TestKey, chain_file, permitted_dns};
use crate::x509::pem;
use crate::{Passphrase, PeerRole, TlsContext, TlsPem};
use phalanx_common::Timestamp;

const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);
const DAY: Duration = Duration::from_secs(86_400);

/// A temporary directory for a CA's certificate and key.
struct CaDirectory {
    directory: TempDir,
}

impl CaDirectory {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes `ca` as `ca.pem` and `ca.key`.
    fn save(&self, ca: &Ca, passphrase: Option<&str>) {
        let secret = passphrase.map(Into::into);
        fs::write(self.path("ca.pem"), ca.certificates_pem()).unwrap();
        let key = ca.key_pem(secret.as_ref()).unwrap();
        fs::write(self.path("ca.key"), key.as_bytes()).unwrap();
    }

    fn load(&self, passphrase: Option<&str>) -> Result<Ca, IssueError> {
        let passphrase = passphrase.map(|text| Passphrase::Literal(text.into()));
        Ca::load(
            &self.path("ca.pem"),
            &self.path("ca.key"),
            passphrase.as_ref(),
        )
    }

    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(self.directory.path()).unwrap();
        entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect()
    }
}

fn new_ca() -> Ca {
    let request = CaRequest {
        common_name: "an authority".to_owned(),
        organization: None,
        lifetime: 3_650 * DAY,
    };
    Ca::create(&request, NOW).unwrap()
}

fn request(name: &str) -> NodeCertRequest {
    NodeCertRequest {
        common_name: name.to_owned(),
        lifetime: 365 * DAY,
        ..NodeCertRequest::default()
    }
}

fn issue(ca: &Ca, request: &NodeCertRequest) -> Result<IssuedCertificate, IssueError> {
    ca.issue(request, NodeKey::New, NOW)
}

fn tls_context(issued: &IssuedCertificate) -> TlsContext {
    let pem = TlsPem {
        certificate_chain: issued.chain_pem.as_bytes(),
        private_key: issued.key_pem.as_ref().unwrap().as_bytes(),
        ..TlsPem::default()
    };
    let (context, warnings) = TlsContext::from_pem(&pem, NOW).unwrap();
    assert_eq!(warnings, []);
    context
}

#[test]
fn reloaded_ca_issues_trusted_certificates() {
    let directory = CaDirectory::new();
    directory.save(&new_ca(), None);
    let loaded = directory.load(None).unwrap();
    let [one, two] =
        ["one", "two"].map(|name| tls_context(&issue(&loaded, &request(name)).unwrap()));
    for role in [PeerRole::Client, PeerRole::Server] {
        one.verify_peer(two.chain(), role, NOW).unwrap();
    }
}

#[test]
fn encrypted_ca_key_needs_right_passphrase() {
    let directory = CaDirectory::new();
    directory.save(&new_ca(), Some("open sesame"));
    let stored = fs::read_to_string(directory.path("ca.key")).unwrap();
    assert!(stored.starts_with("-----BEGIN ENCRYPTED PRIVATE KEY-----\n"));
    let loaded = directory.load(Some("open sesame")).unwrap();
    issue(&loaded, &request("one")).unwrap();
    for (passphrase, expected) in [
        (None, "is encrypted"),
        (Some("open"), "passphrase is wrong"),
    ] {
        let error = directory.load(passphrase).err().unwrap().to_string();
        assert!(
            error.contains(expected) && error.contains("ca.key"),
            "{passphrase:?}: {error}"
        );
    }
}

#[test]
fn certificate_expires_no_later_than_ca() {
    let ca = new_ca();
    let at = NOW + 3_600 * DAY;
    let issued = ca.issue(&request("one"), NodeKey::New, at).unwrap();
    assert!(issued.is_capped_by_ca);
    assert_eq!(issued.not_after, ca.not_after());
    let early = issue(&ca, &request("one")).unwrap();
    assert_eq!(
        (early.not_after, early.is_capped_by_ca),
        (NOW + 365 * DAY, false)
    );
    let late = ca.issue(&request("one"), NodeKey::New, NOW + 3_651 * DAY);
    let error = format!("{:?}", late.err().unwrap());
    assert!(
        error.contains("an authority") && error.contains("expired") && error.contains("certs ca"),
        "{error}"
    );
}

#[test]
fn ca_load_rejects_leaf_or_mismatched_key() {
    let directory = CaDirectory::new();
    let issued = issue(&new_ca(), &request("one")).unwrap();
    fs::write(directory.path("ca.pem"), &issued.chain_pem).unwrap();
    fs::write(directory.path("ca.key"), issued.key_pem.unwrap().as_bytes()).unwrap();
    let error = directory.load(None).err().unwrap().to_string();
    assert!(
        error.contains("ca.pem") && error.contains("CN=one") && error.contains("CA:TRUE"),
        "{error}"
    );
    let other = new_ca();
    fs::write(directory.path("ca.pem"), other.certificates_pem()).unwrap();
    let error = directory.load(None).err().unwrap().to_string();
    assert!(
        error.contains("ca.key") && error.contains("does not match") && error.contains("ca.pem"),
        "{error}"
    );
}

#[test]
fn issuing_rejects_invalid_names() {
    let ca = new_ca();
    for (hosts, uri, is_valid) in [
        (
            &["a.example", "*.b.example", "10.0.0.1"][..],
            Some("spiffe://a.example/node/1"),
            true,
        ),
        (&[], Some("spiffe://a.example"), true),
        (&[], Some("urn:node:1"), true),
        (&["a b"], None, false),
        (&[""], None, false),
        (&["a.*.example"], None, false),
        (&[], Some("node 1"), false),
        (&[], Some("spiffe://A.example/x"), false),
        (&[], Some("spiffe://a.example/"), false),
        (&[], Some("spiffe://a.example/x?y"), false),
        (&[], Some("spiffe:///x"), false),
    ] {
        let request = NodeCertRequest {
            hosts: hosts.iter().map(ToString::to_string).collect(),
            uri: uri.map(str::to_owned),
            ..request("one")
        };
        let issued = issue(&ca, &request);
        assert_eq!(issued.is_ok(), is_valid, "{hosts:?} {uri:?}");
    }
    let nameless = issue(&ca, &request(""));
    assert!(matches!(nameless, Err(IssueError::Name { .. })));
}

#[test]
fn certificate_is_reissued_for_existing_key() {
    let directory = CaDirectory::new();
    let ca = new_ca();
    let old = issue(&ca, &request("one")).unwrap();
    let key = directory.path("one.key");
    fs::write(&key, old.key_pem.as_ref().unwrap().as_bytes()).unwrap();
    let again = NodeCertRequest {
        hosts: ["a.example", "10.0.0.1", "localhost"]
            .map(str::to_owned)
            .into(),
        uri: Some("spiffe://a/1".to_owned()),
        ..request("one")
    };
    let key = NodeKey::load(&key, None).unwrap();
    let issued = ca.issue(&again, key, NOW).unwrap();
    assert!(issued.key_pem.is_none());
    let new = TlsPem {
        certificate_chain: issued.chain_pem.as_bytes(),
        private_key: old.key_pem.as_ref().unwrap().as_bytes(),
        ..TlsPem::default()
    };
    let new = TlsContext::from_pem(&new, NOW).unwrap().0;
    let old = tls_context(&old);
    let peer = old.verify_peer(new.chain(), PeerRole::Server, NOW).unwrap();
    let names = peer.names().to_string();
    for name in [
        "CN one",
        "a.example",
        "10.0.0.1",
        "127.0.0.1",
        "::1",
        "spiffe://a/1",
    ] {
        assert!(names.contains(name), "expected {name} in {names}");
    }
    assert_eq!(names.matches("localhost").count(), 1);
    assert_ne!(new.leaf_sha256(), old.leaf_sha256());
}

#[test]
fn issuing_respects_name_constraints() {
    let directory = CaDirectory::new();
    let key = TestKey::new();
    let narrow = CertBuilder::ca("narrow", "narrow").with(permitted_dns("good.example"));
    fs::write(
        directory.path("ca.pem"),
        chain_file(&[&narrow.self_signed(&key)]),
    )
    .unwrap();
    fs::write(directory.path("ca.key"), key.pem()).unwrap();
    let ca = directory.load(None).unwrap();
    let for_host = |host: &str| NodeCertRequest {
        hosts: vec![host.to_owned()],
        ..request("one")
    };
    tls_context(&issue(&ca, &for_host("n.good.example")).unwrap());
    let error = issue(&ca, &for_host("localhost")).err().unwrap();
    assert!(error.to_string().contains("name constraints"), "{error}");
}

#[test]
fn new_files_are_written_all_or_nothing() {
    let directory = CaDirectory::new();
    let mut files = FileBatch::default();
    files.add(directory.path("new/a.pem"), "a".to_owned());
    files.add_secret(directory.path("a.key"), "key".to_owned().into());
    files.add(directory.path("b.pem"), "b".to_owned());
    fs::write(directory.path("b.pem"), "mine").unwrap();
    let error = files.write().unwrap_err();
    assert!(matches!(&error, IssueError::Exists { file } if *file == directory.path("b.pem")));
    assert_eq!(directory.files(), ["b.pem"]);
    fs::remove_file(directory.path("b.pem")).unwrap();
    files.write().unwrap();
    assert_eq!(
        fs::read_to_string(directory.path("new/a.pem")).unwrap(),
        "a"
    );
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = fs::metadata(directory.path("a.key"))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(
            mode & 0o777,
            0o600,
            "only the owner should be able to read the key"
        );
    }
    let mut found = directory.files();
    found.sort();
    assert_eq!(found, ["a.key", "b.pem", "new"]);
}

/// A request's signature is what proves that the requester holds the private key.
#[test]
fn tampered_csr_is_rejected() {
    let directory = CaDirectory::new();
    let params = request("node-1").params(&[]).unwrap();
    let csr = params.serialize_request(&key::generate().unwrap()).unwrap();
    let file = directory.path("node.csr");
    fs::write(&file, csr.pem().unwrap()).unwrap();
    let mut asked = request("node-1");
    asked
        .merge_csr(&SigningRequest::load(&file).unwrap())
        .unwrap();
    // The operator chooses the member's name, not the requester.
    let granted = request("node-2").merge_csr(&SigningRequest::load(&file).unwrap());
    assert!(
        matches!(granted, Err(IssueError::IdentityMismatch { asked, .. }) if asked == "node-1")
    );

    let mut der = csr.der().to_vec();
    let at = der.windows(6).position(|bytes| bytes == b"node-1").unwrap();
    der[at + 5] = b'2';
    fs::write(&file, pem::encode("CERTIFICATE REQUEST", &der).as_bytes()).unwrap();
    let error = SigningRequest::load(&file).map(|_| ()).unwrap_err();
    assert!(error.to_string().contains("signature"), "{error}");
}

/// Uses OpenSSL to create PEM and DER requests for every supported key and signature type.
/// Unsupported types must not be reported as forgeries.
#[test]
fn csr_is_signed_for_every_usable_key() {
    let directory = CaDirectory::new();
    let ca = new_ca();
    let openssl = |arguments: &str| {
        let mut command = isolated_command("openssl");
        command.args(arguments.split(' '));
        let output = command.current_dir(directory.directory.path()).output();
        output.is_ok_and(|output| output.status.success())
    };
    if !phalanx_test_support::require("openssl") {
        return;
    }
    let pss = "-sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen";
    for (key, signed, expected) in [
        ("EC -pkeyopt ec_paramgen_curve:P-256", "-sha512", ""),
        ("EC -pkeyopt ec_paramgen_curve:P-384", "-sha512", ""),
        ("EC -pkeyopt ec_paramgen_curve:P-384", "-sha256", ""),
        ("EC -pkeyopt ec_paramgen_curve:P-521", "-sha256", ""),
        ("EC -pkeyopt ec_paramgen_curve:P-521", "-sha512", ""),
        ("ED25519", "", ""),
        ("RSA", "-sha384", ""),
        ("RSA", &format!("{pss}:digest"), ""),
        (
            "RSA",
            &format!("{pss}:20"),
            "salt must be as long as the hash",
        ),
        ("RSA", "-sha1", "sha1WithRSAEncryption"),
        ("RSA -pkeyopt rsa_keygen_bits:1024", "", "1024-bit RSA key"),
        ("RSA-PSS", "", "rsassa-pss"),
        ("EC -pkeyopt ec_paramgen_curve:secp256k1", "", "secp256k1"),
    ] {
        assert!(openssl(&format!("genpkey -algorithm {key} -out it.key")));
        for form in ["PEM", "DER"] {
            let make =
                format!("req -new -key it.key -subj /CN=one -outform {form} -out it.csr {signed}");
            assert!(openssl(make.trim_end()), "`openssl {make}` failed");
            let csr = SigningRequest::load(&directory.path("it.csr"));
            if !expected.is_empty() {
                let error = csr.err().unwrap().to_string();
                assert!(
                    error.contains(expected),
                    "expected {expected:?} for {key} {signed}: {error}"
                );
                continue;
            }
            let csr = csr.unwrap_or_else(|error| panic!("{key} {signed}: {error}"));
            let key = NodeKey::Requested(Box::new(csr));
            let issued = ca.issue(&request("one"), key, NOW).unwrap();
            let private = fs::read(directory.path("it.key")).unwrap();
            let node = TlsPem {
                certificate_chain: issued.chain_pem.as_bytes(),
                private_key: &private,
                ..TlsPem::default()
            };
            TlsContext::from_pem(&node, NOW).unwrap();
        }
    }
}

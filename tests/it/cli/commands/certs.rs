//! Tests `phalanx certs`.
//!
//! Nodes must be able to start with the files it generates, and it must write either all of its
//! files or none. If openssl is installed, it's used to cross-check the results.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use phalanx_test_support::{isolated_command, paths_below, require};
use phalanx_trust::{CertificateInfo, certificates_from_pem};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CidrSubnet, DnType, GeneralSubtree, IsCa,
    KeyPair, NameConstraints,
};
use serde_json::Value;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, alive, message_count, phalanx, run, wait_for_view,
};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Runs `phalanx certs ARGS` in `directory`.
fn certs(directory: &Path, args: &str) -> Output {
    phalanx(&[])
        .arg("certs")
        .args(args.split(' '))
        .current_dir(directory)
        .output()
        .unwrap()
}

/// Runs a command that must succeed, and returns its output and warnings.
fn assert_succeeds(directory: &Path, args: &str) -> (String, String) {
    let output = certs(directory, args);
    let [stdout, errors] =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(output.status.code(), Some(0), "{args}: {errors}");
    (stdout, errors)
}

/// Runs a command that must fail with a single error containing all of `words`.
fn assert_fails(directory: &Path, args: &str, words: &[&str]) {
    let output = certs(directory, args);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(
        (output.stdout.as_slice(), message_count(&errors)),
        (&b""[..], 1),
        "{args}: {errors}"
    );
    assert!(
        matches!(output.status.code(), Some(1 | 2)),
        "{args}: {errors}"
    );
    for word in words {
        assert!(
            errors.contains(word),
            "{args}: expected {word:?} in: {errors}"
        );
    }
}

/// Runs openssl and asserts that it succeeds. Returns `false` if it isn't installed.
fn openssl(directory: &Path, args: &str) -> bool {
    if !require("openssl") {
        return false;
    }
    let mut command = isolated_command("openssl");
    let output = command
        .args(args.split(' '))
        .current_dir(directory)
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "`openssl {args}` failed: {errors}");
    true
}

#[test]
fn node_certificates_work_below_name_constraints() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let new_ca = |name: &str, name_constraints| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.name_constraints = name_constraints;
        let key = KeyPair::generate().unwrap();
        fs::write(directory.join(format!("{name}.key")), key.serialize_pem()).unwrap();
        (params, key)
    };
    let network = CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8);
    let constraints = NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("example.com".to_owned()),
            GeneralSubtree::IpAddress(network),
        ],
        excluded_subtrees: Vec::new(),
    };
    let (params, key) = new_ca("root", Some(constraints));
    let root = CertifiedIssuer::self_signed(params, key).unwrap();
    let (params, key) = new_ca("issuing", None);
    let issuing = params.signed_by(&key, &root).unwrap();
    fs::write(directory.join("root.pem"), root.pem()).unwrap();
    fs::write(directory.join("issuing.pem"), issuing.pem() + &root.pem()).unwrap();

    let host = "broker-{memberId}.example.com";
    for (ca, name) in [("issuing", "node-{memberId}"), ("root", host)] {
        let args = format!("node {ca} --ca {ca}.pem --id 0 --host {host} --cn {name}");
        assert_succeeds(directory, &args);
        let config = format!("--config={ca}/node0.yaml");
        let mut check = phalanx(&[]);
        check.args(["config", "check", &config, "--bind=127.0.0.1"]);
        let (code, _, errors) = run(check.current_dir(directory));
        assert!(code == Some(0) && !errors.contains("refuse"), "{errors}");
    }
    let args = format!("node unusable --ca root.pem --id 0 --host {host}");
    assert_fails(directory, &args, &["\"node-0\"", "--cn and --host"]);
}

/// A single command produces working files, and nodes that load them warn that they're only meant
/// for development.
#[test]
fn dev_certificates_form_cluster() {
    let fixture = BrokerFixture::new(2);
    assert_succeeds(fixture.directory(), "dev shared");
    assert_succeeds(fixture.directory(), "dev each --nodes 2");
    for names in [["shared/dev"; 2], ["each/node0", "each/node1"]] {
        let security = names.map(|name| {
            let file = |ending| fixture.directory().join(format!("{name}.{ending}"));
            BrokerSecurity::Tls(NodeCertFiles {
                chain: file("pem"),
                key: file("key"),
                trusted: None,
            })
        });
        let brokers = fixture.start_cluster(&security);
        brokers[0]
            .process
            .wait_for_stderr("found a development certificate");
    }
}

#[test]
fn dev_certificates_use_default_common_name() {
    let directory = tempfile::tempdir().unwrap();
    assert_succeeds(directory.path(), "dev each --nodes 2");
    let (stdout, _) = assert_succeeds(directory.path(), "inspect each/node1.pem");
    assert!(stdout.contains("CN=node-1"), "{stdout}");
}

/// Creates a CA, issues certificates with matching config files, and starts the cluster. The third
/// broker generates its own private key.
#[test]
fn generated_certificates_and_configs_form_cluster() {
    let fixture = BrokerFixture::new(3);
    let directory = fixture.directory();
    fs::write(directory.join("password"), "open sesame\n").unwrap();
    assert_succeeds(directory, "ca authority --key-password-file password");
    let contact = format!("--contact 127.0.0.1:{}", fixture.port(0));
    let node = format!("--ca authority/ca.pem --ca-key-password-file password {contact}");
    let (_, warnings) = assert_succeeds(directory, &format!("node nodes {node} --id 0,1"));
    assert_eq!(warnings, "");
    let request = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node-2 \
        -addext subjectAltName=DNS:node2.example -keyout nodes/node2.key -out nodes/node2.csr";
    if !openssl(directory, request) {
        return;
    }
    let args = format!("node signed {node} --id 2 --request nodes/node2.csr --installed-in nodes");
    let (stdout, _) = assert_succeeds(directory, &args);
    assert!(
        stdout.contains("2: CN=node-2, for node2.example, valid until"),
        "{stdout}"
    );
    assert!(!directory.join("signed/node2.key").exists());
    fs::rename(
        directory.join("signed/node2.pem"),
        directory.join("nodes/node2.pem"),
    )
    .unwrap();
    let start = |(id, settings)| {
        let variables = [
            ("ZEEBE_BROKER_CLUSTER_CLUSTERSIZE", "3".to_owned()),
            ("ZEEBE_BROKER_NETWORK_HOST", "127.0.0.1".to_owned()),
            (
                "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT",
                fixture.port(id).to_string(),
            ),
            ("MANAGEMENT_SERVER_PORT", fixture.admin_port(id).to_string()),
        ];
        fixture.start_with_args(id, &variables, &["--config", settings])
    };
    let settings = ["nodes/node0.yaml", "nodes/node1.yaml", "signed/node2.yaml"];
    let brokers: Vec<BrokerProcess> = settings.into_iter().enumerate().map(start).collect();
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    for broker in &brokers {
        // The log is written in order, so any startup warnings will have appeared by then.
        let log = broker.process.wait_for_stderr("member joined");
        assert!(!log.contains("WARN"), "{log}");
    }
}

/// Each file must pass without warnings and bind certificates to member ids.
#[test]
fn generated_configs_pass_config_check() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_succeeds(dir, "ca ca");
    for (options, file, expected) in [
        (
            "--id 0,1,2 --contact a.example:1",
            "node2.yaml",
            &["clusterSize: 3", "[\"a.example:1\"]"][..],
        ),
        ("--id 3 --contact a.example:1", "node3.yaml", &["nodeId: 3"]),
        ("--id 4,5", "node5.yaml", &["nodeId: 5"]),
        (
            "--id gateway-1 --contact a.example:1",
            "gateway-1.yaml",
            &["memberId: \"gateway-1\""],
        ),
        (
            "--id 0 --cn {memberId}.example",
            "node0.yaml",
            &[r#"["{memberId}[.]example"]"#],
        ),
        (
            "--id 1 --cn {env}-{memberId}",
            "node1.yaml",
            &[r#"["[{]env[}]-{memberId}"]"#],
        ),
    ] {
        let out = format!("{}-{file}", options.len());
        let (_, warnings) = assert_succeeds(dir, &format!("node {out} --ca ca/ca.pem {options}"));
        assert_eq!(
            warnings.is_empty(),
            options.contains("--contact"),
            "{warnings}"
        );
        let file = format!("{out}/{file}");
        let text = fs::read_to_string(dir.join(&file)).unwrap();
        for words in [expected, &["enabled: true", "peerIdentity.commonName: "]].concat() {
            assert!(text.contains(words), "expected {words:?} in: {text}");
        }
        let section = if file.contains("gateway") {
            "gateway"
        } else {
            "broker"
        };
        let mut check = phalanx(&[]);
        check.args(["config", "check", "--section", section, "--config", &file]);
        let output = check.current_dir(dir).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.success() && errors.is_empty(),
            "{options}: {errors}"
        );
    }
    assert_succeeds(
        dir,
        "node variables --ca ca/ca.pem --id 0 --settings env --contact a:1 --contact :2 --installed-in /etc/x",
    );
    let text = fs::read_to_string(dir.join("variables/node0.env")).unwrap();
    for line in [
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS=a:1,127.0.0.1:2",
        "ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=true",
        "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH=/etc/x/node0.key",
        "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH=/etc/x/revoked.txt",
        "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME=node-{memberId}",
    ] {
        assert!(
            text.lines().any(|written| written == line),
            "expected {line:?} in: {text}"
        );
    }
}

#[test]
fn added_node_inherits_earlier_revocations() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_succeeds(dir, "ca ca");
    assert_succeeds(dir, "node nodes --ca ca/ca.pem --id 0");
    assert_succeeds(dir, "revoke nodes/node0.pem --to nodes/revoked.txt");
    assert_succeeds(dir, "node nodes --ca ca/ca.pem --id 1");
    let output = certs(dir, "inspect nodes/node0.pem --config nodes/node1.yaml");
    let verdict = String::from_utf8(output.stdout).unwrap();
    assert!(verdict.contains("refused: CertificateRevoked"), "{verdict}");
}

/// The certificates must be valid for both client and server use.
#[test]
fn openssl_verifies_generated_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_succeeds(dir, "ca out");
    let names = "--host a.example --host 10.1.2.3 --spiffe spiffe://example.org/{memberId}";
    assert_succeeds(dir, &format!("node out --ca out/ca.pem --id 0 {names}"));
    for purpose in ["sslserver", "sslclient"] {
        let verify = format!(
            "verify -x509_strict -CAfile out/ca.pem -purpose {purpose} -verify_ip 127.0.0.1"
        );
        if !openssl(dir, &format!("{verify} out/node0.pem")) {
            return;
        }
    }
    let names = "-verify_hostname a.example -verify_ip 10.1.2.3";
    openssl(
        dir,
        &format!("verify -CAfile out/ca.pem {names} out/node0.pem"),
    );
    // `openssl verify` has no option for checking these two names.
    let chain = certificates_from_pem(&fs::read(dir.join("out/node0.pem")).unwrap()).unwrap();
    let info = CertificateInfo::of(&chain[0]).unwrap();
    assert_eq!(info.subject, "CN=node-0");
    assert_eq!(info.uris, ["spiffe://example.org/0"]);
    // Create a CA using the commands from Zeebe's documentation.
    openssl(
        dir,
        "req -new -newkey rsa:2048 -nodes -out ca.csr -keyout ca.key -subj /O=Company/CN=ca",
    );
    openssl(
        dir,
        "x509 -trustout -signkey ca.key -days 9 -req -in ca.csr -out ca.pem",
    );
    let (stdout, _) = assert_succeeds(dir, "node ours --ca ca.pem --id 0");
    assert!(stdout.contains("(when the CA expires)"), "{stdout}");
    assert_succeeds(dir, "verify ours/node0.pem --key ours/node0.key");
}

/// The command prints a file's details and the verdict, and sets its exit code to match.
#[test]
fn certs_verify_prints_details_and_verdict() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_succeeds(dir, "ca ca --name ours");
    assert_succeeds(dir, "ca other --name theirs");
    assert_succeeds(
        dir,
        "node nodes --ca ca/ca.pem --id 0,1 --host node{memberId}.example",
    );
    assert_succeeds(dir, "node strange --ca other/ca.pem --id 1");
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap();
    let node = read("nodes/node0.pem");
    let (leaf, _) = node.split_at(node.rfind("-----BEGIN").unwrap());
    fs::write(dir.join("alone.pem"), leaf).unwrap();
    fs::write(
        dir.join("mixed.pem"),
        leaf.to_owned() + &read("other/ca.pem"),
    )
    .unwrap();
    fs::write(dir.join("password"), "secret\n").unwrap();
    fs::write(dir.join("rules.yaml"), "
zeebe.broker.network.security: {enabled: true, certificateChainPath: nodes/node0.pem, privateKeyPath: nodes/node0.key,
  peerIdentity: {commonName: 'node-{memberId}'}}
").unwrap();
    let verifier_args = "--chain nodes/node0.pem --key nodes/node0.key";
    for (args, code, words) in [
        (
            "nodes/node0.pem --key nodes/node0.key".to_owned(),
            0,
            "the key matches",
        ),
        (
            "alone.pem".to_owned(),
            0,
            "does not include its CA, CN=ours. Nodes that share this certificate don't need it",
        ),
        (
            "mixed.pem".to_owned(),
            1,
            "refused: UnknownIssuer (unknown-issuer)",
        ),
        (
            format!("nodes/node1.pem {verifier_args}"),
            0,
            "signed by CN=ours, which is in the chain file; valid until",
        ),
        (
            format!("nodes/node1.pem {verifier_args} --host node1.example"),
            0,
            "ok: ",
        ),
        (
            format!("nodes/node1.pem {verifier_args} --host node9.example"),
            1,
            "refused: NameMismatch",
        ),
        (
            format!("strange/node1.pem {verifier_args}"),
            1,
            "signed by CN=theirs",
        ),
        (
            format!("strange/node1.pem {verifier_args} --trust other/ca.pem"),
            0,
            "in the trusted certificates",
        ),
        (
            "nodes/node1.pem --config rules.yaml --id 1".to_owned(),
            0,
            "ok: ",
        ),
        (
            "nodes/node1.pem --config rules.yaml --id 2".to_owned(),
            1,
            "refused: IdentityMismatch",
        ),
    ] {
        let output = certs(dir, &format!("verify {args}"));
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{args}: {stdout}");
        for words in [words, "key's SHA-256"] {
            assert!(
                stdout.contains(words),
                "{args}: expected {words:?} in: {stdout}"
            );
        }
        assert_eq!(
            stdout.contains("\n  remedy: "),
            code == 1,
            "{args}: {stdout}"
        );
        let output = certs(dir, &format!("inspect {args} --format json"));
        let json: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(json["verdict"]["ok"], code == 0, "{args}");
        let has_facts = json["certificates"][0]["issuer"].is_string();
        assert!(
            has_facts,
            "`{args}` should report the certificate's details"
        );
    }
    for (args, code, words) in [
        ("inspect none.pem", 2, "file not found"),
        (
            "inspect nodes/node0.key",
            2,
            "the file is PEM containing PRIVATE KEY",
        ),
        (
            "inspect nodes/node0.pem --key nodes/node1.key",
            1,
            "does not match the first certificate",
        ),
        (
            "verify alone.pem --chain nodes/node0.pem --key ca/ca.key",
            1,
            "but does match certificate 2 (CN=ours)",
        ),
    ] {
        assert_eq!(certs(dir, args).status.code(), Some(code), "{args}");
        assert_fails(dir, args, &[words]);
    }
    let export = "pkcs12 -export -in nodes/node0.pem -inkey nodes/node0.key -out node0.p12 -passout pass:secret";
    if openssl(dir, export) {
        let (stdout, _) = assert_succeeds(dir, "inspect node0.p12 --password-file password");
        assert!(
            stdout.starts_with("certificate 1\n  subject        CN=node-0\n"),
            "{stdout}"
        );
        assert_fails(dir, "inspect node0.p12", &["passphrase is wrong"]);
        // mkcert and cert-manager default to the older PKCS#12 schemes.
        openssl(
            dir,
            &format!("{export} -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1"),
        );
        assert_succeeds(dir, "inspect node0.p12 --password-file password");
        openssl(dir, "x509 -in nodes/node0.pem -outform DER -out node0.der");
        openssl(dir, "dgst -sha256 -binary -out node0.sha256 node0.der");
        let digest = fs::read(dir.join("node0.sha256")).unwrap();
        let fingerprint: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(
            stdout.contains(&fingerprint),
            "expected {fingerprint} in: {stdout}"
        );
    }
}

/// A certificate from a public CA is accepted if it names a contact point. The command can only
/// learn the contact points from the configuration.
#[test]
fn public_certificate_must_match_contact_point() {
    if !require("openssl") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let make = "
        new() { openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -subj \"/CN=$1\" -out $1.csr; }
        sign() { openssl x509 -req -in $1.csr -CA $2.pem -CAkey $2.key -set_serial $3 -days 9 -extfile $4 -out $1.pem; }
        echo 'basicConstraints=critical,CA:TRUE' > ca
        new root; openssl x509 -req -in root.csr -signkey root.key -days 9 -extfile ca -out root.pem
        for node in 1 2; do
            new ca$node; sign ca$node root $node ca
            printf 'certificatePolicies=2.23.140.1.2.1\nsubjectAltName=DNS:*.nodes.example' > leaf
            new node$node; sign node$node ca$node $node leaf
            cat ca$node.pem >> node$node.pem
        done";
    let mut shell = isolated_command("sh");
    let output = shell
        .args(["-ec", make])
        .current_dir(dir.path())
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    for (host, code, words) in [
        (
            "",
            0,
            "provided that *.nodes.example is one of the verifying node's contact points",
        ),
        (
            " --host a.nodes.example",
            0,
            "signed by CN=root, which is in the system roots",
        ),
        (" --host a.example", 1, "refused: NameMismatch"),
    ] {
        let root = dir.path().join("root.pem");
        let args = format!("certs verify node2.pem --chain node1.pem --key node1.key{host}");
        let mut command = phalanx(&[("SSL_CERT_FILE", root.display().to_string())]);
        let output = command
            .args(args.split(' '))
            .current_dir(dir.path())
            .output()
            .unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{host}: {stdout}");
        assert!(
            stdout.contains(words),
            "expected {words:?} for {host}: {stdout}"
        );
    }
}

/// Returns the path and contents of everything under `directory`.
fn tree(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    paths_below(directory)
        .into_iter()
        .map(|path| (path.clone(), fs::read(path).unwrap_or_default()))
        .collect()
}

#[test]
fn failed_certs_command_writes_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(dir.join("password"), "right\n").unwrap();
    fs::write(dir.join("empty"), "\n").unwrap();
    assert_succeeds(dir, "ca ca");
    assert_succeeds(dir, "ca other");
    let (stdout, _) = assert_succeeds(dir, "ca locked --key-password-file password");
    let next = "--ca locked/ca.pem --ca-key-password-file password ";
    assert!(stdout.contains(next), "expected {next:?} in: {stdout}");
    assert_succeeds(dir, "node made --ca ca/ca.pem --id 0 --settings none");
    let before = tree(dir);
    for (args, words) in [
        ("ca ca", &["ca/ca.key", "already exists"][..]),
        ("ca empty/x", &["empty/x", "cannot write"]),
        (
            "ca out --key-password-file none",
            &["none", "file not found"],
        ),
        ("ca out --key-password-file empty", &["first line"]),
        (
            "node made --ca ca/ca.pem --id 1,0",
            &["made/node0", "already exists"],
        ),
        ("node out --ca ca/ca.pem --id 0,0", &["--id", "0 twice"]),
        (
            "node out --ca none.pem --id 0",
            &["none.pem", "file not found"],
        ),
        (
            "node out --ca made/node0.pem --id 0",
            &["made/node0.pem", "CN=node-0", "not a CA"],
        ),
        (
            "node out --ca ca/ca.pem --ca-key other/ca.key --id 0",
            &["other/ca.key", "does not match"],
        ),
        (
            "node out --ca locked/ca.pem --id 0",
            &[
                "locked/ca.key",
                "is encrypted",
                "help: pass --ca-key-password-file",
            ],
        ),
        (
            "node out --ca locked/ca.pem --ca-key-password-file empty --id 0",
            &["passphrase is wrong"],
        ),
        (
            "node out --ca ca/ca.pem --id 0 --host a..b",
            &["`a..b`", "DNS name or IP address"],
        ),
        (
            "node out --ca ca/ca.pem --id 0 --spiffe node1",
            &["`node1`", "spiffe://"],
        ),
        ("node out --ca ca/ca.pem --id ../x", &["../x"]),
        ("node out --ca ca/ca.pem --id 0,01", &["--id 01", "as 1"]),
        ("node out --ca ca/ca.pem --id +1", &["--id +1", "as 1"]),
        (
            "node out --ca ca/ca.pem --id 2147483648",
            &["0 to 2147483647"],
        ),
        (
            "node out --ca ca/ca.pem --id ${ID}",
            &["--id ${ID}", "placeholder"],
        ),
        (
            "node out --ca ca/ca.pem --id 0,1 --key made/node0.key",
            &["--key", "a single --id"],
        ),
        (
            "node out --ca ca/ca.pem --id 0 --request made/node0.key",
            &["node0.key", "CERTIFICATE REQUEST"],
        ),
    ] {
        assert_fails(dir, args, words);
        assert!(
            tree(dir) == before,
            "`{args}` should leave the files unchanged"
        );
    }
}

/// Users might paste a key where its path is expected, and the error could end up in a log.
#[test]
fn certs_error_never_echoes_private_key() {
    let key = KeyPair::generate().unwrap().serialize_pem();
    let mut command = phalanx(&[]);
    let output = command
        .args([
            "certs", "verify", "a.pem", "--chain", "a.pem", "--key", &key,
        ])
        .output()
        .unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        !errors.contains(key.lines().nth(1).unwrap()),
        "secret leaked: {errors}"
    );
}

#[cfg(unix)]
#[test]
fn certs_commands_keep_names_and_paths_as_text() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let (output, _) = assert_succeeds(dir, "ca Zoë's");
    assert!(output.contains(r"--ca 'Zoë'\''s/ca.pem' "), "{output}");

    let (output, _) = assert_succeeds(dir, "ca -- -d2");
    assert!(output.contains("--ca ./-d2/ca.pem "), "{output}");

    let node = "node --ca Zoë's/ca.pem --id 0";
    let args = format!("{node} --cn a\u{1b}[2J --settings none b\u{1b}[2J");
    let (output, _) = assert_succeeds(dir, &args);
    assert!(!output.contains('\u{1b}'), "{output:?}");

    for path in ["/etc\nA=b", "/etc/${A}", "/opt/$(x)"] {
        let args = format!("{node} --settings env --installed-in {path} out");
        assert_fails(dir, &args, &["--installed-in"]);
    }
    let mut command = phalanx(&[]);
    command.arg("certs").args(node.split(' ')).current_dir(dir);
    let output = command
        .arg(OsStr::from_bytes(b"out/\xff"))
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(!dir.join("out").exists());
}

#[test]
fn certs_node_binds_ids_or_refuses_name() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    assert_succeeds(dir, "ca ca");
    let issue = |name: &str, out: &str| {
        let mut command = phalanx(&[]);
        command.args([
            "certs",
            "node",
            out,
            "--ca",
            "ca/ca.pem",
            "--id",
            "0,1",
            "--cn",
            name,
        ]);
        command.current_dir(dir).output().unwrap().status.code()
    };
    let names = [
        "acme/{memberId}",
        "{memberId}@shop:1",
        "nœud {memberId}",
        "Acme, Inc.; {memberId}",
        r"[a|b]+\d*?(^{memberId}$)",
    ];
    for (out, name) in names.into_iter().enumerate() {
        assert_eq!(issue(name, &out.to_string()), Some(0), "{name}");
        let inspect = format!("inspect {out}/node1.pem --config {out}/node0.yaml --id");
        for (id, code) in [(1, 0), (2, 1)] {
            let status = certs(dir, &format!("{inspect} {id}")).status;
            assert_eq!(status.code(), Some(code), "{name} as {id}");
        }
    }
    for name in [
        "node-{memberid}",
        "${memberId}",
        "*.{memberId}",
        "{memberId} ",
        "a\n{memberId}",
    ] {
        assert_eq!(issue(name, "refused"), Some(2), "{name}");
        assert!(!dir.join("refused").exists());
    }
}

/// systemd and shells remove backslashes from an environment file, whereas Docker keeps quotes.
#[test]
fn certs_node_writes_variables_without_backslashes() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    assert_succeeds(dir, "ca ca");
    let args = "node --ca ca/ca.pem --id 0 --settings env --cn";
    assert_succeeds(dir, &format!("{args} (eu){{memberId}}.acme out"));
    let variables = fs::read_to_string(dir.join("out/node0.env")).unwrap();
    assert!(
        variables.contains("=[(]eu[)]{memberId}[.]acme\n"),
        "{variables}"
    );
    assert_fails(
        dir,
        &format!("{args} a,{{memberId}} refused"),
        &["backslash"],
    );
}

#[test]
fn certs_node_refuses_list_as_one_id() {
    let directory = tempfile::tempdir().unwrap();
    let args = "node --ca ca.pem --id 0;1;2 out";
    assert_fails(directory.path(), args, &["looks like a list"]);
}

#[test]
fn certs_node_refuses_chain_too_large_for_handshake() {
    let directory = tempfile::tempdir().unwrap();
    assert_succeeds(directory.path(), "ca ca");
    let args = format!(
        "node --ca ca/ca.pem --id 0 --cn {} out",
        "a".repeat(31 * 1024)
    );
    assert_fails(directory.path(), &args, &["nodes would refuse"]);
}

#[test]
fn certs_node_does_not_revive_disabled_ca() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    assert_succeeds(dir, "ca old --name old");
    assert_succeeds(dir, "ca new --name new");
    if !openssl(
        dir,
        "x509 -in old/ca.pem -addreject serverAuth -out disabled.pem",
    ) {
        return;
    }
    let read = |file: &str| fs::read(dir.join(file)).unwrap();
    let both = [read("new/ca.pem"), read("disabled.pem")].concat();
    fs::write(dir.join("new/ca.pem"), both).unwrap();
    assert_succeeds(dir, "node --ca new/ca.pem --id 0 out");
    let chain = certificates_from_pem(&read("out/node0.pem")).unwrap();
    assert_eq!(chain.len(), 2);
}

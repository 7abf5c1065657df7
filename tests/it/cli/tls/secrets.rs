//! Tests that a node never reveals a private key or password, whichever way it was supplied.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use phalanx_test_support::{isolated_command, require};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, alive, phalanx, request, wait_for_view};
use crate::tls::openssl_recipes::NodeCertFiles;
use crate::transport::packet_capture::pcap::PacketCapture;
use crate::transport::packet_capture::tcpdump::Tcpdump;

const SECURITY: &str = "ZEEBE_BROKER_NETWORK_SECURITY";
const STORE_PASSWORD: &str = "planted-store-password-4711";
const KEY_PASSWORD: &str = "planted key password 0815";
const TOKEN: &str = "planted%2Fjoin%2Btoken%2F161803";
const DECODED_TOKEN: &str = "planted/join+token/161803";
const WRONG_TOKEN: &str = "planted-wrong-token-314159";
const WRONG_PASSWORD: &str = "planted-wrong-password-42";

#[test]
fn secrets_never_appear_in_output() {
    search_for_secrets(|_| None);
}

#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn packet_capture_contains_no_secrets() {
    search_for_secrets(Tcpdump::start);
}

/// Forms a cluster of three brokers, whose keys come from a key store, an encrypted key file and
/// environment variables. Then searches everything that the brokers printed, served or sent for
/// those secrets.
///
/// The search covers logs in both formats at the most verbose level, CLI output for both valid and
/// invalid configurations, and every captured packet.
fn search_for_secrets(capture: fn(&RangeInclusive<u16>) -> Option<Tcpdump>) {
    if !require("openssl") {
        return;
    }
    let fixture = BrokerFixture::new(4);
    let files: Vec<NodeCertFiles> = fixture.certificates().into_iter().map(files).collect();
    let store = key_store(&files[0]);
    let encrypted = encrypted_key(&files[1]);
    let key_sources: [Vec<(String, String)>; 3] = [
        vec![
            (name("KEYSTORE_FILEPATH"), text(&store)),
            (name("KEYSTORE_PASSWORD"), STORE_PASSWORD.to_owned()),
        ],
        vec![
            (name("CERTIFICATECHAINPATH"), text(&files[1].chain)),
            (name("PRIVATEKEYPATH"), text(&encrypted)),
            (name("PRIVATEKEYPASSWORD"), KEY_PASSWORD.to_owned()),
        ],
        vec![
            (name("CERTIFICATECHAIN"), read(&files[2].chain)),
            (name("PRIVATEKEY"), base64(&files[2].key)),
        ],
    ];
    let variables: Vec<_> = (0..3)
        .map(|id| {
            let mut variables = fixture.variables(id, &BrokerSecurity::Plain, &[0, 1, 2]);
            variables.push(("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true".to_owned()));
            variables.push(("PHALANX_LOG", "trace".to_owned()));
            plant_token(id, &fixture, &mut variables);
            let more = key_sources[id]
                .iter()
                .map(|(name, value)| (name.as_str(), value.clone()));
            variables.extend(more);
            variables
        })
        .collect();
    let mut outputs = Vec::new();
    let tcpdump = capture(&fixture.cluster_ports());
    let brokers: Vec<_> = (0..3)
        .map(|id| fixture.start_with_env(id, &variables[id]))
        .collect();
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    for broker in &brokers {
        let admin = fixture.admin_port(broker.id);
        for path in ["/members", "/refusals", "/startup", "/health", "/ready"] {
            outputs.push((
                format!("{path} of {}", broker.id),
                request(admin, "GET", path).unwrap().1,
            ));
        }
        outputs.push((format!("log of {}", broker.id), broker.process.stderr()));
        let stdout = String::from_utf8_lossy(&broker.process.stdout()).into_owned();
        outputs.push((format!("output of {}", broker.id), stdout));
    }
    let mut intruder = fixture.variables(3, &BrokerSecurity::Plain, &[0]);
    intruder.push(("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true".to_owned()));
    intruder.push(("ZEEBE_BROKER_CLUSTER_TOKEN", WRONG_TOKEN.to_owned()));
    let more = key_sources[2].iter();
    intruder.extend(more.map(|(name, value)| (name.as_str(), value.clone())));
    let output = phalanx(&intruder).arg("broker").output().unwrap();
    assert_eq!(output.status.code(), Some(4));
    let line = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(line.contains("TokenMismatch"), "{line}");
    outputs.push(("a wrong token".to_owned(), line));
    let log = brokers[0].process.wait_for_stderr("code=TokenMismatch");
    outputs.push(("log of 0 once more".to_owned(), log));
    let sent = tcpdump.map(Tcpdump::finish_raw);
    drop(brokers);
    for (id, variables) in variables.iter().enumerate() {
        outputs.extend(config_command_outputs(id, variables));
    }
    let mut wrong = variables[1].clone();
    wrong.retain(|(name, _)| !name.ends_with("_PRIVATEKEYPASSWORD"));
    wrong.push((
        "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPASSWORD",
        WRONG_PASSWORD.to_owned(),
    ));
    let output = phalanx(&wrong).arg("broker").output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    let line = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(line.contains("the passphrase is wrong"), "{line}");
    outputs.push(("a wrong password".to_owned(), line));

    let mut planted = vec![
        STORE_PASSWORD.to_owned(),
        KEY_PASSWORD.to_owned(),
        WRONG_PASSWORD.to_owned(),
        TOKEN.to_owned(),
        DECODED_TOKEN.to_owned(),
        WRONG_TOKEN.to_owned(),
        base64(&files[2].key),
    ];
    for files in &files {
        planted.extend(lines_of_key(&files.key));
    }
    assert!(planted.len() > 7 && outputs.len() > 20);
    for (source, text) in &outputs {
        for secret in &planted {
            assert!(!text.contains(secret.as_str()), "{source} leaked {secret}");
        }
    }
    if let Some(sent) = sent {
        planted.extend([read(&files[0].key), read(&encrypted)]);
        let mut secrets: Vec<Vec<u8>> = planted.into_iter().map(String::into_bytes).collect();
        secrets.extend(files.iter().map(|files| private_scalar(&files.key)));
        assert_none_was_sent(&sent, &secrets);
    }
}

/// Searches a packet capture for secrets. The capture must contain both datagrams and streams.
fn assert_none_was_sent(sent: &[u8], secrets: &[Vec<u8>]) {
    let capture = PacketCapture::parse(sent).unwrap();
    assert!(!capture.datagrams.is_empty() && !capture.streams.is_empty());
    for secret in secrets {
        let is_leaked = sent.windows(secret.len()).any(|bytes| bytes == secret);
        assert!(
            !is_leaked,
            "a secret was sent in the clear: {}",
            String::from_utf8_lossy(secret)
        );
    }
}

/// Supplies the join token through a file, a contact point or its own setting, depending on `id`.
fn plant_token(id: usize, fixture: &BrokerFixture, variables: &mut Vec<(&str, String)>) {
    match id {
        0 => {
            let file = fixture.directory().join("token");
            fs::write(&file, format!("{DECODED_TOKEN}\n")).unwrap();
            variables.push(("ZEEBE_BROKER_CLUSTER_TOKENFILE", text(&file)));
        }
        1 => {
            let contacts = variables
                .iter_mut()
                .find(|(name, _)| name.ends_with("CONTACTPOINTS"));
            let contacts = &mut contacts.unwrap().1;
            *contacts = format!("tls://{TOKEN}@{contacts}");
        }
        _ => variables.push(("ZEEBE_BROKER_CLUSTER_TOKEN", DECODED_TOKEN.to_owned())),
    }
}

fn config_command_outputs(id: usize, variables: &[(&str, String)]) -> Vec<(String, String)> {
    let mut outputs = Vec::new();
    for action in ["show", "check", "env"] {
        for format in [&[][..], &["--format", "json"]] {
            let output = phalanx(variables)
                .args(["config", action])
                .args(format)
                .output()
                .unwrap();
            let text = [output.stdout, output.stderr].concat();
            let text = String::from_utf8_lossy(&text).into_owned();
            assert!(action != "show" || text.contains("******"), "{text}");
            outputs.push((format!("config {action} {format:?} of {id}"), text));
        }
    }
    outputs
}

fn files(security: BrokerSecurity) -> NodeCertFiles {
    match security {
        BrokerSecurity::Tls(files) => files,
        BrokerSecurity::Plain => unreachable!("the broker should have TLS enabled"),
    }
}

fn name(key: &str) -> String {
    format!("{SECURITY}_{key}")
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

/// Bundles the certificate and its key into a PKCS#12 key store using openssl.
fn key_store(files: &NodeCertFiles) -> PathBuf {
    let store = files.key.with_extension("p12");
    openssl(
        &["pkcs12", "-export"],
        &[
            ("-in", &text(&files.chain)),
            ("-inkey", &text(&files.key)),
            ("-passout", &format!("pass:{STORE_PASSWORD}")),
            ("-out", &text(&store)),
        ],
    );
    store
}

fn encrypted_key(files: &NodeCertFiles) -> PathBuf {
    let encrypted = files.key.with_extension("p8");
    openssl(
        &["pkcs8", "-topk8", "-v2", "aes-256-cbc"],
        &[
            ("-in", &text(&files.key)),
            ("-passout", &format!("pass:{KEY_PASSWORD}")),
            ("-out", &text(&encrypted)),
        ],
    );
    encrypted
}

fn base64(path: &Path) -> String {
    let output = isolated_command("openssl")
        .args(["base64", "-A", "-in", &text(path)])
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn openssl(command: &[&str], options: &[(&str, &str)]) {
    let options = options.iter().flat_map(|(name, value)| [*name, *value]);
    let output = isolated_command("openssl")
        .args(command)
        .args(options)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {text}");
}

/// Extracts the 32-byte private scalar from a PKCS#8 P-256 key (RFC 5915, section 3).
fn private_scalar(path: &Path) -> Vec<u8> {
    let key = PrivateKeyDer::from_pem_file(path).unwrap();
    let der = key.secret_der();
    let before = [0x02, 0x01, 0x01, 0x04, 0x20];
    let at = der.windows(before.len()).position(|bytes| bytes == before);
    let secret = at.expect("the key should be an EC private key") + before.len();
    der[secret..secret + 32].to_vec()
}

/// Returns the key's base64 lines, skipping any that are too short to be unique.
fn lines_of_key(path: &Path) -> Vec<String> {
    let text = read(path);
    text.lines()
        .filter(|line| !line.starts_with("-----") && line.len() > 20)
        .map(str::to_owned)
        .collect()
}

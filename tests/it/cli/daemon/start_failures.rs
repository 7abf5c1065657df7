//! Tests the errors that stop a node from starting.
//!
//! Each must produce the right exit code and a single message naming the setting as the user wrote
//! it, the file or address involved, and a remedy.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::process::Output;

use phalanx_common::Timestamp;
use phalanx_trust::{DevCertificates, DevNodeFiles};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, message_count, phalanx};
use crate::support::{free_ports, now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Each row gives the exit code, the setting, its value and further phrases that the error must
/// contain.
const CASES: &[(i32, &str, &str, &[&str])] = &[
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "none.pem",
        &["file not found", "check the path"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "directory.pem",
        &["found a directory", "a mount's source"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "empty.pem",
        &["the file is empty", "check the path"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "cut.pem",
        &["truncated", "from its source again"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "garbage.pem",
        &["line 1", "help: replace it"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "valid.key",
        &["PRIVATE KEY", "swapped"],
    ),
    (
        3,
        "zeebe.broker.network.security.certificateChainPath",
        "old.pem",
        &["expired at 2020-10-13", "renew the certificate"],
    ),
    (
        3,
        "zeebe.broker.network.security.privateKeyPath",
        "none.key",
        &["file not found", "check the path"],
    ),
    (
        3,
        "zeebe.broker.network.security.privateKeyPath",
        "valid.pem",
        &["CERTIFICATE", "swapped"],
    ),
    (
        3,
        "zeebe.broker.network.security.privateKeyPath",
        "other.key",
        &["does not match", "CN=valid", "use the key"],
    ),
    (
        3,
        "zeebe.broker.network.security.trustedCertificatesPath",
        "none.pem",
        &["file not found"],
    ),
    (
        3,
        "zeebe.broker.network.internalApi.port",
        "TCP_PORT",
        &["TCP 127.0.0.1:", "in use", "another process"],
    ),
    (
        3,
        "zeebe.broker.network.internalApi.port",
        "UDP_PORT",
        &["UDP 127.0.0.1:", "in use", "another process"],
    ),
    (
        3,
        "management.server.port",
        "TCP_PORT",
        &["127.0.0.1:", "in use", "its own"],
    ),
    (
        3,
        "zeebe.broker.network.host",
        "192.0.2.1",
        &["an address that belongs to this machine"],
    ),
    (
        3,
        "zeebe.broker.network.host",
        "nobody.invalid",
        &["failed to resolve", "use an IP address"],
    ),
    (
        2,
        "zeebe.broker.network.advertisedHost",
        "::1",
        &[
            "cannot reach ::1",
            "listens on 127.0.0.1",
            "set host to `::`",
        ],
    ),
    (
        2,
        "management.server.address",
        "192.0.2.1",
        &["MANAGEMENT_SERVER_TOKEN"],
    ),
    (
        3,
        "management.server.address",
        "nobody.invalid",
        &["cannot resolve"],
    ),
    (
        2,
        "zeebe.broker.network.internalApi.port",
        "a",
        &["accepted"],
    ),
    (2, "zeebe.broker.cluster.nodeId", "-1", &["accepted"]),
    (
        2,
        "zeebe.broker.cluster.membership.probeInterval",
        "1.5",
        &["accepted"],
    ),
    (
        2,
        "zeebe.broker.cluster.initialContactPoints",
        "broker-0",
        &["use broker-0:26502"],
    ),
    (2, "PHALANX_LOG", "loud", &["expected a level"]),
    (2, "PHALANX_LOG", "info,phalanx=loud", &["expected a level"]),
];

#[test]
fn startup_errors_name_setting_and_remedy() {
    let fixture = BrokerFixture::new(1);
    let made = |name: &str, at: Timestamp| {
        let ca = DevCertificates::new(at).unwrap();
        let made = ca.write_node(fixture.directory(), name).unwrap();
        let DevNodeFiles {
            certificate_chain: chain,
            private_key: key,
        } = made;
        BrokerSecurity::Tls(NodeCertFiles {
            chain,
            key,
            trusted: None,
        })
    };
    let valid = made("valid", now());
    made("other", now());
    let old = made("old", Timestamp::from_secs(1_600_000_000));
    let write = |name: &str, text: &str| fs::write(fixture.directory().join(name), text).unwrap();
    write("empty.pem", "");
    write("cut.pem", "-----BEGIN CERTIFICATE-----\nMIIC");
    let garbage = "-----BEGIN CERTIFICATE-----\nMIIC\n-----END CERTIFICATE-----\n";
    write("garbage.pem", garbage);
    fs::create_dir(fixture.directory().join("directory.pem")).unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let tcp_port = taken.local_addr().unwrap().port().to_string();
    // Pick a port outside the ephemeral range, so that no outgoing connection can take the same
    // port number for TCP.
    let udp_port = *free_ports(1).start();
    // Another test's child process may still hold a copy of the socket that probed this port, until
    // it calls exec.
    let _taken = wait_until("the UDP port is free", TIMEOUT, || {
        UdpSocket::bind(("127.0.0.1", udp_port)).map_err(|error| error.to_string())
    });

    for &(exit, setting, value, words) in CASES {
        let variable = setting.to_uppercase().replace('.', "_");
        let is_port_taken = value.ends_with("_PORT");
        let value = value
            .replace("TCP_PORT", &tcp_port)
            .replace("UDP_PORT", &udp_port.to_string());
        let security = if value == "old.pem" {
            &old
        } else if setting.contains(".security.") {
            &valid
        } else {
            &BrokerSecurity::Plain
        };
        let mut variables: Vec<(&str, String)> = fixture.variables(0, security, &[]);
        if matches!(security, BrokerSecurity::Plain) {
            // Disable TLS explicitly, or a non-loopback host would also trigger a warning.
            variables.push(("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "false".to_owned()));
        }
        variables.retain(|(name, _)| *name != variable);
        variables.push((&variable, value.clone()));
        let words = words.iter().copied().chain([variable.as_str(), &value]);
        let output = phalanx(&variables)
            .arg("broker")
            .current_dir(fixture.directory())
            .output()
            .unwrap();
        expect_error(&format!("{setting}={value}"), &output, exit, words);

        if !is_port_taken {
            let check = phalanx(&variables)
                .args(["config", "check"])
                .current_dir(fixture.directory())
                .output()
                .unwrap();
            let text = String::from_utf8_lossy(&check.stderr);
            assert_eq!(check.status.code(), Some(2), "{setting}={value}: {text}");
            let is_named = |error: &str| error.contains(&variable);
            let mut errors = text.split("error: ").skip(1);
            assert!(
                errors.any(is_named),
                "an error should name the setting for {setting}={value}: {text}"
            );
        }
    }
}

/// The systemd unit doesn't retry after exit code 2, and a file may not have been written yet.
#[test]
fn invalid_token_is_usage_error_only_when_inline() {
    let fixture = BrokerFixture::new(1);
    fs::write(fixture.directory().join("empty"), "").unwrap();
    fs::write(fixture.directory().join("encrypted"), b"Salted__\xff").unwrap();
    for (exit, variable, value) in [
        (2, "ZEEBE_BROKER_CLUSTER_TOKEN", "short"),
        (3, "ZEEBE_BROKER_CLUSTER_TOKENFILE", "empty"),
        (3, "ZEEBE_BROKER_CLUSTER_TOKENFILE", "encrypted"),
        (2, "MANAGEMENT_SERVER_TOKEN", "short"),
        (3, "MANAGEMENT_SERVER_TOKENFILE", "empty"),
        (3, "MANAGEMENT_SERVER_TOKENFILE", "encrypted"),
    ] {
        let output = phalanx(&fixture.variables(0, &BrokerSecurity::Plain, &[]))
            .env(variable, value)
            .arg("broker")
            .current_dir(fixture.directory())
            .output()
            .unwrap();
        expect_error(&format!("{variable}={value}"), &output, exit, [variable]);
    }
}

#[test]
fn gateway_startup_error_names_gateway_setting() {
    let variables = [
        ("ZEEBE_GATEWAY_CLUSTER_HOST", "127.0.0.1"),
        ("ZEEBE_GATEWAY_CLUSTER_PORT", "0"),
        ("MANAGEMENT_SERVER_PORT", "-1"),
        ("ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED", "true"),
        (
            "ZEEBE_GATEWAY_CLUSTER_SECURITY_CERTIFICATE_CHAIN_PATH",
            "none.pem",
        ),
        ("ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEYPATH", "none.key"),
    ]
    .map(|(name, value)| (name, value.to_owned()));
    let output = phalanx(&variables).arg("gateway").output().unwrap();
    let words = [
        "ZEEBE_GATEWAY_CLUSTER_SECURITY_CERTIFICATE_CHAIN_PATH",
        "/none.pem",
    ];
    expect_error("missing", &output, 3, words);

    // The cause, the remedy and the setting each get a line.
    let text = String::from_utf8_lossy(&output.stderr);
    let [cause, help, note] = text.lines().collect::<Vec<_>>()[..] else {
        panic!("unexpected output: {text}");
    };
    assert!(cause.ends_with("none.pem: file not found"), "{text}");
    assert!(help.starts_with("  help: check the path"), "{text}");
    let setting = variables[4].0;
    assert_eq!(
        note,
        format!("  note: configured by environment variable {setting}")
    );
}

#[test]
#[cfg(target_os = "linux")]
fn task_limit_error_names_limit() {
    let Some(user) = super::task_limit::limited_user(61937) else {
        return;
    };
    let output = phalanx_test_support::isolated_command("prlimit")
        .arg("--nproc=3")
        .args(user)
        .args([env!("CARGO_BIN_EXE_phalanx"), "broker"])
        .output();
    expect_error("3 tasks", &output.unwrap(), 3, ["task limit"]);
}

/// Covers a misspelled variable, TLS enabled without its files, and a missing file.
#[test]
fn daemon_with_invalid_config_exits_with_code_2() {
    let enabled = ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true".to_owned());
    let key = "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH";
    let typo = ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLE", "true".to_owned());
    let no_files = [enabled, (key, "node.key".to_owned())];
    let rows: [(&[_], &[&str], &[&str]); 3] = [
        (
            &[typo],
            &["broker"],
            &["did you mean ZEEBE_BROKER_NETWORK_SECURITY_ENABLED?"],
        ),
        (
            &no_files,
            &["broker"],
            &["CERTIFICATECHAINPATH", "point it to a PEM file"],
        ),
        (
            &[],
            &["broker", "--config", "none.yaml"],
            &["/none.yaml", "--config"],
        ),
    ];
    for (variables, args, words) in rows {
        let output = phalanx(variables).args(args).output().unwrap();
        expect_error(words[0], &output, 2, words.iter().copied());
    }
}

fn expect_error<'a>(
    what: &str,
    output: &Output,
    exit: i32,
    words: impl IntoIterator<Item = &'a str>,
) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit), "{what}: {text}");
    assert_eq!(message_count(&text), 1, "{what}: {text}");
    assert!(text.starts_with("error: "), "{what}: {text}");
    for word in words {
        assert!(text.contains(word), "{what}: expected {word:?} in: {text}");
    }
}

//! Tests which local users can change a node that has no management token, or read its metadata.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use phalanx_test_support::{isolated_command, require, skip};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::{ChildProcess, wait_until};

const PHALANX: &str = env!("CARGO_BIN_EXE_phalanx");
const ROOT: u32 = 0;
const OWNER: u32 = 61_940;
const OTHER: u32 = 61_941;

/// Runs `program` as `uid`, with a capability that lets it access the binary and its files.
fn as_user(uid: u32, program: &str) -> Command {
    let mut command = isolated_command("setpriv");
    command.arg(format!("--reuid={uid}")).args([
        "--inh-caps=+dac_override",
        "--ambient-caps=+dac_override",
        program,
    ]);
    command
}

#[test]
#[ignore = "needs root; run by `.ci/run root`"]
fn only_root_and_own_user_can_change_node() {
    if !require("setpriv") || !require("bash") {
        return;
    }
    if run(&mut as_user(OTHER, "true")).0 != Some(0) {
        return skip("the permission to switch users");
    }
    let fixture = BrokerFixture::new(1);
    let mut command = as_user(OWNER, PHALANX);
    let variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    command.arg("broker").envs(variables);
    let mut broker = ChildProcess::spawn("broker", &mut command, fixture.directory());
    let call = |uid, words: &str| {
        let mut command = as_user(uid, PHALANX);
        command.env("PHALANX_ADMIN", fixture.admin_url(0));
        let (code, _, err) = run(command.args(words.split(' ')));
        (code == Some(0)).then_some(()).ok_or(err)
    };
    wait_until("the node is ready", TIMEOUT, || call(OTHER, "ready"));

    for uid in [OWNER, ROOT] {
        assert_eq!(call(uid, "metadata set role a"), Ok(()));
    }
    for words in ["members", "events", "doctor"] {
        assert_eq!(call(OTHER, words), Ok(()));
    }
    for words in [
        "metadata",
        "metadata set role b",
        "metadata remove role",
        "forget 1",
        "certs reload --no-overlap",
        "leave",
    ] {
        let error = call(OTHER, words).unwrap_err();
        let command = format!(
            "run: sudo {PHALANX} {words} --admin {}",
            fixture.admin_url(0)
        );
        assert!(error.contains(&command), "{error}");
    }

    let error = call(OTHER, "members --metadata role=a").unwrap_err();
    assert!(error.contains("run: sudo "), "{error}");

    // The suggested command must work without our environment.
    let given = format!("metadata --admin={} set role c", fixture.admin_url(0));
    for words in ["metadata set role -- -it's", &given] {
        let error = call(OTHER, words).unwrap_err();
        let (_, command) = error.split_once("run: sudo ").unwrap();
        let (code, _, error) = run(isolated_command("bash").args(["-c", command]));
        assert_eq!(code, Some(0), "{command}: {error}");
    }

    // Pause the node, so that it only sees the request once Linux lists the closed socket as root's.
    broker.stop();
    let port = fixture.admin_port(0);
    let script = format!(r"printf 'POST /leave HTTP/1.0\r\n\r\n' > /dev/tcp/127.0.0.1/{port}");
    assert_eq!(run(as_user(OTHER, "bash").args(["-c", &script])).0, Some(0));
    broker.signal("CONT");
    assert_eq!(call(OWNER, "metadata remove role"), Ok(()));
    assert_eq!(call(OTHER, "ready"), Ok(()));

    assert_eq!(call(OWNER, "leave"), Ok(()));
    assert_eq!(broker.wait(TIMEOUT).code(), Some(0));
}

#[test]
#[ignore = "needs root; run by `.ci/run root`"]
fn other_users_see_no_metadata_values() {
    const VALUE: &str = "hunter2";
    if !require("setpriv") || !require("curl") {
        return;
    }
    if run(&mut as_user(OTHER, "true")).0 != Some(0) {
        return skip("the permission to switch users");
    }
    let fixture = BrokerFixture::new(1);
    let config = fixture.directory().join("broker.yaml");
    let write_config = |metadata: &str| {
        fs::write(
            &config,
            format!("zeebe.broker.cluster.metadata: {metadata}"),
        )
        .unwrap();
    };
    write_config(&format!("dsn={VALUE}"));
    let mut command = phalanx(&fixture.variables(0, &BrokerSecurity::Plain, &[]));
    command.args(["broker", "--config"]).arg(&config);
    let broker = ChildProcess::spawn("broker", &mut command, fixture.directory());
    let get = |uid, path: &str| {
        let mut curl = as_user(uid, "curl");
        let url = fixture.admin_url(0) + path;
        // The limit ends the event stream.
        run(curl.args(["--silent", "--max-time", "2", &url])).1
    };
    wait_until("root can read the value", TIMEOUT, || {
        let body = get(ROOT, "/metadata");
        body.contains(VALUE).then_some(()).ok_or(body)
    });
    assert!(get(ROOT, "/config").contains(VALUE));

    // The error about this list quotes it.
    write_config(&format!("dsn={VALUE} role=api"));
    broker.signal("HUP");
    broker.wait_for_stderr(VALUE);
    assert!(get(OTHER, "/problems").contains("broker.yaml:1"));

    let document: serde_json::Value = serde_json::from_str(&get(OTHER, "/openapi.json")).unwrap();
    for path in document["paths"].as_object().unwrap().keys() {
        let body = get(OTHER, path);
        assert!(!body.contains(VALUE), "{path}: {body}");
    }
    for format in ["human", "json"] {
        let mut members = as_user(OTHER, PHALANX);
        members.args(["members", "-o", format, "--admin", &fixture.admin_url(0)]);
        let (code, out, err) = run(&mut members);
        assert_eq!(code, Some(0), "{err}");
        assert!(out.contains("alive") && !out.contains(VALUE), "{out}");
    }
    let metrics = get(OTHER, "/metrics");
    let uncounted = r#"phalanx_management_denied_total{reason="foreign_user"} 0"#;
    assert!(metrics.contains(uncounted), "{metrics}");
}

/// Through a proxy or tunnel, the node refuses a socket that isn't the command's own.
#[test]
fn sudo_is_only_suggested_for_direct_connection() {
    for is_direct in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let admin = listener.local_addr().unwrap();
        thread::spawn(move || {
            let (mut stream, client) = listener.accept().unwrap();
            let mut head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.find(String::is_empty);
            let refused = if is_direct { client } else { admin };
            let head = format!("HTTP/1.0 403 Forbidden\r\nphalanx-refused-socket: {refused}");
            write!(stream, "{head}\r\n\r\n{{\"error\": \"wrong user\"}}").unwrap();
        });
        let mut command = phalanx(&[]);
        command.env("PHALANX_ADMIN", admin.to_string());
        let (_, _, error) = run(command.args(["certs", "reload"]));
        assert!(error.contains("wrong user"), "{error}");
        assert_eq!(error.contains("sudo"), is_direct, "{error}");
    }
}

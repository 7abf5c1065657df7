//! Tests that neither a malicious admin server nor a user's text can make the CLI print control characters.

use std::io::{BufRead, BufReader};
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, request};
use crate::support::http::serve;
use crate::support::wait_until;

const PAYLOAD: &str = "marker\u{1b}[2J\u{7}\r\u{7f}\u{9b}\u{202e}\u{2066}\nforged";
const COMMANDS: [&str; 5] = [
    "members",
    "events",
    "doctor",
    "metadata",
    "metadata remove a",
];

/// Replaces the free-text fields in a real response with the payload.
fn inject(value: &mut Value) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(inject),
        Value::Object(entries) => {
            for (key, value) in entries {
                if ["id", "member", "name", "observer", "text"].contains(&key.as_str()) {
                    *value = json!(PAYLOAD);
                }
                inject(value);
            }
        }
        _ => {}
    }
}

fn run(command: &str, admin: &str, format: &str) -> Output {
    phalanx(&[])
        .args(command.split(' '))
        .args(["--admin", admin, "--format", format])
        .output()
        .unwrap()
}

fn assert_escaped(command: &str, output: &[u8]) {
    let text = str::from_utf8(output).unwrap();
    assert!(text.contains("marker"), "{command}: {text:?}");
    assert!(!text.contains("\nforged"), "{command}: {text:?}");
    let is_control = |it: char| it.is_control() || ['\u{202e}', '\u{2066}'].contains(&it);
    assert!(
        !text.replace('\n', "").contains(is_control),
        "unescaped output from {command}: {text:?}"
    );
}

fn assert_json_keeps_payload(command: &str, output: &[u8]) {
    let value: Value = serde_json::from_slice(output).unwrap();
    let payload = json!(PAYLOAD).to_string();
    assert!(value.to_string().contains(&payload), "{command}: {value}");
}

#[test]
fn cli_escapes_control_characters_in_responses() {
    let fixture = BrokerFixture::new(2);
    let _brokers = fixture.start_cluster(&[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    let port = fixture.admin_port(0);
    wait_until("there is an event", TIMEOUT, || {
        let (_, body) = request(port, "GET", "/events/recent")?;
        body.contains("\"text\"").then_some(()).ok_or(body)
    });
    wait_until("there is a link", TIMEOUT, || {
        let (_, body) = request(port, "GET", "/topology")?;
        body.contains("\"connections\"").then_some(()).ok_or(body)
    });
    let admin = serve(move |path| {
        let metadata = json!({ "member": PAYLOAD, "version": 1, "values": { PAYLOAD: PAYLOAD }, "binary": {} });
        let response = match path {
            "/doctor" => json!([{ "from": PAYLOAD, "to": PAYLOAD, "ok": true, "tested": true }]),
            "/metadata" => json!([metadata]),
            "/metadata/a" => metadata,
            _ => {
                let (_, body) = request(port, "GET", path).unwrap();
                let mut response = serde_json::from_str(&body).unwrap();
                inject(&mut response);
                response
            }
        };
        (200, response.to_string())
    });
    for command in COMMANDS {
        for format in ["human", "json"] {
            let output = run(command, &admin, format);
            assert!(output.status.success(), "{command}: {output:?}");
            assert_escaped(command, &output.stdout);
            if format == "json" {
                assert_json_keeps_payload(command, &output.stdout);
            }
        }
    }
}

#[test]
fn cli_escapes_control_characters_in_errors() {
    let admin = serve(|_| (500, json!({ "error": PAYLOAD }).to_string()));
    let others = ["ready", "leave", "forget 1", "certs reload"];
    for command in COMMANDS.into_iter().chain(others) {
        for format in ["human", "json"] {
            assert_escaped(command, &run(command, &admin, format).stderr);
        }
    }
    // The JSON parser's error quotes an unknown variant.
    let admin = serve(|_| {
        (
            200,
            json!({ "members": [{ "state": PAYLOAD }] }).to_string(),
        )
    });
    for format in ["human", "json"] {
        assert_escaped("status", &run("status", &admin, format).stderr);
    }
}

#[test]
fn cli_escapes_control_characters_in_event_stream() {
    let event =
        json!({ "id": "1", "at": "2026-01-01T00:00:00Z", "kind": "Ready", "text": PAYLOAD });
    let admin = serve(move |_| (200, format!("event: event\ndata: {event}\n\n")));
    for format in ["human", "json"] {
        let mut child = phalanx(&[])
            .args(["events", "--follow", "--admin", &admin, "--format", format])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut line = String::new();
        let read = BufReader::new(child.stdout.take().unwrap()).read_line(&mut line);
        child.kill().unwrap();
        child.wait().unwrap();
        read.unwrap();
        assert_escaped("events --follow", line.as_bytes());
        if format == "json" {
            assert_json_keeps_payload("events --follow", line.as_bytes());
        }
    }
}

#[test]
fn logs_escape_control_characters_in_settings() {
    for format in ["human", "json"] {
        let fixture = BrokerFixture::new(1);
        let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
        let unknown = format!("ZEEBE_BROKER_CLUSTER_{PAYLOAD}");
        variables.push((&unknown, "12".to_owned()));
        variables.push(("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", PAYLOAD.to_owned()));
        let broker = fixture.start_with_args(0, &variables, &["--log-format", format]);
        let log = broker.process.wait_for_stderr("broker started");
        assert_escaped("broker", log.as_bytes());
        if format == "json" {
            let started = log.lines().find(|line| line.contains("broker started"));
            assert_json_keeps_payload("broker", started.unwrap().as_bytes());
        }
    }
}

#[test]
fn errors_escape_control_characters_in_arguments() {
    for words in [
        "",
        "members --state",
        "config check --config",
        "certs inspect",
        "simulate",
    ] {
        let mut command = phalanx(&[]);
        command.args(words.split_whitespace()).arg(PAYLOAD);
        assert_escaped(words, &command.output().unwrap().stderr);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn local_cluster_copes_with_any_temporary_directory() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    let parent = tempfile::tempdir().unwrap();
    let name = [PAYLOAD.as_bytes(), b"\xff"].concat();
    let directory = parent.path().join(OsStr::from_bytes(&name));
    std::fs::create_dir(&directory).unwrap();
    for format in ["human", "json"] {
        let output = phalanx(&[])
            .args(["local", "--check", "--nodes", "1", "--format", format])
            .env("TMPDIR", &directory)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_escaped("local", &output.stdout);
    }
}

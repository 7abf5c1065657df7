//! Tests that commands neither report success nor reveal the token when `--admin` isn't a node.

use std::sync::mpsc::channel;

use crate::cli::admin::http_api::certificate;
use crate::cli::fixture::{TIMEOUT, phalanx, run};
use crate::support::ChildProcess;
use crate::support::http::serve_with_headers;

const COMMANDS: [&str; 14] = [
    "certs check node.pem",
    "certs reload",
    "doctor",
    "events",
    "events --follow",
    "forget 1",
    "leave",
    "members",
    "members --until 1=unknown --within 100ms",
    "metadata",
    "metadata remove a",
    "metadata set a b",
    "ready",
    "status",
];

#[test]
fn commands_fail_against_catch_all_server() {
    const SPRING_SECURITY_HEADERS: &str = "x-content-type-options: nosniff\r\n\
        cache-control: no-cache, no-store, max-age=0, must-revalidate\r\n";
    let directory = tempfile::tempdir().unwrap();
    certificate(directory.path(), "node");
    for (status, headers, body) in [
        (200, "", "<html></html>"),
        (200, "", ""),
        (202, "", ""),
        (200, "", "[]"),
        (200, SPRING_SECURITY_HEADERS, ""),
    ] {
        let admin = serve_with_headers(move |_| (status, headers, body.to_owned()));
        for words in COMMANDS {
            let mut command = phalanx(&[("PHALANX_ADMIN", admin.clone())]);
            command.args(words.split(' ')).args(["--format", "json"]);
            command.current_dir(directory.path());
            let mut process = ChildProcess::spawn("command", &mut command, directory.path());
            let code = process.wait(TIMEOUT).code();
            assert_eq!(code, Some(1), "`{words}` got {status} {body:?}");
            assert_eq!(process.stdout(), b"", "`{words}` got {status} {body:?}");
            assert!(process.stderr().contains("node's management port"));
        }
    }
}

/// These are what an HTTPS proxy and an unrelated server say to a plaintext request.
#[test]
fn token_is_not_sent_in_plaintext_to_other_servers() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    for status in [200, 301, 400, 401, 503] {
        let (sender, requests) = channel();
        let admin = serve_with_headers(move |head| {
            sender.send(head.to_owned()).unwrap();
            (status, "", String::new())
        });
        let variables = [
            ("PHALANX_ADMIN", admin),
            ("PHALANX_ADMIN_TOKEN", TOKEN.to_owned()),
        ];
        for words in ["members", "leave", "ready", "events --follow"] {
            let (code, _, err) = run(phalanx(&variables).args(words.split(' ')));
            assert_eq!(code, Some(1), "`{words}` got {status}: {err}");
            let heads: String = requests.try_iter().collect();
            assert!(heads.contains("GET /") && !heads.contains(TOKEN), "{heads}");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn endless_system_roots_are_refused() {
    let admin = serve_with_headers(|_| (200, "", String::new()));
    let variables = [
        ("PHALANX_ADMIN", format!("https://{admin}")),
        ("SSL_CERT_FILE", "/dev/zero".to_owned()),
    ];
    let (code, _, err) = run(phalanx(&variables).arg("ready"));
    assert_eq!(code, Some(1), "{err}");
    assert!(err.contains("help: point PHALANX_ADMIN_CA"), "{err}");
}

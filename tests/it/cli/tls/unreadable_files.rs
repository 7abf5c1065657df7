//! Tests what a broker does when a file that it rereads is invalid, or when reading it hangs.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;

use phalanx_test_support::{TestCa, isolated_command};

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::wait_until;

const TOKEN: &str = "8d6bff1b2c0e4a7f93d51a";
const CONFIG: &str = "\
zeebe.broker.cluster.tokenFile: join.token
zeebe.broker.network.security:
  enabled: true
  certificateChainPath: node.pem
  privateKeyPath: node.key
  revokedCertificatesPath: revoked
management.server:
  tokenFile: port.token
  ssl: {certificate: port.pem, certificatePrivateKey: port.key}
";
/// Each kind of file, and what an error calls it.
const FILES: [(&str, &str); 6] = [
    ("broker.yaml", "configuration"),
    ("node.key", "certificate"),
    ("revoked", "revocation"),
    ("join.token", "join token"),
    ("port.key", "management port certificate"),
    ("port.token", "management port token"),
];

#[test]
fn any_invalid_file_fails_the_reload() {
    let broker = Broker::start();
    for (name, description) in FILES {
        let valid = fs::read(broker.path(name)).unwrap();
        fs::write(broker.path(name), "[").unwrap();
        broker.assert_fails("certs reload", &[description]);
        fs::write(broker.path(name), valid).unwrap();
        broker.run("certs reload").unwrap();
    }
}

#[test]
fn reload_may_replace_the_callers_token() {
    let broker = Broker::start();
    // A poll can load the new token before the command arrives, in which case we start over.
    wait_until("the reload succeeds", TIMEOUT, || {
        fs::write(broker.path("port.token"), TOKEN).unwrap();
        wait_until("the token works", TIMEOUT, || broker.run("members"));
        fs::write(broker.path("port.token"), "51c07ae9d3b8f2640a").unwrap();
        broker.run("certs reload")
    });
    broker.assert_fails("members", &["was rejected"]);
}

#[test]
#[ignore = "waits 30 s for reads to count as hung"]
fn any_hung_file_is_reported() {
    thread::scope(|scope| {
        for (name, description) in FILES {
            scope.spawn(move || {
                let broker = Broker::start();
                broker.replace_with_pipe(name);
                for command in ["certs reload", "status", "certs reload"] {
                    broker.assert_fails(command, &[description, "has been blocked"]);
                }
                broker.process.process.wait_for_stderr("has been blocked");
                broker.assert_terminates();
            });
        }
    });
}

#[test]
fn broker_terminates_during_hung_reload() {
    let broker = Broker::start();
    broker.replace_with_pipe("broker.yaml");
    broker.process.signal("HUP");
    // Opening the pipe blocks until the broker has opened it too.
    let pipe = broker.path("broker.yaml");
    let (sender, opened) = mpsc::channel();
    thread::spawn(move || sender.send(File::create(pipe).unwrap()));
    let _writer = opened
        .recv_timeout(TIMEOUT)
        .expect("the broker should reread its configuration");
    let log = broker.assert_terminates();
    assert!(!log.contains("has been blocked"), "{log}");
}

struct Broker {
    process: BrokerProcess,
    fixture: BrokerFixture,
}

impl Broker {
    fn start() -> Self {
        let fixture = BrokerFixture::new(1);
        let ca = TestCa::new("cluster");
        let (node, port) = (ca.issue("node-0"), ca.issue("localhost"));
        for (name, text) in [
            ("broker.yaml", CONFIG),
            ("ca.pem", &ca.pem()),
            ("node.pem", &node.chain),
            ("node.key", &node.key),
            ("revoked", "# none\n"),
            ("join.token", TOKEN),
            ("port.pem", &port.chain),
            ("port.key", &port.key),
            ("port.token", TOKEN),
        ] {
            fs::write(fixture.directory().join(name), text).unwrap();
        }
        // TLS is configured in the file instead.
        let variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
        let process = fixture.start_with_args(0, &variables, &["--config", "broker.yaml"]);
        let broker = Self { process, fixture };
        wait_until("the broker is ready", TIMEOUT, || broker.run("ready"));
        broker
    }

    fn path(&self, name: &str) -> PathBuf {
        self.fixture.directory().join(name)
    }

    fn replace_with_pipe(&self, name: &str) {
        let created = isolated_command("mkfifo").arg(self.path("pipe")).status();
        assert!(created.unwrap().success());
        fs::rename(self.path("pipe"), self.path(name)).unwrap();
    }

    /// Runs a command against the broker, returning its output if it fails.
    fn run(&self, command: &str) -> Result<(), String> {
        let url = format!("https://localhost:{}", self.fixture.admin_port(0));
        let variables = [
            ("PHALANX_ADMIN", url),
            (
                "PHALANX_ADMIN_CA",
                self.path("ca.pem").display().to_string(),
            ),
            ("PHALANX_ADMIN_TOKEN", TOKEN.to_owned()),
        ];
        let (code, out, err) = run(phalanx(&variables).args(command.split(' ')));
        if code == Some(0) {
            Ok(())
        } else {
            Err(out + &err)
        }
    }

    #[track_caller]
    fn assert_fails(&self, command: &str, expected: &[&str]) {
        let output = self.run(command).expect_err(expected[0]);
        for words in expected {
            assert!(output.contains(words), "expected {words:?} in: {output}");
        }
    }

    /// Expects a clean exit on SIGTERM, and returns the log.
    fn assert_terminates(mut self) -> String {
        self.process.signal("TERM");
        assert_eq!(self.process.wait().code(), Some(0));
        self.process.process.stderr()
    }
}

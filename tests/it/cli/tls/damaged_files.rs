//! Damages a running broker's files as failed automation would, and checks that reloading them
//! admits nobody who was refused before.

use std::fs;

use phalanx::{Credentials, Node, RefusalCode, StopReason};
use phalanx_test_support::{TestCa, TestCertificate, isolated_command, require};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::api::revocation::key_hash;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, TLS_REFUSED, curl_status,
};
use crate::support::{wait_until, with_timeout};

const TOKENS: [&str; 2] = ["8d6bff1b2c0e4a7f93d51a", "3f97a4e0c2b1ffb6d8c07e"];

/// The protections come last, so that most prefixes are valid configurations that lack some of them.
const CONFIG: &str = "\
zeebe.broker.network.security.enabled: true
zeebe.broker.network.security.certificateChainPath: node.pem
zeebe.broker.network.security.privateKeyPath: node.key
management.server.ssl:
  certificate: admin.pem
  certificatePrivateKey: admin.key
  trustCertificate: scrapers.pem
management.server.tokenFile: token
zeebe.broker:
  cluster.tokenFile: token
  network.security:
    revokedCertificatesPath: revoked
    peerIdentity:
      dns:
        - node-{memberId}
";

#[test]
fn truncated_configuration_admits_nobody_new() {
    let Some(broker) = GuardedBroker::start() else {
        return;
    };
    for prefix in prefixes(CONFIG) {
        broker.reload("broker.yaml", prefix);
        broker.assert_outsiders_refused(prefix);
    }
    broker.assert_new_revocations_apply();
}

#[test]
fn truncated_revocation_list_admits_nobody_new() {
    let Some(broker) = GuardedBroker::start() else {
        return;
    };
    let list = fs::read_to_string(broker.fixture.directory().join("revoked")).unwrap();
    for prefix in prefixes(&list) {
        broker.reload("revoked", prefix);
        broker.assert_outsiders_refused(prefix);
        assert!(broker.has_failed("the revocation list"), "{prefix:?}");
    }
    broker.reload("revoked", &list);
    assert!(!broker.has_failed("the revocation list"));
    broker.assert_new_revocations_apply();
}

#[test]
fn truncated_token_file_admits_nobody_new() {
    let Some(broker) = GuardedBroker::start() else {
        return;
    };
    let tokens = token_file();
    for prefix in prefixes(&tokens) {
        broker.reload("token", prefix);
        broker.assert_outsiders_refused(prefix);
        broker.reload("token", &tokens);
    }
    broker.assert_new_revocations_apply();
}

#[test]
fn placeholder_in_any_file_admits_nobody_new() {
    const ENCRYPTED: &str = "$ANSIBLE_VAULT;1.1;AES256\n6231336539666234306139346433\n";
    let Some(broker) = GuardedBroker::start() else {
        return;
    };
    for (name, target) in [
        ("token", "the join token"),
        ("token", "the management port token"),
        ("revoked", "the revocation list"),
        ("node.pem", "the certificates"),
        ("node.key", "the certificates"),
        ("admin.pem", "the management port certificate"),
        ("admin.key", "the management port certificate"),
        ("scrapers.pem", "the management port certificate"),
        ("broker.yaml", "the configuration"),
    ] {
        let original = fs::read_to_string(broker.fixture.directory().join(name)).unwrap();
        for text in ["<no value>", "{{ x }}", "undefined", ENCRYPTED] {
            let context = format!("{text} in {name}");
            broker.reload(name, text);
            assert!(broker.has_failed(target), "{context}");
            broker.assert_outsiders_refused(&context);
            broker.reload(name, &original);
            assert!(!broker.has_failed(target), "{context}");
        }
    }
}

/// Returns the prefixes of `text` that stop before a line or halfway through it.
fn prefixes(text: &str) -> Vec<&str> {
    let mut prefixes = Vec::new();
    let mut start = 0;
    for line in text.lines() {
        prefixes.extend([&text[..start], &text[..start + line.len() / 2]]);
        start += line.len() + 1;
    }
    prefixes
}

fn token_file() -> String {
    format!("# being rotated\n{}\n{}\n", TOKENS[0], TOKENS[1])
}

/// A broker with an identity rule, a token, a revoked member and a revoked scraper.
struct GuardedBroker {
    _process: BrokerProcess,
    fixture: BrokerFixture,
    runtime: Runtime,
    ca: TestCa,
    revoked: TestCertificate,
    scraper: TestCertificate,
}

impl GuardedBroker {
    /// Returns `None` if the test must be skipped.
    fn start() -> Option<Self> {
        if !require("curl") {
            return None;
        }
        let fixture = BrokerFixture::new(1);
        let write = |name: &str, text: &str| fs::write(fixture.directory().join(name), text);
        let (ca, scrapers) = (TestCa::new("cluster"), TestCa::new("scrapers"));
        let revoked = ca.issue("node-1");
        let [scraper, revoked_scraper] = ["scraper", "revoked"].map(|it| scrapers.issue(it));
        for (name, certificate) in [
            ("node", &ca.issue("node-0")),
            ("admin", &ca.issue("localhost")),
            ("scraper", &scraper),
            ("revoked-scraper", &revoked_scraper),
        ] {
            write(&format!("{name}.pem"), &certificate.chain).unwrap();
            write(&format!("{name}.key"), &certificate.key).unwrap();
        }
        // Both keys were revoked, readmitted and then revoked again.
        let [first, second] = [&revoked, &revoked_scraper].map(|it| key_hash(&it.leaf));
        let list = format!("# {first}\n# {second}\n{first}  CN=node-1\n{second}\n");
        write("revoked", &list).unwrap();
        write("scrapers.pem", &scrapers.pem()).unwrap();
        write("token", &token_file()).unwrap();
        write("broker.yaml", CONFIG).unwrap();

        // TLS is configured in the file instead.
        let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
        let interval = "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL";
        variables.push((interval, "500ms".to_owned()));
        let broker = Self {
            _process: fixture.start_with_args(0, &variables, &["--config", "broker.yaml"]),
            fixture,
            runtime: Runtime::new().unwrap(),
            ca,
            revoked,
            scraper,
        };
        broker.wait_for_scrape("scraper", "200");
        broker.assert_outsiders_refused("the complete files");
        Some(broker)
    }

    /// Replaces a file and asks the broker to reload.
    fn reload(&self, name: &str, text: &str) {
        let staged = self.fixture.directory().join("staged");
        fs::write(&staged, text).unwrap();
        fs::rename(staged, self.fixture.directory().join(name)).unwrap();
        let options = ["-X", "POST", "--oauth2-bearer", TOKENS[0]];
        let (status, body) = self.curl("/certificates/reload", &options);
        assert!(status == "200" || status == "409", "{status}: {body}");
    }

    #[track_caller]
    fn assert_outsiders_refused(&self, context: &str) {
        let member = self.ca.issue("node-1");
        let stranger = self.ca.issue("node-9");
        let token = Some(TOKENS[0]);
        for (certificate, token, expected) in [
            (&self.revoked, token, RefusalCode::CertificateRevoked),
            (&stranger, token, RefusalCode::IdentityMismatch),
            (&member, None, RefusalCode::TokenRequired),
        ] {
            assert_eq!(self.join(certificate, token), Err(expected), "{context:?}");
        }
        for half in TOKENS.map(|token| &token[..token.len() / 2]) {
            let joined = self.join(&member, Some(half));
            assert_eq!(joined, Err(RefusalCode::TokenMismatch), "{context:?}");
            let (status, _) = self.curl("/members", &["--oauth2-bearer", half]);
            assert_eq!(status, "401", "{context:?}");
        }
        assert_eq!(self.curl("/metrics", &[]).0, "401", "{context:?}");
        assert_eq!(self.scrape("revoked-scraper"), TLS_REFUSED, "{context:?}");
    }

    /// Replaces the list with one that only names the other scraper.
    ///
    /// The management port picks up the list in the background. Once it refuses that scraper, it
    /// has caught up with every earlier reload.
    fn assert_new_revocations_apply(&self) {
        self.reload("revoked", &key_hash(&self.scraper.leaf));
        self.wait_for_scrape("scraper", TLS_REFUSED);
        self.assert_outsiders_refused("a replaced list");
        let member = self.ca.issue("node-1");
        assert_eq!(self.join(&member, Some(TOKENS[0])), Ok(()));
    }

    /// Tries to join as member 1.
    fn join(&self, certificate: &TestCertificate, token: Option<&str>) -> Result<(), RefusalCode> {
        let mut builder = Node::builder()
            .member_id("1")
            .bind("127.0.0.1:0")
            .contact_point(format!("127.0.0.1:{}", self.fixture.port(0)))
            .credentials(Credentials::pem(&certificate.chain, &certificate.key));
        if let Some(token) = token {
            builder = builder.token(token);
        }
        self.runtime.block_on(with_timeout(async {
            let node = builder.start().await.unwrap();
            if node.wait_until(|live| live.len() == 2).await.is_ok() {
                return Ok(());
            }
            match node.stopped().await {
                StopReason::Refused(refusal) => Err(refusal.code),
                other => panic!("the node should be admitted or refused, but {other}"),
            }
        }))
    }

    /// Returns whether the broker reports a problem with reloading `target`.
    fn has_failed(&self, target: &str) -> bool {
        let (_, body) = self.curl("/problems", &["--oauth2-bearer", TOKENS[0]]);
        let diagnosis: Value = serde_json::from_str(&body).unwrap();
        let problems = diagnosis["problems"].to_string();
        problems.contains(&format!("failed to reload {target}"))
    }

    fn scrape(&self, name: &str) -> String {
        let (chain, key) = (format!("{name}.pem"), format!("{name}.key"));
        self.curl("/metrics", &["--cert", &chain, "--key", &key]).0
    }

    fn wait_for_scrape(&self, name: &str, expected: &str) {
        wait_until(&format!("{name} gets {expected}"), TIMEOUT, || {
            let status = self.scrape(name);
            (status == expected).then_some(()).ok_or(status)
        });
    }

    /// Returns the response's status and body.
    fn curl(&self, path: &str, options: &[&str]) -> (String, String) {
        let url = format!("https://127.0.0.1:{}{path}", self.fixture.admin_port(0));
        let output = isolated_command("curl")
            .args(["-s", "--insecure", "-w", "%{stderr}%{http_code}", &url])
            .args(options)
            .current_dir(self.fixture.directory())
            .output()
            .unwrap();
        let status = curl_status(output.status, &output.stderr);
        (status, String::from_utf8(output.stdout).unwrap())
    }
}

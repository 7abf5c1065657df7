//! Tests access for metrics scrapers: client certificates in place of the token, Zeebe's paths, and
//! the Prometheus configuration from the book.

use std::fs;
use std::path::{Path, PathBuf};

use phalanx_test_support::{isolated_command, repository, require};
use phalanx_trust::{CertificateInfo, certificates_from_pem};
use serde_json::Value;

use super::http_api::certificate;
use crate::api::revocation::key_hash;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, TLS_REFUSED, alive, curl_status,
    request, wait_for_view,
};
use crate::support::{ChildProcess, free_ports, wait_until};

const TOKEN: &str = "8d6bff1b2c0e4a7f93";

/// Whether the scraper presents its client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    WithCertificate,
    Anonymous,
}

/// A broker whose management port uses TLS and a token, and trusts a separate CA for scrapers.
struct TlsAdminBroker {
    broker: BrokerProcess,
    fixture: BrokerFixture,
    /// The CA that issued the server's certificate. `scraper` holds the scraper's certificate and
    /// key.
    ca: PathBuf,
    scraper: (PathBuf, PathBuf),
}

impl TlsAdminBroker {
    fn start(client_auth: &str) -> Self {
        let fixture = BrokerFixture::new(1);
        let (ca, chain, key) = certificate(fixture.directory(), "management");
        let (scrapers, client, client_key) = certificate(fixture.directory(), "client");
        let text = |path: &Path| path.display().to_string();
        let mut variables = fixture.variables(0, &fixture.certificates()[0], &[]);
        let revoked = fixture.directory().join("revoked");
        fs::write(&revoked, "# none").unwrap();
        variables.extend([
            (
                "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH",
                text(&revoked),
            ),
            (
                "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL",
                "500ms".to_owned(),
            ),
            ("MANAGEMENT_SERVER_TOKEN", TOKEN.to_owned()),
            ("MANAGEMENT_SERVER_SSL_CERTIFICATE", text(&chain)),
            ("MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEY", text(&key)),
            ("MANAGEMENT_SERVER_SSL_TRUSTCERTIFICATE", text(&scrapers)),
            ("MANAGEMENT_SERVER_SSL_CLIENTAUTH", client_auth.to_owned()),
        ]);
        let broker = fixture.start_with_env(0, &variables);
        let server = Self {
            broker,
            fixture,
            ca,
            scraper: (client, client_key),
        };
        wait_until("metrics are answered", TIMEOUT, || {
            let status = server.status("/metrics", Client::WithCertificate);
            (status == "200").then_some(()).ok_or(status)
        });
        server
    }

    /// Returns the HTTP status, or `000` if the connection fails.
    fn status(&self, path: &str, client: Client) -> String {
        self.status_at(self.fixture.admin_port(0), path, client)
    }

    fn status_at(&self, port: u16, path: &str, client: Client) -> String {
        let mut command = isolated_command("curl");
        command
            .args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "--cacert"])
            .arg(&self.ca);
        if client == Client::WithCertificate {
            let (chain, key) = &self.scraper;
            command.arg("--cert").arg(chain).arg("--key").arg(key);
        }
        let url = format!("https://localhost:{port}{path}");
        let output = command.args(["--ipv4", &url]).output().unwrap();
        curl_status(output.status, &output.stdout)
    }
}

#[test]
fn scraper_certificate_grants_only_metrics() {
    if !require("curl") {
        return;
    }
    let wanting = TlsAdminBroker::start("want");
    for (path, with, without) in [
        ("/metrics", "200", "401"),
        ("/members", "401", "401"),
        ("/config", "401", "401"),
        ("/ready", "200", "200"),
    ] {
        assert_eq!(
            wanting.status(path, Client::WithCertificate),
            with,
            "{path}"
        );
        assert_eq!(wanting.status(path, Client::Anonymous), without, "{path}");
    }
    let needing = TlsAdminBroker::start("need");
    for path in ["/metrics", "/ready"] {
        assert_eq!(
            needing.status(path, Client::Anonymous),
            TLS_REFUSED,
            "{path}"
        );
    }
    // Scrapers can't authenticate with a certificate from the cluster's CA or from the server's own
    // CA.
    let own = TlsAdminBroker {
        scraper: (
            needing.fixture.directory().join("management.pem"),
            needing.fixture.directory().join("management.key"),
        ),
        ..needing
    };
    assert_eq!(own.status("/metrics", Client::WithCertificate), TLS_REFUSED);
}

#[test]
fn revoked_scraper_loses_its_open_connection() {
    if !require("curl") {
        return;
    }
    let server = TlsAdminBroker::start("want");
    let directory = server.fixture.directory();
    let (chain, key) = &server.scraper;
    // curl fetches the whole range of URLs over one connection.
    let url = format!(
        "https://localhost:{}/metrics?[1-10000000]",
        server.fixture.admin_port(0)
    );
    let mut command = isolated_command("curl");
    command
        .args(["-s", "--ipv4", "--fail-early", "-o", "/dev/null", &url])
        .args(["-w", "%{stderr}%{http_code} "])
        .arg("--cacert")
        .arg(&server.ca)
        .arg("--cert")
        .arg(chain)
        .arg("--key")
        .arg(key);
    let scraper = ChildProcess::spawn("curl", &mut command, directory);
    let wait_for_status = |status| {
        wait_until("curl reports the status", TIMEOUT, || {
            let is_seen = scraper.stderr().contains(status);
            is_seen
                .then_some(())
                .ok_or_else(|| format!("no {status} yet"))
        });
    };
    wait_for_status("200");
    let certificates = certificates_from_pem(&fs::read(chain).unwrap()).unwrap();
    let key = CertificateInfo::of(&certificates[0]).unwrap().key_sha256;
    fs::write(directory.join("revoked"), key.to_string()).unwrap();
    wait_for_status("000");
    // curl would print the same if the broker had crashed.
    assert_eq!(server.status("/ready", Client::Anonymous), "200");
}

#[test]
fn revoked_client_loses_its_event_stream() {
    if !require("curl") {
        return;
    }
    let server = TlsAdminBroker::start("need");
    let directory = server.fixture.directory();
    let (chain, key) = &server.scraper;
    let url = format!("https://localhost:{}/events", server.fixture.admin_port(0));
    let mut command = isolated_command("curl");
    command
        .args([
            "-s",
            "--ipv4",
            "--no-buffer",
            "--oauth2-bearer",
            TOKEN,
            &url,
        ])
        .arg("--cacert")
        .arg(&server.ca)
        .arg("--cert")
        .arg(chain)
        .arg("--key")
        .arg(key);
    let mut client = ChildProcess::spawn("curl", &mut command, directory);
    wait_until("the stream is open", TIMEOUT, || {
        let is_open = client.stdout().starts_with(b"event: snapshot");
        is_open.then_some(()).ok_or_else(|| client.stderr())
    });
    let certificates = certificates_from_pem(&fs::read(chain).unwrap()).unwrap();
    let key = CertificateInfo::of(&certificates[0]).unwrap().key_sha256;
    fs::write(directory.join("revoked"), key.to_string()).unwrap();
    // curl only succeeds if the stream is closed in an orderly way.
    assert!(client.wait(TIMEOUT).success());
}

/// The node has no list to share, so the port follows the file by the same rule.
#[test]
fn scraper_stays_revoked_without_cluster_tls() {
    if !require("curl") {
        return;
    }
    let fixture = BrokerFixture::new(1);
    let (ca, chain, key) = certificate(fixture.directory(), "management");
    let (scrapers, client, client_key) = certificate(fixture.directory(), "client");
    let revoked = fixture.directory().join("revoked");
    fs::write(&revoked, "# none").unwrap();
    let text = |path: &Path| path.display().to_string();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.extend([
        ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "false".to_owned()),
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH",
            text(&revoked),
        ),
        ("MANAGEMENT_SERVER_SSL_CERTIFICATE", text(&chain)),
        ("MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEY", text(&key)),
        ("MANAGEMENT_SERVER_SSL_TRUSTCERTIFICATE", text(&scrapers)),
    ]);
    let entry = key_hash(&fs::read_to_string(&client).unwrap());
    let server = TlsAdminBroker {
        broker: fixture.start_with_env(0, &variables),
        fixture,
        ca,
        scraper: (client, client_key),
    };
    let scrape = || server.status("/metrics", Client::WithCertificate);
    let wait_for_status = |expected: &str| {
        wait_until(&format!("the scraper gets {expected}"), TIMEOUT, || {
            let status = scrape();
            (status == expected).then_some(()).ok_or(status)
        });
    };
    wait_for_status("200");

    // The port's own key no longer matches, as happens halfway through a renewal.
    fs::copy(&server.scraper.1, &key).unwrap();
    fs::write(&revoked, &entry).unwrap();
    wait_for_status(TLS_REFUSED);

    fs::write(&revoked, "").unwrap();
    server.broker.process.wait_for_stderr("no longer listed");
    assert_eq!(scrape(), TLS_REFUSED);

    fs::write(&revoked, format!("# {entry}")).unwrap();
    wait_for_status("200");
}

#[test]
fn metrics_without_token_require_client_certificate() {
    if !require("curl") {
        return;
    }
    let fixture = BrokerFixture::new(1);
    let metrics_port = *free_ports(1).start();
    let (ca, chain, key) = certificate(fixture.directory(), "management");
    let (scrapers, client, client_key) = certificate(fixture.directory(), "client");
    let text = |path: &Path| path.display().to_string();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.extend([
        ("MANAGEMENT_SERVER_METRICS_PORT", metrics_port.to_string()),
        ("MANAGEMENT_SERVER_METRICS_ADDRESS", "0.0.0.0".to_owned()),
        ("MANAGEMENT_SERVER_SSL_CERTIFICATE", text(&chain)),
        ("MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEY", text(&key)),
        ("MANAGEMENT_SERVER_SSL_TRUSTCERTIFICATE", text(&scrapers)),
    ]);
    let server = TlsAdminBroker {
        broker: fixture.start_with_env(0, &variables),
        fixture,
        ca,
        scraper: (client, client_key),
    };
    for port in [metrics_port, server.fixture.admin_port(0)] {
        wait_until("metrics are answered", TIMEOUT, || {
            let status = server.status_at(port, "/metrics", Client::WithCertificate);
            (status == "200").then_some(()).ok_or(status)
        });
        assert_eq!(
            server.status_at(port, "/metrics", Client::Anonymous),
            "401",
            "{port}"
        );
    }
    assert_eq!(server.status("/members", Client::Anonymous), "200");
}

/// The rest of the management API stays on loopback or is disabled.
#[test]
fn metrics_port_serves_only_metrics_and_probes() {
    let fixture = BrokerFixture::new(1);
    let port = *free_ports(1).start();
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.extend([
        ("MANAGEMENT_SERVER_METRICS_PORT", port.to_string()),
        ("MANAGEMENT_SERVER_METRICS_ADDRESS", "0.0.0.0".to_owned()),
    ]);
    let mut open = fixture.start_with_env(0, &variables);
    assert_eq!(
        open.wait().code(),
        Some(2),
        "exposing metrics without opting in should be a configuration error"
    );
    let log = open.process.stderr();
    assert!(log.contains("MANAGEMENT_SERVER_METRICSPUBLIC"), "{log}");

    variables.push(("MANAGEMENT_SERVER_METRICSPUBLIC", "true".to_owned()));
    for is_alone in [false, true] {
        if is_alone {
            variables.push(("MANAGEMENT_SERVER_PORT", "-1".to_owned()));
        }
        let _broker = fixture.start_with_env(0, &variables);
        let status = |port, method: &str, path: &str| {
            let (head, _) = request(port, method, path)?;
            Ok::<_, String>(head[9..12].to_owned())
        };
        wait_until("metrics are answered", TIMEOUT, || {
            let status = status(port, "GET", "/metrics")?;
            (status == "200").then_some(()).ok_or(status)
        });
        for path in ["/startup", "/health", "/ready", "/connected"] {
            wait_until(path, TIMEOUT, || {
                let status = status(port, "GET", path)?;
                (status == "200").then_some(()).ok_or(status)
            });
        }
        for path in ["/", "/config", "/members", "/openapi.json"] {
            assert_eq!(status(port, "GET", path).unwrap(), "404", "{path}");
        }
        assert_eq!(status(port, "POST", "/leave").unwrap(), "404");
        let rest = status(fixture.admin_port(0), "GET", "/members");
        assert_eq!(rest.is_err(), is_alone);
    }
}

#[test]
fn rejected_scraper_is_logged_with_remedy() {
    if !require("curl") {
        return;
    }
    let server = TlsAdminBroker::start("need");
    for _ in 0..3 {
        assert_eq!(server.status("/metrics", Client::Anonymous), TLS_REFUSED);
    }
    let chain = server.fixture.directory().join("management.pem");
    let key = server.fixture.directory().join("management.key");
    let foreign = TlsAdminBroker {
        scraper: (chain, key),
        ..server
    };
    assert_eq!(
        foreign.status("/metrics", Client::WithCertificate),
        TLS_REFUSED
    );
    assert!(request(foreign.fixture.admin_port(0), "GET", "/metrics").is_err());
    wait_until("the log has each cause", TIMEOUT, || {
        let log = foreign.broker.process.stderr();
        let lines: Vec<_> = log
            .lines()
            .filter(|line| line.contains("management port refused a request"))
            .collect();
        let count = |what: &str| lines.iter().filter(|line| line.contains(what)).count();
        // The third identical attempt is counted but not logged.
        let counts = [
            count("sent no certificate"),
            count("the client certificate"),
            count("plain HTTP"),
        ];
        if counts == [2, 1, 1] && lines.iter().all(|line| line.contains("remedy=")) {
            Ok(())
        } else {
            Err(format!("{counts:?}: {lines:#?}"))
        }
    });
}

#[test]
fn prometheus_scrapes_with_documented_config() {
    if !["prometheus", "promtool", "curl"].into_iter().all(require) {
        return;
    }
    let server = TlsAdminBroker::start("want");
    let directory = server.fixture.directory();
    let port = *free_ports(1).start();
    let deploy = repository().join("docs/deploy/prometheus");
    let install = |from: &Path, name: &str| fs::copy(from, directory.join(name)).unwrap();
    install(&deploy.join("alerts.yml"), "alerts.yml");
    install(&server.ca, "phalanx-ca.pem");
    install(&server.scraper.0, "scraper.pem");
    install(&server.scraper.1, "scraper.key");
    let snippet = phalanx_test_support::read_file(deploy.join("prometheus.yml"));
    let target = format!("localhost:{}", server.fixture.admin_port(0));
    let adapted = snippet
        .replace("/etc/prometheus", &directory.display().to_string())
        .replace("15s", "1s")
        // The alerts must keep working if a target label has the same name as one of ours.
        .replace("- targets:", "- labels: {code: clash}\n        targets:")
        .replace("node-0.example.org:9600", &target);
    assert!(adapted.contains("code: clash"), "{adapted}");
    let lines = adapted.lines().filter(|line| !line.contains("example.org"));
    let config = directory.join("prometheus.yml");
    fs::write(&config, lines.collect::<Vec<_>>().join("\n")).unwrap();
    let checked = isolated_command("promtool")
        .args(["check", "config"])
        .arg(&config)
        .output()
        .unwrap();
    let text = String::from_utf8([checked.stdout, checked.stderr].concat()).unwrap();
    assert!(checked.status.success(), "{text}");

    let mut command = isolated_command("prometheus");
    command
        .arg(format!("--config.file={}", config.display()))
        .arg(format!(
            "--storage.tsdb.path={}",
            directory.join("data").display()
        ))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = ChildProcess::spawn("prometheus", &mut command, directory);
    wait_until("Prometheus scrapes the node", TIMEOUT, || {
        let query = "/api/v1/query?query=phalanx_ready%7Bjob%3D%22phalanx%22%7D";
        let (_, body) = request(port, "GET", query)?;
        if body.contains("\"1\"") {
            Ok(())
        } else {
            Err(body)
        }
    });
    let query = "/api/v1/query?query=phalanx_problems%7Bcode%3D%22NotReady%22%7D";
    let (_, body) = request(port, "GET", query).unwrap();
    assert!(body.contains(r#""code":"NotReady""#), "{body}");
}

/// With two identity rules active, the list reveals which members' certificates only match the
/// older rule.
#[test]
fn certificate_list_shows_matching_identity_rules() {
    let fixture = BrokerFixture::new(2);
    let security = fixture.certificates();
    let brokers = [0, 1].map(|id| {
        let mut variables = fixture.variables(id, &security[id], &[0, 1]);
        variables.push((
            "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME",
            "node[01],node0".to_owned(),
        ));
        fixture.start_with_env(id, &variables)
    });
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));
    let list = wait_until("both certificates are listed", TIMEOUT, || {
        let view = brokers[0].get("/certificates")?;
        let members = view["members"].as_array().unwrap().clone();
        match members.len() {
            2 => Ok(members),
            _ => Err(view.to_string()),
        }
    });
    let rules = |of: &Value| -> Vec<String> {
        of["rules"]
            .as_array()
            .unwrap()
            .iter()
            .map(|rule| rule.as_str().unwrap().to_owned())
            .collect()
    };
    let older = "peerIdentity.commonName: node[01]".to_owned();
    let newer = "peerIdentity.commonName: node0".to_owned();
    assert_eq!(
        (&list[0]["member"], &list[1]["member"]),
        (&"0".into(), &"1".into())
    );
    assert_eq!(rules(&list[0]), [older.clone(), newer]);
    assert_eq!(rules(&list[1]), [older]);
    for certificate in &list {
        assert_eq!(certificate["sha256"].as_str().unwrap().len(), 64);
        assert!(certificate["days_left"].as_u64().unwrap() > 0);
    }
    // Successful verification shows up in both a counter and an event.
    let (_, metrics) = request(fixture.admin_port(0), "GET", "/metrics").unwrap();
    let secured = metrics
        .lines()
        .any(|line| line.starts_with("phalanx_handshakes_total{") && line.contains("secured"));
    assert!(secured, "{metrics}");
    let events = brokers[0].get("/events/recent").unwrap();
    let mut events = events["events"].as_array().unwrap().iter();
    assert!(events.any(|event| event["kind"] == "MemberJoined" && event["member"] == "1"));
}

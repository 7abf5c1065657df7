//! Tests how problems with the management port's certificate are reported.

use std::fs;
use std::time::{Duration, SystemTime};

use phalanx_test_support::{TestCa, repository};
use rcgen::CertificateParams;

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, phalanx, run};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn overdue_certificate_is_reported_until_renewed() {
    let port = HttpsPort::new(2 * HOUR);
    let _broker = port.start(&BrokerSecurity::Plain);
    port.wait_for_status("localhost", "RenewalOverdue: the management port's");
    port.issue(100 * HOUR);
    port.wait_for_status("localhost", "no problems detected");
}

#[test]
fn shared_certificate_is_reported_once() {
    let port = HttpsPort::new(2 * HOUR);
    let _broker = port.start(&BrokerSecurity::Tls(NodeCertFiles {
        chain: port.path("chain").into(),
        key: port.path("key").into(),
        trusted: None,
    }));
    let status = port.wait_for_status("localhost", "the certificate on member 0");
    assert_eq!(status.matches("RenewalOverdue").count(), 1, "{status}");
}

#[test]
fn status_explains_host_name_mismatch() {
    let port = HttpsPort::new(100 * HOUR);
    let _broker = port.start(&BrokerSecurity::Plain);
    port.wait_for_status("127.0.0.1", "help: use a host name");
}

#[test]
fn status_suggests_reissuing_unsuitable_certificates() {
    for name in ["ca", "v1"] {
        let port = HttpsPort::new(100 * HOUR);
        let source = repository().join("tests/certs/corpus/shared").join(name);
        for (extension, file) in [("pem", "ca"), ("pem", "chain"), ("key", "key")] {
            fs::copy(source.with_extension(extension), port.path(file)).unwrap();
        }
        let _broker = port.start(&BrokerSecurity::Plain);
        port.wait_for_status("localhost", "help: reissue management.server.ssl");
    }
}

#[test]
fn status_explains_required_client_certificate() {
    let mut port = HttpsPort::new(100 * HOUR);
    port.variables = vec![
        ("MANAGEMENT_SERVER_SSL_TRUSTCERTIFICATE", port.path("ca")),
        ("MANAGEMENT_SERVER_SSL_CLIENTAUTH", "need".to_owned()),
    ];
    let _broker = port.start(&BrokerSecurity::Plain);
    port.wait_for_status("localhost", "requires a client certificate");
}

#[test]
#[ignore = "waits for a certificate to expire"]
fn expiry_is_announced_and_then_explained() {
    let port = HttpsPort::new(100 * HOUR);
    let broker = port.start(&BrokerSecurity::Plain);
    port.wait_for_status("localhost", "no problems detected");
    port.issue(HOUR);
    port.wait_for_status("localhost", "CertificateExpiring: the management port's");
    broker.process.wait_for_stderr("renew it");

    port.issue(Duration::from_secs(15));
    broker
        .process
        .wait_for_stderr("the management port's certificate has expired");
    port.wait_for_status("localhost", "help: renew the management port's");
}

struct HttpsPort {
    fixture: BrokerFixture,
    ca: TestCa,
    variables: Vec<(&'static str, String)>,
}

impl HttpsPort {
    fn new(remaining: Duration) -> Self {
        let port = Self {
            fixture: BrokerFixture::new(1),
            ca: TestCa::new("management"),
            variables: Vec::new(),
        };
        fs::write(port.path("ca"), port.ca.pem()).unwrap();
        port.issue(remaining);
        port
    }

    fn path(&self, name: &str) -> String {
        self.fixture.directory().join(name).display().to_string()
    }

    /// Writes a day-old certificate for `localhost`.
    fn issue(&self, remaining: Duration) {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_before = (SystemTime::from(now()) - 24 * HOUR).into();
        params.not_after = (SystemTime::from(now()) + remaining).into();
        let certificate = self.ca.issue_with(&params);
        fs::write(self.path("key"), certificate.key).unwrap();
        fs::write(self.path("chain"), certificate.chain).unwrap();
    }

    fn start(&self, security: &BrokerSecurity) -> BrokerProcess {
        let mut variables = self.fixture.variables(0, security, &[]);
        variables.extend([
            ("MANAGEMENT_SERVER_SSL_CERTIFICATE", self.path("chain")),
            (
                "MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEY",
                self.path("key"),
            ),
        ]);
        variables.extend_from_slice(&self.variables);
        self.fixture.start_with_env(0, &variables)
    }

    fn wait_for_status(&self, host: &str, words: &str) -> String {
        let url = format!("https://{host}:{}", self.fixture.admin_port(0));
        let variables = [
            ("PHALANX_ADMIN", url),
            ("PHALANX_ADMIN_CA", self.path("ca")),
        ];
        wait_until(words, TIMEOUT, || {
            let (_, out, err) = run(phalanx(&variables).arg("status"));
            let output = out + &err;
            if output.contains(words) {
                Ok(output)
            } else {
                Err(output)
            }
        })
    }
}

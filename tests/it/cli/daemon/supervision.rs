//! Tests the signals and health probes that a supervisor uses to manage a broker.

use std::fs::File;
use std::time::Duration;

use phalanx_test_support::isolated_command;
use phalanx_trust::DevCertificates;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, alive, request, wait_for_view};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Using a pipe as the config file makes startup block.
#[test]
fn signals_work_during_blocked_start() {
    let fixture = BrokerFixture::new(1);
    let pipe = fixture.directory().join("config.yaml");
    assert!(
        isolated_command("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let mut broker = fixture.start_with_args(0, &[], &["--config", "config.yaml"]);
    // This blocks until the broker has opened the other end.
    let _writer = File::create(&pipe).unwrap();
    for signal in ["HUP", "USR1", "TERM"] {
        broker.signal(signal);
    }
    assert_eq!(broker.wait().code(), Some(0));
}

#[test]
fn broker_ignores_user_signals() {
    let fixture = BrokerFixture::new(1);
    let mut broker = fixture.start(0, &BrokerSecurity::Plain);
    wait_for_view(&[&broker], &alive([0]));
    for signal in ["USR1", "USR2", "TERM"] {
        broker.signal(signal);
    }
    assert_eq!(broker.wait().code(), Some(0));
}

#[test]
fn expired_certificate_fails_health_and_readiness() {
    let fixture = BrokerFixture::new(1);
    // Development certificates are valid for 30 days.
    let ca = DevCertificates::new(now() - Duration::from_secs(30 * 86_400 - 10)).unwrap();
    let files = ca.write_node(fixture.directory(), "node").unwrap();
    let security = BrokerSecurity::Tls(NodeCertFiles {
        chain: files.certificate_chain,
        key: files.private_key,
        trusted: None,
    });
    let _broker = fixture.start(0, &security);
    for (path, status) in [
        ("/health", "503"),
        ("/ready", "503"),
        ("/connected", "503"),
        ("/startup", "200"),
    ] {
        wait_until(&format!("{path} is {status}"), TIMEOUT, || {
            let (head, _) = request(fixture.admin_port(0), "GET", path)?;
            (&head[9..12] == status).then_some(()).ok_or(head)
        });
    }
}

//! Tests when a broker reads and trusts the system's CAs.

use std::fs;

use phalanx_test_support::{TestCa, isolated_command};
use rcgen::CertificateParams;

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, alive, wait_for_view};
use crate::tls::openssl_recipes::NodeCertFiles;

/// Starts a broker from the files `ID.pem` and `ID.key`, with `system.pem` as the system's store.
fn start_with_store(
    fixture: &BrokerFixture,
    id: usize,
    settings: &[(&'static str, &str)],
) -> BrokerProcess {
    let security = BrokerSecurity::Tls(NodeCertFiles {
        chain: format!("{id}.pem").into(),
        key: format!("{id}.key").into(),
        trusted: None,
    });
    let mut variables = fixture.variables(id, &security, &[0]);
    variables.push(("SSL_CERT_FILE", "system.pem".to_owned()));
    for (name, value) in settings {
        variables.push((name, (*value).to_owned()));
    }
    fixture.start_with_env(id, &variables)
}

fn write_file(fixture: &BrokerFixture, name: &str, text: &str) {
    fs::write(fixture.directory().join(name), text).unwrap();
}

/// Zeebe's guide allows a chain file without a CA if the system trusts the certificate.
#[test]
fn lone_leaves_from_system_ca_form_cluster() {
    let fixture = BrokerFixture::new(2);
    let ca = TestCa::new("company");
    write_file(&fixture, "system.pem", &ca.pem());
    let brokers = [0, 1].map(|id| {
        let certificate = ca.issue("127.0.0.1");
        write_file(&fixture, &format!("{id}.pem"), &certificate.leaf);
        write_file(&fixture, &format!("{id}.key"), &certificate.key);
        start_with_store(&fixture, id, &[])
    });
    wait_for_view(&brokers.each_ref(), &alive(0..2));
}

/// Zeebe's guide also allows a chain file without a CA if all nodes share the certificate.
#[test]
fn shared_private_leaf_admits_no_stranger() {
    let fixture = BrokerFixture::new(3);
    let issue = |ca: &TestCa| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let name = &mut params.distinguished_name;
        name.push(rcgen::DnType::CommonName, "zeebe-broker");
        ca.issue_with(&params)
    };
    let (private, public) = (TestCa::new("private"), TestCa::new("public"));
    let (shared, stranger) = (issue(&private), issue(&public));
    write_file(&fixture, "system.pem", &public.pem());
    let rule = [(
        "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME",
        "zeebe-.*",
    )];
    let brokers = [0, 1].map(|id| {
        write_file(&fixture, &format!("{id}.pem"), &shared.leaf);
        write_file(&fixture, &format!("{id}.key"), &shared.key);
        start_with_store(&fixture, id, &rule)
    });
    wait_for_view(&brokers.each_ref(), &alive(0..2));

    write_file(&fixture, "2.pem", &(stranger.chain + &private.pem()));
    write_file(&fixture, "2.key", &stranger.key);
    let _stranger = start_with_store(&fixture, 2, &[]);
    brokers[0].wait_for_refusals("UnknownIssuer", 1);
}

/// The store is a pipe without a writer, so opening it would block the broker forever.
#[cfg(unix)]
#[test]
fn private_chain_leaves_system_store_unread() {
    let fixture = BrokerFixture::new(1);
    let mut mkfifo = isolated_command("mkfifo");
    mkfifo.arg(fixture.directory().join("system.pem"));
    assert!(mkfifo.status().unwrap().success());
    let own = TestCa::new("private").issue("node-0");
    write_file(&fixture, "0.pem", &own.chain);
    write_file(&fixture, "0.key", &own.key);
    let broker = start_with_store(&fixture, 0, &[]);
    wait_for_view(&[&broker], &alive([0]));

    write_file(&fixture, "0.pem", &own.leaf);
    let (code, _, error) = fixture.run_admin(0, &["certs", "reload"]);
    assert_eq!(code, Some(0), "the reload should succeed: {error}");
}

#[test]
fn reloaded_chain_never_enables_system_roots() {
    let fixture = BrokerFixture::new(2);
    let write = |name: &str, text: &str| fs::write(fixture.directory().join(name), text).unwrap();
    let start = |id| {
        let security = BrokerSecurity::Tls(NodeCertFiles {
            chain: format!("{id}.pem").into(),
            key: format!("{id}.key").into(),
            trusted: None,
        });
        let mut variables = fixture.variables(id, &security, &[0]);
        variables.push(("SSL_CERT_FILE", "system.pem".to_owned()));
        fixture.start_with_args(id, &variables, &["--config", "broker.yaml"])
    };
    let reload = |options: &[&str]| {
        let (code, _, error) = fixture.run_admin(0, &[&["certs", "reload"], options].concat());
        assert_eq!(code, Some(0), "the reload should succeed: {error}");
    };

    let (company, public) = (TestCa::new("company"), TestCa::new("public"));
    let (own, outsider) = (company.issue("node-0"), public.issue("node-1"));
    write("system.pem", &public.pem());
    write("0.pem", &own.chain);
    write("0.key", &own.key);
    write("1.pem", &(outsider.chain + &company.pem()));
    write("1.key", &outsider.key);
    let rule = "zeebe.broker.network.security.peerIdentity.dns: node-{memberId}";
    write("broker.yaml", rule);
    let broker = start(0);
    wait_for_view(&[&broker], &alive([0]));

    write("0.pem", &own.leaf);
    reload(&["--no-overlap"]);
    let refused = start(1);
    broker.wait_for_refusals("UnknownIssuer", 1);
    drop(refused);

    // After a restart with a certificate from a system CA, `auto` trusts the roots.
    drop(broker);
    let vouched = public.issue("node-0");
    write("0.pem", &vouched.leaf);
    write("0.key", &vouched.key);
    let broker = start(0);
    wait_for_view(&[&broker], &alive([0]));
    reload(&["--no-overlap"]);
    let admitted = start(1);
    wait_for_view(&[&broker, &admitted], &alive(0..2));
}

#[cfg(unix)]
#[test]
fn endless_system_store_is_refused() {
    let fixture = BrokerFixture::new(1);
    std::os::unix::fs::symlink("/dev/zero", fixture.directory().join("system.pem")).unwrap();
    let own = TestCa::new("private").issue("node-0");
    write_file(&fixture, "0.pem", &own.chain);
    write_file(&fixture, "0.key", &own.key);
    let settings = [("ZEEBE_BROKER_NETWORK_SECURITY_SYSTEMROOTS", "true")];
    let mut broker = start_with_store(&fixture, 0, &settings);
    assert_eq!(broker.wait().code(), Some(3));
    broker.process.wait_for_stderr("the file is larger than");
}

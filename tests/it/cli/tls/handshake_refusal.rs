//! Tests that a joiner can still tell its operator what to do when all it receives is a TLS alert.
//!
//! This is how a contact point with `clientAuth: required` refuses a certificate.

use std::fs;

use phalanx_test_support::TestCa;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, final_error, wait_for_view,
};
use crate::support::wait_until;
use crate::tls::openssl_recipes::NodeCertFiles;

fn write_files(fixture: &BrokerFixture, id: usize, pems: [&str; 3]) -> BrokerSecurity {
    let [chain, key, trusted] = std::array::from_fn(|index| {
        let path = fixture.directory().join(format!("{id}-{index}.pem"));
        fs::write(&path, pems[index]).unwrap();
        path
    });
    BrokerSecurity::Tls(NodeCertFiles {
        chain,
        key,
        trusted: Some(trusted),
    })
}

/// Starts a contact point that requires a client certificate for the host `member.test`.
fn start_contact_point(fixture: &BrokerFixture, ca: &TestCa, trusted: &str) -> BrokerProcess {
    let own = ca.issue("member.test");
    let security = write_files(fixture, 0, [&own.chain, &own.key, trusted]);
    let mut variables = fixture.variables(0, &security, &[]);
    variables.extend([
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_CLIENTAUTH",
            "required".to_owned(),
        ),
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_DNS",
            "member.test".to_owned(),
        ),
    ]);
    let contact = fixture.start_with_args(0, &variables, &[]);
    wait_for_view(&[&contact], &alive([0]));
    contact
}

fn wait_for_log_line(broker: &BrokerProcess, words: &[&str]) {
    wait_until(&format!("a log line contains {words:?}"), TIMEOUT, || {
        let log = broker.process.stderr();
        let is_logged = (log.lines()).any(|line| words.iter().all(|word| line.contains(word)));
        is_logged.then_some(()).ok_or(log)
    });
}

#[test]
fn joiner_refused_by_alert_exits_with_remedy_and_correlation_id() {
    let fixture = BrokerFixture::new(2);
    let (ours, theirs) = (TestCa::new("ours"), TestCa::new("theirs"));
    let contact = start_contact_point(&fixture, &ours, &ours.pem());
    for (own, code, hint, exact_reason) in [
        (
            theirs.issue("member.test"),
            "UnknownIssuer",
            "the other node does not trust CN=theirs",
            "was signed by CN=theirs",
        ),
        (
            ours.issue("stranger.test"),
            "CertificateRejected",
            "check the refusing node's log",
            "matches no identity rule",
        ),
    ] {
        let security = write_files(&fixture, 1, [&own.chain, &own.key, &ours.pem()]);
        let mut joiner = fixture.start_with(1, &security, &[0]);
        assert_eq!(joiner.wait().code(), Some(4));
        let log = joiner.process.stderr();
        let last = final_error(&log);
        for words in ["refused this node", code, hint] {
            assert!(
                last.contains(words),
                "the final error should contain {words:?}: {log}"
            );
        }
        let (_, id) = last.split_once("the line has the id ").expect(last);
        wait_for_log_line(&contact, &["refused", &id[..8], exact_reason]);
    }
}

/// The contact point's copy of the joiner's CA certificate isn't valid yet, which TLS reports as
/// expired.
#[test]
fn expiry_alert_suggests_comparing_clocks() {
    let ca_key = KeyPair::generate().unwrap();
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "theirs");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let leaf = CertificateParams::new(["member.test".to_owned()]).unwrap();
    let leaf = leaf.signed_by(&key, &Issuer::from_params(&ca, &ca_key));
    let chain = leaf.unwrap().pem() + &ca.self_signed(&ca_key).unwrap().pem();
    ca.not_before = date_time_ymd(4000, 1, 1);
    let future_ca = ca.self_signed(&ca_key).unwrap().pem();

    let fixture = BrokerFixture::new(2);
    let ours = TestCa::new("ours");
    let contact = start_contact_point(&fixture, &ours, &future_ca);
    let security = write_files(&fixture, 1, [&chain, &key.serialize_pem(), &ours.pem()]);
    let joiner = fixture.start_with(1, &security, &[0]);
    wait_for_log_line(&joiner, &["CertificateExpired"]);
    wait_for_log_line(&joiner, &["compare the clocks"]);
    wait_for_log_line(&contact, &["CertificateNotYetValid"]);
}

//! Tests that a broker which can't join names the cause in its own log.

use std::fs;

use phalanx_test_support::TestCa;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, wait_for_view,
};
use crate::support::wait_until;
use crate::tls::openssl_recipes::NodeCertFiles;

const TOKEN: &str = "ZEEBE_BROKER_CLUSTER_TOKEN";
const CONTACT_POINTS: &str = "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS";

/// Starts broker `id` with the cluster's token and contact point, unless `overrides` replace them.
fn start(
    fixture: &BrokerFixture,
    id: usize,
    security: &BrokerSecurity,
    overrides: &[(&'static str, String)],
) -> BrokerProcess {
    let mut variables = fixture.variables(id, security, &[0]);
    variables.push((TOKEN, "0123456789abcdef".repeat(2)));
    variables.extend_from_slice(overrides);
    fixture.start_with_env(id, &variables)
}

#[test]
fn plain_start_explains_failed_join() {
    let fixture = BrokerFixture::new(4);
    let certificates = fixture.certificates();
    let cluster = [0, 1].map(|id| start(&fixture, id, &certificates[id], &[]));
    wait_for_view(&[&cluster[0], &cluster[1]], &alive(0..2));

    let expect = |security: &BrokerSecurity, overrides: &[_], words: &[&str]| {
        let joiner = start(&fixture, 2, security, overrides);
        wait_until(&format!("a log line contains {words:?}"), TIMEOUT, || {
            let log = joiner.process.stderr();
            let names_cause = |line: &str| words.iter().all(|word| line.contains(word));
            log.lines().any(names_cause).then_some(()).ok_or(log)
        });
    };

    let issued = TestCa::new("other").issue("localhost");
    let files = NodeCertFiles {
        chain: fixture.directory().join("other.pem"),
        key: fixture.directory().join("other.key"),
        trusted: None,
    };
    fs::write(&files.chain, issued.chain).unwrap();
    fs::write(&files.key, issued.key).unwrap();
    expect(&BrokerSecurity::Tls(files), &[], &["UnknownIssuer"]);
    expect(&BrokerSecurity::Plain, &[], &["SecurityMismatch"]);

    let closed_port = fixture.port(3).to_string();
    let closed = format!("127.0.0.1:{closed_port}");
    let management = format!("127.0.0.1:{}", fixture.admin_port(0));
    let other_token = "fedcba9876543210".repeat(2);
    let mistakes: [(&str, &str, &[&str]); 7] = [
        ("ZEEBE_BROKER_CLUSTER_NODEID", "1", &["MemberIdInUse"]),
        (
            "ZEEBE_BROKER_CLUSTER_CLUSTERNAME",
            "orders",
            &["ClusterNameMismatch"],
        ),
        (TOKEN, &other_token, &["TokenMismatch"]),
        (
            "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT",
            &closed_port,
            &["DialBackFailed", &closed],
        ),
        (CONTACT_POINTS, &closed, &[&closed, "refused"]),
        (CONTACT_POINTS, &management, &[&management, "contact point"]),
        (
            CONTACT_POINTS,
            "nowhere.invalid:26502",
            &["nowhere.invalid", "resolve"],
        ),
    ];
    for (variable, value, words) in mistakes {
        expect(&certificates[2], &[(variable, value.to_owned())], words);
    }

    for broker in &cluster {
        assert_eq!(
            broker.states().unwrap(),
            alive(0..2),
            "failed joins should leave the views unchanged"
        );
    }
}

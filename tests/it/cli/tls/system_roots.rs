//! Tests how reloads affect a broker's trust in the system's CAs.

use std::fs;

use phalanx_test_support::TestCa;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, alive, all_but, wait_for_view};
use crate::tls::openssl_recipes::NodeCertFiles;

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

    // Listing a root disables the system roots, although the overlap still trusts them.
    // Omitting it again must not enable them.
    for chain in [&(vouched.leaf.clone() + &company.pem()), &vouched.leaf] {
        write("0.pem", chain);
        reload(&[]);
    }
    drop(admitted);
    wait_for_view(&[&broker], &all_but([0], 1, "dead"));
    reload(&["--no-overlap"]);
    let refusals = broker.refusals("UnknownIssuer");
    let _refused = start(1);
    broker.wait_for_refusals("UnknownIssuer", refusals + 1);
}

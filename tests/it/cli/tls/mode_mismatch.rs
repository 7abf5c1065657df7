//! Tests that TLS is all or nothing.
//!
//! A new node whose TLS setting differs from the cluster's must exit with code 4, and both sides must
//! report `SecurityMismatch`.

use phalanx_test_support::{isolated_command, require};

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, final_error, phalanx,
    wait_for_view,
};
use crate::support::wait_until;
use crate::tls::openssl_recipes::NodeCertFiles;

#[test]
fn tls_mode_mismatch_exits_with_4() {
    for outsider_has_tls in [false, true] {
        let fixture = BrokerFixture::new(3);
        let tls = fixture.certificates();
        let (inside, outside) = if outsider_has_tls {
            (vec![BrokerSecurity::Plain; 2], &tls[2])
        } else {
            (tls[..2].to_vec(), &BrokerSecurity::Plain)
        };
        let cluster = [fixture.start(0, &inside[0]), fixture.start(1, &inside[1])];
        let all: Vec<&BrokerProcess> = cluster.iter().collect();
        wait_for_view(&all, &alive(0..2));

        let mut outsider = fixture.start(2, outside);
        expect_refused(&mut outsider);
        let log = outsider.process.stderr();
        assert!(log.contains(mismatch(outsider_has_tls)), "{log}");
        for broker in &cluster {
            broker.wait_for_refusals("SecurityMismatch", 1);
            // If the outsider had joined, it would still be in the view.
            wait_for_view(&[broker], &alive(0..2));
            let cause = mismatch(!outsider_has_tls);
            broker.process.wait_for_stderr(cause);
            assert_eq!(broker.get("/refusals").unwrap()[0]["meaning"], cause);
        }
    }
}

/// Returns how a node with or without TLS should describe the mismatch.
const fn mismatch(has_tls: bool) -> &'static str {
    if has_tls {
        "TLS is enabled on this node but disabled on the peer"
    } else {
        "TLS is disabled on this node but enabled on the peer"
    }
}

/// Expects exit code 4 and an error that includes the remedy. The scenarios in
/// `simulations/admission` check that the node stops promptly.
fn expect_refused(broker: &mut BrokerProcess) {
    let status = broker.wait();
    let log = broker.process.stderr();
    assert_eq!(status.code(), Some(4), "{log}");
    let [cause, help, ..] = final_error(&log).lines().collect::<Vec<_>>()[..] else {
        panic!("unexpected output: {log}");
    };
    assert!(cause.starts_with("error: 127.0.0.1:"), "{log}");
    assert!(
        cause.contains("SecurityMismatch") && cause.len() <= 120,
        "{log}"
    );
    assert!(help.starts_with("  help: "), "{log}");
    assert!(
        help.contains("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED"),
        "{log}"
    );
}

#[test]
fn refusal_is_reported_once_on_each_side() {
    let fixture = BrokerFixture::new(2);
    let contact = fixture.start_with(0, &fixture.certificates()[0], &[]);
    wait_for_view(&[&contact], &alive([0]));
    let stranger = BrokerFixture::new(1);
    let mut joiner = fixture.start_with(1, &stranger.certificates()[0], &[0]);
    assert_eq!(joiner.wait().code(), Some(4));
    let log = joiner.process.stderr();
    let error = final_error(&log);
    let (_, correlation) = error.rsplit_once(' ').unwrap();
    assert!(error.contains("because it refused"), "{log}");
    assert_eq!(log.matches(correlation).count(), 1, "{log}");

    let log = contact.process.wait_for_stderr(correlation);
    let lines: Vec<_> = log.lines().filter(|it| it.contains(correlation)).collect();
    let words = "a peer refused this node";
    assert!(matches!(lines[..], [line] if line.contains(words)), "{log}");
}

#[test]
fn handshake_timeout_is_not_logged_as_refusal() {
    let fixture = BrokerFixture::new(2);
    let _silent = std::net::TcpListener::bind(("127.0.0.1", fixture.port(0))).unwrap();
    let mut variables = fixture.variables(1, &fixture.certificates()[1], &[0]);
    let timeout = "ZEEBE_BROKER_NETWORK_SECURITY_HANDSHAKETIMEOUT";
    variables.push((timeout, "500ms".to_owned()));
    let joiner = fixture.start_with_env(1, &variables);
    let log = joiner
        .process
        .wait_for_stderr("cannot reach a contact point");
    assert!(!log.contains("refused"), "{log}");
}

/// A node that keeps retrying never prints a final error, so it logs the remedy, but not on every
/// attempt.
#[test]
fn retrying_joiner_logs_remedy_once() {
    let fixture = BrokerFixture::new(2);
    let inside = fixture.start_with(0, &fixture.certificates()[0], &[]);
    wait_for_view(&[&inside], &alive([0]));
    let mut variables = fixture.variables(1, &BrokerSecurity::Plain, &[0]);
    variables.push(("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true".to_owned()));
    let outside = fixture.start_with_env(1, &variables);
    let lines = || {
        let log = outside.process.stderr();
        log.lines()
            .filter(|line| line.contains("refused to let this node join"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    wait_until("the joiner retries", TIMEOUT, || {
        (lines().len() > 1)
            .then_some(())
            .ok_or_else(|| outside.process.stderr())
    });
    let lines = lines();
    assert!(lines[0].contains("remedy=\"enable TLS"), "{lines:?}");
    assert!(!lines[1].contains("remedy"), "{lines:?}");
    let log = outside.process.stderr();
    let mismatches = log.lines().filter(|line| line.contains("SecurityMismatch"));
    assert!(
        mismatches
            .clone()
            .all(|line| line.contains("refused to let this node join")),
        "each refusal should be logged only once: {log}"
    );
}

/// Covers the most common mistake when following an openssl recipe and accepting every default: the
/// chain files omit the CA, and all certificates have the same name.
#[test]
fn missing_ca_is_reported_at_both_ends() {
    if !require("openssl") {
        return;
    }
    let fixture = BrokerFixture::new(2);
    let make = "
        openssl req -new -newkey rsa:2048 -nodes -out ca.csr -keyout ca.key -subj '/C=AU/O=Widgits'
        openssl x509 -trustout -signkey ca.key -days 365 -req -in ca.csr -out ca.pem
        for node in 0 1; do
            openssl genpkey -out $node.key -algorithm RSA -pkeyopt rsa_keygen_bits:2048
            openssl req -new -key $node.key -out $node.csr -subj '/C=AU/O=Widgits'
            openssl x509 -req -days 365 -in $node.csr -CA ca.pem -CAkey ca.key -set_serial 01 -out $node.pem
        done";
    let created = isolated_command("sh")
        .args(["-ec", make])
        .current_dir(fixture.directory())
        .output()
        .unwrap();
    assert!(
        created.status.success(),
        "{}",
        String::from_utf8_lossy(&created.stderr)
    );
    let security = |id: usize| {
        BrokerSecurity::Tls(NodeCertFiles {
            chain: fixture.directory().join(format!("{id}.pem")),
            key: fixture.directory().join(format!("{id}.key")),
            trusted: None,
        })
    };
    // Don't let the contact point dial anyone, or it would be refused and exit.
    let contact = fixture.start_with(0, &security(0), &[]);
    wait_for_view(&[&contact], &alive([0]));
    let trusting = match security(1) {
        BrokerSecurity::Tls(files) => BrokerSecurity::Tls(NodeCertFiles {
            trusted: Some(fixture.directory().join("ca.pem")),
            ..files
        }),
        BrokerSecurity::Plain => unreachable!(),
    };
    let mut refused = fixture.start_with(1, &trusting, &[0]);
    assert_eq!(refused.wait().code(), Some(4));
    let log = refused.process.stderr();
    for words in [
        "refused this node: UnknownIssuer",
        "the other node does not trust C=AU, O=Widgits",
    ] {
        assert!(
            final_error(&log).contains(words),
            "the final error should contain {words:?}: {log}"
        );
    }
    let mut joiner = fixture.start_with(1, &security(1), &[0]);
    assert_eq!(joiner.wait().code(), Some(4));
    let log = joiner.process.stderr();
    let last = final_error(&log);
    for words in [
        "because it refused 127.0.0.1:",
        "UnknownIssuer",
        "C=AU, O=Widgits was signed by a CA with the same name, which is not among the",
    ] {
        assert!(
            last.contains(words),
            "the final error should contain {words:?}: {log}"
        );
    }
    wait_until("the contact point logs the refusal", TIMEOUT, || {
        let log = contact.process.stderr();
        let is_logged =
            log.contains("UnknownIssuer") && log.contains("does not trust C=AU, O=Widgits");
        is_logged.then_some(()).ok_or(log)
    });
    for log in [log, contact.process.stderr()] {
        let warning = "this node does not trust its own issuer, C=AU, O=Widgits";
        assert!(log.contains(warning), "expected {warning:?} in: {log}");
    }
}

/// The certificate is for a hostname but the node advertises an IP address, which is what its peers
/// will expect to find in the certificate.
// By default, only Linux has loopback addresses other than 127.0.0.1.
#[cfg(target_os = "linux")]
#[test]
fn certificate_without_advertised_name_warns() {
    let fixture = BrokerFixture::new(1);
    let created = phalanx(&[])
        .args(["certs", "ca", "ca"])
        .current_dir(fixture.directory())
        .output();
    assert!(created.unwrap().status.success());
    let created = phalanx(&[])
        .args([
            "certs",
            "node",
            "nodes",
            "--ca",
            "ca/ca.pem",
            "--id",
            "0",
            "--dns",
            "node0.example",
        ])
        .current_dir(fixture.directory())
        .output();
    assert!(created.unwrap().status.success());
    let security = BrokerSecurity::Tls(NodeCertFiles {
        chain: fixture.directory().join("nodes/node0.pem"),
        key: fixture.directory().join("nodes/node0.key"),
        trusted: None,
    });
    let mut variables = fixture.variables(0, &security, &[]);
    let name = "ZEEBE_BROKER_NETWORK_SECURITY_HOSTNAMEVERIFICATION";
    variables.push((name, "require".to_owned()));
    let host = "ZEEBE_BROKER_NETWORK_ADVERTISEDHOST";
    variables.push((host, "127.0.0.9".to_owned()));
    let broker = fixture.start_with_env(0, &variables);
    wait_for_view(&[&broker], &alive([0]));
    let log = broker
        .process
        .wait_for_stderr("set advertisedHost to a name");
    let words = "nodes with the same settings will refuse this node: CN=node-0 is reached as \
        127.0.0.9";
    assert!(log.contains(words), "expected {words:?} in: {log}");
}

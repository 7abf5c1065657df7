//! All members of a cluster use TLS, or none does. A node that differs ends with exit code 4, and
//! both sides report `SecurityMismatch`.

use std::process::Command;
use std::time::Duration;

use super::broker::{Broker, PATIENCE, Security, Site, alive, all_see, phalanx};
use crate::recipes::NodeFiles;
use crate::support::{is_installed, wait_until};

#[test]
fn a_broker_that_differs_from_its_cluster_in_tls_exits_with_4() {
    for outsider_has_tls in [false, true] {
        let site = Site::new(3);
        let tls = site.certificates();
        let (inside, outside) = match outsider_has_tls {
            true => (vec![Security::Plain; 2], &tls[2]),
            false => (tls[..2].to_vec(), &Security::Plain),
        };
        let cluster = [site.start(0, &inside[0]), site.start(1, &inside[1])];
        let all: Vec<&Broker> = cluster.iter().collect();
        all_see(&all, &alive(0..2));

        let mut outsider = site.start_with(2, outside, &[0, 1]);
        expect_refused(&mut outsider);
        for broker in &cluster {
            broker.wait_for_refusals("SecurityMismatch", 1);
            assert_eq!(broker.states().unwrap(), alive(0..2), "nobody else");
            wait_until("it is logged", PATIENCE, || {
                let log = broker.process.stderr();
                log.contains("SecurityMismatch").then_some(()).ok_or(log)
            });
        }
    }
}

/// Expects exit code 4 within ten seconds, and one line with the remedy.
fn expect_refused(broker: &mut Broker) {
    let status = broker.process.wait(Duration::from_secs(10));
    let log = broker.process.stderr();
    assert_eq!(status.code(), Some(4), "{log}");
    let line = log.lines().find(|line| line.starts_with("error: "));
    for word in [
        "SecurityMismatch",
        "127.0.0.1:",
        "TLS",
        "ZEEBE_BROKER_NETWORK_SECURITY_ENABLED",
    ] {
        assert!(
            line.is_some_and(|line| line.contains(word)),
            "{word}: {log}"
        );
    }
}

/// A node that tries again has no last line. Therefore its log has the remedy, once.
#[test]
fn a_node_that_tries_again_says_once_what_keeps_it_out() {
    let site = Site::new(2);
    let inside = site.start_with(0, &site.certificates()[0], &[]);
    all_see(&[&inside], &alive([0]));
    let mut variables = site.variables(1, &Security::Plain, &[0]);
    variables.push(("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true".to_owned()));
    let outside = site.start_as(1, &variables);
    let lines = || {
        let log = outside.process.stderr();
        let lines = log
            .lines()
            .filter(|line| line.contains("does not let this node in"));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    wait_until("it has tried again", PATIENCE, || {
        (lines().len() > 1)
            .then_some(())
            .ok_or_else(|| outside.process.stderr())
    });
    let lines = lines();
    assert!(
        lines[0].contains("set security.enabled to the same"),
        "{lines:?}"
    );
    assert!(!lines[1].contains("remedy"), "{lines:?}");
    let log = outside.process.stderr();
    let told = log.lines().filter(|line| line.contains("SecurityMismatch"));
    assert!(
        told.clone()
            .all(|line| line.contains("does not let this node in")),
        "one refusal is one line: {log}"
    );
}

/// This is the most common mistake with instructions whose questions are answered with Enter. The
/// chain files lack the CA, and all certificates have the same name.
#[test]
fn a_missing_authority_is_named_at_both_ends() {
    if !is_installed("openssl") {
        println!("skipped: openssl is not installed");
        return;
    }
    let site = Site::new(2);
    let make = "
        openssl req -new -newkey rsa:2048 -nodes -out ca.csr -keyout ca.key -subj '/C=AU/O=Widgits'
        openssl x509 -trustout -signkey ca.key -days 365 -req -in ca.csr -out ca.pem
        for node in 0 1; do
            openssl genpkey -out $node.key -algorithm RSA -pkeyopt rsa_keygen_bits:2048
            openssl req -new -key $node.key -out $node.csr -subj '/C=AU/O=Widgits'
            openssl x509 -req -days 365 -in $node.csr -CA ca.pem -CAkey ca.key -set_serial 01 -out $node.pem
        done";
    let made = Command::new("sh")
        .args(["-ec", make])
        .current_dir(site.directory())
        .output()
        .unwrap();
    assert!(
        made.status.success(),
        "{}",
        String::from_utf8_lossy(&made.stderr)
    );
    let security = |id: usize| {
        Security::Tls(NodeFiles {
            chain: site.directory().join(format!("{id}.pem")),
            key: site.directory().join(format!("{id}.key")),
            trusted: None,
        })
    };
    // The contact point dials no other node. Otherwise it would be refused and end.
    let contact = site.start_with(0, &security(0), &[]);
    all_see(&[&contact], &alive([0]));
    let trusting = match security(1) {
        Security::Tls(files) => Security::Tls(NodeFiles {
            trusted: Some(site.directory().join("ca.pem")),
            ..files
        }),
        Security::Plain => unreachable!("it has certificates"),
    };
    for (security, by, words) in [
        (
            security(1),
            "This node refuses the other one",
            "was signed by C=AU, O=Widgits, which is not among the",
        ),
        (
            trusting,
            "The other node refuses this one",
            "the other node does not trust C=AU, O=Widgits",
        ),
    ] {
        let output = phalanx(&site.variables(1, &security, &[0]))
            .arg("doctor")
            .output()
            .unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(
            said.contains(&format!("UnknownIssuer. {by}")) && said.contains(words),
            "{said}"
        );
    }
    let mut joiner = site.start_with(1, &security(1), &[0]);
    assert_eq!(joiner.wait().code(), Some(4));
    let log = joiner.process.stderr();
    let last = log.lines().last().unwrap();
    for words in [
        "because it refuses 127.0.0.1:",
        "UnknownIssuer",
        "signed by C=AU, O=Widgits, which is not among the",
    ] {
        assert!(last.contains(words), "{words}: {log}");
    }
    wait_until("the contact point says it too", PATIENCE, || {
        let log = contact.process.stderr();
        let is_said =
            log.contains("UnknownIssuer") && log.contains("does not trust C=AU, O=Widgits");
        is_said.then_some(()).ok_or(log)
    });
    for log in [log, contact.process.stderr()] {
        let warning = "this node does not trust C=AU, O=Widgits, which signed its own certificate";
        assert!(log.contains(warning), "{log}");
    }
}

/// The certificate has a host name, but the node advertises an IP address. Other nodes expect the
/// advertised name in the certificate.
#[test]
fn a_node_is_warned_if_its_certificate_lacks_what_it_advertises() {
    let site = Site::new(1);
    let made = phalanx(&[])
        .args(["certs", "ca", "ca"])
        .current_dir(site.directory())
        .status();
    assert!(made.unwrap().success());
    let made = phalanx(&[])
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
        .current_dir(site.directory())
        .status();
    assert!(made.unwrap().success());
    let security = Security::Tls(NodeFiles {
        chain: site.directory().join("nodes/node0.pem"),
        key: site.directory().join("nodes/node0.key"),
        trusted: None,
    });
    let mut variables = site.variables(0, &security, &[]);
    let name = "ZEEBE_BROKER_NETWORK_SECURITY_HOSTNAMEVERIFICATION";
    variables.push((name, "require".to_owned()));
    let host = "ZEEBE_BROKER_NETWORK_ADVERTISEDHOST";
    variables.push((host, "127.0.0.9".to_owned()));
    let broker = site.start_as(0, &variables);
    all_see(&[&broker], &alive([0]));
    let log = broker.process.stderr();
    let words = "nodes with the same settings refuse this one: CN=node-0 is reached as 127.0.0.9";
    assert!(
        log.contains(words) && log.contains("set advertisedHost to a name"),
        "{log}"
    );
}

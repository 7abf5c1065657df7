//! Tests of `phalanx doctor` before a node joins. It must find the same errors as a real join, with
//! the same codes, and change nothing in the cluster.

use std::process::Output;

use phalanx_time::Timestamp;
use phalanx_trust::{DevCertificates, DevNode};
use serde_json::Value;

use super::broker::{Broker, PATIENCE, Security, Site, alive, all_see, phalanx};
use crate::recipes::NodeFiles;
use crate::support::{now, wait_until};

/// Runs `phalanx doctor` for broker `id`.
fn doctor(variables: &[(&str, String)]) -> Output {
    let mut command = phalanx(variables);
    command
        .args(["doctor", "--format", "json"])
        .output()
        .unwrap()
}

/// Returns its findings, and whether its exit code is 0.
fn findings(variables: &[(&str, String)]) -> (Vec<Value>, bool) {
    let output = doctor(variables);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    let status = output.status.code();
    assert!(matches!(status, Some(0 | 1)), "{status:?}: {errors}");
    let findings = serde_json::from_slice(&output.stdout).unwrap();
    (findings, status == Some(0))
}

/// Returns the only finding, which must be a failure: its code, its step, and whether this node
/// found it.
fn only_failure(variables: &[(&str, String)]) -> (Value, Value, Value, Value) {
    let (found, is_good) = findings(variables);
    assert!(!is_good);
    let [one] = &found[..] else {
        panic!("{found:#?}");
    };
    assert_eq!(one["ok"], false);
    assert!(one["mend"].as_str().is_some_and(|mend| !mend.is_empty()));
    let part = |name: &str| one[name].clone();
    (part("code"), part("step"), part("by_us"), one.clone())
}

fn pair(site: &Site, security: &[Security]) -> [Broker; 2] {
    let cluster = [0, 1].map(|id| site.start_with(id, &security[id], &[0, 1]));
    all_see(&[&cluster[0], &cluster[1]], &alive(0..2));
    cluster
}

fn files(made: DevNode) -> Security {
    Security::Tls(NodeFiles {
        chain: made.certificate_chain,
        key: made.private_key,
        trusted: None,
    })
}

/// The findings also tell how the connection would be secured.
#[test]
fn a_join_that_would_succeed_is_rehearsed_and_nobody_notices() {
    let site = Site::new(3);
    for security in [site.certificates(), vec![Security::Plain; 3]] {
        let cluster = pair(&site, &security);
        let variables = site.variables(2, &security[2], &[0, 1, 2]);
        let (found, is_good) = findings(&variables);
        assert!(is_good, "{found:#?}");
        let whom: Vec<_> = found
            .iter()
            .map(|one| one["to"].as_str().unwrap())
            .collect();
        let itself = format!("127.0.0.1:{}", site.port(2));
        assert_eq!(whom, ["0", "1", &itself]);
        let is_tls = matches!(security[2], Security::Tls(_));
        for one in &found[..2] {
            let tls = one["tls"].as_str().unwrap_or_default();
            assert_eq!(tls.starts_with("TLS 1.3 "), is_tls, "{one}");
            assert_eq!((&one["code"], &one["from"]), (&Value::Null, &"2".into()));
        }
        for broker in &cluster {
            assert_eq!(broker.states().unwrap(), alive(0..2), "no view has changed");
            assert_eq!(broker.get("/untrusted").unwrap(), Value::Array(Vec::new()));
        }
        let again = findings(&variables);
        assert_eq!(again, (found, true), "nothing is left over either");
        let third = site.start(2, &security[2]);
        all_see(&[&cluster[0], &cluster[1], &third], &alive(0..3));
    }
}

/// The fault, the variable that causes it, the code of the refusal, the step of the join, and the side that refuses.
const ROWS: &str = "
an id of the contact | ZEEBE_BROKER_CLUSTER_NODEID=0 | MemberIdInUse | prove | theirs
an id of a member that is not asked | ZEEBE_BROKER_CLUSTER_NODEID=1 | MemberIdInUse | judge | theirs
another cluster | ZEEBE_BROKER_CLUSTER_CLUSTERNAME=other | ClusterNameMismatch | prove | theirs
nobody there | ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS=127.0.0.1:NOBODY | Unreachable | connect | ours
no such name | ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS=nowhere.invalid:1 | Unreachable | resolve | ours
nobody where it says it is | ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT=NOBODY | DialBackFailed | dial back | theirs";

#[test]
fn whatever_would_refuse_the_join_is_found_before() {
    let site = Site::new(4);
    let certificates = site.certificates();
    let cluster = pair(&site, &certificates);
    let stranger = DevCertificates::new(now()).unwrap();
    let stranger = stranger.write_node(site.directory(), "stranger").unwrap();
    let with = |security: &Security| site.variables(2, security, &[0]);
    let mut rows = vec![
        (
            with(&Security::Plain),
            ["plaintext", "SecurityMismatch", "prove", "theirs"],
        ),
        (
            with(&files(stranger)),
            ["a stranger", "BadSignature", "secure", "ours"],
        ),
    ];
    let nobody = site.port(3).to_string();
    for row in ROWS.trim().lines() {
        let row: Vec<_> = row.split(" | ").collect();
        let (name, value) = row[1].split_once('=').unwrap();
        let mut variables = with(&certificates[2]);
        variables.retain(|(held, _)| *held != name);
        variables.push((name, value.replace("NOBODY", &nobody)));
        rows.push((variables, [row[0], row[2], row[3], row[4]]));
    }
    for (variables, [what, code, step, whose]) in rows {
        let (found, reached, by_us, all) = only_failure(&variables);
        let expected = (code.into(), step.into(), (whose == "ours").into());
        assert_eq!((found, reached, by_us), expected, "{what}: {all:#}");
        cluster[0].wait_for_refusals(code, u64::from(whose == "theirs"));
    }
    for broker in &cluster {
        assert_eq!(broker.states().unwrap(), alive(0..2), "no view has changed");
    }
}

/// The node has TLS, and the cluster uses plaintext.
#[test]
fn a_tls_node_finds_a_plaintext_cluster_before_it_joins() {
    let site = Site::new(3);
    let _cluster = pair(&site, &[Security::Plain, Security::Plain]);
    let variables = site.variables(2, &site.certificates()[2], &[0]);
    let (code, step, _, all) = only_failure(&variables);
    let expected = ("SecurityMismatch".into(), "secure".into());
    assert_eq!((code, step), expected, "{all:#}");
}

/// An error that would prevent the start of the node has the same text and exit code as at the
/// start.
#[test]
fn files_that_cannot_be_used_are_found_as_at_the_start() {
    let site = Site::new(1);
    let expired = DevCertificates::new(Timestamp::from_secs(1_600_000_000))
        .unwrap()
        .write_node(site.directory(), "expired")
        .unwrap();
    let variables = site.variables(0, &files(expired), &[0]);
    let found = doctor(&variables);
    let started = phalanx(&variables).arg("broker").output().unwrap();
    let error = |output: &Output| {
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        let line = log.lines().find(|line| line.starts_with("error: "));
        (output.status.code(), line.map(str::to_owned))
    };
    assert_eq!(error(&found), error(&started));
    assert_eq!(found.status.code(), Some(3));
}

/// An operator can run the command on the host of a node that runs but cannot join, with that
/// node's configuration.
#[test]
fn a_node_that_runs_already_is_examined_beside_it() {
    let site = Site::new(4);
    for security in [site.certificates(), vec![Security::Plain; 4]] {
        let cluster = pair(&site, &security);
        let (found, is_good) = findings(&site.variables(1, &security[1], &[0, 1]));
        assert!(is_good, "it is a member: {found:#?}");

        // No process answers at the address that this node advertises.
        let mut variables = site.variables(2, &security[2], &[0, 2]);
        let port = "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT";
        variables.push((port, site.port(3).to_string()));
        let outside = site.start_as(2, &variables);
        wait_until("it is refused", PATIENCE, || {
            let refusals = outside.get("/refusals")?;
            let is_refused = refusals[0]["code"] == "DialBackFailed";
            is_refused.then_some(()).ok_or_else(|| refusals.to_string())
        });
        let (found, is_good) = findings(&variables);
        assert!(!is_good);
        let codes: Vec<_> = found
            .iter()
            .map(|one| (&one["code"], &one["cause"]))
            .collect();
        let refused = (&"DialBackFailed".into(), &"Unreachable".into());
        assert_eq!(codes, [refused, (&Value::Null, &Value::Null)], "{found:#?}");
        for broker in &cluster {
            assert_eq!(broker.states().unwrap(), alive(0..2), "no view has changed");
        }

        // If another program has the port, the command reports the same error as the start of the
        // node.
        let mut variables = site.variables(2, &security[2], &[0]);
        let port = "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT";
        variables.push((port, site.port(0).to_string()));
        let output = doctor(&variables);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{errors}");
        assert!(errors.contains("another process"), "{errors}");
    }
}

/// Both findings are warnings, because such clusters work.
#[test]
fn keys_that_are_shared_or_lie_in_the_wrong_place_are_pointed_out() {
    let site = Site::new(2);
    let mut security = site.certificates();
    security[1] = security[0].clone();
    let cluster = pair(&site, &security);
    let admin = format!("http://127.0.0.1:{}", site.admin_port(0));
    let output = phalanx(&[])
        .args(["doctor", "--admin", &admin])
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("members 0 and 1 have the same key"), "{said}");
    drop(cluster);

    let made = phalanx(&[])
        .args(["certs", "ca", "authority"])
        .current_dir(site.directory())
        .output()
        .unwrap();
    assert!(made.status.success());
    let Security::Tls(files) = &security[0] else {
        unreachable!("certificates are for TLS");
    };
    let variables = site.variables(0, &security[0], &[0]);
    let said = || String::from_utf8(doctor(&variables).stderr).unwrap();
    assert_eq!(said(), "");
    for name in ["ca.pem", "ca.key"] {
        let beside = files.key.with_file_name(name);
        std::fs::copy(site.directory().join("authority").join(name), beside).unwrap();
    }
    let said = said();
    assert!(said.contains("has the private key of the CA"), "{said}");
}

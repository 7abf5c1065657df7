//! Tests running `phalanx doctor` before a node joins.
//!
//! It must find the same problems as a real join and report the same codes, without changing
//! anything in the cluster.

use std::process::Output;

use phalanx_common::Timestamp;
use phalanx_trust::{DevCertificates, DevNodeFiles};
use serde_json::Value;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, phalanx, wait_for_view,
};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

fn doctor(variables: &[(&str, String)]) -> Output {
    let mut command = phalanx(variables);
    command
        .args(["doctor", "--format", "json"])
        .output()
        .unwrap()
}

/// Runs `doctor` and returns its findings and whether it succeeded.
fn findings(variables: &[(&str, String)]) -> (Vec<Value>, bool) {
    let output = doctor(variables);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    let status = output.status.code();
    assert!(matches!(status, Some(0 | 1)), "{status:?}: {errors}");
    let findings = serde_json::from_slice(&output.stdout).unwrap();
    (findings, status == Some(0))
}

/// Expects a single, failed finding. Returns its code, its step, whether this node raised it, and
/// the finding itself.
fn only_failure(variables: &[(&str, String)]) -> (Value, Value, Value, Value) {
    let (found, is_good) = findings(variables);
    assert!(!is_good);
    let [one] = &found[..] else {
        panic!("unexpected findings: {found:#?}");
    };
    assert_eq!(one["ok"], false);
    assert!(
        one["remedy"]
            .as_str()
            .is_some_and(|remedy| !remedy.is_empty())
    );
    let part = |name: &str| one[name].clone();
    (part("code"), part("step"), part("by_us"), one.clone())
}

fn pair(fixture: &BrokerFixture, security: &[BrokerSecurity]) -> [BrokerProcess; 2] {
    // Brokers that join through each other may each create a cluster origin, and won't agree on a
    // single origin until the next sync. Using a single contact point keeps the reported origin
    // stable from the start.
    let cluster = [0, 1].map(|id| fixture.start_with(id, &security[id], &[0]));
    wait_for_view(&[&cluster[0], &cluster[1]], &alive(0..2));
    cluster
}

fn files(node: DevNodeFiles) -> BrokerSecurity {
    BrokerSecurity::Tls(NodeCertFiles {
        chain: node.certificate_chain,
        key: node.private_key,
        trusted: None,
    })
}

/// The findings also report how the connection would be secured.
#[test]
fn doctor_dry_run_leaves_cluster_unchanged() {
    let fixture = BrokerFixture::new(3);
    for security in [fixture.certificates(), vec![BrokerSecurity::Plain; 3]] {
        let cluster = pair(&fixture, &security);
        let variables = fixture.variables(2, &security[2], &[0, 1, 2]);
        let (found, is_good) = findings(&variables);
        assert!(is_good, "the dry run should pass: {found:#?}");
        let targets: Vec<_> = found
            .iter()
            .map(|one| one["to"].as_str().unwrap())
            .collect();
        let itself = format!("127.0.0.1:{}", fixture.port(2));
        assert_eq!(targets, ["0", "1", &itself]);
        let is_tls = matches!(security[2], BrokerSecurity::Tls(_));
        for one in &found[..2] {
            let tls = one["tls"].as_str().unwrap_or_default();
            assert_eq!(tls.starts_with("TLS 1.3 "), is_tls, "{one}");
            assert_eq!((&one["code"], &one["from"]), (&Value::Null, &"2".into()));
        }
        for broker in &cluster {
            assert_eq!(
                broker.states().unwrap(),
                alive(0..2),
                "the views should not change"
            );
            assert_eq!(broker.get("/untrusted").unwrap(), Value::Array(Vec::new()));
        }
        let again = findings(&variables);
        assert_eq!(again, (found, true), "a second run should find the same");
        let third = fixture.start(2, &security[2]);
        wait_for_view(&[&cluster[0], &cluster[1], &third], &alive(0..3));
    }
}

#[derive(Clone, Copy)]
struct ExpectedDryRun {
    cause: &'static str,
    code: &'static str,
    /// The join step that fails.
    step: &'static str,
    /// True if the joining node refuses the cluster, and false if the cluster refuses the node.
    by_us: bool,
}

/// Each row gives a variable, its value and the refusal that it causes.
const CASES: &[(&str, &str, ExpectedDryRun)] = &[
    (
        "ZEEBE_BROKER_CLUSTER_NODEID",
        "0",
        ExpectedDryRun {
            cause: "the id of the contact point",
            code: "MemberIdInUse",
            step: "authenticate",
            by_us: false,
        },
    ),
    (
        "ZEEBE_BROKER_CLUSTER_NODEID",
        "1",
        ExpectedDryRun {
            cause: "the id of another member",
            code: "MemberIdInUse",
            step: "validate",
            by_us: false,
        },
    ),
    (
        "ZEEBE_BROKER_CLUSTER_CLUSTERNAME",
        "other",
        ExpectedDryRun {
            cause: "another cluster",
            code: "ClusterNameMismatch",
            step: "authenticate",
            by_us: false,
        },
    ),
    (
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
        "127.0.0.1:UNUSED_PORT",
        ExpectedDryRun {
            cause: "a closed port",
            code: "Unreachable",
            step: "connect",
            by_us: true,
        },
    ),
    (
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
        "nowhere.invalid:1",
        ExpectedDryRun {
            cause: "an unknown host name",
            code: "Unreachable",
            step: "resolve",
            by_us: true,
        },
    ),
    (
        "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT",
        "UNUSED_PORT",
        ExpectedDryRun {
            cause: "a wrong advertised port",
            code: "DialBackFailed",
            step: "dial back",
            by_us: false,
        },
    ),
];

#[test]
fn doctor_predicts_join_refusals() {
    let fixture = BrokerFixture::new(4);
    let certificates = fixture.certificates();
    let cluster = pair(&fixture, &certificates);
    let untrusted = DevCertificates::new(now())
        .unwrap()
        .write_node(fixture.directory(), "untrusted")
        .unwrap();
    let with = |security: &BrokerSecurity| fixture.variables(2, security, &[0]);
    let mut rows = vec![
        (
            with(&BrokerSecurity::Plain),
            ExpectedDryRun {
                cause: "plaintext",
                code: "SecurityMismatch",
                step: "authenticate",
                by_us: false,
            },
        ),
        (
            with(&files(untrusted)),
            ExpectedDryRun {
                cause: "another CA",
                code: "BadSignature",
                step: "secure",
                by_us: true,
            },
        ),
    ];
    let unused_port = fixture.port(3).to_string();
    for &(name, value, refusal) in CASES {
        let mut variables = with(&certificates[2]);
        variables.retain(|(existing, _)| *existing != name);
        variables.push((name, value.replace("UNUSED_PORT", &unused_port)));
        rows.push((variables, refusal));
    }
    for (variables, refusal) in rows {
        let (code, step, by_us, all) = only_failure(&variables);
        let expected = (
            refusal.code.into(),
            refusal.step.into(),
            refusal.by_us.into(),
        );
        assert_eq!((code, step, by_us), expected, "{}: {all:#}", refusal.cause);
        cluster[0].wait_for_refusals(refusal.code, u64::from(!refusal.by_us));
    }
    for broker in &cluster {
        assert_eq!(
            broker.states().unwrap(),
            alive(0..2),
            "the views should not change"
        );
    }
}

#[test]
fn doctor_detects_plaintext_cluster_from_tls_node() {
    let fixture = BrokerFixture::new(3);
    let _cluster = pair(&fixture, &[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    let variables = fixture.variables(2, &fixture.certificates()[2], &[0]);
    let (code, step, _, all) = only_failure(&variables);
    let expected = ("SecurityMismatch".into(), "secure".into());
    assert_eq!((code, step), expected, "{all:#}");

    // The report states the cause once, followed by the remedy.
    let output = phalanx(&variables).arg("doctor").output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    let explanation = "\n    TLS is enabled on this node but disabled on the peer\n    help: set \
        security";
    assert!(
        report.contains(explanation),
        "expected {explanation:?} in: {report}"
    );
    assert_eq!(
        report.matches("disabled on the peer").count(),
        1,
        "{report}"
    );
}

/// An error that would stop the node from starting is reported with the same message and exit code.
#[test]
fn doctor_reports_same_certificate_error_as_startup() {
    let fixture = BrokerFixture::new(1);
    let expired = DevCertificates::new(Timestamp::from_secs(1_600_000_000))
        .unwrap()
        .write_node(fixture.directory(), "expired")
        .unwrap();
    let variables = fixture.variables(0, &files(expired), &[0]);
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

/// Operators should be able to run the command next to a node that is up but can't join, using that
/// node's configuration.
#[test]
fn doctor_works_while_node_is_running() {
    let fixture = BrokerFixture::new(4);
    for security in [fixture.certificates(), vec![BrokerSecurity::Plain; 4]] {
        let cluster = pair(&fixture, &security);
        let (found, is_good) = findings(&fixture.variables(1, &security[1], &[0, 1]));
        assert!(is_good, "a running member should pass: {found:#?}");
        for code in ["DialBackFailed", "MemberIdInUse", "NotPending"] {
            assert_eq!(
                cluster.each_ref().map(|it| it.refusals(code)),
                [0; 2],
                "{code}"
            );
        }

        // Advertise an address that nothing is listening on.
        let mut variables = fixture.variables(2, &security[2], &[0, 2]);
        let port = "ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT";
        variables.push((port, fixture.port(3).to_string()));
        let outside = fixture.start_with_env(2, &variables);
        wait_until("the node is refused", TIMEOUT, || {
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
            assert_eq!(
                broker.states().unwrap(),
                alive(0..2),
                "the views should not change"
            );
        }

        // If another program is using the port, report the same error as startup would.
        let mut variables = fixture.variables(2, &security[2], &[0]);
        let port = "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT";
        variables.push((port, fixture.port(0).to_string()));
        let output = doctor(&variables);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{errors}");
        assert!(errors.contains("another process"), "{errors}");
    }
}

/// This is only a note, since sharing a key works fine.
#[test]
fn doctor_notes_shared_keys() {
    let fixture = BrokerFixture::new(2);
    let mut security = fixture.certificates();
    security[1] = security[0].clone();
    let _cluster = pair(&fixture, &security);
    let admin = fixture.admin_url(0);
    let output = phalanx(&[])
        .args(["doctor", "--admin", &admin])
        .output()
        .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("members 0 and 1 share a key"), "{stderr}");
}

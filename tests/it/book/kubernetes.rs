//! Checks the part of the Kubernetes guide that doesn't need a cluster.

use phalanx_test_support::{isolated_command, read_between, read_file};
use serde_json::{Value, json};

use crate::cli::fixture::run;

fn spec(file: &str, kind: &str) -> Value {
    let yaml = read_file(format!("docs/deploy/kubernetes/{file}"));
    let objects: Vec<Value> = serde_saphyr::from_multiple(&yaml).unwrap();
    objects.iter().find(|it| it["kind"] == kind).unwrap()["spec"].clone()
}

#[test]
fn workers_join_the_voters_cluster() {
    let [voter, worker] = [
        ("phalanx.yaml", "StatefulSet"),
        ("workers.yaml", "Deployment"),
    ]
    .map(|(file, kind)| spec(file, kind)["template"]["spec"]["containers"][0].clone());
    let variable = |container: &Value, name: String| {
        let mut variables = container["env"].as_array().unwrap().iter();
        variables.find(|it| it["name"] == name).unwrap()["value"].clone()
    };
    for name in ["CLUSTERNAME", "VOTERS", "INITIALCONTACTPOINTS"] {
        assert_eq!(
            variable(&worker, format!("ZEEBE_GATEWAY_CLUSTER_{name}")),
            variable(&voter, format!("ZEEBE_BROKER_CLUSTER_{name}")),
        );
    }
    assert_eq!(worker["image"], voter["image"]);
    assert_eq!(worker["readinessProbe"]["httpGet"]["path"], "/ready");
}

#[test]
fn spread_constraint_selects_exactly_the_voters() {
    let manifest = "docs/deploy/kubernetes/phalanx.yaml";
    let voters = read_between(manifest, "CLUSTER_VOTERS, value: \"", "\"");
    let selected = read_between(manifest, "pod-index, operator: In, values: [", "]");
    assert_eq!(selected.replace(['"', ' '], ""), voters);
}

/// Declaring any rule turns off the scheduler's default spreading over zones. The rule that restores
/// it must be soft, or voters would stay pending on machines without a zone label.
#[test]
fn voters_prefer_separate_zones() {
    let manifest = "docs/deploy/kubernetes/phalanx.yaml";
    let rule = read_between(manifest, "topology.kubernetes.io/zone", "securityContext");
    assert!(rule.contains("whenUnsatisfiable: ScheduleAnyway"), "{rule}");
    assert!(rule.contains("labelSelector: *voters"), "{rule}");
}

/// A policy with the wrong labels protects nothing, and one with the wrong ports cuts brokers off.
#[test]
fn network_policy_matches_pod_labels_and_ports() {
    let pod = &spec("phalanx.yaml", "StatefulSet")["template"];
    let policy = spec("network-policy.yaml", "NetworkPolicy");
    let [members, prometheus] = &policy["ingress"].as_array().unwrap()[..] else {
        panic!("the policy should have one rule for members and one for Prometheus");
    };

    assert_eq!(policy["policyTypes"], json!(["Ingress"]));
    assert!(prometheus["from"][0]["namespaceSelector"].is_object());

    let brokers = json!({"matchLabels": pod["metadata"]["labels"]});
    assert_eq!(policy["podSelector"], brokers);
    let workers = &spec("workers.yaml", "Deployment")["selector"];
    let peers = json!([{"podSelector": brokers}, {"podSelector": workers}]);
    assert_eq!(members["from"], peers);

    let (mut cluster_ports, mut metrics_ports) = (Vec::new(), Vec::new());
    for port in pod["spec"]["containers"][0]["ports"].as_array().unwrap() {
        let allowed = json!({"port": port["containerPort"], "protocol": port["protocol"]});
        if port["name"] == "metrics" {
            metrics_ports.push(allowed);
        } else {
            cluster_ports.push(allowed);
        }
    }
    assert_eq!(members["ports"], json!(cluster_ports));
    assert_eq!(prometheus["ports"], json!(metrics_ports));
}

#[test]
fn identity_rule_accepts_pod_dns_name() {
    let rule = read_between(
        "docs/howto/kubernetes.md",
        "PEERIDENTITY_DNS\n  value: ",
        "\n",
    );
    let script = r#"
        "$0" certs ca ca
        "$0" certs node . --ca ca/ca.pem --id 0,1 \
            --host 'phalanx-{memberId}.phalanx.default.svc.cluster.local'
        sed "s/peerIdentity.*/peerIdentity.dns: [$1]/" node0.yaml > pod.yaml
        "$0" certs inspect node1.pem --config pod.yaml --id 1"#;
    let directory = tempfile::tempdir().unwrap();
    let mut shell = isolated_command("sh");
    shell.args(["-ec", script, env!("CARGO_BIN_EXE_phalanx"), &rule]);
    let (code, output, errors) = run(shell.current_dir(&directory));
    assert_eq!(code, Some(0), "{rule} should match: {output}{errors}");
}

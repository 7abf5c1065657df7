//! Configurations in the form of Camunda's charts and compose files, for Phalanx's own brokers.

use std::path::{Path, PathBuf};
use std::process::Command;

use phalanx_test_support::repository;
use serde_json::Value;

use crate::cli::commands::config::PLAINTEXT;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, phalanx, wait_for_view,
};
use crate::support::{ChildProcess, wait_until};

const TLS: &str = "CAMUNDA_SECURITY_TRANSPORTLAYERSECURITY_CLUSTER";

/// The variables that a pod has in addition to the chart's file.
const POD: [(&str, &str); 8] = [
    ("K8S_NAME", "orders-zeebe-1"),
    ("K8S_SERVICE_NAME", "orders-zeebe"),
    ("VALUES_ORCHESTRATION_NODE_ID", "1"),
    ("ZEEBE_LOG_LEVEL", "info"),
    ("JAVA_TOOL_OPTIONS", "-Xmx1g"),
    ("CAMUNDA_LICENSE_KEY", "none"),
    ("ORDERS_ZEEBE_GATEWAY_SERVICE_HOST", "10.96.0.1"),
    ("ZEEBE_GATEWAY_PORT_26500_TCP", "tcp://10.96.0.1:26500"),
];

/// The token that opens the management port to other machines, as probes and scrapers need.
const TOKEN: (&str, &str) = ("MANAGEMENT_SERVER_TOKEN", "a token of 23 characters");

/// The variables of a broker in the charts 8.3 to 8.7.
const OLD_POD: [(&str, &str); 12] = [
    ("ZEEBE_BROKER_CLUSTER_NODEID", "1"),
    (
        "ZEEBE_BROKER_NETWORK_ADVERTISEDHOST",
        "orders-zeebe-1.orders-zeebe",
    ),
    (
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
        "orders-zeebe-0.orders-zeebe:26502, orders-zeebe-1.orders-zeebe:26502, \
         orders-zeebe-2.orders-zeebe:26502,",
    ),
    ("ZEEBE_BROKER_CLUSTER_CLUSTERNAME", "orders-zeebe"),
    ("ZEEBE_BROKER_CLUSTER_PARTITIONSCOUNT", "3"),
    ("ZEEBE_BROKER_CLUSTER_CLUSTERSIZE", "3"),
    ("ZEEBE_BROKER_THREADS_CPUTHREADCOUNT", "3"),
    ("ZEEBE_BROKER_GATEWAY_ENABLE", "false"),
    (
        "ZEEBE_BROKER_EXPORTERS_ELASTICSEARCH_ARGS_RETENTION_ENABLED",
        "true",
    ),
    ("ZEEBE_BROKER_DATA_DISKUSAGECOMMANDWATERMARK", "0.998"),
    ("ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT", "26502"),
    ("ZEEBE_BROKER_NETWORK_MONITORINGAPI_PORT", "9600"),
];

fn file(name: &str) -> PathBuf {
    let tests = repository().join("tests");
    tests.join("camunda").join(name)
}

/// Returns the value of a key, and the warnings of the command.
fn show(
    section: &str,
    config: Option<&str>,
    variables: &[(&str, &str)],
) -> (impl Fn(&str) -> Value, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
    command
        .args(["config", "show", "--format", "json", "--section", section])
        .env_clear()
        .envs(variables.iter().copied());
    if let Some(config) = config {
        command.arg("--config").arg(file(config));
    }
    let output = command.output().unwrap();
    let warnings = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{config:?}: {warnings}");
    let entries: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let value = move |key: &str| {
        let entry = entries.iter().find(|entry| entry["key"] == key);
        entry.map_or(Value::Null, |entry| entry["value"].clone())
    };
    (value, warnings)
}

#[test]
fn camunda_configs_load_without_false_warnings() {
    let with_token = [&POD[..], &[TOKEN]].concat();
    let old = [&POD[..], &OLD_POD].concat();
    for (config, variables, id, contacts) in [
        (None, &old, 1, 3),
        (Some("chart-8.6-broker.yaml"), &old, 1, 3),
        (Some("chart-8.8.yaml"), &with_token, 1, 3),
        (Some("chart-8.10.yaml"), &with_token, 1, 3),
        (Some("broker-template.yaml"), &POD.to_vec(), 0, 0),
        (Some("compose-8.6.yaml"), &POD.to_vec(), 0, 0),
    ] {
        let (value, warnings) = show("broker", config, variables);
        assert_eq!(value("zeebe.broker.cluster.nodeId"), id, "{config:?}");
        for index in 0..contacts {
            assert_eq!(
                value(&format!(
                    "zeebe.broker.cluster.initialContactPoints[{index}]"
                )),
                format!("orders-zeebe-{index}.orders-zeebe:26502"),
                "{config:?}"
            );
        }
        if contacts > 0 {
            let host = value("zeebe.broker.network.advertisedHost");
            assert_eq!(host, "orders-zeebe-1.orders-zeebe", "{config:?}");
            let name = value("zeebe.broker.cluster.clusterName");
            assert_eq!(name, "orders-zeebe", "{config:?}");
        }
        assert_only_ignored_settings(config, &warnings);
    }
    for config in ["chart-8.6-gateway.yaml", "gateway-template.yaml"] {
        let (_, warnings) = show("gateway", Some(config), &POD);
        assert_only_ignored_settings(Some(config), &warnings);
    }
}

/// Checks that all warnings are about settings of Zeebe that have no meaning for Phalanx, or
/// about the TLS switch, which most of these files do not set.
fn assert_only_ignored_settings(config: Option<&str>, warnings: &str) {
    for warning in warnings.lines() {
        assert!(
            warning.ends_with("Phalanx ignores it") || warning.contains(PLAINTEXT),
            "{config:?}: {warning}"
        );
    }
}

/// The test uses one file from each generation of Camunda's charts. Three brokers on one machine
/// need different ports, and know each other by address.
#[test]
fn camunda_configs_form_tls_cluster() {
    let fixture = BrokerFixture::new(3);
    let start = |(id, security): (usize, BrokerSecurity)| {
        let (chain, key) = paths(&security);
        let dotted = ["enabled", "certificateChainPath", "privateKeyPath"];
        let dotted = dotted.map(|name| format!("zeebe.broker.network.security.{name}"));
        // The newer charts have the node id and the address in the file, and need these variables.
        let (file, [enabled, chain_path, key_path], own) = match id {
            0 => (
                "chart-8.6-broker.yaml",
                dotted,
                [
                    ("ZEEBE_BROKER_CLUSTER_NODEID", "0"),
                    ("ZEEBE_BROKER_NETWORK_ADVERTISEDHOST", "127.0.0.1"),
                    ("K8S_NAME", "orders-zeebe-0"),
                ],
            ),
            _ => (
                ["chart-8.8.yaml", "chart-8.10.yaml"][id - 1],
                tls_names(),
                [
                    ("VALUES_ORCHESTRATION_NODE_ID", ["1", "2"][id - 1]),
                    ("K8S_NAME", "127.0"),
                    ("K8S_SERVICE_NAME", "0.1"),
                ],
            ),
        };
        let mut variables = vec![
            (enabled.as_str(), "true".to_owned()),
            (&chain_path, chain),
            (&key_path, key),
            (
                "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
                contacts(&fixture, 3),
            ),
            (
                "ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT",
                fixture.port(id).to_string(),
            ),
            ("MANAGEMENT_SERVER_ADDRESS", "127.0.0.1".to_owned()),
            ("MANAGEMENT_SERVER_PORT", fixture.admin_port(id).to_string()),
        ];
        variables.extend(own.map(|(name, value)| (name, value.to_owned())));
        let file = self::file(file);
        fixture.start_with_args(id, &variables, &["--config", file.to_str().unwrap()])
    };
    expect_tls_cluster(&fixture, start);
}

/// Replicas of a deployment have the same environment, and in this test even the same host.
#[test]
fn gateways_with_identical_config_all_join() {
    let fixture = BrokerFixture::new(1);
    let broker = fixture.start(0, &BrokerSecurity::Plain);
    let variables = [
        ("ZEEBE_GATEWAY_CLUSTER_HOST", "127.0.0.1".to_owned()),
        ("ZEEBE_GATEWAY_CLUSTER_PORT", "0".to_owned()),
        (
            "ZEEBE_GATEWAY_CLUSTER_INITIALCONTACTPOINTS",
            contacts(&fixture, 1),
        ),
        ("MANAGEMENT_SERVER_PORT", "-1".to_owned()),
    ];
    let gateways: Vec<ChildProcess> = (0..3)
        .map(|replica| {
            let mut command = phalanx(&variables);
            let name = format!("gateway{replica}");
            ChildProcess::spawn(&name, command.arg("gateway"), fixture.directory())
        })
        .collect();
    wait_until("the broker sees three gateways", TIMEOUT, || {
        let states = broker.states()?;
        let is_gateway = |(id, state): &(&String, &String)| {
            id.starts_with("gateway-") && state.as_str() == "alive"
        };
        match states.iter().filter(is_gateway).count() {
            3 => Ok(()),
            _ => Err(format!("{states:?}")),
        }
    });
    drop(gateways);
}

fn tls_names() -> [String; 3] {
    [
        "ENABLED",
        "CERTIFICATECHAINPATH",
        "CERTIFICATEPRIVATEKEYPATH",
    ]
    .map(|name| format!("{TLS}_{name}"))
}

fn paths(security: &BrokerSecurity) -> (String, String) {
    let BrokerSecurity::Tls(files) = security else {
        panic!("the fixture makes certificates");
    };
    let text = |path: &Path| path.display().to_string();
    (text(&files.chain), text(&files.key))
}

/// Returns the contact points for the first `size` brokers of a fixture.
fn contacts(fixture: &BrokerFixture, size: usize) -> String {
    let contact = |id| format!("127.0.0.1:{}", fixture.port(id));
    (0..size).map(contact).collect::<Vec<_>>().join(",")
}

/// Starts a broker for each certificate of the fixture, and waits until they are one cluster.
fn expect_tls_cluster(
    fixture: &BrokerFixture,
    start: impl FnMut((usize, BrokerSecurity)) -> BrokerProcess,
) {
    let brokers: Vec<BrokerProcess> = fixture
        .certificates()
        .into_iter()
        .enumerate()
        .map(start)
        .collect();
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    for broker in &brokers {
        broker
            .process
            .wait_for_stderr("TLS 1.3 on every connection");
    }
}

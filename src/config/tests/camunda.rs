//! Checks that Camunda's current names work like Zeebe's.

use std::fmt::Write;

use super::{SECTIONS, load_values, load_yaml, other_value};
use crate::schema::camunda::{ALIASES, PREFIX};
use crate::schema::{self, SettingKey, SettingSpec, table};
use phalanx_gossip::member::Role;
use phalanx_node::NodeConfig;
use phalanx_test_support::assert_doc_table;

/// Settings in the shape that a Helm chart renders, with placeholders for Spring to fill in.
const CHART: &str = r#"
camunda:
  cluster:
    node-id: "${NODE_ID:}"
    name: shop
    size: "3"
    replication-factor: "3"
    initial-contact-points: [shop-0.shop:26502, shop-1.shop:26502]
    network:
      advertised-host: "${POD}.shop"
      host: 0.0.0.0
      command-api: {port: 26501}
      internal-api: {port: 26512}
  security:
    authorizations: {enabled: true}
"#;

fn key_for(role: Role, rows: &[&SettingSpec]) -> Option<&'static SettingKey> {
    (rows.iter()).find_map(|row| schema::keys_of(role).find(|key| key.is(row)))
}

#[test]
fn chart_settings_describe_one_cluster() {
    let error = load_values(Role::Broker, CHART, &[]).unwrap_err();
    assert_eq!(error.matches("placeholder").count(), 2, "{error}");
    for id in ["CAMUNDA_CLUSTER_NODEID", "ZEEBE_BROKER_CLUSTER_NODEID"] {
        let host = ("CAMUNDA_CLUSTER_NETWORK_ADVERTISED_HOST", "shop-1.shop");
        let loaded = load_yaml(Role::Broker, CHART, &[(id, "1"), host]);
        let node = loaded.unwrap().node;
        assert_eq!(node.member_id.unwrap().as_str(), "1");
        assert_eq!((&*node.cluster_name, node.bind_port), ("shop", 26_512));
        assert_eq!((node.contact_points.len(), node.voters.len()), (2, 3));
        assert_eq!(node.advertised_host.as_deref(), Some("shop-1.shop"));
    }
}

#[test]
fn gateway_chart_loads() {
    let yaml = "
zeebe.gateway:
  enable: true
  security.authentication.mode: identity
  monitoring: {host: 0.0.0.0, port: '9600'}
  cluster: {clusterName: shop, port: '26512'}
  network: {host: 0.0.0.0, port: '26500'}
  multitenancy.enabled: true
";
    let variables = [
        ("ZEEBE_STANDALONE_GATEWAY", "true"),
        ("ZEEBE_GATEWAY_CLUSTER_HOST", "10.0.0.5"),
    ];
    let node = load_yaml(Role::Gateway, yaml, &variables).unwrap().node;
    assert_eq!((&*node.cluster_name, node.bind_port), ("shop", 26_512));
    assert_eq!(node.bind_host, "10.0.0.5");
}

/// Loads two settings from each combination of the file and the environment.
fn load_in_any_source(role: Role, settings: [(&str, &str); 2]) -> [NodeConfig; 4] {
    [[true, true], [true, false], [false, true], [false, false]].map(|in_file| {
        let (mut yaml, mut variables) = (String::new(), Vec::new());
        for ((name, value), is_in_file) in settings.into_iter().zip(in_file) {
            if is_in_file {
                writeln!(yaml, "{name}: '{value}'").unwrap();
            } else {
                variables.push((name, value));
            }
        }
        load_yaml(role, &yaml, &variables).unwrap().node
    })
}

#[test]
fn internal_api_hosts_override_the_general_ones() {
    for role in SECTIONS {
        for (name, row) in [
            ("host", &*table::HOST),
            ("advertised-host", &*table::ADVERTISED_HOST),
        ] {
            let specific = format!("{PREFIX}network.internal-api.{name}");
            for general in [&format!("{PREFIX}network.{name}"), &row.key(role).path] {
                for (value, expected) in [("10.0.0.5", "10.0.0.5"), ("", "10.0.0.9")] {
                    let settings = [(&**general, "10.0.0.9"), (&*specific, value)];
                    for node in load_in_any_source(role, settings) {
                        let bound = if name == "host" { expected } else { "0.0.0.0" };
                        assert_eq!(node.bind_host, bound, "{role}: {settings:?}");
                        assert_eq!(node.advertised_host.unwrap(), expected, "{settings:?}");
                    }
                }
            }
        }
    }
}

#[test]
fn general_host_cannot_stand_in_for_a_placeholder() {
    const SPECIFIC: &str = "CAMUNDA_CLUSTER_NETWORK_INTERNALAPI_HOST";
    let yaml = "camunda.cluster.network.internal-api.host: ${POD_IP}";
    let general = ("CAMUNDA_CLUSTER_NETWORK_HOST", "0.0.0.0");
    let error = load_values(Role::Gateway, yaml, &[general]).unwrap_err();
    assert!(error.contains(SPECIFIC), "{error}");
    let loaded = load_yaml(Role::Gateway, yaml, &[general, (SPECIFIC, "10.0.0.5")]);
    assert_eq!(loaded.unwrap().node.bind_host, "10.0.0.5");
}

#[test]
fn each_alias_equals_its_setting() {
    for role in SECTIONS {
        for (name, rows) in ALIASES {
            let Some(key) = key_for(role, rows) else {
                continue;
            };
            let (alias, value) = (format!("{PREFIX}{name}"), other_value(key));
            let load = |yaml: &str, variables: &[(&str, &str)]| {
                load_values(role, yaml, variables).map(|(set, _)| set).ok()
            };
            let expected = load("", &[(&key.variable, &value)]);
            assert_eq!(load(&format!("{alias}: {value}"), &[]), expected, "{alias}");
            let variable = schema::variable(&alias);
            assert_eq!(load("", &[(&variable, &value)]), expected, "{variable}");
        }
    }
}

#[test]
fn spellings_in_one_source_must_agree() {
    for (zeebe, value, camunda, other, agrees) in [
        ("nodeId", "1", "node-id", "01", true),
        ("nodeId", "0", "node-id", "1", false),
        ("nodeId", "1", "node-id", "${ID}", true),
        ("nodeId", "", "node-id", "1", true),
        (
            "initialContactPoints",
            "a:1,b:1",
            "initial-contact-points",
            "b:1,a:1",
            true,
        ),
        (
            "initialContactPoints",
            "a:1",
            "initial-contact-points[0]",
            "a:1",
            true,
        ),
        (
            "initialContactPoints[0]",
            "a:1",
            "initial-contact-points[0]",
            "b:1",
            false,
        ),
        (
            "initialContactPoints",
            "[]",
            "initial-contact-points",
            "a:1",
            false,
        ),
    ] {
        let zeebe = format!("zeebe.broker.cluster.{zeebe}");
        let camunda = format!("{PREFIX}{camunda}");
        let yaml = format!("{camunda}: {other}\n{zeebe}: {value}");
        for result in [
            load_values(Role::Broker, &yaml, &[]),
            load_values(Role::Broker, "", &[(&zeebe, value), (&camunda, other)]),
        ] {
            match result {
                Ok((set, warnings)) => {
                    assert!(agrees && !set.is_empty(), "{yaml}");
                    assert_eq!(warnings, "", "{yaml}");
                }
                Err(error) => assert!(!agrees && error.contains("disagrees"), "{error}"),
            }
        }
    }
}

#[test]
fn similar_camunda_names_are_not_read() {
    let variables = [
        ("CAMUNDA_CLUSTER_ID", "a"),
        ("CAMUNDA_CLUSTER_METADATA_SYNCDELAY", "10s"),
        ("CAMUNDA_CLUSTER_NETWORK_COMMANDAPI_PORT", "26501"),
        ("CAMUNDA_CLUSTER_NODEID", "1"),
    ];
    let (set, _) = load_values(Role::Gateway, "", &variables).unwrap();
    assert_eq!(set, [""; 0]);
}

#[test]
fn docs_list_every_alias() {
    let mut text = format!(
        "\n| under `{}` | under `zeebe.broker` | under `zeebe.gateway` |\n|---|---|---|\n",
        PREFIX.trim_end_matches('.')
    );
    for (name, rows) in ALIASES {
        let [broker, gateway] = SECTIONS.map(|role| {
            let path = key_for(role, rows).and_then(|key| key.path.splitn(3, '.').last());
            path.map_or_else(String::new, |path| format!("`{path}`"))
        });
        writeln!(text, "| `{name}` | {broker} | {gateway} |").unwrap();
    }
    assert_doc_table("docs/reference/configuration.md", "aliases", &(text + "\n"));
}

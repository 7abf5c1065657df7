//! Checks that Camunda's current names work like Zeebe's.

use std::fmt::Write;

use super::{SECTIONS, load_values, load_yaml, other_value};
use crate::schema::camunda::{ALIASES, PREFIX};
use crate::schema::{self, SettingKey, SettingSpec};
use phalanx_gossip::member::Role;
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

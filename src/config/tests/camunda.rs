//! Camunda's own names, placeholders, and other features of Spring.

use std::fs;
use std::path::Path;

use super::specific_warnings;
use crate::source::yaml;
use crate::value::parse;
use crate::*;
use phalanx_gossip::member::Role;

/// Returns the values of a node with these settings as `path=value`, and the warnings.
pub(super) fn load_values(
    section: Role,
    yaml: &str,
    variables: &[(&str, &str)],
) -> Result<(Vec<String>, String), String> {
    let root = yaml::parse(yaml).unwrap();
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let variables = variables.iter().map(owned);
    let loaded = load_mappings(section, Path::new("c.yaml"), &[&root], variables)
        .map_err(|error| error.to_string())?;
    let is_set = |entry: &SettingEntry| !entry.source.is_default();
    let shown = |entry: SettingEntry| match entry.value {
        DisplayValue::Value(value) => format!("{}={value}", entry.key),
        other => format!("{}={other:?}", entry.key),
    };
    let set = loaded.settings.entries().filter(is_set).map(shown);
    Ok((set.collect(), specific_warnings(&loaded)))
}

#[test]
fn setting_aliases_work_in_file_and_environment() {
    for section in [Role::Broker, Role::Gateway] {
        for key in schema::keys_of(section) {
            let value = match key.spec.kind {
                ValueKind::Bool => "false",
                ValueKind::Choice(words) => words[0],
                ValueKind::ContactPoint => "a:1",
                ValueKind::Duration { max, .. } => &parse::format_duration(max),
                ValueKind::Size { max, .. } => &parse::format_size(max),
                ValueKind::IdentityRule(_) => continue,
                _ => "1",
            };
            for path in &key.aliases {
                let variable = schema::variable(path);
                let ways = [
                    (format!("{path}: {value}"), None),
                    (String::new(), Some((variable.as_str(), value))),
                    (String::new(), Some((path.as_str(), value))),
                ];
                for (yaml, variable) in ways {
                    let variables: Vec<_> = variable.into_iter().collect();
                    match load_values(section, &yaml, &variables) {
                        Ok((set, _)) => {
                            assert!(
                                set[0].starts_with(&key.path),
                                "{yaml} {variables:?} {set:?}"
                            );
                        }
                        // Some settings need others. The error has the keys of those.
                        Err(error) => assert!(!error.contains("unknown"), "{error}"),
                    }
                }
            }
        }
    }
}

#[test]
fn camunda_config_keys_map_to_zeebe_settings() {
    let yaml = "camunda:\n  cluster: {node-id: 2, gateway-id: g, size: 3, name: orders, cluster-id: c,\n    \
        initial-contact-points: [a:1], compression-algorithm: gzip, membership: {probe-interval: 2s},\n    \
        network: {host: 10.0.0.1, port-offset: 1, internal-api: {host: 10.0.0.2, port: 5}}}\n  \
        security: {transport-layer-security: {cluster: {enabled: true, certificate-chain-path: a.pem,\n    \
        certificate-private-key-path: a.key, peerIdentity: {dns: [a]}}}}\n";
    let (set, warnings) = load_values(Role::Broker, yaml, &[]).unwrap();
    assert_eq!(warnings, "");
    for expected in [
        "network.host=10.0.0.1",
        "network.portOffset=1",
        "network.internalApi.host=10.0.0.2",
        "network.internalApi.port=5",
        "network.security.enabled=true",
        "network.security.certificateChainPath=a.pem",
        "network.security.privateKeyPath=a.key",
        "network.security.peerIdentity.dns[0]=a",
        "cluster.nodeId=2",
        "cluster.clusterSize=3",
        "cluster.initialContactPoints[0]=a:1",
        "cluster.clusterName=orders",
        "cluster.clusterId=c",
        "cluster.messageCompression=GZIP",
        "cluster.membership.probeInterval=2s",
    ] {
        let expected = format!("zeebe.broker.{expected}");
        assert!(set.contains(&expected), "{expected}: {set:?}");
    }
    let (set, warnings) = load_values(Role::Gateway, yaml, &[]).unwrap();
    assert!(warnings.contains("is ignored"), "{warnings}");
    for expected in [
        "memberId=g",
        "host=10.0.0.2",
        "port=5",
        "clusterName=orders",
        "security.enabled=true",
        "security.privateKeyPath=a.key",
        "membership.probeInterval=2s",
    ] {
        let expected = format!("zeebe.gateway.cluster.{expected}");
        assert!(set.contains(&expected), "{expected}: {set:?}");
    }
}

#[test]
fn upper_case_env_var_overrides_dotted_one() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    let first = format!("{contacts}[0]");
    let second = format!("{contacts}[1]");
    let variables = [
        ("zeebe.broker.cluster.node-id", "1"),
        ("ZEEBE_BROKER_CLUSTER_NODEID", "2"),
        (first.as_str(), "a:1"),
        (second.as_str(), "b:2"),
        ("camunda.cluster.size", "3"),
    ];
    let (set, warnings) = load_values(Role::Broker, "", &variables).unwrap();
    assert_eq!(
        set,
        [
            "zeebe.broker.cluster.nodeId=2",
            "zeebe.broker.cluster.clusterSize=3",
            "zeebe.broker.cluster.initialContactPoints[0]=a:1",
            "zeebe.broker.cluster.initialContactPoints[1]=b:2",
        ]
    );
    assert_eq!(
        warnings,
        "environment variable zeebe.broker.cluster.node-id: zeebe.broker.cluster.nodeId: is ignored, \
         because environment variable ZEEBE_BROKER_CLUSTER_NODEID sets the same key"
    );
}

/// Camunda's name overrides Zeebe's within a file or an environment. The environment overrides the
/// file. An empty value does not count.
#[test]
fn camunda_key_overrides_zeebe_key_in_same_source() {
    const NEW: &str = "camunda.cluster.node-id";
    const OLD: &str = "zeebe.broker.cluster.nodeId";
    for (yaml, variables, expected, warns) in [
        (format!("{OLD}: 1\n{NEW}: 2\n"), vec![], "2", true),
        (format!("{NEW}: 2\n{OLD}: 1\n"), vec![], "2", true),
        (format!("{NEW}:\n{OLD}: 1\n"), vec![], "1", false),
        (format!("{OLD}: 1\n{NEW}:\n"), vec![], "1", false),
        (format!("{NEW}: 2\n"), vec![(OLD, "1")], "1", false),
        (String::new(), vec![(OLD, "1"), (NEW, "2")], "2", true),
        (String::new(), vec![(OLD, "1"), (NEW, "")], "1", false),
    ] {
        let (set, warnings) = load_values(Role::Broker, &yaml, &variables).unwrap();
        assert_eq!(set, [format!("{OLD}={expected}")], "{yaml} {variables:?}");
        assert_eq!(warnings.contains("is ignored"), warns, "{yaml}: {warnings}");
    }
}

#[test]
fn conflicting_tls_enabled_aliases_are_rejected() {
    const NEW: &str = "camunda.security.transport-layer-security.cluster.enabled";
    const OLD: &str = "zeebe.broker.network.security.enabled";
    for (yaml, variables, agrees) in [
        (format!("{OLD}: true\n{NEW}: false\n"), vec![], false),
        (format!("{OLD}: false\n{NEW}: true\n"), vec![], false),
        (format!("{OLD}: false\n{NEW}: off\n"), vec![], true),
        (format!("{NEW}: false\n"), vec![(OLD, "true")], false),
        (format!("{OLD}: true\n"), vec![(OLD, "false")], true),
        (
            format!("{OLD}: true\n"),
            vec![(OLD, "false"), (NEW, "false")],
            true,
        ),
        (String::new(), vec![(OLD, "false"), (NEW, "true")], false),
    ] {
        let result = load_values(Role::Broker, &yaml, &variables);
        let error = result.err().unwrap_or_default();
        assert_eq!(!error.contains("disagree"), agrees, "{yaml}: {error}");
    }
    let error = load_values(Role::Broker, &format!("{OLD}: true\n"), &[(OLD, "")]).unwrap_err();
    assert!(
        error.contains("is empty, but c.yaml:1:40 switches TLS on"),
        "{error}"
    );
}

#[test]
fn config_file_placeholders_expand_env_vars() {
    let yaml = "camunda.cluster.node-id: \"${ID:}\"\nzeebe.broker.cluster: {clusterName: \"${NAME:orders}\", \
        initialContactPoints: \"${CONTACTS}\"}\nzeebe.broker.network.advertisedHost: ${POD}.${SERVICE}\n\
        camunda.license.key: ${NO_MATTER}\n";
    let variables = [
        ("ID", "2"),
        ("CONTACTS", "a:1,b:2"),
        ("POD", "zeebe-2"),
        ("SERVICE", "zeebe"),
    ];
    let (set, _) = load_values(Role::Broker, yaml, &variables).unwrap();
    assert_eq!(
        set,
        [
            "zeebe.broker.network.advertisedHost=zeebe-2.zeebe",
            "zeebe.broker.cluster.nodeId=2",
            "zeebe.broker.cluster.initialContactPoints[0]=a:1",
            "zeebe.broker.cluster.initialContactPoints[1]=b:2",
            "zeebe.broker.cluster.clusterName=orders",
        ]
    );
    let error = load_values(Role::Broker, yaml, &variables[1..3]).unwrap_err();
    for words in ["${ID:} has no value", "${SERVICE} has no value"] {
        assert!(error.contains(words), "{error}");
    }
    // A value from the environment needs no placeholder.
    let given = [
        ("ZEEBE_BROKER_CLUSTER_NODEID", "1"),
        ("ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS", "a:1"),
        ("ZEEBE_BROKER_NETWORK_ADVERTISEDHOST", "a"),
    ];
    load_values(Role::Broker, yaml, &given).unwrap();
    let tls = "zeebe.broker.network.security.enabled: ${TLS:}";
    let error = load_values(Role::Broker, tls, &[]).unwrap_err();
    assert!(error.contains("${TLS:} has no value"), "{error}");
}

/// Camunda's charts number the brokers of each zone from 0.
#[test]
fn configured_zone_becomes_member_id_prefix() {
    for (name, value) in [
        ("camunda.cluster.zone", "east"),
        ("CAMUNDA_CLUSTER_ZONE", "east"),
        ("ZEEBE_BROKER_CLUSTER_ZONE", "east"),
    ] {
        let variables = [(name, value), ("CAMUNDA_CLUSTER_NODEID", "2")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let loaded = load(Role::Broker, None, variables.into_iter()).unwrap();
        assert_eq!(loaded.node.member_id.unwrap().as_str(), "east_2");
    }
    let long = "x".repeat(64);
    let error = load_values(Role::Broker, "", &[("CAMUNDA_CLUSTER_ZONE", &long)]).unwrap_err();
    assert!(error.contains("zeebe.broker.cluster.zone"), "{error}");
}

#[test]
fn contact_points_accept_all_list_syntaxes() {
    let list = "zeebe.broker.cluster.initialContactPoints";
    for yaml in [
        "camunda.cluster:\n  initial-contact-points[0]: a:1\n  initial-contact-points[1]: b:2\n",
        "camunda.cluster.initial-contact-points: {0: a:1, 1: b:2}\n",
        &format!("{list}[1]: b:2\n{list}[0]: a:1\n"),
        &format!("{list}: |\n  a:1\n  b:2\n"),
        &format!("{list}: [\"${{LIST}}\"]\n"),
    ] {
        let (set, warnings) = load_values(Role::Broker, yaml, &[("LIST", "a:1,b:2")]).unwrap();
        let expected = [format!("{list}[0]=a:1"), format!("{list}[1]=b:2")];
        assert_eq!((set, warnings), (expected.into(), String::new()), "{yaml}");
    }
    let error = load_values(Role::Broker, &format!("{list}[1]: a:1"), &[]).unwrap_err();
    assert!(error.contains("element 0 is missing"), "{error}");
}

/// Other programs of Camunda read the same file and the same environment.
#[test]
fn settings_of_other_programs_cause_no_warning() {
    let yaml = "\
        spring: {profiles: {active: 'broker,operate'}, servlet: {multipart: {max-file-size: 10MB}}}\n\
        server: {address: 0.0.0.0, ssl: {enabled: true, certificate: /a.pem, certificate-private-key: /a.key}}\n\
        management.server.port: 9600\n\
        camunda:\n  license.key: '${LICENSE:}'\n  \
          cluster: {node-id: '${ID:}', size: 1, partitioning: {zone-aware: {zones: [{name: a, priority: 1}]}}}\n  \
          api.grpc.ssl: {enabled: true, certificate: /a.pem}\n  database:\n  \
          data.secondary-storage.elasticsearch: {url: 'http://e:9200', security: {enabled: true, certificate-path: /a.pem}}\n  \
          security: {authentication: {method: basic}, authorizations: {enabled: true}, initialization: {users: [{name: a, password: b}]}}\n  \
          operate.zeebe: {gatewayAddress: 'g:26500', secure: true}\n\
        zeebe:\n  log.level: info\n  broker:\n    \
          gateway: {enable: true, security: {enabled: false}}\n    \
          data.backup: {store: S3, s3: {accessKey: a, secretKey: b}}\n    \
          exporters.camunda: {className: x, args: {connect: {security: {enabled: true, certificatePath: /a.pem}}}}\n";
    let variables = [
        ("ID", "0"),
        (
            "JAVA_TOOL_OPTIONS",
            "-Xmx1g -Djavax.net.ssl.trustStore=/a -Djavax.net.ssl.keyStorePassword=b",
        ),
        (
            "ZEEBE_BROKER_EXPORTERS_ES_ARGS_CONNECT_SECURITY_ENABLED",
            "true",
        ),
        (
            "CAMUNDA_DATA_SECONDARYSTORAGE_ELASTICSEARCH_SECURITY_ENABLED",
            "true",
        ),
        ("ZEEBE_INSECURE_CONNECTION", "false"),
    ];
    let (_, warnings) = load_values(Role::Broker, yaml, &variables).unwrap();
    assert_eq!(warnings, "");
}

/// Camunda's documentation prints `advertisedHost: 0.0.0.0`.
#[test]
fn wildcard_advertised_host_is_ignored() {
    for host in ["0.0.0.0", "'[::]'"] {
        let yaml = format!("zeebe.broker.network.advertisedHost: {host}");
        let (set, warnings) = load_values(Role::Broker, &yaml, &[]).unwrap();
        assert_eq!(set, [""; 0]);
        assert!(warnings.contains("is ignored, because"), "{warnings}");
    }
}

#[test]
fn blank_tls_enabled_setting_causes_warning() {
    for blank in ["", "~", "''", "null", "{}"] {
        let yaml = format!("zeebe.broker.network: {{security: {{enabled: {blank}}}}}");
        let (_, warnings) = load_values(Role::Broker, &yaml, &[]).unwrap();
        assert!(warnings.contains("is empty, so"), "{blank}: {warnings}");
    }
}

#[test]
fn helm_values_file_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("values.yaml");
    for yaml in [
        "zeebe: {env: [{name: ZEEBE_BROKER_NETWORK_SECURITY_ENABLED, value: \"true\"}]}",
        "zeebe: {configuration: \"zeebe.broker.network.security.enabled: true\"}",
        "{apiVersion: v1, data: {application.yaml: 'zeebe.broker.network.security.enabled: true'}}",
        "orchestration: {extraConfiguration: [], clusterSize: 3}",
    ] {
        fs::write(&file, yaml).unwrap();
        let error = load(Role::Broker, Some(&file), std::iter::empty())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("file of values") && !error.contains("asks for"),
            "{error}"
        );
    }
}

#[test]
fn dynamic_node_id_provider_is_rejected() {
    let error = load_values(
        Role::Broker,
        "",
        &[("CAMUNDA_CLUSTER_NODEIDPROVIDER_TYPE", "s3")],
    );
    assert!(error.unwrap_err().contains("accepted: fixed"));
    load_values(
        Role::Broker,
        "camunda.cluster.node-id-provider: {type: FIXED, fixed: {node-id: 1}}",
        &[],
    )
    .unwrap();
}

#[test]
fn spring_config_sources_load_or_warn_as_unsupported() {
    let json =
        r#"{"zeebe": {"broker": {"cluster": {"nodeId": 2}}, "security": {"enabled": true}}}"#;
    let variables = [
        ("SPRING_APPLICATION_JSON", json),
        ("ZEEBE_BROKER_CLUSTER_NODEID", "1"),
        ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "false"),
    ];
    let (set, _) = load_values(Role::Broker, "", &variables).unwrap();
    assert_eq!(set[1], "zeebe.broker.cluster.nodeId=2");
    let error = load_values(Role::Broker, "", &variables[..2]).unwrap_err();
    assert!(
        error.contains("zeebe.security.enabled asks for TLS"),
        "{error}"
    );
    assert!(load_values(Role::Broker, "", &[("SPRING_APPLICATION_JSON", "{")]).is_err());
    for (yaml, variable) in [
        ("spring.config.import: optional:configtree:/etc/", None),
        ("spring.config.activate.on-profile: prod", None),
        ("", Some(("SPRING_CONFIG_LOCATION", "/etc/zeebe/"))),
        ("", Some(("spring.config.additional-location", "/etc/"))),
    ] {
        let switch = ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "false");
        let variables: Vec<_> = variable.into_iter().chain([switch]).collect();
        let (_, warnings) = load_values(Role::Broker, yaml, &variables).unwrap();
        assert!(
            warnings.contains("that Phalanx does not"),
            "{yaml}{variable:?}: {warnings}"
        );
    }
}

/// Kubernetes makes some of these for a service with the name `zeebe-gateway`, and the others for
/// `management-server`.
#[test]
fn kubernetes_service_env_vars_are_not_mistaken_for_settings() {
    let variables = [
        ("ZEEBE_GATEWAY_SERVICE_HOST", "10.96.0.1"),
        ("ZEEBE_GATEWAY_PORT", "tcp://10.96.0.1:26500"),
        ("ZEEBE_GATEWAY_PORT_26500_TCP_ADDR", "10.96.0.1"),
        ("ZEEBE_GATEWAY_CLUSTER_SERVICE_HOST", "10.96.0.1"),
        ("ZEEBE_GATEWAY_CLUSTER_SERVICE_PORT_GRPC", "26500"),
        (
            "ZEEBE_GATEWAY_CLUSTER_PORT_26500_TCP",
            "tcp://10.96.0.1:26500",
        ),
        ("ZEEBE_GATEWAY_CLUSTER_PORT_26500_TCP_PROTO", "tcp"),
        ("ZEEBE_BROKER_NETWORK_PORT", "tcp://10.96.0.1:26500"),
        ("MANAGEMENT_SERVER_SERVICE_PORT", "80"),
    ];
    assert_eq!(
        load_values(Role::Broker, "", &variables),
        Ok((Vec::new(), String::new()))
    );
    for (section, name) in [
        (Role::Broker, "MANAGEMENT_SERVER_PORT"),
        (Role::Gateway, "ZEEBE_GATEWAY_CLUSTER_PORT"),
    ] {
        let error = load_values(section, "", &[(name, "tcp://10.96.0.1:80")]).unwrap_err();
        assert!(error.contains("enableServiceLinks: false"), "{error}");
    }
}

#[test]
fn camunda_udp_switch_disables_udp() {
    for section in [Role::Broker, Role::Gateway] {
        for (yaml, variable) in [
            ("camunda.cluster.network.udp-enabled: false", None),
            ("camunda: {cluster: {network: {udpEnabled: false}}}", None),
            ("", Some("CAMUNDA_CLUSTER_NETWORK_UDPENABLED")),
            ("", Some("CAMUNDA_CLUSTER_NETWORK_UDP_ENABLED")),
        ] {
            let root = yaml::parse(yaml).unwrap();
            let variables = variable.map(|name| (name.to_owned(), "false".to_owned()));
            let loaded = load_mappings(
                section,
                Path::new("c.yaml"),
                &[&root],
                variables.into_iter(),
            )
            .unwrap();
            assert!(!loaded.node.udp, "{section} {yaml} {variable:?}");
            assert_eq!(specific_warnings(&loaded), "");
        }
    }
}

#[test]
fn unknown_camunda_network_key_warns() {
    for (end, expected) in [
        ("udp-enable", "did you mean"),
        ("unicast", "is not read by Phalanx"),
        ("internal-api.backlog", "is not read by Phalanx"),
        ("security.enabled", "is not read by Phalanx"),
        ("command-api.port", "Phalanx ignores it"),
    ] {
        let path = format!("camunda.cluster.network.{end}");
        let variable = schema::variable(&path);
        for section in [Role::Broker, Role::Gateway] {
            let in_file = load_values(section, &format!("{path}: false"), &[]);
            let in_variable = load_values(section, "", &[(&variable, "false")]);
            for (name, result) in [(&path, in_file), (&variable, in_variable)] {
                let (_, warnings) = result.unwrap();
                assert!(warnings.contains(name), "{name}: {warnings}");
                assert!(warnings.contains(expected), "{name}: {warnings}");
            }
        }
    }
}

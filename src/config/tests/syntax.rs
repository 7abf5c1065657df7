//! Tests the accepted ways to write names and values, and the mangled forms that templates produce.

use super::{TLS_OFF, load_values, load_yaml, other_value};
use crate::schema::{self, table};
use phalanx_gossip::member::Role;

#[test]
fn upper_case_env_var_overrides_dotted_one() {
    let variables = [
        ("zeebe.broker.cluster.node-id", "1"),
        ("ZEEBE_BROKER_CLUSTER_NODEID", "2"),
    ];
    let (set, warnings) = load_values(Role::Broker, "", &variables).unwrap();
    assert_eq!(set, ["zeebe.broker.cluster.nodeId=2"]);
    assert_eq!(
        warnings,
        "environment variable zeebe.broker.cluster.node-id: \
         is ignored because environment variable ZEEBE_BROKER_CLUSTER_NODEID sets the same key"
    );
}

#[test]
fn gateway_accepts_old_name_for_contact_points() {
    let variables = [("ZEEBE_GATEWAY_CLUSTER_CONTACTPOINT", "broker-0:26502")];
    let (set, warnings) = load_values(Role::Gateway, "", &variables).unwrap();
    let expected = "zeebe.gateway.cluster.initialContactPoints[0]=broker-0:26502";
    assert_eq!(set, [expected]);
    assert_eq!(warnings, "");
}

#[test]
fn configured_zone_becomes_member_id_prefix() {
    let zone = "ZEEBE_BROKER_CLUSTER_ZONE";
    let variables = [(zone, "east"), ("ZEEBE_BROKER_CLUSTER_NODEID", "2")];
    let loaded = load_yaml(Role::Broker, "", &variables).unwrap();
    assert_eq!(loaded.node.member_id.unwrap().as_str(), "east_2");
    let error = load_values(Role::Broker, "", &[(zone, &"x".repeat(64))]).unwrap_err();
    assert!(error.contains(zone), "{error}");
}

#[test]
fn contact_points_accept_all_list_syntaxes() {
    let list = "zeebe.broker.cluster.initialContactPoints";
    for value in [
        format!("{list}: {{0: a:1, 1: b:2}}"),
        format!("{list}[1]: b:2\n{list}[0]: a:1"),
        format!("{list}: |\n  a:1\n  b:2\n"),
        format!("{list}: ['a:1,b:2']"),
    ] {
        let (set, warnings) = load_values(Role::Broker, &value, &[]).unwrap();
        assert_eq!(set, [format!("{list}[0]=a:1"), format!("{list}[1]=b:2")]);
        assert_eq!(warnings, "", "{value}");
    }
    let error = load_values(Role::Broker, &format!("{list}[1]: a:1"), &[]).unwrap_err();
    assert!(error.contains("element 0 is missing"), "{error}");
}

#[test]
fn placeholder_is_rejected_in_every_setting() {
    for section in [Role::Broker, Role::Gateway] {
        for key in schema::keys_of(section) {
            let value = "hush${NAME:1}";
            let name = ("NAME", "1");
            let in_file = load_values(section, &format!("{}: '{value}'", key.path), &[name]);
            let in_variable = load_values(section, "", &[(&key.variable, value), name]);
            for (result, name) in [(in_file, &key.path), (in_variable, &key.variable)] {
                let error = result.unwrap_err();
                assert!(error.contains(name), "{error}");
                assert!(error.contains("placeholder"), "{error}");
                assert!(!error.contains("hush"), "secret leaked: {error}");
            }
        }
    }
}

#[test]
fn placeholder_remedy_suggests_variable_only_in_file() {
    let name = "ZEEBE_BROKER_CLUSTER_CLUSTERNAME";
    let yaml = "zeebe.broker.cluster.clusterName: ${A}";
    let error = load_values(Role::Broker, yaml, &[]).unwrap_err();
    let remedy = format!("override it with {name}");
    assert!(error.ends_with(&remedy), "{error}");
    load_values(Role::Broker, yaml, &[(name, "a")]).unwrap();
    let error = load_values(Role::Broker, "", &[(name, "${A}")]).unwrap_err();
    assert!(error.ends_with("use a literal value"), "{error}");
}

#[test]
fn placeholder_is_rejected_as_token() {
    for (name, suffix) in [
        ("ZEEBE_BROKER_CLUSTER_TOKEN", ""),
        ("ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS", "@host:26502"),
        ("MANAGEMENT_SERVER_TOKEN", ""),
    ] {
        for token in ["$(HUSH_HUSH)", "<no HUSH>", "{{ HUSH }}"] {
            let value = format!("{token}{suffix}");
            let error = load_values(Role::Broker, "", &[(name, &value)]).unwrap_err();
            assert!(error.contains(name), "{error}");
            assert!(error.contains("expanded"), "{error}");
            assert!(!error.contains("HUSH"), "secret leaked: {error}");
        }
    }
}

#[test]
fn path_is_rejected_as_token() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    for (name, suffix) in [
        ("ZEEBE_BROKER_CLUSTER_TOKEN", ""),
        ("ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS", "@host:26502"),
        ("MANAGEMENT_SERVER_TOKEN", "\n"),
    ] {
        let value = format!("{path}{suffix}");
        let error = load_values(Role::Broker, "", &[(name, &value)]).unwrap_err();
        assert!(
            error.contains(name) && error.contains("tokenFile"),
            "{error}"
        );
    }
}

#[test]
fn split_contact_token_is_never_printed() {
    let key = "zeebe.broker.cluster.initialContactPoints";
    for token in ["hush\n", "hush\nhush", "tls://hush,hush", "a:1,hush,hush"] {
        let value = format!("{token}@host:26502");
        for result in [
            load_values(Role::Broker, "", &[(key, &value)]),
            load_values(Role::Broker, &format!("{key}: {value:?}"), &[]),
            load_values(Role::Broker, &format!("{key}: [{value:?}]"), &[]),
        ] {
            let error = result.unwrap_err();
            assert!(!error.contains("hush"), "secret leaked: {error}");
            assert!(error.contains("token"), "{error}");
        }
    }
    let error = load_values(Role::Broker, "", &[(key, "hush-hush@a:1,b")]).unwrap_err();
    assert!(error.contains("use b:26502"), "{error}");
}

#[test]
fn wrapped_list_is_rejected() {
    for key in schema::keys().iter().filter(|key| key.spec.is_list) {
        let role = key.section.unwrap();
        let item = other_value(key);
        for list in [item.clone(), format!("{item}, {item}")] {
            let mut wrapped = vec![
                format!("\"{list}\""),
                format!("'{list}'"),
                format!("[\"{list}\"]"),
            ];
            // A regular expression may start with a bracket.
            if !key.is(&table::PEER_COMMON_NAME) {
                wrapped.push(format!("[{list}]"));
            }
            for value in wrapped {
                for result in [
                    load_values(role, "", &[(&key.variable, &value)]),
                    load_values(role, &format!("{}: {value:?}", key.path), &[]),
                ] {
                    result.expect_err(&format!("{key} should reject {value}"));
                }
            }
        }
    }
}

/// As a character class, this would admit names such as `b`.
#[test]
fn common_names_in_brackets_are_rejected() {
    let variable = &table::PEER_COMMON_NAME.key(Role::Broker).variable;
    let load = |value| load_values(Role::Broker, TLS_OFF, &[(variable, value)]);
    load("[broker0 broker1]").unwrap_err();
    load("[0-9]").unwrap();
    load("[ab] node [cd]").unwrap();
    // Unlike a variable, a string in the file isn't split at commas.
    let key = "zeebe.broker.network.security.peerIdentity.commonName";
    let file = format!("{TLS_OFF}\n{key}: '[broker0,broker1]'");
    let error = load_values(Role::Broker, &file, &[]).unwrap_err();
    assert!(error.contains("bracket"), "{error}");
    for rule in ["[gw0 gw1]", "[gw0]", r#"["gw0","gw1"]"#, "[gw[0-9] n.*]"] {
        let numbered = format!("{variable}_0_");
        for result in [
            load_values(Role::Broker, &format!("{TLS_OFF}\n{key}: ['{rule}']"), &[]),
            load_values(Role::Broker, TLS_OFF, &[(&numbered, rule)]),
        ] {
            assert!(result.expect_err(rule).contains("bracket"), "{rule}");
        }
    }
}

#[test]
fn list_elements_may_need_brackets() {
    for (row, value) in [
        (&*table::CONTACT_POINTS, "[::1]:1,[::2]:2"),
        (&*table::PEER_COMMON_NAME, "[ab]-{memberId},(a|b)"),
        (&*table::PEER_DNS, "{memberId}.example.org,b"),
        (&*table::METADATA, "a=[1],b='2'"),
    ] {
        let variable = &row.key(Role::Broker).variable;
        let (set, _) = load_values(Role::Broker, TLS_OFF, &[(variable, value)]).unwrap();
        assert_eq!(
            set.len(),
            3,
            "expected the switch and two elements: {set:?}"
        );
    }
}

#[test]
fn wildcard_advertised_host_is_ignored() {
    for host in ["0.0.0.0", "'[::]'"] {
        let yaml = format!("zeebe.broker.network.advertisedHost: {host}");
        let (set, warnings) = load_values(Role::Broker, &yaml, &[]).unwrap();
        assert_eq!(set, [""; 0]);
        assert!(warnings.contains("is ignored because"), "{warnings}");
    }
}

/// Kubernetes injects these variables for Services with names like `zeebe-gateway` and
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

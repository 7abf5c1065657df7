//! No security setting is lost silently, for example through an empty text.
//!
//! The test of a reload runs on the real clock, because a thread reads the changed file.

use std::fs;
use std::path::Path;

use super::camunda::load_values;
use crate::schema::SettingKey;
use crate::source::yaml;
use crate::*;
use phalanx_gossip::member::Role;
use phalanx_node::Node;
use phalanx_trust::IdentityRuleKind;

const RULES: &str = "zeebe.broker.network.security.peerIdentity.commonName";
const BLANKS: [&str; 3] = ["", "  ", "\n"];

/// Returns each name of each key that must reject empty texts, with the kind of node that reads it.
fn names() -> Vec<(Role, &'static SettingKey, &'static str)> {
    let parts = [
        ".token",
        ".peerIdentity.",
        ".revoked",
        ".trustCertificate",
        ".trustedCertificatesPath",
        ".udpEnabled",
        ".clientAuth",
        ".ssl.certificate",
        ".ssl.keyStore",
        ".ssl.enabled",
        ".hostnameVerification",
        ".requirePostQuantum",
        ".systemRoots",
        ".dialBack",
        ".filePermissions",
        ".onCertificateExpiry",
        ".trustOverlap",
        ".handshakeTimeout",
        ".reloadInterval",
    ];
    let mut names = Vec::new();
    for section in [Role::Broker, Role::Gateway] {
        for key in schema::keys_of(section) {
            if parts.iter().any(|part| key.path.contains(part)) && !key.path.ends_with("Password") {
                let paths = key.aliases.iter().chain([&key.path]);
                names.extend(paths.map(|path| (section, key, path.as_str())));
            }
        }
    }
    assert!(names.len() >= 30, "{}", names.len());
    names
}

fn valid_value(key: &SettingKey) -> &'static str {
    match key.spec.kind {
        ValueKind::Bool if key.spec.default == "true" => "false",
        ValueKind::Bool => "true",
        ValueKind::Choice(words) => words
            .iter()
            .rfind(|word| **word != key.spec.default)
            .unwrap(),
        ValueKind::Duration { .. } => "5m",
        ValueKind::Path => "/etc/phalanx/file",
        ValueKind::IdentityRule(IdentityRuleKind::Ip) => "10.0.0.1",
        ValueKind::IdentityRule(IdentityRuleKind::Uri) => "spiffe://example.org/node",
        _ => "node.example.org",
    }
}

fn rules(yaml: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let (set, _) = load_values(Role::Broker, yaml, variables).unwrap();
    set.iter()
        .filter_map(|entry| entry.split_once("]="))
        .map(|(_, rule)| rule.to_owned())
        .collect()
}

#[test]
fn empty_placeholder_in_security_setting_is_rejected() {
    for (section, key, name) in names() {
        let mut texts = vec!["'${X}'", "'${X:}'", "'${Y:${X}}'", "'${X}.*'", "'${other}'"];
        if key.spec.is_list {
            texts.extend(["['${X}']", "[a, '${X:}']"]);
        }
        for text in texts {
            let yaml = format!("{name}: {text}\nother: 'a${{X}}'");
            let environments = BLANKS.map(|blank| vec![("X", blank)]);
            for variables in environments.into_iter().chain([Vec::new()]) {
                let error = load_values(section, &yaml, &variables).unwrap_err();
                for words in [&key.path, "${X} has no value", "delete the key"] {
                    assert!(error.contains(words), "{yaml} {variables:?}: {error}");
                }
            }
        }
    }
}

#[test]
fn empty_env_var_cannot_override_security_setting() {
    for (section, key, name) in names() {
        let yaml = format!("{}: '{}'", key.path, valid_value(key));
        let variable = schema::variable(name);
        let mut variables = BLANKS
            .map(|blank| (variable.clone(), blank.to_owned()))
            .to_vec();
        variables.push((
            "SPRING_APPLICATION_JSON".to_owned(),
            format!("{{\"{name}\": \"\"}}"),
        ));
        if key.spec.is_list {
            variables.push((format!("{variable}_0_"), String::new()));
            variables.push((variable, " , ".to_owned()));
        }
        for (variable, value) in variables {
            let error = load_values(section, &yaml, &[(&variable, &value)]).unwrap_err();
            for words in [&variable, "is empty, but overrides the value at c.yaml:1"] {
                assert!(error.contains(words), "{variable}={value:?}: {error}");
            }
        }
    }
}

#[test]
fn empty_env_var_for_unset_security_setting_warns() {
    for (section, key, name) in names() {
        let variable = schema::variable(name);
        let default = if key.spec.is_list {
            "[]"
        } else {
            key.spec.default
        };
        for yaml in [
            "",
            &format!("{}:", key.path),
            &format!("{}: {default}", key.path),
        ] {
            let (_, warnings) = load_values(section, yaml, &[(&variable, "")]).unwrap();
            assert_eq!(warnings.lines().count(), 1, "{variable}: {warnings}");
            assert!(warnings.contains("is empty"), "{variable}: {warnings}");
        }
    }
}

#[test]
fn empty_alias_keeps_value_set_under_main_name() {
    let alias = "camunda.security.transport-layer-security.cluster.peer-identity.common-name";
    assert_eq!(rules(&format!("{alias}:\n{RULES}: [a]"), &[]), ["a"]);
    let variables = [(alias, ""), (RULES, "a")];
    assert_eq!(rules("", &variables), ["a"]);
    let (_, warnings) = load_values(Role::Broker, "", &variables).unwrap();
    assert!(warnings.contains(alias), "{warnings}");
}

#[test]
fn empty_identity_rule_in_file_is_rejected() {
    for list in ["['']", "[~]", "[a, ' ']", "[[]]"] {
        let error = load_values(Role::Broker, &format!("{RULES}: {list}"), &[]).unwrap_err();
        assert!(error.contains("has no value"), "{list}: {error}");
    }
}

#[test]
fn empty_list_clears_identity_rules_but_blank_cannot() {
    let yaml = format!("{RULES}: [a]");
    assert!(rules(&yaml, &[(RULES, "[]")]).is_empty());
    for (later, count) in [("[]", Some(0)), ("", Some(1)), ("''", None)] {
        let roots = [&yaml, &format!("{RULES}: {later}")].map(|it| yaml::parse(it).unwrap());
        let file = Path::new("c.yaml");
        let loaded = load_mappings(Role::Broker, file, &roots.each_ref(), std::iter::empty());
        let rules = loaded.map(|loaded| loaded.settings.by_suffix(RULES).values.len());
        assert_eq!(rules.ok(), count, "{later}");
    }
}

#[test]
fn identity_rule_in_file_is_not_split_at_commas() {
    assert_eq!(rules(&format!("{RULES}: '.*,prod'"), &[]), [".*,prod"]);
    assert_eq!(
        rules(&format!("{RULES}: 'n[0-9]{{1,3}}'"), &[]),
        ["n[0-9]{1,3}"]
    );
    assert_eq!(
        rules(&format!("{RULES}: ${{X}}"), &[("X", ".*,prod")]),
        [".*,prod"]
    );
    let json = format!("{{\"{RULES}\": \".*,prod\"}}");
    assert_eq!(
        rules("", &[("SPRING_APPLICATION_JSON", &json)]),
        [".*,prod"]
    );
    assert_eq!(rules("", &[(RULES, "a,b")]), ["a", "b"]);
}

#[test]
fn empty_env_var_cannot_remove_join_token() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    let yaml = format!("{contacts}: ['${{X}}@a:1']");
    load_values(Role::Broker, &yaml, &[("X", "8d6bff1b2c0e4a7f93")]).unwrap();
    load_values(Role::Broker, &yaml, &[("X", "")]).unwrap_err();
    let variables = [("X", "8d6bff1b2c0e4a7f93"), (contacts, "")];
    let error = load_values(Role::Broker, &yaml, &variables).unwrap_err();
    assert!(error.contains("is empty, but overrides"), "{error}");
}

#[test]
fn empty_placeholder_cannot_reset_security_duration() {
    for end in ["security.trustOverlap"] {
        let yaml = format!("zeebe.broker.network.{end}: ${{X:}}");
        let error = load_values(Role::Broker, &yaml, &[]).unwrap_err();
        assert!(error.contains("has no value"), "{end}: {error}");
    }
}

#[test]
fn security_setting_of_other_role_warns() {
    for (section, key, _) in names().into_iter().filter(|it| it.1.section.is_some()) {
        let other = match section {
            Role::Broker => Role::Gateway,
            Role::Gateway => Role::Broker,
        };
        let warns = |value: &str| {
            let (_, warnings) = load_values(other, "", &[(&key.variable, value)]).unwrap();
            warnings.contains(&format!("so this {other} ignores it"))
        };
        assert!(warns(valid_value(key)), "{}", key.path);
        assert!(!warns(key.spec.default), "{}", key.path);
    }
}

#[test]
fn tls_setting_warns_while_tls_is_off() {
    let work_without_tls = ["dialBack", "handshakeTimeout", "reloadInterval"];
    for (section, key, name) in names() {
        if !key.path.contains(".security.") {
            continue;
        }
        let warns = |value: &str| {
            let (_, warnings) = load_values(section, "", &[(name, value)]).unwrap();
            warnings.contains("has no effect, because")
        };
        let needs_tls = !work_without_tls.contains(&key.spec.name);
        assert_eq!(warns(valid_value(key)), needs_tls, "{name}");
        assert!(!warns(key.spec.default), "{name}");
    }
}

#[test]
fn empty_security_setting_in_file_is_rejected() {
    for (section, key, name) in names() {
        let mut texts = vec!["\"\"", "''", "'  '", "\"\\n\"", "|\n", "!!str", "{}"];
        if !key.spec.is_list {
            texts.push("[]");
        }
        for text in texts {
            let error = load_values(section, &format!("{name}: {text}"), &[]).unwrap_err();
            for words in [&key.path, "c.yaml:", "is empty", "delete the key"] {
                assert!(error.contains(words), "{name}: {text}: {error}");
            }
        }
        let (_, warnings) = load_values(section, &format!("{name}:"), &[]).unwrap();
        assert!(
            warnings.contains("is empty, so it has no effect"),
            "{name}: {warnings}"
        );
        assert_eq!(warnings.lines().count(), 1, "{name}");
    }
}

#[test]
fn required_client_certificate_needs_ca() {
    for certificate in ["", ", certificate: a, certificatePrivateKey: b"] {
        let yaml = format!("management.server.ssl: {{clientAuth: need{certificate}}}");
        let error = load_values(Role::Broker, &yaml, &[]).unwrap_err();
        assert!(error.contains("is need, but"), "{error}");
        assert!(error.contains("ssl.trustCertificate"), "{error}");
    }
}

#[test]
fn env_var_overrides_empty_value_in_file() {
    assert_eq!(rules(&format!("{RULES}: ''"), &[(RULES, "a")]), ["a"]);
}

#[test]
fn ineffective_admin_client_ca_causes_error_or_warning() {
    let yaml = "management.server.ssl: {certificate: a, certificatePrivateKey: b, \
        trustCertificate: c}";
    let off = ("MANAGEMENT_SERVER_SSL_ENABLED", "false");
    let error = load_values(Role::Broker, yaml, &[off]).unwrap_err();
    assert!(error.contains("could read the metrics"), "{error}");
    for variables in [
        &[off, ("MANAGEMENT_SERVER_TOKEN", "8d6bff1b2c0e4a7f93")][..],
        &[off, ("MANAGEMENT_SERVER_TOKENFILE", "/token")],
        &[("MANAGEMENT_SERVER_SSL_CLIENTAUTH", "none")],
    ] {
        let (_, warnings) = load_values(Role::Broker, yaml, variables).unwrap();
        assert!(warnings.contains("has no effect"), "{variables:?}");
    }
    assert_eq!(load_values(Role::Broker, yaml, &[]).unwrap().1, "");
}

#[test]
fn security_setting_in_wrong_section_causes_warning() {
    for (name, meant) in [
        ("camunda.cluster.token", "zeebe.broker.cluster.token?"),
        ("camunda.cluster.token-file", "cluster.tokenFile?"),
        ("camunda.cluster.udp-enabled", "network.udp-enabled?"),
        ("zeebe.broker.token", "zeebe.broker.cluster.token?"),
        ("management.token", "management.server.token?"),
        ("management.tokenFile", "management.server.tokenFile?"),
        ("zeebe.gateway.security.token", "cluster.token?"),
        ("zeebe.peerIdentity.dns", "peerIdentity.dns?"),
        ("camunda.cluster.peer-identity.common-name", "commonName?"),
        ("management.revokedCertificatesPath", "CertificatesPath?"),
    ] {
        let switch = "zeebe.broker.network.security.enabled: false";
        let yaml = format!("{switch}\n{name}: s3cret");
        let (_, warnings) = load_values(Role::Broker, &yaml, &[]).unwrap();
        assert!(warnings.contains(meant), "{name}: {warnings}");
        assert!(!warnings.contains("s3cret"), "{warnings}");
        let variable = schema::variable(name);
        let (_, warnings) = load_values(Role::Broker, switch, &[(&variable, "s3cret")]).unwrap();
        assert!(warnings.contains("is not read"), "{variable}: {warnings}");
    }
}

#[test]
fn access_control_only_for_other_role_warns() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    // Each row has a broker's key, a gateway's key with the same meaning, and a value.
    let rows = [
        ("cluster.token", "cluster.token", TOKEN),
        ("cluster.tokenFile", "cluster.tokenFile", "/token"),
        ("network.udpEnabled", "cluster.udpEnabled", "false"),
        (
            "network.security.peerIdentity.commonName",
            "cluster.security.peerIdentity.commonName",
            "[a, b]",
        ),
        (
            "network.security.revokedCertificatesPath",
            "cluster.security.revokedCertificatesPath",
            "/revoked",
        ),
    ];
    for (broker, gateway, value) in rows {
        let broker = (Role::Broker, format!("zeebe.broker.{broker}"));
        let gateway = (Role::Gateway, format!("zeebe.gateway.{gateway}"));
        for ((role, own), (_, other)) in [(&broker, &gateway), (&gateway, &broker)] {
            let switch = schema::security_key(*role, "enabled");
            let variables = [(switch.variable.as_str(), "false")];
            let warnings = |yaml: String| load_values(*role, &yaml, &variables).unwrap().1;
            let only_other = warnings(format!("{other}: {value}"));
            let remedy = format!("set {own} too");
            assert_eq!(only_other.matches(&remedy).count(), 1, "{only_other}");
            assert!(!only_other.contains(TOKEN), "{only_other}");
            let both = warnings(format!("{other}: {value}\n{own}: {value}"));
            assert!(!both.contains("another kind of node"), "{both}");
        }
    }
    let yaml = format!("zeebe.gateway.cluster.token: {TOKEN}\nzeebe.broker.cluster.tokenFile: /a");
    assert_eq!(load_values(Role::Broker, &yaml, &[]).unwrap().1, "");
}

#[test]
fn other_role_warning_depends_on_value() {
    for (setting, is_warned) in [
        ("initialContactPoints: [8d6bff1b2c0e4a7f93@a:1]", true),
        ("initialContactPoints: [a:1]", false),
        ("udpEnabled: OFF", true),
        ("udpEnabled: TRUE", false),
        ("token:", false),
    ] {
        let yaml = format!("zeebe.broker.cluster.nodeId: 0\nzeebe.gateway.cluster.{setting}");
        let (_, warnings) = load_values(Role::Broker, &yaml, &[]).unwrap();
        assert_eq!(
            warnings.contains(" too"),
            is_warned,
            "{setting}: {warnings}"
        );
        assert!(!warnings.contains("8d6bff"), "{warnings}");
    }
}

#[test]
fn misplaced_udp_switch_names_right_key() {
    for section in ["network.security", "cluster"] {
        let yaml = format!("zeebe.broker.{section}.udpEnabled: false");
        let error = load_values(Role::Broker, &yaml, &[]).unwrap_err();
        assert!(
            error.contains("mean zeebe.broker.network.udpEnabled?"),
            "{error}"
        );
    }
}

#[test]
fn unrelated_token_settings_cause_no_config_warning() {
    for name in [
        "zeebe.broker.data.backup.azure.sasToken",
        "zeebe.broker.exporters.a.args.token",
        "management.dynatrace.metrics.export.api-token",
        "camunda.client.auth.token",
    ] {
        let (_, warnings) = load_values(Role::Broker, &format!("{name}: a"), &[]).unwrap();
        assert_eq!(warnings, "", "{name}");
    }
}

#[test]
fn overriding_contact_points_warns_about_lost_join_token() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    let yaml = format!("{contacts}: [8d6bff1b2c0e4a7f93@a:1]");
    let (_, warnings) = load_values(Role::Broker, &yaml, &[(contacts, "a:1")]).unwrap();
    assert!(warnings.contains("has no join token"), "{warnings}");
    assert!(!warnings.contains("8d6bff"), "{warnings}");
    for variables in [
        &[(contacts, "another-token@a:1")][..],
        &[(contacts, "a:1"), ("ZEEBE_BROKER_CLUSTER_TOKENFILE", "/a")],
    ] {
        assert_eq!(load_values(Role::Broker, &yaml, variables).unwrap().1, "");
    }
}

#[tokio::test]
async fn reload_rejects_emptied_security_setting() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("c.yaml");
    fs::write(&file, format!("{RULES}: [a]")).unwrap();
    let loaded = load(Role::Broker, Some(&file), std::iter::empty()).unwrap();
    let configuration =
        ReloadableConfig::new(Role::Broker, Some(&file), Vec::new(), loaded.settings);
    let builder = Node::builder().member_id("0").bind("127.0.0.1:0");
    let (node, _events) = Node::start_with_events(builder.config().unwrap())
        .await
        .unwrap();
    for empty in ["['${NO_SUCH_VARIABLE:}']", "''", "", "~"] {
        fs::write(&file, format!("{RULES}: {empty}")).unwrap();
        let result = configuration.reload(&node, true).await;
        assert!(
            matches!(result, Err(ConfigReloadError::Config(_))),
            "{empty}: {result:?}"
        );
        assert_eq!(configuration.settings().by_suffix(RULES).texts(), ["a"]);
    }
    // Removal on purpose stays possible, and other bare keys do not matter.
    for yaml in [
        format!("{RULES}: []"),
        "management.server.token:".to_owned(),
    ] {
        fs::write(&file, yaml).unwrap();
        let new = load(Role::Broker, Some(&file), std::iter::empty())
            .unwrap()
            .settings;
        assert!(configuration.settings().validate_reload(&new).is_empty());
    }
    node.abort().await;
}

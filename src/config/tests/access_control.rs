//! No security setting is lost silently, for example through an empty text.

use std::fs;

use super::super::schema::Key;
use super::super::*;
use super::camunda::show;
use phalanx_node::Node;
use phalanx_trust::RuleKind;

const RULES: &str = "zeebe.broker.network.security.peerIdentity.commonName";
const BLANKS: [&str; 3] = ["", "  ", "\n"];

/// Returns each name of each key that must reject empty texts, with the kind of node that reads it.
fn names() -> Vec<(Role, &'static Key, &'static str)> {
    let parts = [
        ".token",
        ".peerIdentity.",
        ".revoked",
        ".trustCertificate",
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

fn valid_value(key: &Key) -> &'static str {
    match key.row.kind {
        Kind::Bool if key.row.default == "true" => "false",
        Kind::Bool => "true",
        Kind::Choice(words) => words
            .iter()
            .rfind(|word| **word != key.row.default)
            .unwrap(),
        Kind::Path => "/etc/phalanx/file",
        Kind::Rule(RuleKind::Ip) => "10.0.0.1",
        Kind::Rule(RuleKind::Uri) => "spiffe://example.org/node",
        _ => "node.example.org",
    }
}

fn rules(yaml: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let (set, _) = show(Role::Broker, yaml, variables).unwrap();
    let values = set.iter().filter_map(|entry| entry.split_once("]="));
    values.map(|(_, rule)| rule.to_owned()).collect()
}

#[test]
fn empty_placeholder_is_an_error() {
    for (section, key, name) in names() {
        let mut texts = vec!["'${X}'", "'${X:}'", "'${Y:${X}}'", "'${X}.*'", "'${other}'"];
        if key.row.is_list {
            texts.extend(["['${X}']", "[a, '${X:}']"]);
        }
        for text in texts {
            let yaml = format!("{name}: {text}\nother: 'a${{X}}'");
            let environments = BLANKS.map(|blank| vec![("X", blank)]);
            for variables in environments.into_iter().chain([Vec::new()]) {
                let error = show(section, &yaml, &variables).unwrap_err();
                for words in [&key.path, "${X} has no value", "delete the key"] {
                    assert!(error.contains(words), "{yaml} {variables:?}: {error}");
                }
            }
        }
    }
}

#[test]
fn empty_variable_cannot_override_a_value() {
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
        if key.row.is_list {
            variables.push((format!("{variable}_0_"), String::new()));
            variables.push((variable, " , ".to_owned()));
        }
        for (variable, value) in variables {
            let error = show(section, &yaml, &[(&variable, &value)]).unwrap_err();
            for words in [&variable, "is empty, but overrides the value at c.yaml:1"] {
                assert!(error.contains(words), "{variable}={value:?}: {error}");
            }
        }
    }
}

#[test]
fn empty_variable_without_override_warns() {
    for (section, key, name) in names() {
        let variable = schema::variable(name);
        let default = if key.row.is_list {
            "[]"
        } else {
            key.row.default
        };
        for yaml in [
            "",
            &format!("{}:", key.path),
            &format!("{}: {default}", key.path),
        ] {
            let (_, warnings) = show(section, yaml, &[(&variable, "")]).unwrap();
            assert_eq!(warnings.lines().count(), 1, "{variable}: {warnings}");
            assert!(warnings.contains("is empty"), "{variable}: {warnings}");
        }
    }
}

#[test]
fn empty_alias_keeps_the_other_name() {
    let alias = "camunda.security.transport-layer-security.cluster.peer-identity.common-name";
    assert_eq!(rules(&format!("{alias}:\n{RULES}: [a]"), &[]), ["a"]);
    let variables = [(alias, ""), (RULES, "a")];
    assert_eq!(rules("", &variables), ["a"]);
    let (_, warnings) = show(Role::Broker, "", &variables).unwrap();
    assert!(warnings.contains(alias), "{warnings}");
}

#[test]
fn empty_rule_in_file_is_an_error() {
    for list in ["['']", "[~]", "[a, ' ']", "[[]]"] {
        let error = show(Role::Broker, &format!("{RULES}: {list}"), &[]).unwrap_err();
        assert!(error.contains("has no value"), "{list}: {error}");
    }
}

#[test]
fn only_empty_list_removes_rules() {
    let yaml = format!("{RULES}: [a]");
    assert!(rules(&yaml, &[(RULES, "[]")]).is_empty());
    for (later, count) in [("[]", Some(0)), ("", Some(1)), ("''", None)] {
        let roots = [&yaml, &format!("{RULES}: {later}")].map(|it| raw::parse(it).unwrap());
        let file = Path::new("c.yaml");
        let loaded = load_mappings(Role::Broker, file, &roots.each_ref(), std::iter::empty());
        let rules = loaded.map(|loaded| loaded.settings.ending(RULES).values.len());
        assert_eq!(rules.ok(), count, "{later}");
    }
}

#[test]
fn scalar_in_file_is_one_rule() {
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
fn contact_point_token_cannot_vanish() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    let yaml = format!("{contacts}: ['${{X}}@a:1']");
    show(Role::Broker, &yaml, &[("X", "8d6bff1b2c0e4a7f93")]).unwrap();
    show(Role::Broker, &yaml, &[("X", "")]).unwrap_err();
    let variables = [("X", "8d6bff1b2c0e4a7f93"), (contacts, "")];
    let error = show(Role::Broker, &yaml, &variables).unwrap_err();
    assert!(error.contains("is empty, but overrides"), "{error}");
}

#[test]
fn empty_placeholder_for_security_default_warns() {
    for end in ["security.trustAgeMax", "security.trustOverlap"] {
        let yaml = format!("zeebe.broker.network.{end}: ${{X:}}");
        let (_, warnings) = show(Role::Broker, &yaml, &[]).unwrap();
        assert!(warnings.contains("has its default"), "{end}: {warnings}");
    }
}

#[test]
fn empty_text_in_file_is_an_error() {
    for (section, key, name) in names() {
        let mut texts = vec!["\"\"", "''", "'  '", "\"\\n\"", "|\n", "!!str", "{}"];
        if !key.row.is_list {
            texts.push("[]");
        }
        for text in texts {
            let error = show(section, &format!("{name}: {text}"), &[]).unwrap_err();
            for words in [&key.path, "c.yaml:", "is empty", "delete the key"] {
                assert!(error.contains(words), "{name}: {text}: {error}");
            }
        }
        let (_, warnings) = show(section, &format!("{name}:"), &[]).unwrap();
        assert_eq!(warnings, "", "{name}");
    }
}

#[test]
fn variable_overrides_empty_text_in_file() {
    assert_eq!(rules(&format!("{RULES}: ''"), &[(RULES, "a")]), ["a"]);
}

#[test]
fn unused_client_ca_is_reported() {
    let yaml = "management.server.ssl: {certificate: a, certificatePrivateKey: b, \
        trustCertificate: c}";
    let off = ("MANAGEMENT_SERVER_SSL_ENABLED", "false");
    let error = show(Role::Broker, yaml, &[off]).unwrap_err();
    assert!(error.contains("could read the metrics"), "{error}");
    for variables in [
        &[off, ("MANAGEMENT_SERVER_TOKEN", "8d6bff1b2c0e4a7f93")][..],
        &[off, ("MANAGEMENT_SERVER_TOKENFILE", "/token")],
        &[("MANAGEMENT_SERVER_SSL_CLIENTAUTH", "none")],
    ] {
        let (_, warnings) = show(Role::Broker, yaml, variables).unwrap();
        assert!(warnings.contains("has no effect"), "{variables:?}");
    }
    assert_eq!(show(Role::Broker, yaml, &[]).unwrap().1, "");
}

#[test]
fn misplaced_access_control_warns() {
    for (name, meant) in [
        ("camunda.cluster.token", "zeebe.broker.cluster.token?"),
        ("camunda.cluster.token-file", "cluster.tokenFile?"),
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
        let (_, warnings) = show(Role::Broker, &yaml, &[]).unwrap();
        assert!(warnings.contains(meant), "{name}: {warnings}");
        assert!(!warnings.contains("s3cret"), "{warnings}");
        let variable = schema::variable(name);
        let (_, warnings) = show(Role::Broker, switch, &[(&variable, "s3cret")]).unwrap();
        assert!(warnings.contains("is not read"), "{variable}: {warnings}");
    }
}

#[test]
fn tokens_of_other_services_do_not_warn() {
    for name in [
        "zeebe.broker.data.backup.azure.sasToken",
        "zeebe.broker.exporters.a.args.token",
        "management.dynatrace.metrics.export.api-token",
        "camunda.client.auth.token",
    ] {
        let (_, warnings) = show(Role::Broker, &format!("{name}: a"), &[]).unwrap();
        assert_eq!(warnings, "", "{name}");
    }
}

#[test]
fn overridden_contact_point_token_warns() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    let yaml = format!("{contacts}: [8d6bff1b2c0e4a7f93@a:1]");
    let (_, warnings) = show(Role::Broker, &yaml, &[(contacts, "a:1")]).unwrap();
    assert!(warnings.contains("has no join token"), "{warnings}");
    assert!(!warnings.contains("8d6bff"), "{warnings}");
    for variables in [
        &[(contacts, "another-token@a:1")][..],
        &[(contacts, "a:1"), ("ZEEBE_BROKER_CLUSTER_TOKENFILE", "/a")],
    ] {
        assert_eq!(show(Role::Broker, &yaml, variables).unwrap().1, "");
    }
}

#[tokio::test]
async fn reload_rejects_an_empty_value() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("c.yaml");
    fs::write(&file, format!("{RULES}: [a]")).unwrap();
    let loaded = load_alone(Role::Broker, &file).unwrap();
    let configuration = Configuration::new(Role::Broker, Some(&file), loaded.settings);
    let builder = Node::builder().member_id("0").bind("127.0.0.1:0");
    let (node, _events) = Node::start_watched(builder.config().unwrap())
        .await
        .unwrap();
    for empty in ["['${NO_SUCH_VARIABLE:}']", "''", "", "~"] {
        fs::write(&file, format!("{RULES}: {empty}")).unwrap();
        let result = configuration.reload(&node, true).await;
        assert!(
            matches!(result, Err(ReconfigureError::Config(_))),
            "{empty}: {result:?}"
        );
        assert_eq!(configuration.settings().ending(RULES).texts(), ["a"]);
    }
    // Removal on purpose stays possible, and other bare keys do not matter.
    for yaml in [
        format!("{RULES}: []"),
        "management.server.token:".to_owned(),
    ] {
        fs::write(&file, yaml).unwrap();
        let new = load_alone(Role::Broker, &file).unwrap().settings;
        assert!(configuration.settings().validate_reload(&new).is_empty());
    }
    node.abort().await;
}

//! An empty text never removes a token, an identity rule or the revocation file silently.

use std::fs;

use super::super::schema::Key;
use super::super::*;
use super::camunda::show;
use phalanx_node::Node;
use phalanx_trust::RuleKind;

const RULES: &str = "zeebe.broker.network.security.peerIdentity.commonName";
const BLANKS: [&str; 3] = ["", "  ", "\n"];

/// Returns each name of each key for access control, with the kind of node that reads it.
fn names() -> Vec<(Role, &'static Key, &'static str)> {
    let parts = [".token", ".peerIdentity.", ".revoked", ".trustCertificate"];
    let mut names = Vec::new();
    for section in [Role::Broker, Role::Gateway] {
        for key in schema::keys_of(section) {
            if parts.iter().any(|part| key.path.contains(part)) {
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
        for yaml in ["", &format!("{}:", key.path), &format!("{}: []", key.path)] {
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
    for (later, count) in [("[]", 0), ("", 1), ("''", 1)] {
        let roots = [&yaml, &format!("{RULES}: {later}")].map(|it| raw::parse(it).unwrap());
        let file = Path::new("c.yaml");
        let loaded = load_mappings(Role::Broker, file, &roots.each_ref(), std::iter::empty());
        let settings = loaded.unwrap().settings;
        assert_eq!(settings.ending(RULES).values.len(), count, "{later}");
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
    for end in ["udpEnabled", "security.hostnameVerification"] {
        let yaml = format!("zeebe.broker.network.{end}: ${{X:}}");
        let (_, warnings) = show(Role::Broker, &yaml, &[]).unwrap();
        assert!(warnings.contains("has its default"), "{end}: {warnings}");
    }
}

#[tokio::test]
async fn reload_rejects_an_empty_placeholder() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("c.yaml");
    fs::write(&file, format!("{RULES}: [a]")).unwrap();
    let loaded = load_alone(Role::Broker, &file).unwrap();
    let configuration = Configuration::new(Role::Broker, Some(&file), loaded.settings);
    let builder = Node::builder().member_id("0").bind("127.0.0.1:0");
    let (node, _events) = Node::start_watched(builder.config().unwrap())
        .await
        .unwrap();
    fs::write(&file, format!("{RULES}: ['${{NO_SUCH_VARIABLE:}}']")).unwrap();
    let result = configuration.reload(&node, true).await;
    assert!(
        matches!(result, Err(ReconfigureError::Config(_))),
        "{result:?}"
    );
    assert_eq!(configuration.settings().ending(RULES).texts(), ["a"]);
    node.abort().await;
}

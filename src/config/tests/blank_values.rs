//! Checks that a blank setting or section is an error if it restricts access, and otherwise a
//! warning.

use std::collections::BTreeSet;

use super::{SECTIONS, load_values, load_yaml, other_value};
use crate::schema::{self, table};
use crate::{FlagValue, load_with_flags};
use phalanx_gossip::member::Role;

const BARE: [&str; 3] = ["", "~", "null"];
const BLANK_STRINGS: [&str; 4] = ["''", "'  '", "|\n", "!!str"];
const BLANK_VARIABLES: [&str; 3] = ["", "  ", "\n"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Accepted,
    Warning,
    Error,
}

/// Decides by name rather than by the schema's own markers, so that a missing marker is caught.
fn verdict_for_blank(path: &str) -> Verdict {
    let protections = [".security", ".ssl", ".token", ".udpEnabled"];
    if protections.iter().any(|part| path.contains(part)) {
        Verdict::Error
    } else {
        Verdict::Warning
    }
}

fn verdict_for_bare(path: &str) -> Verdict {
    let credentials = [
        ".certificateChain",
        ".privateKey",
        "security.keyStore",
        "Password",
    ];
    if credentials.iter().any(|part| path.contains(part)) {
        Verdict::Accepted
    } else {
        verdict_for_blank(path)
    }
}

/// Loads `name` from a file, or from the environment if it is a variable.
#[track_caller]
fn assert_verdict(role: Role, name: &str, value: &str, expected: Verdict) {
    let result = if name.contains('.') || name.starts_with(char::is_lowercase) {
        load_values(role, &format!("{name}: {value}"), &[])
    } else {
        load_values(role, "", &[(name, value)])
    };
    let (verdict, text) = match result {
        Ok((_, warnings)) if warnings.is_empty() => (Verdict::Accepted, warnings),
        Ok((_, warnings)) => (Verdict::Warning, warnings),
        Err(error) => (Verdict::Error, error),
    };
    assert_eq!(verdict, expected, "{role} with {name} = {value:?}: {text}");
    assert!(text.is_empty() || text.contains(name), "{text}");
}

#[test]
fn blank_setting_is_error_or_warning() {
    for role in SECTIONS {
        for key in schema::keys_of(role) {
            let (path, blank) = (&key.path, verdict_for_blank(&key.path));
            for value in BARE {
                assert_verdict(role, path, value, verdict_for_bare(path));
            }
            for value in BLANK_STRINGS {
                assert_verdict(role, path, value, blank);
            }
            for value in BLANK_VARIABLES {
                assert_verdict(role, &key.variable, value, blank);
            }
            if key.spec.is_list {
                for value in ["['']", "[~]", "[[]]", "[{}]"] {
                    assert_verdict(role, path, value, blank);
                }
                assert_verdict(role, &key.variable, " , ", blank);
                assert_verdict(role, &format!("{}_0_", key.variable), "", blank);
                assert_verdict(role, path, "[]", Verdict::Accepted);
                assert_verdict(role, &key.variable, "[]", Verdict::Accepted);
            } else {
                assert_verdict(role, path, "[]", blank);
                assert_verdict(role, path, "{}", blank);
            }
        }
    }
}

#[test]
fn blank_section_is_error_or_warning() {
    for role in SECTIONS {
        let sections: BTreeSet<_> = schema::keys_of(role)
            .flat_map(|key| key.path.match_indices('.').map(|(end, _)| &key.path[..end]))
            .collect();
        for path in sections {
            for value in BARE {
                assert_verdict(role, path, value, verdict_for_bare(path));
            }
            for value in BLANK_STRINGS {
                assert_verdict(role, path, value, verdict_for_blank(path));
            }
            assert_verdict(role, &schema::variable(path), "", verdict_for_blank(path));
            assert_verdict(role, path, "{}", Verdict::Accepted);
        }
    }
}

#[test]
fn blank_list_element_is_error_or_warning() {
    let (voters, rules) = (&table::VOTERS, &table::PEER_COMMON_NAME);
    let [voters, rules] = [&**voters, &**rules].map(|row| &row.key(Role::Broker).path);
    assert_verdict(Role::Broker, voters, "[a, '', c]", Verdict::Warning);
    assert_verdict(Role::Broker, rules, "[a, '', c]", Verdict::Error);
    assert_verdict(Role::Broker, voters, "{}", Verdict::Accepted);
    assert_verdict(Role::Broker, rules, "{}", Verdict::Error);
}

#[test]
fn blank_section_of_other_role_is_ignored() {
    let path = "zeebe.gateway.cluster.security";
    assert_verdict(Role::Broker, path, "", Verdict::Accepted);
}

#[test]
fn blank_variable_cannot_discard_file_value() {
    for role in SECTIONS {
        for key in schema::keys_of(role) {
            let yaml = format!("{}: '{}'", key.path, other_value(key));
            for value in BLANK_VARIABLES {
                let error = load_values(role, &yaml, &[(&key.variable, value)]).unwrap_err();
                let expected = format!("{}: is empty", key.variable);
                assert!(error.contains(&expected), "{error}");
            }
        }
    }
    let variable = [("ZEEBE_BROKER_CLUSTER_NODEID", "")];
    load_values(Role::Broker, "zeebe.broker.cluster.nodeId:", &variable).unwrap();
}

#[test]
fn blank_variable_over_default_only_warns() {
    let contacts = "initialContactPoints: []";
    for (role, setting, is_default) in [
        (Role::Broker, "clusterName: zeebe-cluster", true),
        (Role::Broker, "membership.probeInterval: PT1S", true),
        (Role::Broker, contacts, true),
        (Role::Gateway, contacts, false),
        (Role::Broker, "nodeId: invalid", false),
    ] {
        let yaml = format!("zeebe.{role}.cluster.{setting}");
        let variable = schema::variable(yaml.split_once(':').unwrap().0);
        let result = load_values(role, &yaml, &[(&variable, "")]);
        assert_eq!(result.is_ok(), is_default, "{yaml}: {result:?}");
    }
}

#[test]
fn flag_clears_setting_without_warning() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let key = table::INTERNAL_HOST.key(Role::Broker);
    std::fs::write(&file, format!("{}: 127.0.0.2", key.path)).unwrap();
    let (flag, value) = ("--bind", String::new());
    let flags = [FlagValue { flag, key, value }];
    let loaded = load_with_flags(Role::Broker, Some(file.path()), std::iter::empty(), &flags);
    let loaded = loaded.unwrap();
    assert_eq!(loaded.settings.get(&table::INTERNAL_HOST), None);
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
}

/// Zeebe's documentation shows the section with bare keys for variables to fill in.
#[test]
fn variables_fill_in_bare_keys() {
    let yaml = "zeebe.broker.network.security:\n  enabled: false\n  certificateChainPath:\n  privateKeyPath:\n";
    let (_, warnings) = load_values(Role::Broker, yaml, &[]).unwrap();
    assert_eq!(warnings, "");
    let variables = [
        ("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "true"),
        ("ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH", "a"),
        ("ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH", "b"),
    ];
    let loaded = load_yaml(Role::Broker, yaml, &variables).unwrap();
    assert!(loaded.node.credentials.is_some() && loaded.warnings.is_empty());
}

//! A `config` key, which holds node settings in the same syntax as a configuration file.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::error::ScenarioLineError;
use super::tree::{TreeRef, read_tree};
use phalanx_config::MembershipSetting;
use phalanx_config::schema::{self, Group, SettingKey, SettingSpec, table};
use phalanx_config::source::yaml::{YamlContent, YamlKey, YamlNode};
use phalanx_gossip::member::Role;

/// No setting has a path this long, and copying it for each key below would take quadratic time.
const PATH_LEN_MAX: usize = 1_024;

/// Settings in configuration file syntax. Settings that the simulator would ignore are rejected.
#[derive(Clone, Debug)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(with = "serde_json::Value")
)]
pub struct ConfigOverrides(YamlNode);

impl<'de> Deserialize<'de> for ConfigOverrides {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read_tree(deserializer).map(Self)
    }
}

impl Serialize for ConfigOverrides {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        TreeRef(&self.0).serialize(serializer)
    }
}

impl ConfigOverrides {
    /// Creates an empty set of settings that wasn't read from the file.
    pub(super) const fn new() -> Self {
        Self(YamlNode {
            at: YamlNode::EMPTY.at,
            content: YamlContent::Mapping(Vec::new()),
        })
    }

    /// Adds a setting that isn't present yet.
    pub(super) fn push(&mut self, key: &SettingKey, value: &str) {
        let at = self.0.at;
        if let YamlContent::Mapping(entries) = &mut self.0.content {
            let (text, content) = (key.path.clone(), YamlContent::Scalar(value.to_owned()));
            entries.push((YamlKey { at, text }, YamlNode { at, content }));
        }
    }

    /// Adds a setting for `role`, unless there is an existing value to replace.
    pub(super) fn insert(&mut self, role: Role, setting: &MembershipSetting) {
        let keys = known_keys(&self.0, "");
        if keys.iter().any(|key| key.is(setting.spec)) {
            self.replace(setting);
        } else {
            self.push(setting.spec.key(role), &setting.value);
        }
    }

    /// Replaces a setting wherever it appears, however its key is spelt or nested.
    pub(super) fn replace(&mut self, setting: &MembershipSetting) {
        replace(&mut self.0, "", setting);
    }

    /// Rejects settings that would have no effect on simulated nodes with the given `roles`. A
    /// configuration file may be shared with other programs, but a scenario never is.
    pub(crate) fn find_error(&self, roles: &[Role]) -> Option<ScenarioLineError> {
        let line = self.line();
        let YamlContent::Mapping(entries) = &self.0.content else {
            return None;
        };
        let mut names = entries.iter().map(|(name, _)| &name.text);
        if let Some(name) = names.find(|name| !name.starts_with("zeebe")) {
            let message = format!(
                "unknown setting {name}; settings start with zeebe.broker or zeebe.gateway"
            );
            return Some((line, message));
        }
        known_keys(&self.0, "").into_iter().find_map(|key| {
            let problem = match (advice_if_unsimulated(key), key.section) {
                (Some(advice), _) => format!("is not simulated; {advice}"),
                (None, Some(role)) if !roles.contains(&role) => {
                    format!("has no effect because none of these nodes is a {role}")
                }
                (None, _) => return None,
            };
            Some((line, format!("{} {problem}", key.path)))
        })
    }

    pub(super) const fn tree(&self) -> &YamlNode {
        &self.0
    }

    pub(crate) const fn line(&self) -> u64 {
        self.0.at.line as u64
    }
}

fn replace(node: &mut YamlNode, path: &str, setting: &MembershipSetting) {
    if let YamlContent::Mapping(entries) = &mut node.content
        && path.len() <= PATH_LEN_MAX
    {
        for (name, child) in entries {
            replace(child, &format!("{path}{}.", name.text), setting);
        }
    } else if known_keys(node, path)
        .iter()
        .any(|key| key.is(setting.spec))
    {
        node.content = YamlContent::Scalar(setting.value.clone());
    }
}

/// Returns the settings in `node`, whose keys are relative to `path`. Unknown names are left for
/// the config loader to report.
fn known_keys(node: &YamlNode, path: &str) -> Vec<&'static SettingKey> {
    match &node.content {
        _ if path.len() > PATH_LEN_MAX => Vec::new(),
        YamlContent::Mapping(entries) => entries
            .iter()
            .flat_map(|(name, child)| known_keys(child, &format!("{path}{}.", name.text)))
            .collect(),
        _ => Vec::from_iter(schema::find_key(path.trim_end_matches('.'))),
    }
}

/// Tells the user how to give a simulated node the setting `key`, or why they can't.
#[doc(hidden)]
#[must_use]
pub fn setting_advice(key: &SettingKey) -> String {
    match advice_if_unsimulated(key) {
        Some(advice) => advice.to_owned(),
        None => format!("set {} under `nodes.config`", key.path),
    }
}

/// Returns what to do instead of using `key`, unless the simulator applies it. The applied settings
/// are the ones listed, so a new setting outside the membership group is rejected by default.
fn advice_if_unsimulated(key: &SettingKey) -> Option<&'static str> {
    let applied: [&SettingSpec; _] = [
        &table::CLIENT_AUTH,
        &table::CLUSTER_ID,
        &table::CLUSTER_NAME,
        &table::CLUSTER_SIZE,
        &table::CONTACT_POINTS_COMPLETE,
        &table::DIAL_BACK,
        &table::HANDSHAKE_TIMEOUT,
        &table::HOSTNAME_VERIFICATION,
        &table::JOIN_RETRY_REFUSED,
        &table::METADATA,
        &table::ON_CERTIFICATE_EXPIRY,
        &table::PEER_COMMON_NAME,
        &table::PEER_DNS,
        &table::PEER_IP,
        &table::PEER_URI,
        &table::READY_MEMBERS,
        &table::TLS_ENABLED,
        &table::TOKEN,
        &table::UDP_ENABLED,
        &table::VOTERS,
    ];
    Some(match key.spec.group {
        Group::Membership => return None,
        _ if applied.iter().any(|row| key.is(row)) => return None,
        _ if key.is(&table::CONTACT_POINTS) => "use `nodes.contacts` or `nodes.dns`",
        _ if key.is(&table::TOKEN_FILE) => "set the token itself under `nodes.config`",
        _ if key.is(&table::ZONE) => "use a group's `zone`",
        Group::Security => "use `nodes.certificate` and the `certificate` fault",
        Group::Cluster => "the simulator assigns member ids",
        Group::Network | Group::InternalApi => {
            "the simulator assigns addresses, and has no sockets or application messages"
        }
        Group::Management | Group::ManagementTls => "simulated nodes have no management port",
    })
}

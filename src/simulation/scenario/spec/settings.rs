//! Node settings, which scenarios write in the same syntax as a configuration file.

use std::iter;
use std::path::Path;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value as Json, json};
use serde_saphyr::{Location, Spanned};

use super::error::ScenarioLineError;
use super::fault::FaultSpec;
use super::scenario::Scenario;
use super::selector::{NodeSpec, NodeTable, node_number};
use crate::NodeId;
use crate::model::rng::SimRng;
use crate::scenario::ScenarioCase;
use phalanx_config::schema::{self, Group, SettingKey, SettingSpec, table};
use phalanx_config::source::yaml::{YamlContent, YamlKey, YamlNode};
use phalanx_config::{ConfigError, FilePosition, LoadedConfig, MembershipSetting};
use phalanx_gossip::member::{MemberId, Role};

/// No setting has a path this long, and copying it for each key below would take quadratic time.
const PATH_LEN_MAX: usize = 1_024;

/// Settings in configuration file syntax. Settings that the simulator would ignore are rejected.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigOverrides(#[cfg_attr(test, schemars(with = "Json"))] pub Spanned<Json>);

/// Only records where the settings are. The `read` module fills them in, keeping each value as text.
impl<'de> Deserialize<'de> for ConfigOverrides {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let at = Spanned::<IgnoredAny>::deserialize(deserializer)?;
        Ok(Self(Spanned::new(Json::Null, at.referenced, at.defined)))
    }
}

impl ConfigOverrides {
    /// Rejects settings that would have no effect on simulated nodes with the given `roles`. A
    /// configuration file may be shared with other programs, but a scenario never is.
    pub(crate) fn find_error(&self, roles: &[Role]) -> Option<ScenarioLineError> {
        let line = self.0.referenced.line();
        let mut names = self.0.value.as_object()?.keys();
        if let Some(name) = names.find(|name| !name.starts_with("zeebe")) {
            let message = format!(
                "unknown setting {name}; settings start with zeebe.broker or zeebe.gateway"
            );
            return Some((line, message));
        }
        known_keys(&self.0.value, "").into_iter().find_map(|key| {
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

    /// Converts the settings into the tree that the config loader expects. Every setting is given
    /// the position of the first.
    fn tree(&self) -> YamlNode {
        let start = self.0.referenced;
        let [line, column] = [start.line(), start.column()].map(|at| at.max(1) as usize);
        node(&self.0.value, FilePosition { line, column })
    }
}

impl Scenario {
    /// Gives every node a setting for the whole run.
    ///
    /// The setting is written into the scenario itself, so that a shrunk copy will include it.
    pub(crate) fn override_setting(&mut self, setting: &MembershipSetting) {
        if self.nodes.groups.is_empty() {
            insert(&mut self.nodes.config, Role::Broker, setting);
        }
        for group in &mut self.nodes.groups {
            insert(
                &mut group.config,
                group.role.unwrap_or(Role::Broker),
                setting,
            );
        }
        for entry in &mut self.timeline {
            if let FaultSpec::Restart(restart) = &mut entry.what
                && let Some(config) = &mut restart.config
            {
                replace(&mut config.0.value, "", setting);
            }
        }
    }
}

/// Adds a setting to `config`, replacing any existing value.
fn insert(config: &mut Option<ConfigOverrides>, role: Role, setting: &MembershipSetting) {
    let empty = || {
        ConfigOverrides(Spanned::new(
            json!({}),
            Location::UNKNOWN,
            Location::UNKNOWN,
        ))
    };
    let config = &mut config.get_or_insert_with(empty).0.value;
    if known_keys(config, "")
        .iter()
        .any(|key| key.is(setting.spec))
    {
        replace(config, "", setting);
    } else if let Json::Object(entries) = config {
        entries.insert(setting.spec.key(role).path.clone(), json!(setting.value));
    }
}

/// Replaces a setting wherever it appears in `value`, however its key is spelt or nested.
fn replace(value: &mut Json, path: &str, setting: &MembershipSetting) {
    if let Json::Object(entries) = value
        && path.len() <= PATH_LEN_MAX
    {
        for (name, value) in entries {
            replace(value, &format!("{path}{name}."), setting);
        }
    } else if known_keys(value, path)
        .iter()
        .any(|key| key.is(setting.spec))
    {
        *value = json!(setting.value);
    }
}

/// Returns the settings in `value`, whose keys are relative to `path`. Unknown names are left for
/// the config loader to report.
fn known_keys(value: &Json, path: &str) -> Vec<&'static SettingKey> {
    match value {
        _ if path.len() > PATH_LEN_MAX => Vec::new(),
        Json::Object(entries) => entries
            .iter()
            .flat_map(|(name, value)| known_keys(value, &format!("{path}{name}.")))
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

fn node(value: &Json, at: FilePosition) -> YamlNode {
    let content = match value {
        Json::Object(entries) => {
            let name = |name: &String| YamlKey {
                at,
                text: name.clone(),
            };
            let entries = entries.iter();
            YamlContent::Mapping(
                entries
                    .map(|(key, value)| (name(key), node(value, at)))
                    .collect(),
            )
        }
        Json::Array(items) => {
            YamlContent::Sequence(items.iter().map(|item| node(item, at)).collect())
        }
        Json::Null => YamlContent::Null,
        Json::String(text) => YamlContent::Scalar(text.clone()),
        other => YamlContent::Scalar(other.to_string()),
    };
    YamlNode { at, content }
}

/// Returns a node's member id. For example, `n3` has id `3` as a broker and `n3` as a gateway.
pub(crate) fn member_id(node: NodeId, role: Role) -> MemberId {
    let id = match role {
        Role::Broker => node_number(node).to_string(),
        Role::Gateway => format!("n{}", node_number(node)),
    };
    MemberId::new(&id).expect("generated ids are valid")
}

/// Returns whether the voters are listed in `voters` rather than derived from `clusterSize`.
fn has_listed_voters(config: &LoadedConfig) -> bool {
    !config.settings.get(&table::VOTERS).is_empty()
}

impl NodeTable {
    /// Returns an error message if `config` lists a voter that doesn't exist.
    pub(crate) fn find_unknown_voter(&self, config: &LoadedConfig) -> Option<String> {
        if !has_listed_voters(config) {
            return None;
        }
        let exists = |voter: &MemberId| {
            let number = voter.as_str().trim_start_matches('n').parse::<u32>();
            let node = number
                .ok()
                .filter(|it| (1..=self.len()).contains(it))
                .map(|it| NodeId(it - 1));
            node.is_some_and(|node| member_id(node, self[node].role) == *voter)
        };
        let unknown = config.node.voters.iter().find(|voter| !exists(voter))?;
        Some(format!(
            "voter {unknown} matches no node; broker n1 has member id 1, while gateway n2 has \
             member id n2"
        ))
    }
}

impl NodeSpec {
    /// Loads a node's settings, with `overrides` taking precedence over the scenario's. The TLS
    /// file paths are placeholders and are never opened.
    pub(crate) fn settings(
        &self,
        overrides: Option<&ConfigOverrides>,
        file: &Path,
    ) -> Result<LoadedConfig, ConfigError> {
        let path = |row: &SettingSpec| row.key(self.role).path.clone();
        let mut base = json!({
            path(&table::CERTIFICATE_CHAIN_PATH): "node.pem",
            path(&table::PRIVATE_KEY_PATH): "node.key",
        });
        if self.tls {
            base[path(&table::TLS_ENABLED)] = true.into();
        }
        let base = node(&base, FilePosition { line: 1, column: 1 });
        let layers = self.config.iter().chain(overrides);
        let trees: Vec<YamlNode> = iter::once(base)
            .chain(layers.map(ConfigOverrides::tree))
            .collect();
        let mappings: Vec<&YamlNode> = trees.iter().collect();
        let mut loaded = phalanx_config::load_mappings(self.role, file, &mappings, iter::empty())?;
        // `clusterSize` numbers voters from 0, but scenarios number brokers from 1.
        if !has_listed_voters(&loaded) {
            for (voter, number) in loaded.node.voters.iter_mut().zip(0..) {
                *voter = member_id(NodeId(number), Role::Broker);
            }
        }
        Ok(loaded)
    }
}

impl ScenarioCase {
    /// Iterates over each node's spec and contact points, in node order.
    pub fn members(&self) -> impl Iterator<Item = (&NodeSpec, Vec<NodeId>)> {
        let mut rng = SimRng::new(self.seed, "contact points");
        self.node_table.members().map(move |(_, member)| {
            let contacts = match &member.contacts {
                Some(set) => self.node_table.select(set, &mut rng),
                None => vec![NodeId(0)],
            };
            (member, contacts)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::LoadedScenario;
    use phalanx_node::membership_options;

    /// Returns everything that a node with this `config` passes to the simulated network.
    fn simulated(tls: bool, config: &str) -> Result<String, String> {
        let file = Path::new("a.yaml");
        let text = format!("nodes: {{count: 1, tls: {tls}, config: {{{config}}}}}");
        let loaded = LoadedScenario::parse(&text, file).map_err(|error| error.to_string())?;
        let spec = &loaded.node_table[NodeId(0)];
        let node = spec.settings(None, file).unwrap().node;
        let security = (
            node.credentials.is_some(),
            node.token.is_some(),
            node.tls.client_auth,
            node.tls.peer_identity.clone(),
        );
        let options = membership_options(node, ([10, 0, 0, 1], 1).into(), None, None);
        Ok(format!("{security:?} {options:?}"))
    }

    #[test]
    fn every_setting_is_applied_or_rejected() {
        let values =
            "1 7 7s true false a=b off require required evict 12345678 10.0.0.1 spiffe://a/b";
        let default = simulated(true, "").unwrap();
        for key in schema::keys() {
            let with = |value| simulated(true, &format!("{}: '{value}'", key.path));
            let is_rejected = with("1").is_err_and(|error| {
                ["is not simulated", "is a gateway", "unknown setting"]
                    .iter()
                    .any(|reason| error.contains(reason))
            });
            let has_effect = |value| with(value).is_ok_and(|node| node != default);
            assert!(is_rejected || values.split(' ').any(has_effect), "{key}");
        }
    }

    #[test]
    fn settings_need_no_quotes() {
        for setting in [
            "network.security.dialBack: 'off'",
            "cluster.clusterName: 'no'",
            "cluster.clusterName: '007'",
            "cluster.clusterName: '2026_1'",
            "cluster.clusterName: '1.10'",
            "cluster.clusterName: '12e3'",
            "cluster.clusterName: '0x1F'",
            "cluster.clusterName: 'True'",
        ] {
            let quoted = format!("zeebe.broker.{setting}");
            let expected = simulated(true, &quoted).unwrap();
            assert_eq!(simulated(true, &quoted.replace('\'', "")), Ok(expected));
        }
    }

    #[test]
    fn plaintext_node_ignores_tls_rules() {
        let rule = "zeebe.broker.network.security.clientAuth: required";
        assert_eq!(simulated(false, rule), simulated(false, ""));
    }

    #[test]
    fn tls_setting_overrides_tls_key() {
        for tls in [false, true] {
            let config = format!("zeebe.broker.network.security.enabled: {tls}");
            assert_eq!(simulated(!tls, &config), simulated(tls, ""));
        }
    }
}

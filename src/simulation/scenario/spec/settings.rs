//! Node settings, which scenarios write in the same syntax as a configuration file.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_saphyr::Spanned;

use super::selector::{NodeSpec, NodeTable, node_number};
use super::validate::ScenarioLineError;
use crate::NodeId;
use crate::model::rng::SimRng;
use crate::scenario::ScenarioCase;
use phalanx_config::schema::table;
use phalanx_config::source::yaml::{YamlContent, YamlKey, YamlNode};
use phalanx_config::{ConfigError, FilePosition, LoadedConfig};
use phalanx_gossip::member::{MemberId, Role};

/// Settings in configuration file syntax.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigOverrides(#[cfg_attr(test, schemars(with = "Json"))] pub Spanned<Json>);

impl ConfigOverrides {
    /// Rejects top-level keys that aren't Phalanx settings. A configuration file may be shared with
    /// other programs, but a scenario never is.
    pub(crate) fn find_error(&self) -> Option<ScenarioLineError> {
        let name = self
            .0
            .value
            .as_object()?
            .keys()
            .find(|name| !name.starts_with("zeebe"))?;
        let message =
            format!("unknown setting {name}; settings start with zeebe.broker or zeebe.gateway");
        Some((self.0.referenced.line(), message))
    }

    /// Converts the settings into the tree that the config loader expects. Every setting is given
    /// the position of the first.
    fn tree(&self) -> YamlNode {
        let start = self.0.referenced;
        let [line, column] = [start.line(), start.column()].map(|at| at.max(1) as usize);
        node(&self.0.value, FilePosition { line, column })
    }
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
        let ids = || {
            self.members()
                .map(|(node, spec)| member_id(node, spec.role))
        };
        let voters = &config.node.voters;
        let unknown = voters.iter().find(|voter| ids().all(|id| id != **voter))?;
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
        let variables = [
            (table::CERTIFICATE_CHAIN_PATH.key(self.role), "node.pem"),
            (table::PRIVATE_KEY_PATH.key(self.role), "node.key"),
            (table::TLS_ENABLED.key(self.role), "true"),
        ];
        let environment = variables
            .iter()
            .take(if self.tls { 3 } else { 2 })
            .map(|(key, value)| (key.variable.clone(), (*value).to_owned()));
        let trees: Vec<YamlNode> = self
            .config
            .iter()
            .chain(overrides)
            .map(ConfigOverrides::tree)
            .collect();
        let mappings: Vec<&YamlNode> = trees.iter().collect();
        let mut loaded = phalanx_config::load_mappings(self.role, file, &mappings, environment)?;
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

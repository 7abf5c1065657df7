//! The settings of a node, which the scenario gives in the form of a configuration file.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_saphyr::Spanned;

use super::Case;
use super::check::Objection;
use super::who::Member;
use crate::NodeId;
use crate::chance::Chance;
use phalanx_config::raw::{Content, Name, Node};
use phalanx_config::{ConfigError, Position};
use phalanx_gossip::member::Role;
use phalanx_node::NodeConfig;

/// Settings, as in a configuration file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Overrides(#[cfg_attr(test, schemars(with = "Json"))] pub Spanned<Json>);

impl Overrides {
    /// Returns an error for a name that is not a setting. A configuration file may have settings of
    /// other programs, but a scenario has no use for them.
    pub(super) fn objection(&self) -> Option<Objection> {
        let mut names = self.0.value.as_object()?.keys();
        let name = names.find(|name| !name.starts_with("zeebe"))?;
        let what =
            format!("{name} is no setting; settings begin with zeebe.broker or zeebe.gateway");
        Some((self.0.referenced.line(), what))
    }

    /// Returns the settings in the form that the configuration reads. All settings have the line of
    /// the first one.
    fn tree(&self) -> Node {
        let start = self.0.referenced;
        let [line, column] = [start.line(), start.column()].map(|at| at.max(1) as usize);
        node(&self.0.value, Position { line, column })
    }
}

fn node(value: &Json, at: Position) -> Node {
    let content = match value {
        Json::Object(entries) => {
            let name = |name: &String| Name {
                at,
                text: name.clone(),
            };
            let entries = entries.iter();
            Content::Mapping(
                entries
                    .map(|(key, value)| (name(key), node(value, at)))
                    .collect(),
            )
        }
        Json::Array(items) => Content::Sequence(items.iter().map(|item| node(item, at)).collect()),
        Json::Null => Content::Null,
        Json::String(text) => Content::Scalar(text.clone()),
        other => Content::Scalar(other.to_string()),
    };
    Node { at, content }
}

impl Member {
    /// Returns the settings of a node. Those in `over` override those of the scenario. With TLS,
    /// they name files that nobody opens.
    pub(super) fn settings(
        &self,
        over: Option<&Overrides>,
        file: &Path,
    ) -> Result<NodeConfig, ConfigError> {
        let section = match self.role {
            Role::Broker => "ZEEBE_BROKER_NETWORK_SECURITY",
            Role::Gateway => "ZEEBE_GATEWAY_CLUSTER_SECURITY",
        };
        let variables = [
            ("CERTIFICATECHAINPATH", "node.pem"),
            ("PRIVATEKEYPATH", "node.key"),
            ("ENABLED", "true"),
        ];
        let variables = variables.iter().take(if self.tls { 3 } else { 2 });
        let environment =
            variables.map(|(name, value)| (format!("{section}_{name}"), (*value).to_owned()));
        let trees: Vec<Node> = self
            .config
            .iter()
            .chain(over)
            .map(Overrides::tree)
            .collect();
        let mappings: Vec<&Node> = trees.iter().collect();
        let loaded = phalanx_config::load_mappings(self.role, file, &mappings, environment)?;
        Ok(loaded.node)
    }
}

impl Case {
    /// Returns the description of each node in the scenario and its contact points, in the order of
    /// the numbers.
    pub fn members(&self) -> impl Iterator<Item = (&Member, Vec<NodeId>)> {
        let mut chance = Chance::new(self.seed, "contact points");
        self.cast.members().map(move |(_, member)| {
            let contacts = match &member.contacts {
                Some(set) => self.cast.select(set, &mut chance),
                None => vec![NodeId(0)],
            };
            (member, contacts)
        })
    }
}

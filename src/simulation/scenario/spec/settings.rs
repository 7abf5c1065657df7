//! Combines a scenario's layers of settings into each node's configuration.

use std::iter;
use std::path::Path;

use super::fault::FaultSpec;
use super::node_table::{NodeSpec, NodeTable};
use super::overrides::ConfigOverrides;
use super::scenario::Scenario;
use super::selector::node_number;
use crate::NodeId;
use phalanx_config::schema::table;
use phalanx_config::{ConfigError, LoadedConfig, MembershipSetting};
use phalanx_gossip::member::{MemberId, Role};

impl Scenario {
    /// Gives every node a setting for the whole run.
    ///
    /// The setting is written into the scenario itself, so that a shrunk copy will include it.
    pub(crate) fn override_setting(&mut self, setting: &MembershipSetting) {
        let insert = |config: &mut Option<ConfigOverrides>, role| {
            let config = config.get_or_insert_with(ConfigOverrides::new);
            config.insert(role, setting);
        };
        if self.nodes.groups.is_empty() {
            insert(&mut self.nodes.config, Role::Broker);
        }
        for group in &mut self.nodes.groups {
            insert(&mut group.config, group.role.unwrap_or(Role::Broker));
        }
        for entry in &mut self.timeline {
            if let FaultSpec::Restart(restart) = &mut entry.what
                && let Some(config) = &mut restart.config
            {
                config.replace(setting);
            }
        }
    }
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
        let mut base = ConfigOverrides::new();
        base.push(table::CERTIFICATE_CHAIN_PATH.key(self.role), "node.pem");
        base.push(table::PRIVATE_KEY_PATH.key(self.role), "node.key");
        if self.tls {
            base.push(table::TLS_ENABLED.key(self.role), "true");
        }
        let layers = iter::once(&base).chain(&self.config).chain(overrides);
        let mappings: Vec<_> = layers.map(ConfigOverrides::tree).collect();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::LoadedScenario;
    use phalanx_config::schema;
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

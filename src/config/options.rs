//! [`ConfigDraft`]: the options that the settings change.

use super::settings::Setting;
use super::{AdminConfig, AdminTlsConfig};
use crate::value::kind::is_wildcard;
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::NodeConfig;
use phalanx_protocol::membership::VOTERS_MAX;
use phalanx_trust::{SystemRoots, TlsConfig};

/// The options of a node and of its management port. Each row of the table of settings writes its
/// value here, in the order of the table. `check` compares them.
#[derive(Debug)]
pub(super) struct ConfigDraft {
    pub(super) node: NodeConfig,
    /// The certificates for TLS between nodes, if it is on.
    pub(super) trust: TlsConfig,
    pub(super) admin: AdminConfig,
    /// The certificate for TLS on the management port, if it is on.
    pub(super) admin_tls: AdminTlsConfig,
}

impl ConfigDraft {
    pub(super) fn new(role: Role) -> Self {
        let any_id = MemberId::new("0").expect("a digit is a member id");
        let node = NodeConfig {
            id: None,
            role,
            ..NodeConfig::new(any_id)
        };
        let trust = TlsConfig {
            system_roots: SystemRoots::Off,
            ..TlsConfig::default()
        };
        Self {
            node,
            trust: TlsConfig::default(),
            admin: AdminConfig::default(),
            admin_tls: AdminTlsConfig {
                trust,
                clients: None,
            },
        }
    }

    /// Sets the address on which the node listens. Others reach it there, unless it is a wildcard.
    /// The host of `internalApi` overrides that of `network`, because its row comes later.
    pub(super) fn set_bind_host(&mut self, host: &Setting) {
        let host = host.text();
        if !is_wildcard(&host) {
            self.node.advertised_host = Some(host.clone());
        }
        self.node.bind_host = host;
    }

    /// Makes the first brokers by node id the voters, if the size of the cluster is set.
    pub(super) fn set_cluster_size(&mut self, size: &Setting) {
        let brokers = size.count().get();
        self.node.cluster_size = brokers;
        if !size.source.is_default() {
            let id = |number: usize| MemberId::new(&number.to_string()).expect("digits are an id");
            self.node.voters = (0..brokers.min(VOTERS_MAX)).map(id).collect();
        }
    }

    pub(super) fn set_contact_points(&mut self, contacts: &Setting) {
        let points = contacts
            .contacts()
            .map(|(contact, _)| contact.point.clone());
        self.node.contact_points = points.collect();
    }
}

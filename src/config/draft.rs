//! [`ConfigDraft`]: the configuration while the settings are applied to it.

use crate::admin::{AdminConfig, AdminTlsConfig};
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::NodeConfig;
use phalanx_trust::{SystemRoots, TlsConfig};

/// The options of a node and of its management port. Each row of the table of settings writes its
/// value here, in the order of the table. `validate` then checks them.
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
        let any_id = MemberId::new("0").expect("a digit is a valid member id");
        let node = NodeConfig {
            member_id: None,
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
}

//! The partially built configuration that settings are applied to.

use crate::admin::{AdminConfig, AdminTlsConfig};
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::NodeConfig;
use phalanx_trust::{SystemRoots, TlsConfig};

/// The node and management port configuration, before validation.
///
/// Each row of the settings table writes its value here in table order, and `validate` then checks
/// the result.
#[derive(Debug)]
pub(super) struct ConfigDraft {
    pub(super) node: NodeConfig,
    /// The cluster's TLS settings, only used if TLS is enabled.
    pub(super) trust: TlsConfig,
    pub(super) admin: AdminConfig,
    /// The management port's TLS settings, only used if HTTPS is enabled.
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

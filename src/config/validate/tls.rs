//! Checks TLS and QUIC between nodes.

use super::ConfigValidator;
use crate::consumer::Consumer;
use crate::schema::{SettingSpec, table};
use crate::settings::Setting;
use phalanx_node::NodeConfig;
use phalanx_node::transport::Transport;
use phalanx_trust::TlsConfig;

impl ConfigValidator<'_> {
    pub(super) fn tls(&mut self, node: &mut NodeConfig) {
        if node.require_tls {
            self.credentials();
        } else {
            self.tls_disabled(node);
        }
        self.quic_port(node);
    }

    /// Checks that a TLS node has a chain and a key, unless an application will supply both.
    fn credentials(&mut self) {
        let rows = [&table::CERTIFICATE_CHAIN_PATH, &table::PRIVATE_KEY_PATH];
        let is_set = |row: &SettingSpec| self.setting(row).is_set();
        let missing: Vec<_> = rows
            .into_iter()
            .filter(|row| !is_set(row) && !row.inline.is_some_and(is_set))
            .collect();
        let is_deferred = self.consumer == Consumer::Application && missing.len() == rows.len();
        if is_deferred || is_set(&table::KEY_STORE) {
            return;
        }
        let switch = self.setting(&table::TLS_ENABLED);
        for row in missing {
            // An invalid value has already been reported, so don't also report it as missing.
            if !self.diagnostics.has_error_for(row) {
                let text = format!(
                    "TLS is enabled, but {} is not set",
                    self.setting(row).name(&switch.source)
                );
                let remedy = "point it to a PEM file, or disable TLS, which lets anyone who can \
                              reach the port join";
                self.error(switch, text, remedy);
            }
        }
    }

    /// Reports TLS settings on a plaintext node. They are errors unless the switch is explicitly
    /// off, as it may have been forgotten.
    fn tls_disabled(&mut self, node: &mut NodeConfig) {
        let switch = self.setting(&table::TLS_ENABLED);
        let state = if switch.is_explicit() {
            "false"
        } else {
            "not set"
        };
        if node.transport == Transport::Quic {
            let transport = self.setting(&table::TRANSPORT);
            let switch = switch.name(&transport.source);
            let text = format!("quic requires TLS, but {switch} is {state}");
            self.error(transport, text, "enable TLS or use tcp");
        }
        let is_embedded = self.consumer == Consumer::Application;
        // An application keeps the rules, since they must apply if it supplies credentials.
        if !is_embedded {
            node.tls = TlsConfig::default();
        }
        // Scenarios have their own `tls` switch.
        let is_forgotten = self.consumer != Consumer::Scenario
            && !switch.is_explicit()
            && !self.diagnostics.has_error_for(&table::TLS_ENABLED);
        let needs_tls =
            |setting: &&Setting| setting.key.needs_tls() && !setting.has_default_value();
        for setting in self.settings.iter().filter(needs_tls) {
            let switch = switch.name(&setting.source);
            if !is_forgotten {
                if self.settings.enforces(setting.key, false) {
                    continue;
                }
                let unless = if is_embedded {
                    " unless the application enables TLS,"
                } else {
                    ""
                };
                let text = format!("has no effect{unless} because {switch} is {state}");
                self.warning(setting, text, "set that to true if you want TLS");
            } else if is_embedded && !setting.key.is_credential() {
                node.require_tls = true;
                let text = "requires TLS, so the node won't start without the application's \
                            credentials";
                self.warning(setting, text, &format!("set {switch} to true or false"));
            } else {
                let text = format!("requires TLS, but {switch} is not set");
                let remedy = "set that to true, or to false to run without TLS";
                self.error(setting, text, remedy);
            }
        }
    }

    /// Rejects a QUIC port that clashes with the gossip port, since binding it would fail.
    fn quic_port(&mut self, node: &NodeConfig) {
        let has_both = node.transport == Transport::Quic && node.udp;
        let port = node.bind_port;
        if has_both && port != 0 && node.quic_port == Some(port) {
            let text = format!("UDP port {port} is already used for gossip");
            self.error(
                self.setting(&table::QUIC_PORT),
                text,
                "choose a different port",
            );
        }
    }
}

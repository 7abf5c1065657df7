//! Checks the management and metrics ports.

use super::ConfigValidator;
use crate::admin::AdminConfig;
use crate::assemble;
use crate::schema::{SettingSpec, table};
use crate::value::kind::is_wildcard;
use phalanx_node::NodeConfig;
use phalanx_trust::ClientAuth;

impl ConfigValidator<'_> {
    pub(super) fn management(&mut self, node: &NodeConfig, admin: &AdminConfig) {
        self.management_tls();
        self.missing_client_ca();
        self.unused_client_ca(admin);
        self.admin_auth(admin);
        self.same_ports(node, admin);
    }

    /// Checks that a management port with TLS has either a pair of PEM files or a key store.
    fn management_tls(&mut self) {
        let Some(trigger) = assemble::admin_tls_trigger(self.settings) else {
            return;
        };
        let store = self.setting(&table::SSL_KEY_STORE);
        for row in [&table::SSL_CERTIFICATE, &table::SSL_PRIVATE_KEY] {
            let file = self.setting(row);
            if !store.is_set() && !file.is_set() {
                let text = format!("is set, but {} is not", file.name(&trigger.source));
                self.error(trigger, text, "set both");
            }
        }
    }

    /// Reports an error if client certificates are required but there is no CA to verify them.
    fn missing_client_ca(&mut self) {
        let client_auth = self.setting(&table::SSL_CLIENT_AUTH);
        let authorities = self.setting(&table::SSL_TRUST_CERTIFICATE);
        let is_required = self.settings.get(&table::SSL_CLIENT_AUTH) == ClientAuth::Required;
        if is_required && !authorities.is_set() {
            let text = format!(
                "requires client certificates, but {} is not set",
                authorities.name(&client_auth.source)
            );
            let remedy = "point it to a PEM file containing the client CAs, or remove clientAuth \
                          to admit clients without a certificate";
            self.error(client_auth, text, remedy);
        }
    }

    /// Reports client CAs that have no effect. This is an error if there is neither TLS nor a
    /// token, as the metrics would be unprotected.
    fn unused_client_ca(&mut self, admin: &AdminConfig) {
        let authorities = self.setting(&table::SSL_TRUST_CERTIFICATE);
        if !authorities.is_set() || admin.has_client_ca() {
            return;
        }
        if admin.tls.is_some() {
            let client_auth = self.setting(&table::SSL_CLIENT_AUTH);
            let text = format!(
                "has no effect because {} is none",
                client_auth.name(&authorities.source)
            );
            return self.warning(authorities, text, "use want or need, or remove the CAs");
        }
        let switch = self.setting(&table::SSL_ENABLED);
        let text = format!(
            "has no effect because {} is false",
            switch.name(&authorities.source)
        );
        if admin.token.is_some() {
            self.warning(authorities, text, "enable TLS or remove the CAs");
        } else {
            let text = format!("{text}, so any client could read the metrics");
            let remedy = "enable TLS, set management.server.token, or remove the CAs";
            self.error(authorities, text, remedy);
        }
    }

    /// Rejects unauthenticated listeners on non-loopback addresses. Host names are checked later,
    /// once they have been resolved.
    fn admin_auth(&mut self, admin: &AdminConfig) {
        if let Some(secret) = self.settings.get(&table::ADMIN_TOKEN) {
            self.token(self.setting(&table::ADMIN_TOKEN), &secret);
        }
        let (address, metrics_address) = (&table::ADMIN_ADDRESS, &table::METRICS_ADDRESS);
        let for_api = self
            .settings
            .get(address)
            .parse()
            .ok()
            .filter(|_| admin.port.is_some())
            .and_then(|ip| admin.missing_auth(ip));
        let for_metrics = self
            .settings
            .get(metrics_address)
            .parse()
            .ok()
            .filter(|_| admin.metrics.is_some())
            .and_then(|ip| admin.missing_metrics_auth(ip));
        for (row, missing) in [(address, for_api), (metrics_address, for_metrics)] {
            if let Some(missing) = missing {
                let missing = self.setting(missing.spec).name(&self.setting(row).source);
                let text = format!(
                    "{} is reachable from other machines, so {missing} is required",
                    self.settings.get(row)
                );
                self.error(self.setting(row), text, "set it or listen on 127.0.0.1");
            }
        }
    }

    /// Rejects listeners that share an address and port, since the second would fail to bind.
    fn same_ports(&mut self, node: &NodeConfig, admin: &AdminConfig) {
        let metrics = admin.metrics.as_ref();
        let listeners = [
            Some((&*table::PORT, &node.bind_host, node.bind_port)),
            admin
                .port
                .map(|port| (&*table::ADMIN_PORT, &admin.address, port)),
            metrics.map(|metrics| (&*table::METRICS_PORT, &metrics.address, metrics.port)),
        ];
        let listeners: Vec<_> = listeners.into_iter().flatten().collect();
        let ip_of = |host: &str| match host {
            "localhost" => "127.0.0.1".to_owned(),
            host => host.to_owned(),
        };
        for (index, (row, address, port)) in listeners.iter().enumerate() {
            let is_same = |(_, other, other_port): &&(&SettingSpec, &String, u16)| {
                let is_shared =
                    ip_of(other) == ip_of(address) || is_wildcard(other) || is_wildcard(address);
                *port != 0 && port == other_port && is_shared
            };
            if let Some((other, ..)) = listeners[..index].iter().find(is_same) {
                let other = self.setting(other).name(&self.setting(row).source);
                let text = format!("port {port} is already used by {other}");
                self.error(self.setting(row), text, "choose a different port");
            }
        }
    }
}

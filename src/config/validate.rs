//! Validation that involves more than one setting.

use super::draft::ConfigDraft;
use super::schema::{self, KeySuffix, Setting, suffix};
use super::settings::ResolvedSettings;
use crate::admin::{AdminConfig, AdminTlsConfig};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::source::origin::SettingSource;
use crate::value::contact_point::ContactScheme;
use crate::value::kind::is_wildcard;
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::transport::Transport;
use phalanx_node::{JoinTokenSource, NodeConfig, TlsSource};
use phalanx_protocol::crypto::JoinToken;
use phalanx_protocol::membership::VOTERS_MAX;
use phalanx_trust::{Secret, TlsConfig};

/// Pairs of mutually exclusive settings.
///
/// The order of the pairs matters. If TLS is enabled and there is no key store, one setting from
/// each of the first two pairs is required.
const EXCLUSIVE: [[KeySuffix; 2]; 10] = [
    [
        suffix!(".security.certificateChainPath"),
        suffix!(".security.certificateChain"),
    ],
    [
        suffix!(".security.privateKeyPath"),
        suffix!(".security.privateKey"),
    ],
    [
        suffix!(".security.privateKeyPassword"),
        suffix!(".security.privateKeyPasswordFile"),
    ],
    [
        suffix!(".keyStore.filePath"),
        suffix!(".security.certificateChainPath"),
    ],
    [
        suffix!(".keyStore.filePath"),
        suffix!(".security.certificateChain"),
    ],
    [
        suffix!(".keyStore.filePath"),
        suffix!(".security.privateKeyPath"),
    ],
    [
        suffix!(".keyStore.filePath"),
        suffix!(".security.privateKey"),
    ],
    [suffix!(".cluster.token"), suffix!(".cluster.tokenFile")],
    [suffix!(".server.token"), suffix!(".server.tokenFile")],
    [suffix!(".ssl.keyStore"), suffix!(".ssl.certificate")],
];

/// Warns if only the other role has been configured.
pub(super) fn check_sources(section: Role, diagnostics: &mut Diagnostics) {
    if !diagnostics.has_own_section
        && let Some(source) = &diagnostics.other_section
    {
        let text = format!(
            "this setting applies to the other role, and nothing is set under zeebe.{section}"
        );
        let remedy = format!("did you mean to start a {section}?");
        let warning = Diagnostic::new(None, source, text, remedy);
        diagnostics.warnings.push(warning);
    }
}

/// Builds the configuration for the node and, if enabled, its management port.
///
/// Validation continues after an error, so that the operator sees every problem in one go.
pub(super) fn build_config(
    section: Role,
    settings: &ResolvedSettings,
    diagnostics: &mut Diagnostics,
) -> (NodeConfig, Option<AdminConfig>) {
    let mut options = ConfigDraft::new(section);
    for setting in settings.iter().filter(|setting| setting.is_set()) {
        (setting.key.spec.write)(&mut options, setting);
    }
    let ConfigDraft {
        mut node,
        trust,
        mut admin,
        mut admin_tls,
    } = options;
    let mut validator = ConfigValidator {
        settings,
        diagnostics,
    };
    let switch = validator.setting(suffix!(".security.enabled"));
    validator.exclusive_settings();
    if section == Role::Broker {
        node.member_id = validator.broker_id();
        if validator.setting(suffix!(".zone")).is_set()
            && validator.setting(suffix!(".voters")).texts().is_empty()
        {
            // Broker ids include their zone, so the voters can't be derived from the cluster size.
            node.voters.clear();
        }
        validator.cluster_size(&node);
        validator.shift_ports(&mut node);
    }
    validator.voters(&node);
    validator.contact_points(&mut node);
    validator.other_access_control(&node);
    validator.metadata(&mut node);
    validator.intervals(&mut node);
    validator.security(&node);
    validator.quic_port(&node);
    node.cluster_size = node.cluster_size.max(node.ready_members);
    node.explicit_plaintext = !switch.bool() && !switch.source.is_default();
    // Revocations apply to the management port too.
    let revoked_certificates = trust.revoked_certificates.clone();
    admin_tls.trust.revoked_certificates = revoked_certificates;
    if switch.bool() {
        let contacts = node.contact_points.iter();
        node.tls = Some(TlsSource::Files(Box::new(TlsConfig {
            contact_hosts: contacts.map(|contact| contact.host.clone()).collect(),
            ..trust
        })));
    }
    if admin.port.is_none() && admin.metrics.is_none() {
        return (node, None);
    }
    admin.tls = validator.management_tls(admin_tls);
    validator.missing_client_ca();
    validator.unused_client_ca(&admin);
    validator.admin_auth(&admin);
    validator.same_ports(&node, &admin);
    (node, Some(admin))
}

struct ConfigValidator<'a> {
    settings: &'a ResolvedSettings,
    diagnostics: &'a mut Diagnostics,
}

impl<'a> ConfigValidator<'a> {
    fn setting(&self, suffix: KeySuffix) -> &'a Setting {
        self.settings.by_suffix(suffix)
    }

    fn error(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        let error = Diagnostic::new(Some(setting.key), &setting.source, text, remedy);
        self.diagnostics.errors.push(error);
    }

    fn warning(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        let warning = Diagnostic::new(Some(setting.key), &setting.source, text, remedy);
        self.diagnostics.warnings.push(warning);
    }

    fn exclusive_settings(&mut self) {
        let has_tls = self.setting(suffix!(".security.enabled")).bool();
        for pair in EXCLUSIVE {
            let [one, other] = pair.map(|suffix| self.setting(suffix));
            let is_unused = !has_tls && one.key.needs_tls();
            if one.is_set() && other.is_set() && !is_unused {
                let text = format!("conflicts with {}", other.key);
                self.error(one, text, "remove one of them");
            }
        }
    }

    /// Returns the broker's member id, which is its node id prefixed with the zone if one is set.
    fn broker_id(&mut self) -> Option<MemberId> {
        let zone = self.setting(suffix!(".zone"));
        let node_id = self.setting(suffix!(".nodeId")).int();
        let id = if zone.is_set() {
            format!("{}_{node_id}", zone.text())
        } else {
            node_id.to_string()
        };
        let checked = MemberId::new(&id);
        checked
            .map_err(|cause| self.error(zone, format!("{id:?}: {cause}"), "shorten it"))
            .ok()
    }

    /// Warns if the node id is out of range for the cluster size, or if a multi-broker cluster has
    /// no contact points.
    ///
    /// Neither case is an error, and Zeebe doesn't check for them. It is fine for one broker to
    /// have no contact points, but if no broker has any, each will form its own cluster.
    fn cluster_size(&mut self, node: &NodeConfig) {
        let size = self.setting(suffix!(".clusterSize"));
        let node_id = self.setting(suffix!(".nodeId"));
        let brokers = size.int();
        if node_id.int() >= brokers && !size.source.is_default() {
            let text = format!(
                "{} is out of range for a cluster of {brokers} brokers numbered from 0",
                node_id.int()
            );
            self.warning(node_id, text, "");
        }
        if brokers > 1 && node.contact_points.is_empty() {
            let text = format!(
                "expects {brokers} brokers, but without contact points this broker will stay alone \
                 until another one connects to it"
            );
            let contacts = self.setting(suffix!(".initialContactPoints")).key;
            self.warning(size, text, &format!("list all brokers in {contacts}"));
        }
    }

    fn voters(&mut self, node: &NodeConfig) {
        let count = node.voters.len();
        if count > VOTERS_MAX {
            let text = format!("must list at most {VOTERS_MAX} voters, got {count}");
            let remedy = "choose 3, 5 or 7 members and list the same ones on all nodes";
            self.error(self.setting(suffix!(".voters")), text, remedy);
        }
    }

    /// Shifts each port by ten times the offset. Port 0 (pick a free port) is left alone, as are
    /// ports set by flags, which override all other settings.
    fn shift_ports(&mut self, node: &mut NodeConfig) {
        let offset = self.setting(suffix!(".portOffset"));
        for (suffix, port) in [
            (suffix!(".internalApi.port"), Some(&mut node.bind_port)),
            (suffix!(".advertisedPort"), node.advertised_port.as_mut()),
            (suffix!(".quic.port"), node.quic_port.as_mut()),
        ] {
            let is_flag = matches!(self.setting(suffix).source, SettingSource::Flag { .. });
            let Some(port) = port.filter(|port| **port != 0 && !is_flag) else {
                continue;
            };
            match u16::try_from(i64::from(*port) + 10 * offset.int()) {
                Ok(shifted) => *port = shifted,
                Err(_) => {
                    let key = self.setting(suffix).key;
                    let text = format!("would shift {key} from {port} to above 65535");
                    self.error(offset, text, "lower the port or the offset");
                }
            }
        }
    }

    /// Validates the schemes and join tokens in the contact points.
    ///
    /// A scheme doesn't enable TLS, and it is an error for a scheme to contradict the TLS switch.
    /// An embedded token applies to the whole node.
    fn contact_points(&mut self, node: &mut NodeConfig) {
        let contacts = self.setting(suffix!(".initialContactPoints"));
        let switch = self.setting(suffix!(".security.enabled"));
        let token = self.setting(suffix!(".cluster.token"));
        if token.is_set() {
            self.token(token, &token.secret());
        }
        for (contact, source) in contacts.contacts() {
            let implies_tls = contact.scheme.map(|scheme| scheme == ContactScheme::Tls);
            if implies_tls.is_some_and(|implies_tls| implies_tls != switch.bool()) {
                let text = format!("the scheme in {contact} conflicts with {}", switch.key);
                let remedy = "use tls:// only with TLS enabled and tcp:// only without it";
                let error = Diagnostic::new(Some(contacts.key), source, text, remedy);
                self.diagnostics.errors.push(error);
            }
            let Some(token) = &contact.token else {
                continue;
            };
            let token = JoinTokenSource::Inline(token.clone());
            match &node.token {
                Some(known) if *known == token => {}
                Some(_) => {
                    let text = "contains a join token that differs from one set earlier";
                    let remedy = "use the same token everywhere";
                    let error = Diagnostic::new(Some(contacts.key), source, text, remedy);
                    self.diagnostics.errors.push(error);
                }
                None => node.token = Some(token),
            }
        }
        if let Some(JoinTokenSource::Inline(given)) = &node.token
            && !token.is_set()
        {
            self.token(contacts, given);
        }
        if node.token.is_none()
            && let Some(source) = &self.diagnostics.contact_token
        {
            let text =
                format!("overrides the contact points at {source}, so the node has no join token");
            self.warning(contacts, text, &format!("set {}", token.key));
        }
    }

    /// Reports protections that are configured only for the other role. This is an error for the
    /// TLS switch and a warning for anything else. Configuring both roles is fine, since brokers
    /// and gateways may share a file.
    fn other_access_control(&mut self, node: &NodeConfig) {
        let is_given = |setting: &Setting| !setting.source.is_default();
        let mut settings = self.settings.iter();
        let has_rules = settings.any(|setting| setting.key.is_identity_rule() && is_given(setting));
        for (path, warning) in std::mem::take(&mut self.diagnostics.other_access_control) {
            let own = self.settings.by_path(path);
            let has_equivalent = (own.key.is_identity_rule() && has_rules)
                || (path.contains(".cluster.token") && node.token.is_some());
            if is_given(own) || has_equivalent {
                continue;
            }
            if own.key.is_tls_switch() {
                self.diagnostics.errors.push(warning);
            } else {
                self.diagnostics.warnings.push(warning);
            }
        }
    }

    /// Builds the initial metadata, which includes a broker's zone.
    fn metadata(&mut self, node: &mut NodeConfig) {
        let setting = self.setting(suffix!(".cluster.metadata"));
        let zone = (node.role == Role::Broker).then(|| self.setting(suffix!(".zone")));
        let zone = zone.filter(|zone| zone.is_set());
        let zone = zone.map(|zone| format!("zone={}", zone.text()));
        for entry in zone.into_iter().chain(setting.texts()) {
            let (key, value) = entry.split_once('=').expect("entries were validated");
            let (key, value) = (key.trim(), value.trim());
            if node
                .metadata
                .get(key)
                .is_some_and(|it| it != value.as_bytes())
            {
                let text = format!("key {key:?} has two different values");
                let remedy = "remove one of them (a broker's zone is stored under the key zone)";
                self.error(setting, text, remedy);
            } else if let Err(cause) = node.metadata.insert(key, value) {
                return self.error(setting, cause.to_string(), "");
            }
        }
    }

    fn token(&mut self, setting: &Setting, token: &Secret) {
        if let Err(cause) = JoinToken::new(token.expose()) {
            let remedy = "generate one with `openssl rand -hex 32`";
            self.error(setting, cause.to_string(), remedy);
        }
    }

    fn intervals(&mut self, node: &mut NodeConfig) {
        if node.messaging.heartbeat_timeout <= node.messaging.heartbeat_interval {
            let timeout = self.setting(suffix!(".heartbeatTimeout"));
            let interval = self.setting(suffix!(".heartbeatInterval"));
            let text = format!("must be longer than {}", interval.key);
            self.error(timeout, text, "raise the timeout or lower the interval");
        }
        let params = &mut node.membership;
        params.suspicion_floor = params.suspicion_floor.min(params.failure_timeout);
        if params.probe_timeout * 3 > params.probe_interval {
            let text = "exceeds a third of the probe interval, \
                so the interval is raised to three times the timeout";
            self.warning(self.setting(suffix!(".probeTimeout")), text, "");
        }
    }

    /// Checks the cluster's TLS settings.
    ///
    /// With TLS enabled, the node needs a certificate and a key. With TLS disabled, settings that
    /// require TLS cause errors, while settings that merely have no effect cause warnings.
    fn security(&mut self, node: &NodeConfig) {
        let switch = self.setting(suffix!(".security.enabled"));
        if !switch.bool() {
            if node.transport == Transport::Quic {
                let text = format!("quic requires TLS, but {} is false", switch.key);
                self.error(
                    self.setting(suffix!(".transport")),
                    text,
                    "enable TLS or use tcp",
                );
            }
            for setting in self.settings.iter() {
                let key = setting.key;
                if key.needs_tls() && setting.is_set() && !key.is_default(&setting.text()) {
                    let text = format!("has no effect because {} is false", switch.key);
                    self.warning(setting, text, "set that to true if you want TLS");
                }
            }
        } else if !self.setting(suffix!(".keyStore.filePath")).is_set() {
            for pair in &EXCLUSIVE[..2] {
                let [path, text] = pair.map(|suffix| self.setting(suffix));
                // An invalid value has already been reported, so don't also report it as missing.
                let is_wrong = |error: &Diagnostic| {
                    let setting = error.setting;
                    setting.is_some_and(|setting| setting.path == path.key.path)
                };
                let is_missing = !path.is_set() && !text.is_set();
                if is_missing && !self.diagnostics.errors.iter().any(is_wrong) {
                    let text = format!("TLS is enabled, but {} is not set", path.key);
                    self.error(switch, text, "point it to a PEM file or disable TLS");
                }
            }
        }
    }

    /// Returns the management port's TLS configuration, or `None` if TLS is disabled or not
    /// configured. TLS requires either a pair of PEM files or a key store.
    fn management_tls(&mut self, mut tls: AdminTlsConfig) -> Option<AdminTlsConfig> {
        let [enabled, certificate, key, store, authorities] = [
            suffix!(".ssl.enabled"),
            suffix!(".ssl.certificate"),
            suffix!(".ssl.certificatePrivateKey"),
            suffix!(".ssl.keyStore"),
            suffix!(".ssl.trustCertificate"),
        ]
        .map(|suffix| self.setting(suffix));
        if enabled.is_set() && !enabled.bool() {
            return None;
        }
        let settings = [enabled, certificate, key, store, authorities];
        let trigger = settings.into_iter().find(|setting| setting.is_set())?;
        for missing in [certificate, key] {
            if !store.is_set() && !missing.is_set() {
                let text = format!("is set, but {} is not", missing.key);
                self.error(trigger, text, "set both");
            }
        }
        match self.setting(suffix!(".ssl.clientAuth")).text().as_str() {
            "none" => tls.clients = None,
            mode => tls
                .clients
                .iter_mut()
                .for_each(|clients| clients.is_required = mode == "need"),
        }
        Some(tls)
    }

    /// Reports an error if client certificates are required but there is no CA to verify them.
    fn missing_client_ca(&mut self) {
        let client_auth = self.setting(suffix!(".ssl.clientAuth"));
        let authorities = self.setting(suffix!(".ssl.trustCertificate"));
        if client_auth.text() == "need" && !authorities.is_set() {
            let text = format!(
                "requires client certificates, but {} is not set",
                authorities.key
            );
            let remedy = "point it to a PEM file containing the client CAs, or remove clientAuth";
            self.error(client_auth, text, remedy);
        }
    }

    /// Reports client CAs that have no effect. This is an error if there is neither TLS nor a
    /// token, as the metrics would be unprotected.
    fn unused_client_ca(&mut self, admin: &AdminConfig) {
        let authorities = self.setting(suffix!(".ssl.trustCertificate"));
        if !authorities.is_set() || admin.has_client_ca() {
            return;
        }
        if admin.tls.is_some() {
            let client_auth = self.setting(suffix!(".ssl.clientAuth"));
            let text = format!("has no effect because {} is none", client_auth.key);
            return self.warning(authorities, text, "use want or need, or remove the CAs");
        }
        let switch = self.setting(suffix!(".ssl.enabled"));
        let text = format!("has no effect because {} is false", switch.key);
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
        let token = self.setting(suffix!(".server.token"));
        if token.is_set() {
            self.token(token, &token.secret());
        }
        let address = self.setting(suffix!(".server.address"));
        let metrics_address = self.setting(suffix!(".metrics.address"));
        let ip = |setting: &Setting| setting.text().parse().ok();
        let for_api = ip(address)
            .filter(|_| admin.port.is_some())
            .and_then(|ip| admin.missing_auth(ip));
        let for_metrics = ip(metrics_address)
            .filter(|_| admin.metrics.is_some())
            .and_then(|ip| admin.missing_metrics_auth(ip));
        for (setting, missing) in [(address, for_api), (metrics_address, for_metrics)] {
            if let Some(missing) = missing {
                let text = format!(
                    "{} is reachable from other machines, so {} is required",
                    setting.text(),
                    schema::key(missing)
                );
                self.error(setting, text, "set it or listen on 127.0.0.1");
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
                self.setting(suffix!(".quic.port")),
                text,
                "choose a different port",
            );
        }
    }

    /// Rejects listeners that share an address and port, since the second would fail to bind.
    fn same_ports(&mut self, node: &NodeConfig, admin: &AdminConfig) {
        let node_port = match node.role {
            Role::Broker => suffix!(".internalApi.port"),
            Role::Gateway => suffix!(".cluster.port"),
        };
        let metrics = admin.metrics.as_ref();
        let listeners = [
            Some((node_port, &node.bind_host, node.bind_port)),
            admin
                .port
                .map(|port| (suffix!(".server.port"), &admin.address, port)),
            metrics.map(|metrics| (suffix!(".metrics.port"), &metrics.address, metrics.port)),
        ];
        let listeners: Vec<_> = listeners.into_iter().flatten().collect();
        let ip_of = |host: &str| match host {
            "localhost" => "127.0.0.1".to_owned(),
            host => host.to_owned(),
        };
        for (index, (suffix, address, port)) in listeners.iter().enumerate() {
            let is_same = |(_, other, other_port): &&(KeySuffix, &String, u16)| {
                let is_shared =
                    ip_of(other) == ip_of(address) || is_wildcard(other) || is_wildcard(address);
                *port != 0 && port == other_port && is_shared
            };
            if let Some((other, ..)) = listeners[..index].iter().find(is_same) {
                let text = format!(
                    "port {port} is already used by {}",
                    self.setting(*other).key
                );
                self.error(self.setting(*suffix), text, "choose a different port");
            }
        }
    }
}

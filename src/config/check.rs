//! All checks that need more than one setting.

use std::net::IpAddr;

use super::options::Options;
use super::problem::{Findings, Problem};
use super::schema;
use super::settings::{Setting, Settings};
use super::value::is_wildcard;
use super::{Management, ManagementTls, Scheme};
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::transport::Transport;
use phalanx_node::{NodeConfig, NodeSecurity, TokenSource};
use phalanx_protocol::seal::JoinToken;
use phalanx_trust::{Secret, TrustOptions};

/// Pairs of settings for the same thing. Only one of each pair may be set. With TLS, a node without
/// a key store needs one of each of the first two pairs.
const EXCLUSIVE: [[&str; 2]; 10] = [
    [
        ".security.certificateChainPath",
        ".security.certificateChain",
    ],
    [".security.privateKeyPath", ".security.privateKey"],
    [
        ".security.privateKeyPassword",
        ".security.privateKeyPasswordFile",
    ],
    [".keyStore.filePath", ".security.certificateChainPath"],
    [".keyStore.filePath", ".security.certificateChain"],
    [".keyStore.filePath", ".security.privateKeyPath"],
    [".keyStore.filePath", ".security.privateKey"],
    [".cluster.token", ".cluster.tokenFile"],
    [".server.token", ".server.tokenFile"],
    [".ssl.keyStore", ".ssl.certificate"],
];

/// Adds a problem if the settings are only for the other kind of node, or if two names of the
/// switch for TLS disagree. The environment may override a file that all nodes share, so only names
/// are compared, not sources.
pub(super) fn compare_sources(section: Role, findings: &mut Findings) {
    if !findings.has_own
        && let Some(place) = &findings.elsewhere
    {
        let text = format!(
            "there are no settings below zeebe.{section}, but this one is for another kind of node"
        );
        let remedy = format!("is this node a {section}?");
        let warning = Problem::new(None, place, text, remedy);
        findings.warnings.push(warning);
    }
    let mut said = findings.switches.values();
    let first = said.next();
    if let Some((is_on, place)) = first
        && let Some((_, other)) = said.find(|(other, _)| other != is_on)
    {
        let key = schema::security_key(section, "enabled");
        let text = format!("disagrees with {other}");
        let remedy = "remove one of them, or set both to the same value";
        let problem = Problem::new(Some(key), place, text, remedy);
        findings.problems.push(problem);
    }
}

/// Returns the configuration of a node and of its management port, unless that is off. It checks
/// everything, so that the operator sees all problems at once.
pub(super) fn config(
    section: Role,
    settings: &Settings,
    findings: &mut Findings,
) -> (NodeConfig, Option<Management>) {
    let mut options = Options::new(section);
    for setting in settings.iter().filter(|setting| setting.is_set()) {
        (setting.key.row.write)(&mut options, setting);
    }
    let Options {
        mut node,
        trust,
        mut management,
        mut management_tls,
    } = options;
    let mut check = Check { settings, findings };
    let switch = check.at(".security.enabled");
    check.exclusive_settings();
    if section == Role::Broker {
        node.id = check.broker_id();
        if check.at(".zone").is_set() {
            // Each zone numbers its own brokers, so the size does not determine their ids.
            node.voters.clear();
        }
        check.cluster_size(&node);
        check.shift_ports(&mut node);
    }
    check.contact_points(&mut node);
    check.intervals(&mut node);
    check.security(&node);
    node.cluster_size = node.cluster_size.max(node.ready_members);
    node.is_plaintext_meant = !switch.bool() && !switch.source.is_default();
    if check.at(".dialBack").source.is_default() {
        node.dial_back = None;
    }
    // The management port refuses the same certificates as the nodes.
    let revoked_certificates = trust.revoked_certificates.clone();
    management_tls.trust.revoked_certificates = revoked_certificates;
    if switch.bool() {
        let contacts = node.contact_points.iter();
        node.security = Some(NodeSecurity::Files(Box::new(TrustOptions {
            contact_hosts: contacts.map(|contact| contact.host.clone()).collect(),
            ..trust
        })));
    }
    if management.port.is_none() && management.metrics.is_none() {
        return (node, None);
    }
    management.tls = check.management_tls(management_tls);
    check.unused_client_ca(&management);
    check.base_path(&mut management);
    check.guards(&management);
    check.same_ports(&node, &management);
    (node, Some(management))
}

struct Check<'a> {
    settings: &'a Settings,
    findings: &'a mut Findings,
}

impl<'a> Check<'a> {
    /// Returns the setting whose path has this end.
    fn at(&self, end: &str) -> &'a Setting {
        self.settings.ending(end)
    }

    fn problem(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        let problem = Problem::new(Some(setting.key), &setting.source, text, remedy);
        self.findings.problems.push(problem);
    }

    fn warning(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        let warning = Problem::new(Some(setting.key), &setting.source, text, remedy);
        self.findings.warnings.push(warning);
    }

    fn exclusive_settings(&mut self) {
        let has_tls = self.at(".security.enabled").bool();
        for pair in EXCLUSIVE {
            let [one, other] = pair.map(|end| self.at(end));
            let is_idle = !has_tls && one.key.path.contains(".security.");
            if one.is_set() && other.is_set() && !is_idle {
                let text = format!("{} is set too", other.key);
                self.problem(one, text, "remove one of them");
            }
        }
    }

    /// Returns the node id, with the zone before it if each zone numbers its brokers from 0.
    fn broker_id(&mut self) -> Option<MemberId> {
        let (zone, node_id) = (self.at(".zone"), self.at(".nodeId").int());
        let id = match zone.is_set() {
            true => format!("{}_{node_id}", zone.text()),
            false => node_id.to_string(),
        };
        let checked = MemberId::new(&id);
        checked
            .map_err(|cause| self.problem(zone, format!("{id:?}: {cause}"), "shorten it"))
            .ok()
    }

    /// Adds warnings. Zeebe does not compare these settings. A broker with too high a number is
    /// probably a mistake. One broker of a cluster may have no contact point, but if none has one,
    /// each forms its own cluster.
    fn cluster_size(&mut self, node: &NodeConfig) {
        let (size, node_id) = (self.at(".clusterSize"), self.at(".nodeId"));
        let brokers = size.int();
        if node_id.int() >= brokers && !size.source.is_default() {
            let text = format!(
                "{} is too high, because the cluster has {brokers} brokers, numbered from 0",
                node_id.int()
            );
            self.warning(node_id, text, "");
        }
        if brokers > 1 && node.contact_points.is_empty() {
            let text = format!(
                "the cluster has {brokers} brokers, but this one has no contact point, so it is alone until another broker connects to it"
            );
            let contacts = self.at(".initialContactPoints").key;
            self.warning(size, text, &format!("list all brokers in {contacts}"));
        }
    }

    /// Adds ten times the offset to each port. 0 stands for a free port and stays 0.
    fn shift_ports(&mut self, node: &mut NodeConfig) {
        let offset = self.at(".portOffset");
        for (end, port) in [
            (".internalApi.port", Some(&mut node.bind_port)),
            (".advertisedPort", node.advertised_port.as_mut()),
            (".quic.port", node.quic_port.as_mut()),
        ] {
            let Some(port) = port.filter(|port| **port != 0) else {
                continue;
            };
            match u16::try_from(i64::from(*port) + 10 * offset.int()) {
                Ok(shifted) => *port = shifted,
                Err(_) => {
                    let key = self.at(end).key;
                    let text = format!(
                        "{key} is {port}, and with ten times the offset it would be above 65535"
                    );
                    self.problem(offset, text, "lower one of them");
                }
            }
        }
    }

    /// Checks schemes and tokens. A scheme does not switch TLS on, so a scheme that disagrees with
    /// the switch is a mistake. A token in a contact point is for the whole node.
    fn contact_points(&mut self, node: &mut NodeConfig) {
        let (contacts, switch) = (
            self.at(".initialContactPoints"),
            self.at(".security.enabled"),
        );
        let token = self.at(".cluster.token");
        if token.is_set() {
            self.token(token, &token.secret());
        }
        for (contact, place) in contacts.contacts() {
            let says_tls = contact.scheme.map(|scheme| scheme == Scheme::Tls);
            if says_tls.is_some_and(|says_tls| says_tls != switch.bool()) {
                let text = format!("{contact} disagrees with {}", switch.key);
                let remedy = "use the other scheme or none, or change the switch";
                let problem = Problem::new(Some(contacts.key), place, text, remedy);
                self.findings.problems.push(problem);
            }
            let Some(token) = &contact.token else {
                continue;
            };
            let token = TokenSource::Given(token.clone());
            match &node.token {
                Some(known) if *known == token => {}
                Some(_) => {
                    let text = "there is another token in an earlier setting or element";
                    let remedy = "a cluster has only one";
                    let problem = Problem::new(Some(contacts.key), place, text, remedy);
                    self.findings.problems.push(problem);
                }
                None => node.token = Some(token),
            }
        }
        if let Some(TokenSource::Given(given)) = &node.token
            && !token.is_set()
        {
            self.token(contacts, given);
        }
        if node.token.is_none()
            && let Some(place) = &self.findings.contact_token
        {
            let text =
                format!("overrides the contact points at {place}, so the node has no join token");
            self.warning(contacts, text, &format!("set {}", token.key));
        }
    }

    fn token(&mut self, setting: &Setting, token: &Secret) {
        if let Err(cause) = JoinToken::new(token.expose()) {
            let remedy = "make one with `openssl rand -hex 32`";
            self.problem(setting, cause.to_string(), remedy);
        }
    }

    fn intervals(&mut self, node: &mut NodeConfig) {
        if node.messaging.heartbeat_timeout <= node.messaging.heartbeat_interval {
            let (timeout, interval) = (self.at(".heartbeatTimeout"), self.at(".heartbeatInterval"));
            let text = format!("must be longer than {}", interval.key);
            self.problem(timeout, text, "increase it, or reduce the other");
        }
        let params = &mut node.membership;
        params.suspicion_floor = params.suspicion_floor.min(params.failure_timeout);
        if params.probe_timeout * 3 > params.probe_interval {
            let text = "more than a third of the probe interval, \
                which is lengthened to three times the time-out";
            self.warning(self.at(".probeTimeout"), text, "");
        }
    }

    /// Checks TLS. With it, a node needs a certificate and its key. Without it, no setting may
    /// require it.
    fn security(&mut self, node: &NodeConfig) {
        let switch = self.at(".security.enabled");
        if !switch.bool() {
            if node.transport == Transport::Quic {
                let text = format!("quic requires TLS, but {} is false", switch.key);
                self.problem(self.at(".transport"), text, "switch TLS on, or use tcp");
            }
            for setting in self.settings.iter() {
                let is_asked_for = setting.is_set() && setting.key.row.default.is_empty();
                if is_asked_for && setting.key.path.contains(".security.") {
                    let text = format!("has no effect, because {} is false", switch.key);
                    self.warning(setting, text, "set it to true if you want TLS");
                }
            }
        } else if !self.at(".keyStore.filePath").is_set() {
            for pair in &EXCLUSIVE[..2] {
                let [path, text] = pair.map(|end| self.at(end));
                // A wrong value is reported on its own.
                let is_wrong = |problem: &Problem| {
                    let setting = problem.setting;
                    setting.is_some_and(|setting| setting.path == path.key.path)
                };
                let is_missing = !path.is_set() && !text.is_set();
                if is_missing && !self.findings.problems.iter().any(is_wrong) {
                    let text = format!("switches TLS on, but {} is not set", path.key);
                    self.problem(switch, text, "set it to a PEM file, or switch TLS off");
                }
            }
        }
    }

    /// Returns the certificate of the management port: two files or a key store, as in Spring.
    /// Returns `None` if nothing is set or TLS is off.
    fn management_tls(&mut self, mut tls: ManagementTls) -> Option<ManagementTls> {
        let [enabled, certificate, key, store, authorities] = [
            ".ssl.enabled",
            ".ssl.certificate",
            ".ssl.certificatePrivateKey",
            ".ssl.keyStore",
            ".ssl.trustCertificate",
        ]
        .map(|end| self.at(end));
        if enabled.is_set() && !enabled.bool() {
            return None;
        }
        let settings = [enabled, certificate, key, store, authorities];
        let asking = settings.into_iter().find(|setting| setting.is_set())?;
        for missing in [certificate, key] {
            if !store.is_set() && !missing.is_set() {
                let text = format!("is set, but {} is not", missing.key);
                self.problem(asking, text, "set both");
            }
        }
        match self.at(".ssl.clientAuth").text().as_str() {
            "none" => tls.clients = None,
            asked => tls
                .clients
                .iter_mut()
                .for_each(|clients| clients.is_required = asked == "need"),
        }
        Some(tls)
    }

    /// Reports client CAs that protect nothing. Without TLS and a token, that is an error, because
    /// the metrics would be open.
    fn unused_client_ca(&mut self, management: &Management) {
        let authorities = self.at(".ssl.trustCertificate");
        if !authorities.is_set() || management.has_client_ca() {
            return;
        }
        if management.tls.is_some() {
            let client_auth = self.at(".ssl.clientAuth");
            let text = format!("has no effect, because {} is none", client_auth.key);
            return self.warning(authorities, text, "use want or need, or remove the CAs");
        }
        let switch = self.at(".ssl.enabled");
        let text = format!("has no effect, because {} is false", switch.key);
        if management.token.is_some() {
            self.warning(authorities, text, "switch TLS on, or remove the CAs");
        } else {
            let text = format!("{text}, so every client could read the metrics");
            let remedy = "switch TLS on, set management.server.token, or remove the CAs";
            self.problem(authorities, text, remedy);
        }
    }

    /// Changes the prefix of all paths to the form `/phalanx`.
    fn base_path(&mut self, management: &mut Management) {
        let Some(given) = management.base_path.take() else {
            return;
        };
        let path = given.trim_matches('/');
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._~/".contains(letter);
        if !path.chars().all(is_plain) {
            let setting = self.at(".basePath");
            self.problem(
                setting,
                format!("{given:?} is not a path"),
                "write it like /phalanx",
            );
        } else if !path.is_empty() {
            management.base_path = Some(format!("/{path}"));
        }
    }

    /// Refuses addresses that other machines can reach without a token. A name is checked when it
    /// is resolved.
    fn guards(&mut self, management: &Management) {
        let token = self.at(".server.token");
        if token.is_set() {
            self.token(token, &token.secret());
        }
        let (address, metrics_address) = (self.at(".server.address"), self.at(".metrics.address"));
        let ip = |setting: &Setting| setting.text().parse().ok();
        let for_all = ip(address).filter(|_| management.port.is_some());
        let for_all = for_all.and_then(|ip| management.missing_guard(ip));
        let for_metrics = ip(metrics_address).filter(|_| management.metrics.is_some());
        let for_metrics = for_metrics.and_then(|ip| management.missing_metrics_guard(ip));
        for (setting, missing) in [(address, for_all), (metrics_address, for_metrics)] {
            if let Some(missing) = missing {
                let text = format!(
                    "other machines can reach {}, so {} is required",
                    setting.text(),
                    schema::key(missing)
                );
                self.problem(setting, text, "set it, or use 127.0.0.1");
            }
        }
    }

    /// Adds problems for equal ports on the same address, because the system would refuse the
    /// second one.
    fn same_ports(&mut self, node: &NodeConfig, management: &Management) {
        let node_port = match node.role {
            Role::Broker => ".internalApi.port",
            Role::Gateway => ".cluster.port",
        };
        let metrics = management.metrics.as_ref();
        let listeners = [
            Some((node_port, &node.bind_host, node.bind_port)),
            management
                .port
                .map(|port| (".server.port", &management.address, port)),
            metrics.map(|metrics| (".metrics.port", &metrics.address, metrics.port)),
        ];
        let listeners: Vec<_> = listeners.into_iter().flatten().collect();
        for (index, (end, address, port)) in listeners.iter().enumerate() {
            let is_same = |(_, other, other_port): &&(&str, &String, u16)| {
                let is_shared = other == address || is_wildcard(other) || is_wildcard(address);
                *port != 0 && port == other_port && is_shared
            };
            if let Some((other, ..)) = listeners[..index].iter().find(is_same) {
                let text = format!("{} also has port {port}", self.at(other).key);
                self.problem(self.at(end), text, "give each its own port");
            }
        }
    }
}

impl Management {
    /// Returns whether there are CAs for client certificates. Then metrics need a certificate or
    /// the token on every address, unless they are public.
    #[must_use]
    pub fn has_client_ca(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.clients.is_some())
    }

    /// Returns the setting that is missing before the management port may use `ip`, or `None`.
    /// Loopback needs nothing.
    #[must_use]
    pub fn missing_guard(&self, ip: IpAddr) -> Option<&'static str> {
        let is_guarded = self.token.is_some() || ip.to_canonical().is_loopback();
        (!is_guarded).then_some("management.server.token")
    }

    /// Returns the setting that is missing before the port for metrics may use `ip`, or `None`.
    /// Metrics need a token or a certificate, unless they are public.
    #[must_use]
    pub fn missing_metrics_guard(&self, ip: IpAddr) -> Option<&'static str> {
        let is_open = !self.metrics_public && !self.has_client_ca();
        self.missing_guard(ip)
            .filter(|_| is_open)
            .map(|_| "management.server.metricsPublic")
    }
}

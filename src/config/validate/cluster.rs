//! Checks who the node is and how it joins.

use super::ConfigValidator;
use crate::origin::SettingSource;
use crate::schema::table;
use crate::value::contact_point::ContactScheme;
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::{NodeConfig, TokenSource};
use phalanx_protocol::VOTERS_MAX;
use phalanx_protocol::contact_point::CONTACT_POINTS_MAX;

impl ConfigValidator<'_> {
    pub(super) fn cluster(&mut self, node: &mut NodeConfig) {
        if node.role == Role::Broker {
            node.member_id = self.broker_id();
            self.own_voter_id(node);
            self.cluster_size(node);
            self.shift_ports(node);
        }
        self.voters(node);
        self.contact_point_count(node);
        self.contact_points(node);
        self.metadata(node);
    }

    /// Returns the broker's member id, which is its node id prefixed with the zone if one is set.
    fn broker_id(&mut self) -> Option<MemberId> {
        let zone = self.setting(&table::ZONE);
        let node_id = self.settings.get(&table::NODE_ID);
        let id = match self.settings.get(&table::ZONE) {
            Some(zone) => format!("{zone}_{node_id}"),
            None => node_id.to_string(),
        };
        let checked = MemberId::new(&id);
        checked
            .map_err(|cause| self.error(zone, format!("{id:?}: {cause}"), "shorten it"))
            .ok()
    }

    /// A broker's id is a number, so `01` becomes `1`, whereas voters are compared as text.
    fn own_voter_id(&mut self, node: &NodeConfig) {
        if let Some(own) = &node.member_id
            && !node.voters.contains(own)
            && let Ok(number) = own.as_str().parse::<usize>()
            && let Some(voter) = node
                .voters
                .iter()
                .find(|id| id.as_str().parse() == Ok(number))
        {
            let text = format!("lists {voter}, but this broker's id is {own}");
            let remedy = format!("write {own} instead, and likewise for the other brokers");
            self.error(self.setting(&table::VOTERS), text, &remedy);
        }
    }

    /// Checks a broker's cluster size against its node id and contact points.
    ///
    /// A mismatch is only a warning, and Zeebe doesn't check for it. It is fine for one broker to
    /// have no contact points, but if no broker has any, each will form its own cluster.
    fn cluster_size(&mut self, node: &NodeConfig) {
        let size = self.setting(&table::CLUSTER_SIZE);
        let node_id = self.settings.get(&table::NODE_ID);
        let brokers = self.settings.get(&table::CLUSTER_SIZE).unwrap_or(1);
        if brokers == 0 {
            let remedy = "count this broker too, or run the node with `phalanx gateway`";
            return self.error(size, "must be at least 1 on a broker", remedy);
        }
        if node_id >= brokers && size.is_explicit() {
            let text = format!(
                "{node_id} is out of range for a cluster of {brokers} brokers numbered from 0"
            );
            self.warning(self.setting(&table::NODE_ID), text, "");
        }
        if brokers > 1 && node.contact_points.is_empty() {
            let text = format!(
                "expects {brokers} brokers, but without contact points this broker will stay alone \
                 until another one connects to it"
            );
            let contacts = self.setting(&table::CONTACT_POINTS).name(&size.source);
            self.warning(size, text, &format!("list all brokers in {contacts}"));
        }
    }

    /// Shifts each port by ten times the offset. Port 0 (pick a free port) is left alone, as are
    /// ports set by flags, which override all other settings.
    fn shift_ports(&mut self, node: &mut NodeConfig) {
        let offset = self.setting(&table::PORT_OFFSET);
        let shift = 10 * self.settings.get(&table::PORT_OFFSET);
        for (row, port) in [
            (&*table::PORT, Some(&mut node.bind_port)),
            (&*table::ADVERTISED_PORT, node.advertised_port.as_mut()),
            (&*table::QUIC_PORT, node.quic_port.as_mut()),
        ] {
            let is_flag = matches!(self.setting(row).source, SettingSource::Flag { .. });
            let Some(port) = port.filter(|port| **port != 0 && !is_flag) else {
                continue;
            };
            match port.checked_add(shift) {
                Some(shifted) => *port = shifted,
                None => {
                    let name = self.setting(row).name(&offset.source);
                    let text = format!("would shift {name} from {port} to above 65535");
                    self.error(offset, text, "lower the port or the offset");
                }
            }
        }
    }

    fn voters(&mut self, node: &NodeConfig) {
        let count = node.voters.len();
        if count > VOTERS_MAX {
            let text = format!("must list at most {VOTERS_MAX} voters, got {count}");
            let remedy = "choose 3, 5 or 7 members and list the same ones on all nodes";
            self.error(self.setting(&table::VOTERS), text, remedy);
        }
    }

    fn contact_point_count(&mut self, node: &NodeConfig) {
        let count = node.contact_points.len();
        if count > CONTACT_POINTS_MAX {
            let text =
                format!("must list at most {CONTACT_POINTS_MAX} contact points, got {count}");
            let remedy = "list a few members, from which the node will learn about the rest";
            self.error(self.setting(&table::CONTACT_POINTS), text, remedy);
        }
    }

    /// Validates the schemes and join tokens in the contact points.
    ///
    /// A scheme doesn't enable TLS, and it is an error for a scheme to contradict the TLS switch.
    /// An embedded token applies to the whole node.
    fn contact_points(&mut self, node: &mut NodeConfig) {
        let contacts = self.setting(&table::CONTACT_POINTS);
        let switch = self.setting(&table::TLS_ENABLED);
        let token = self.setting(&table::TOKEN);
        if let Some(secret) = self.settings.get(&table::TOKEN) {
            self.token(token, &secret);
        }
        let urls = self.settings.get(&table::CONTACT_POINTS);
        for (contact, (_, source)) in urls.iter().zip(&contacts.values) {
            let implies_tls = contact.scheme.map(|scheme| scheme == ContactScheme::Tls);
            if implies_tls.is_some_and(|implies_tls| implies_tls != node.require_tls) {
                let text = format!(
                    "the scheme in {contact} conflicts with {}",
                    switch.name(source)
                );
                let remedy = "use tls:// only with TLS enabled and tcp:// only without it";
                self.diagnostics.error(contacts.key, source, text, remedy);
            }
            let Some(token) = &contact.token else {
                continue;
            };
            let token = TokenSource::Inline(token.clone());
            match &node.token {
                Some(known) if *known == token => {}
                Some(_) => {
                    let text = "contains a join token that differs from one set earlier";
                    let remedy = "use the same token everywhere";
                    self.diagnostics.error(contacts.key, source, text, remedy);
                }
                None => node.token = Some(token),
            }
        }
        if let Some(TokenSource::Inline(given)) = &node.token
            && !token.is_set()
        {
            self.token(contacts, given);
        }
    }

    /// Builds the initial metadata, which includes a broker's zone.
    fn metadata(&mut self, node: &mut NodeConfig) {
        let setting = self.setting(&table::METADATA);
        let zone = self.settings.get(&table::ZONE);
        let zone = zone.map(|zone| ("zone".to_owned(), zone.to_string()));
        for (key, value) in zone.into_iter().chain(self.settings.get(&table::METADATA)) {
            let (key, value) = (key.as_str(), value.as_str());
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
}

//! Keeps idle connections open to detect when a member's process exits.
//!
//! A node dials members until it has 64 connections, counting incoming ones. Joins, requests and
//! incoming dials can take it past that target. If it ends up with more than 70 connections, it
//! closes idle ones until it is back at that limit. The disconnected peer may then dial another
//! member, which will probably have room thanks to the gap between the two limits. As a result, a
//! quiet cluster settles on a stable set of connections.
//!
//! Each pair of members shares a single connection, plus a spare in clusters of up to
//! [`SPARE_MEMBERS_MAX`] members.

use super::{LinkTable, LinksMut};
use crate::interface::LinkId;
use crate::links::LinkClosure;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::{Member, Swim};

/// How many idle connections a node keeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleLimits {
    /// The number of members to keep a connection to.
    pub(super) target: usize,
    /// The most connections to keep. This must exceed `target`. Otherwise, each dial would force
    /// the listener to close another connection, and the disconnected peer would then dial again.
    pub(super) max: usize,
}

impl Default for IdleLimits {
    fn default() -> Self {
        Self {
            target: 64,
            max: 70,
        }
    }
}

/// Clusters up to this size keep a spare connection between each pair of members.
///
/// If a process hangs and is then killed, its kernel resets any connections with unread data, and a
/// reset doesn't prove that the process has exited. In a small cluster, most of the process's peers
/// would see such a reset. In a larger cluster, only a few would.
const SPARE_MEMBERS_MAX: usize = 7;

impl LinksMut<'_> {
    /// Opens an idle connection to a member, if there's room, so that we'll notice when its process
    /// exits. Small clusters that use UDP also get a spare connection, which is kept free of
    /// requests.
    pub(crate) fn ensure_monitored(&mut self, id: &MemberId) {
        let live_len = self.swim.view().live_len();
        let member = self.swim.member(id.as_str());
        let uses_udp = |member: &Member| self.options.local.udp && member.record().udp;
        let is_needed = match self.table.member_links(id).count() {
            0 => live_len <= self.table.idle_limits.target || self.table.has_room_for(id),
            1 => live_len <= SPARE_MEMBERS_MAX && member.is_some_and(uses_udp),
            _ => false,
        };
        let (now, swim, options) = (self.now, self.swim, self.options);
        if is_needed && !self.table.should_defer_dial(now, swim, options, id) {
            self.ensure_dialed(id);
        }
    }

    /// Closes a connection after the peer has sent `Bye`.
    pub(crate) fn handle_bye(&mut self, link: LinkId) {
        let open = self.table.member_link(link);
        if let Some(open) = open.filter(|_| link.is_dialed()) {
            let peer = open.peer.clone();
            self.table.history.entry(peer).or_default().has_closed_link = true;
        }
        self.close(link, LinkClosure::Bye);
    }

    /// Closes at most one idle connection that is redundant or over the limit.
    pub(crate) fn close_unneeded(&mut self, is_used: impl Fn(LinkId) -> bool) {
        let idle_since = self.now - self.options.handshake_timeout;
        let is_idle = |link: &LinkId| {
            self.table
                .member_link(*link)
                .is_some_and(|open| open.active_at() <= idle_since)
                && !is_used(*link)
                && !self.table.checks.contains_key(link)
        };
        let duplicate = self.duplicates().into_iter().find(is_idle);
        if let Some(link) = duplicate.or_else(|| self.over_limit().filter(is_idle)) {
            self.close(link, LinkClosure::Bye);
        }
    }

    /// Returns the redundant connections. For each member, every connection except the most
    /// recently active one is redundant.
    ///
    /// These are left behind when a cluster grows, both sides dial simultaneously, or a stalled
    /// connection recovers. Only the side with the lower id closes them, so that the two don't each
    /// close a different one.
    fn duplicates(&self) -> Vec<LinkId> {
        if self.swim.view().live_len() <= SPARE_MEMBERS_MAX {
            return Vec::new();
        }
        let mut links: Vec<_> = self
            .table
            .all_member_links()
            .filter(|(_, open)| self.options.local.id < open.peer)
            .map(|(link, open)| (&open.peer, open.received_at, link))
            .collect();
        links.sort_unstable();
        let pairs = links.windows(2).filter(|pair| pair[0].0 == pair[1].0);
        pairs.map(|pair| pair[0].2).collect()
    }

    /// Returns the least recently used connection if we have too many. Connections standing in for
    /// UDP are exempt, since the next probe would only redial them.
    fn over_limit(&self) -> Option<LinkId> {
        let (swim, max) = (self.swim, self.table.idle_limits.max);
        if swim.view().live_len() <= max || self.table.members().count() <= max {
            return None;
        }
        let gets_datagrams = |member| swim.exchanges_datagrams(member);
        let links: Vec<_> = self
            .table
            .members()
            .filter(|(_, peer)| swim.member(peer.as_str()).is_some_and(gets_datagrams))
            .map(|(link, _)| link)
            .collect();
        if links.len() <= max {
            return None;
        }
        self.table.least_needed(links)
    }
}

impl LinkTable {
    fn has_room_for(&self, id: &MemberId) -> bool {
        // A member that closed our last connection is probably at its limit, and would have to
        // close another connection to make room for us.
        let has_closed_link = self.history.get(id).is_some_and(|it| it.has_closed_link);
        let target = self.idle_limits.target;
        self.members().count() < if has_closed_link { target / 2 } else { target }
    }

    /// Returns whether the connections cover a fair sample of a cluster that is too large for them to
    /// cover it all. A further dial would then only displace another connection.
    pub(crate) fn is_sample(&self, swim: &Swim) -> bool {
        let target = self.idle_limits.target;
        swim.view().live_len() > target && self.members().count() >= target / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::NOW;
    use phalanx_gossip::member::Generation;

    #[test]
    fn closed_connection_is_redialed_only_when_few_remain() {
        let id = |name: &str| MemberId::new(name).unwrap();
        let mut table = LinkTable::default();
        table.update_history(&id("full"), |history| history.has_closed_link = true);
        for open in 0..=64 {
            assert_eq!(table.has_room_for(&id("full")), open < 32);
            assert_eq!(table.has_room_for(&id("other")), open < 64);
            let link = LinkId::dialed(open as u64);
            table.open_member(NOW, link, &id(&open.to_string()), Generation::new(1));
        }
    }
}

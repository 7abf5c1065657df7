//! The idle connections that a node keeps, to detect when the processes of members end.
//!
//! A node dials until it has [`MONITORED_MAX`] connections, and counts those that others have
//! dialed too. Joins, requests and the dials of others add more. The node closes these when they
//! are idle, until it has [`IDLE_MAX`]. The other end may then dial another member, which probably
//! has room between the two limits. So a cluster at rest ends up with a fixed set of connections.
//!
//! Two members share one connection, unless the cluster has at most [`SPARE_MEMBERS_MAX`] members.

use std::collections::BTreeMap;

use rand::seq::IteratorRandom;

use super::table::{LinkUsage, PeerTable};
use crate::admission::LinkId;
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::{Member, Swim};

/// The number of members with which this node keeps an idle connection.
const MONITORED_MAX: usize = 64;
/// The most connections that stay open while they are idle. It is above [`MONITORED_MAX`], because
/// otherwise each dial would make a member close a connection, and its peer dial again.
const IDLE_MAX: usize = 70;
/// The most members of a cluster in which two members keep a second, spare connection. If a process
/// stalls and is then killed, its kernel resets the connections with unread data, which proves
/// nothing. That concerns most members of a small cluster, but only a few of a larger one.
const SPARE_MEMBERS_MAX: usize = 7;

impl PeerTable {
    /// Opens an idle connection with a member if the limit allows it. When it closes, the member's
    /// process has probably ended. With UDP, a cluster that is small enough keeps a second
    /// connection, on which this node sends no requests.
    pub(in crate::membership) fn ensure_monitored(
        &mut self,
        context: &mut MembershipContext<'_>,
        id: &MemberId,
    ) {
        let live_len = context.swim.view().live_len();
        let member = context.swim.member(id.as_str());
        let is_needed = match self.member_links(id).count() {
            0 => live_len <= MONITORED_MAX || self.has_room_for(context.swim, id),
            1 => live_len <= SPARE_MEMBERS_MAX && member.is_some_and(|it| uses_udp(context, it)),
            _ => false,
        };
        if is_needed {
            self.ensure_dialed(context, id);
        }
    }

    /// Returns whether one more connection with the key group of a member is within the limit. No
    /// group counts for more than this one would have, so Sybil members cannot use up the limit.
    fn has_room_for(&self, swim: &Swim, id: &MemberId) -> bool {
        // A member with too many connections would close a new one, or another one instead.
        if self.closed_by.contains(id) && self.members().count() >= MONITORED_MAX / 2 {
            return false;
        }
        let groups = self.count_by_key_group(swim);
        let in_group = groups.get(&swim.key_group(id.as_str()));
        let share = in_group.map_or(1, |count| count + 1);
        let counted: usize = groups.values().map(|count| share.min(*count)).sum();
        counted < MONITORED_MAX
    }

    /// Closes a connection on which the peer has sent `Bye`.
    pub(in crate::membership) fn handle_bye(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
    ) {
        let open = self.open.get(&link).filter(|open| open.is_member_link());
        if let Some(open) = open.filter(|_| link.is_dialed()) {
            self.closed_by.insert(open.peer.clone());
        }
        self.close(context, link, None);
    }

    /// Closes one idle connection that this node does not need, if there is one.
    pub(in crate::membership) fn close_unneeded(
        &mut self,
        context: &mut MembershipContext<'_>,
        is_used: impl Fn(LinkId) -> bool,
    ) {
        let idle_since = context.now - context.options.handshake_timeout;
        let is_idle = |link: &LinkId| {
            let open = &self.open[link];
            open.received_at <= idle_since
                && matches!(open.purpose, LinkUsage::Member { last_used } if last_used <= idle_since)
                && !is_used(*link)
                && !self.checks.contains_key(link)
        };
        let duplicate = self.duplicates(context).into_iter().find(is_idle);
        if let Some(link) = duplicate.or_else(|| self.over_limit(context).filter(is_idle)) {
            self.close(context, link, None);
        }
    }

    /// Returns the connections beside which a member has one that has delivered something later.
    /// They remain when a cluster grows, when both ends dial at once, and when a stalled connection
    /// recovers. Only the end with the lower id closes them, or else each might close another one.
    fn duplicates(&self, context: &MembershipContext<'_>) -> Vec<LinkId> {
        if context.swim.view().validated_len() <= SPARE_MEMBERS_MAX {
            return Vec::new();
        }
        let mut links: Vec<_> = self
            .open
            .iter()
            .filter(|(_, open)| open.is_member_link() && context.options.local.id < open.peer)
            .map(|(link, open)| (&open.peer, open.received_at, *link))
            .collect();
        links.sort_unstable();
        let pairs = links.windows(2).filter(|pair| pair[0].0 == pair[1].0);
        pairs.map(|pair| pair[0].2).collect()
    }

    /// Returns the least needed connection if this node has too many. Connections that replace
    /// datagrams do not count, because the next probe would dial again.
    fn over_limit(&self, context: &MembershipContext<'_>) -> Option<LinkId> {
        let swim = &*context.swim;
        if swim.view().validated_len() <= IDLE_MAX || self.members().count() <= IDLE_MAX {
            return None;
        }
        let gets_datagrams =
            |member: &Member| uses_udp(context, member) && !member.is_udp_unreachable();
        let links: Vec<_> = self
            .members()
            .filter(|(_, peer)| swim.member(peer.as_str()).is_some_and(gets_datagrams))
            .map(|(link, _)| link)
            .collect();
        if links.len() <= IDLE_MAX {
            return None;
        }
        self.least_needed(swim, links)
    }

    /// Returns a random validated member with which there is a connection. Each key group has the
    /// same chance.
    pub(in crate::membership) fn random_connected(
        &self,
        context: &mut MembershipContext<'_>,
    ) -> Option<MemberId> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (_, peer) in self.members() {
            let member = context.swim.member(peer.as_str());
            if member.is_some_and(|it| it.state().is_live() && it.is_validated()) {
                let group = context.swim.key_group(peer.as_str());
                groups.entry(group).or_default().push(peer);
            }
        }
        let group = groups.into_values().choose(context.rng)?;
        group.into_iter().choose(context.rng).cloned()
    }
}

/// Returns whether this node and a member both have a UDP socket.
fn uses_udp(context: &MembershipContext<'_>, member: &Member) -> bool {
    context.options.local.udp && member.record().udp
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::tests::{NOW, add_member, node, record};

    #[test]
    fn key_groups_share_monitored_connections() {
        let mut node = node(None);
        let mut connections = PeerTable::default();
        // Offers connections with 100 members that have this key. Returns how many had room.
        let mut connect_group = |key: u8| {
            let mut count = 0;
            for host in 0..100 {
                let member = record(&format!("{key}-{host}"), host, 1);
                add_member(&mut node, &member);
                node.swim.set_key(member.id.as_str(), Some([key; 32]));
                if connections.has_room_for(&node.swim, &member.id) {
                    let link = LinkId::dialed(connections.open.len() as u64);
                    connections.open_member(NOW, link, &member.id, member.generation);
                    count += 1;
                }
            }
            count
        };
        assert_eq!(connect_group(1), MONITORED_MAX);
        // The first group has used up the limit, but the second one still gets about half of it.
        assert_eq!(connect_group(2), MONITORED_MAX / 2);
    }
}

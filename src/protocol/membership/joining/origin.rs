//! [`ClusterOriginTracker`] knows the cluster of this node, and tests whether a peer belongs to it
//! too.
//!
//! An address is not an identity, because another cluster may get the address of a dead member. For
//! this reason, a node joins through an address that is not a contact point only if the peer
//! belongs to the same cluster. The dialer checks this before it asks to join.
//!
//! A cluster gets its [`ClusterOrigin`] from the contact point that accepts the first other node.
//! All members name it in every hello and every sync. If two origins meet, the older one stays.

use std::net::SocketAddr;
use std::time::Duration;

use crate::admission::PeerInfo;
use crate::membership::context::MembershipContext;
use crate::membership::identities::MemberCertificates;
use crate::membership::output::Event;
use phalanx_gossip::member::{ClusterInfo, ClusterOrigin, MemberId};
use phalanx_time::Timestamp;

/// While a cluster forms, its first nodes may accept each other concurrently, so that there are
/// several origins for a moment. If the dates of two origins differ by less than this time, and
/// they meet within [`FORMATION_WINDOW`], they belong to one cluster. This is about the time that a
/// join takes.
const SAME_ORIGIN_TOLERANCE: Duration = Duration::from_millis(150);
/// The longest time until the first nodes of a cluster have met.
const FORMATION_WINDOW: Duration = Duration::from_secs(5);
/// Nodes that restart concurrently may accept each other before they are back in their cluster.
/// This makes an origin that does not count. Such an origin is younger than this time.
const ORIGIN_AGE_MIN: Duration = Duration::from_millis(100);
/// The minimum interval between reports, so that repeated merges can't flood the log.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// See the [module documentation](self).
#[derive(Debug)]
pub(in crate::membership) struct ClusterOriginTracker {
    name: String,
    /// The origin, or `None` before this node has met another member. It stays if the node is alone
    /// later.
    origin: Option<ClusterOrigin>,
    /// The origin of the cluster that this node forms when the first other node joins it.
    founded: Option<ClusterOrigin>,
    random: [u8; 8],
    reported_at: Option<Timestamp>,
}

/// A member that this node redials at its last address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LostMember {
    pub(super) id: MemberId,
    /// The hash of the public key in its certificate, or `None` without TLS.
    pub(super) key: Option<[u8; 32]>,
}

/// The relation between this cluster and a node that answers at the address of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterMatch {
    /// The peer belongs to this cluster.
    Same,
    /// It belongs to another one.
    Other(ClusterOrigin),
    /// It has never met another member, and nothing proves that it is the missing one. A member
    /// that has restarted is in this state until it has joined through its contact points.
    Unknown,
}

impl ClusterOriginTracker {
    pub(super) const fn new(name: String, random: [u8; 8]) -> Self {
        Self {
            name,
            origin: None,
            founded: None,
            random,
            reported_at: None,
        }
    }

    /// Returns the name of this node's cluster, and its origin.
    pub(in crate::membership) fn info(&self) -> ClusterInfo {
        ClusterInfo {
            name: self.name.clone(),
            origin: self.origin,
        }
    }

    /// Returns the origin that this node and a node with the origin `other` will have after they
    /// meet.
    pub(in crate::membership) fn origin_for_join(
        &mut self,
        now: Timestamp,
        other: Option<ClusterOrigin>,
    ) -> ClusterOrigin {
        let random = self.random;
        let found = || {
            *self
                .founded
                .get_or_insert_with(|| ClusterOrigin::new(now, random))
        };
        self.origin.or(other).unwrap_or_else(found)
    }

    /// Takes over the origin of a contact point, unless this node has one already.
    pub(super) const fn adopt(
        &mut self,
        context: &mut MembershipContext<'_>,
        theirs: ClusterOrigin,
    ) {
        if self.origin.is_none() {
            self.set(context, theirs);
        }
    }

    const fn set(&mut self, context: &mut MembershipContext<'_>, origin: ClusterOrigin) {
        self.origin = Some(origin);
        context.admission.set_origin(origin);
    }

    /// Records that a member of this node's cluster has named this origin, or that a join has
    /// merged two clusters. After a join, `contact` is the address of the contact point.
    pub(in crate::membership) fn observe_cluster(
        &mut self,
        context: &mut MembershipContext<'_>,
        theirs: ClusterOrigin,
        contact: Option<SocketAddr>,
    ) {
        let ours = self.origin.unwrap_or(theirs);
        let older = ours.min(theirs);
        if self.origin != Some(older) {
            self.set(context, older);
        } else if contact.is_none() {
            // The other member takes over this node's origin with the next sync.
            return;
        }
        let now = context.now;
        let is_recent = |at| now.saturating_since(at) < REPORT_INTERVAL_MIN;
        if are_distinct_clusters(now, ours, theirs) && !self.reported_at.is_some_and(is_recent) {
            self.reported_at = Some(now);
            context.report(Event::clusters_merged(older, ours.max(theirs), contact));
        }
    }

    /// Returns whether a join through a node with this origin merges two clusters.
    pub(super) fn is_merger(&self, now: Timestamp, theirs: ClusterOrigin) -> bool {
        self.origin
            .is_some_and(|ours| are_distinct_clusters(now, ours, theirs))
    }

    /// Decides whether a peer belongs to this cluster. It answers at the last address of a member,
    /// or at a previous address of a contact point.
    pub(super) fn classify_peer(
        &self,
        certificates: &MemberCertificates<'_>,
        peer: &PeerInfo,
        lost: Option<&LostMember>,
    ) -> ClusterMatch {
        let key = || Some(*certificates.find(&peer.identity?.digest())?.key());
        match peer.origin {
            // While a cluster forms, its members may name different origins.
            _ if certificates.is_member(peer) => ClusterMatch::Same,
            Some(theirs) if self.origin == Some(theirs) => ClusterMatch::Same,
            Some(theirs) => ClusterMatch::Other(theirs),
            None => match lost {
                Some(lost) if lost.id == peer.id && lost.key.is_some() && lost.key == key() => {
                    ClusterMatch::Same
                }
                _ => ClusterMatch::Unknown,
            },
        }
    }
}

/// Returns whether these origins belong to two clusters, and not to the first members of a new one.
fn are_distinct_clusters(now: Timestamp, one: ClusterOrigin, other: ClusterOrigin) -> bool {
    let older = one.min(other).formed_at();
    let newer = one.max(other).formed_at();
    let age = now.saturating_since(newer) + newer.saturating_since(now);
    let formed_together =
        newer.saturating_since(older) < SAME_ORIGIN_TOLERANCE && age < FORMATION_WINDOW;
    one != other && age >= ORIGIN_AGE_MIN && !formed_together
}

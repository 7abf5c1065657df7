//! Tracks which cluster this node belongs to, and whether a peer belongs to the same one.
//!
//! An address alone doesn't identify a member, since a dead member's address may be reassigned to a
//! node in another cluster. Before joining through any address other than a contact point, a node
//! therefore checks that the peer is from its own cluster.
//!
//! Clusters are identified by a [`ClusterOrigin`], which the first contact point creates when it
//! accepts its first joiner. Members include the origin in every hello and sync, and when two
//! different origins meet, the older one wins.

use std::net::SocketAddr;
use std::time::Duration;

use crate::context::MembershipContext;
use crate::identities::MemberCertificates;
use crate::interface::{Event, PeerInfo};
use crate::wire::origin::{ClusterInfo, ClusterOrigin};
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, Role};

/// Two origins are treated as the same cluster if they were created less than this far apart, and
/// the newer origin is younger than [`FORMATION_WINDOW`].
///
/// The first nodes of a new cluster may accept each other concurrently, briefly creating several
/// origins. This is roughly how long a join takes.
const SAME_ORIGIN_TOLERANCE: Duration = Duration::from_millis(150);
/// How long the first nodes of a new cluster may take to agree on an origin, which takes several
/// syncs.
const FORMATION_WINDOW: Duration = Duration::from_secs(60);
/// Origins younger than this don't count as a separate cluster. They can appear when nodes restart
/// together and accept each other just before rejoining their real cluster.
const ORIGIN_AGE_MIN: Duration = Duration::from_millis(100);
/// The minimum interval between reports, so that repeated merges can't flood the log.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct ClusterOriginTracker {
    name: String,
    /// `None` until we first meet another member, and kept even if we're later left alone.
    origin: Option<ClusterOrigin>,
    /// The origin to use if we end up founding a cluster, created when the first joiner is
    /// accepted.
    founded: Option<ClusterOrigin>,
    random: [u8; 8],
    reported_at: Option<Timestamp>,
}

/// A missing member that we redial at its last known address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LostMember {
    pub(crate) id: MemberId,
    /// Hash of the public key in the member's certificate, or `None` without TLS.
    pub(crate) key: Option<[u8; 32]>,
}

/// Whether the node answering at a member's address is part of our cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterMatch {
    Same,
    Other(ClusterOrigin),
    /// The peer has never met another member, and we can't prove that it's the member we lost. A
    /// restarted member looks like this until it has joined through its own contact points.
    Unknown,
}

impl ClusterOriginTracker {
    pub(crate) const fn new(name: String, random: [u8; 8]) -> Self {
        Self {
            name,
            origin: None,
            founded: None,
            random,
            reported_at: None,
        }
    }

    /// Returns the origin to send in hellos and syncs.
    pub(crate) const fn origin(&self) -> Option<ClusterOrigin> {
        self.origin
    }

    pub(crate) fn info(&self) -> ClusterInfo {
        ClusterInfo {
            name: self.name.clone(),
            origin: self.origin,
        }
    }

    /// Returns the origin to send to a joiner. This is our own origin if we have one, and otherwise
    /// the joiner's. If neither node has an origin, a new one is used.
    pub(crate) fn origin_for_join(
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

    /// Adopts a contact point's origin unless we already have one.
    pub(crate) fn adopt(&mut self, theirs: ClusterOrigin) {
        self.origin.get_or_insert(theirs);
    }

    /// Handles an origin seen in a sync or join, keeping the older one and reporting any merge of
    /// two clusters. For joins, `contact` is the contact point's address.
    pub(crate) fn observe_cluster(
        &mut self,
        context: &mut MembershipContext,
        theirs: ClusterOrigin,
        contact: Option<SocketAddr>,
    ) {
        let ours = self.origin.unwrap_or(theirs);
        let older = ours.min(theirs);
        if self.origin != Some(older) {
            self.origin = Some(older);
        } else if contact.is_none() {
            // The other member will adopt our origin in the next sync.
            return;
        }
        let now = context.now;
        let is_recent = |at| now.saturating_since(at) < REPORT_INTERVAL_MIN;
        // Syncs pick members at random, so they may take even longer than the formation window to
        // reach everyone. A real merge is still reported by the join that causes it.
        let is_settling = contact.is_none() && formed_together(ours, theirs);
        let is_merge = are_distinct_clusters(now, ours, theirs) && !is_settling;
        if is_merge && !self.reported_at.is_some_and(is_recent) {
            self.reported_at = Some(now);
            context.report(Event::ClustersMerged {
                older,
                newer: ours.max(theirs),
                contact,
            });
        }
    }

    /// Returns whether joining through a node with this origin would merge two clusters.
    pub(crate) fn is_merger(&self, now: Timestamp, theirs: ClusterOrigin) -> bool {
        self.origin
            .is_some_and(|ours| are_distinct_clusters(now, ours, theirs))
    }

    /// Returns whether a dialed peer founded this cluster with us, even if it has another origin.
    ///
    /// A partition can separate the founders before they agree on an origin. They still know each
    /// other as members then. Two clusters that start at the same moment can have equal ids and
    /// generations too, but not at the same address. A gateway proves nothing, since it may have
    /// failed over to another cluster.
    pub(crate) fn is_cofounder(
        &self,
        certificates: &MemberCertificates<'_>,
        peer: &PeerInfo,
    ) -> bool {
        let origins = self.origin.zip(peer.origin);
        let member = certificates.swim.member(peer.id.as_str());
        origins.is_some_and(|(ours, theirs)| formed_together(ours, theirs))
            && member
                .is_some_and(|member| member.role() == Role::Broker && member.addr() == peer.addr)
            && certificates.is_member(peer)
    }

    /// Decides whether the peer that answered at a member's or contact point's former address
    /// belongs to our cluster.
    pub(crate) fn classify_peer(
        &self,
        certificates: &MemberCertificates<'_>,
        peer: &PeerInfo,
        lost: Option<&LostMember>,
    ) -> ClusterMatch {
        let key = || Some(*certificates.find(&peer.identity?.digest())?.key());
        match peer.origin {
            // Members can disagree about the origin while a cluster is still forming.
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

/// Returns whether two origins identify separate clusters, rather than being a side effect of nodes
/// starting together.
fn are_distinct_clusters(now: Timestamp, one: ClusterOrigin, other: ClusterOrigin) -> bool {
    let newer = one.max(other).formed_at();
    let age = now.saturating_since(newer) + newer.saturating_since(now);
    let is_forming = formed_together(one, other) && age < FORMATION_WINDOW;
    one != other && age >= ORIGIN_AGE_MIN && !is_forming
}

fn formed_together(one: ClusterOrigin, other: ClusterOrigin) -> bool {
    let (older, newer) = (one.min(other).formed_at(), one.max(other).formed_at());
    newer.saturating_since(older) < SAME_ORIGIN_TOLERANCE
}

//! Tracks which cluster this node belongs to, and whether a peer belongs to the same one.
//!
//! An address alone doesn't identify a member, since a dead member's address may be reassigned to a
//! node in another cluster. Before joining through any address other than a contact point, a node
//! therefore checks that the peer is from its own cluster.
//!
//! Clusters are identified by a [`ClusterOrigin`], which the first contact point creates when it
//! accepts its first joiner. Members include the origin in every hello and sync.
//!
//! The origin belongs to the brokers, since a gateway may fail over from one cluster to another.
//! When two origins meet, a broker's wins over a gateway's, and otherwise the older one wins.

use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::IteratorRandom;

use crate::context::MembershipContext;
use crate::identities::MemberCertificates;
use crate::interface::{Event, PeerInfo};
use crate::wire::origin::{ClusterInfo, ClusterOrigin};
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState, Role};
use phalanx_gossip::swim::Member;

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

/// What a joiner knows about its contact point's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// We're a gateway, and would link our brokers to another cluster.
    Bridge,
    /// We're a gateway that has lost all its brokers, and would move to another cluster.
    Failover,
    /// The origins differ, or the contact point has none.
    OtherOrigin,
    /// Brokers have confirmed the shared origin, so any duplicate id is ours to settle.
    SameCluster,
    /// This isn't proof, since a gateway may keep its origin for a while after a failover.
    SameOrigin,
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

    /// Handles the origin that `member` sent in a sync or join, and reports any merge of two
    /// clusters. For joins, `contact` is the contact point's address.
    pub(crate) fn observe_cluster(
        &mut self,
        context: &mut MembershipContext,
        member: &MemberId,
        theirs: ClusterOrigin,
        contact: Option<SocketAddr>,
    ) {
        let ours = *self.origin.get_or_insert(theirs);
        if ours == theirs {
            return;
        }
        let older = ours.min(theirs);
        let kept = match (is_broker(context.swim.local()), is_gateway(context, member)) {
            (false, false) => theirs,
            (_, true) if has_live_broker(context) => ours,
            _ => older,
        };
        self.origin = Some(kept);
        if kept == ours && contact.is_none() {
            // The other member will adopt our origin in a later sync.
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

    /// Returns whom to sync with after `member` has sent a sync with the origin `theirs`.
    ///
    /// A gateway's origin isn't passed on, and scheduled syncs rarely pick a broker among many
    /// gateways. Any disagreement with a gateway is therefore taken to a broker, which answers a
    /// gateway with a sync of its own.
    pub(crate) fn members_to_reconcile(
        &self,
        context: &mut MembershipContext,
        member: &MemberId,
        theirs: ClusterOrigin,
    ) -> Vec<MemberId> {
        if self.origin == Some(theirs) || !is_gateway(context, member) {
            return Vec::new();
        }
        let brokers = context.swim.members().filter(|it| is_live_broker(it));
        let broker = brokers.choose(&mut context.rng).map(Member::id);
        let sender = is_broker(context.swim.local()).then_some(member);
        let members = broker.into_iter().chain(sender);
        members
            .filter(|id| !context.should_defer_dial(id))
            .cloned()
            .collect()
    }

    /// Decides how a contact point's cluster relates to ours. This must be called before its view
    /// is merged, which makes any contact point a member.
    pub(crate) fn relation_to(
        &self,
        context: &MembershipContext,
        certificates: &MemberCertificates<'_>,
        peer: &PeerInfo,
    ) -> Relation {
        let is_same = peer.origin.is_some() && self.origin.is_none_or(|it| peer.origin == Some(it));
        let cluster = self.classify_peer(certificates, peer, None);
        if is_same || self.is_cofounder(certificates, peer) {
            Relation::SameOrigin
        } else if is_broker(context.swim.local()) || !matches!(cluster, ClusterMatch::Other(_)) {
            Relation::OtherOrigin
        } else if has_live_broker(context) {
            Relation::Bridge
        } else {
            Relation::Failover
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
            && member.is_some_and(|member| is_broker(member) && member.addr() == peer.addr)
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

/// Forgets the dead members after a failover that has led to brokers. Otherwise, a member that was
/// only paused could refute its death, and link the two clusters without a join.
pub(crate) fn forget_previous_cluster(context: &mut MembershipContext) {
    if !has_live_broker(context) {
        return;
    }
    let members = context.swim.members();
    let dead = members.filter(|it| it.state() == MemberState::Dead);
    for id in dead.map(|it| it.id().clone()).collect::<Vec<_>>() {
        // This only fails for members that are live or unknown.
        let _ = context.swim.forget(context.now, id.as_str());
    }
}

fn is_broker(member: &Member) -> bool {
    member.role() == Role::Broker
}

fn is_live_broker(member: &Member) -> bool {
    is_broker(member) && member.state().is_live()
}

fn is_gateway(context: &MembershipContext, id: &MemberId) -> bool {
    !context.swim.member(id.as_str()).is_some_and(is_broker)
}

/// Returns whether this node or another live member is a broker.
fn has_live_broker(context: &MembershipContext) -> bool {
    is_broker(context.swim.local()) || context.swim.members().any(is_live_broker)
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

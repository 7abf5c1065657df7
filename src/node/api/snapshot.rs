//! Copies a node's state for the diagnosis, the metrics and the management port.
//!
//! The state machine stays locked while it is copied, so the parts of a snapshot agree with each
//! other, and whoever reads it holds no lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::node::Node;
#[cfg(feature = "messaging")]
use crate::messaging::MessagingStats;
use crate::security::expiry::{CertificateStatus, NextCertificate, Validity};
use crate::state::incidents::ReloadTarget;
use crate::state::shared::{NodeState, sorted_members};
use crate::telemetry::handshake_stats::HandshakeCount;
use crate::telemetry::isolation::ContactFailures;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::{MemberId, MemberState, Role};
use phalanx_gossip::swim::Member;
use phalanx_protocol::wire::origin::ClusterInfo;
use phalanx_protocol::{
    Awaited, Membership, MembershipStats, QuorumCount, Reachability, RefusalStats,
};

/// A node's state at one moment, as returned by
/// [`AdminHandle::snapshot`](crate::AdminHandle::snapshot).
#[derive(Debug)]
pub struct NodeSnapshot {
    /// How many events the snapshot reflects. See
    /// [`EventStream::position`](crate::EventStream::position).
    pub position: u64,
    /// Every known member, with this node first and the rest sorted by id.
    pub members: Arc<[Member]>,
    /// The cluster that this node belongs to.
    pub cluster: ClusterInfo,
    /// How many voters are responding, or `None` if the node isn't tracking quorum.
    pub quorum: Option<QuorumCount>,
    /// See [`Node::reachability`].
    pub reachability: Reachability,
    /// The state of this node's certificates, or `None` without TLS.
    pub certificates: Option<CertificateStatus>,
    /// The node's counters and gauges.
    pub stats: NodeStats,
    /// How many handshakes have succeeded or failed since startup.
    pub handshakes: Vec<HandshakeCount>,
    /// The refusals sent and received, by code. Each correlation id is the latest that this node
    /// has logged.
    pub refusals: Vec<RefusalStats>,
    /// Deaths since startup, keyed by the cause's name.
    pub deaths: BTreeMap<&'static str, u64>,
    /// How many members this node never admitted because it rejects their certificates.
    pub untrusted: usize,
    /// See [`Node::is_ready`].
    pub is_ready: bool,

    pub(crate) wall_time: Timestamp,
    pub(crate) uptime: Duration,
    /// Whether the state machine is ready, regardless of the certificate.
    pub(crate) has_joined: bool,
    pub(crate) has_address: bool,
    pub(crate) cluster_size: usize,
    /// Each voter's state, which is `None` if it never joined or has been forgotten.
    pub(crate) voters: Vec<(MemberId, Option<MemberState>)>,
    pub(crate) voter_mismatches: Vec<MemberId>,

    /// The gateways that are out of the live view and that nobody expects back.
    pub(crate) lost_gateways: BTreeSet<MemberId>,
    /// The members that didn't answer or have become suspect, if most of those expected are silent.
    pub(crate) unreachable: Option<BTreeSet<MemberId>>,
    pub(crate) awaited: Option<Awaited>,
    pub(crate) is_udp_blocked: bool,
    pub(crate) replication_failures: BTreeSet<MemberId>,
    pub(crate) broken_links: BTreeSet<MemberId>,
    pub(crate) contact_failures: ContactFailures,

    pub(crate) is_expired: bool,
    /// Whether this node's own revocation file lists it.
    pub(crate) is_revoked: bool,
    /// The validity of each live member's certificate, starting with this node's.
    pub(crate) validities: Vec<(MemberId, Validity)>,
    pub(crate) management_certificate: Option<Validity>,
    pub(crate) distrusted: BTreeMap<MemberId, RefusalCode>,
    pub(crate) refused_by: BTreeMap<MemberId, RefusalCode>,
    pub(crate) failed_reloads: Vec<String>,
    pub(crate) hung_reads: BTreeSet<ReloadTarget>,
}

/// A node's counters and gauges. Counters start at zero when the node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStats {
    /// Counters kept by the membership state machine.
    pub membership: MembershipStats,
    /// UDP socket errors, most of which mean that a datagram couldn't be sent.
    pub datagram_errors: u64,
    /// How often the node woke up more than a quarter of a probe interval late, as happens when the
    /// process is paused.
    pub late_wakes: u64,
    /// Connections closed because the peer wasn't reading.
    pub overflows: u64,
    /// Message connections that fell back to TCP because the member doesn't offer QUIC or couldn't
    /// be reached over it.
    pub quic_fallbacks: u64,
    /// The number of commands currently queued for the driver.
    pub commands_queued: usize,
    /// Statistics for messages and streams.
    #[cfg(feature = "messaging")]
    pub messaging: MessagingStats,
}

impl NodeSnapshot {
    pub(crate) fn capture(node: &Node) -> Self {
        let shared = &node.shared;
        // Read these first, so that a busy connection can't keep the state machine locked.
        let stats = NodeStats::capture(node);
        let tls = shared.tls();
        let is_revoked = tls
            .as_ref()
            .is_some_and(|it| it.check_not_revoked().is_err());
        let own = tls.map(|tls| (shared.id.clone(), Validity::at(&tls, shared.clock.wall())));
        let mut contact_failures = shared.contact_failures.lock().clone();
        for (refusal, _) in &mut contact_failures.refusals {
            shared.deduce_detail(refusal);
        }

        let core = shared.core();
        let (is_ready, is_expired) = (shared.is_ready(&core), shared.is_certificate_expired(&core));
        let certificates = certificate_status(shared, &core);
        let incidents = shared.incidents.lock();
        let others = core.certificates().live().map(|identity| {
            let validity = Validity {
                renew_by: identity.renew_by(),
                not_after: identity.not_after(),
            };
            (identity.claims().id.clone(), validity)
        });
        let mut lost_gateways = lost_gateways(&core);
        // A lost gateway's address is soon reused, so a refusal from there proves nothing.
        let mut refused_by = incidents.refused_by(&core);
        refused_by.retain(|id, _| !lost_gateways.contains(id));
        if let Some(silent) = core.unreachable_members() {
            lost_gateways.retain(|id| !silent.contains(id));
        }
        let mut distrusted = core.certificates().distrusted();
        for id in incidents.expired_members(&core) {
            let entry = distrusted.entry(id.clone());
            entry.or_insert(RefusalCode::CertificateExpired);
        }
        let quorum = core.quorum();
        let with_state = |id: &MemberId| (id.clone(), core.member(id).map(Member::state));
        Self {
            position: shared.position(),
            members: sorted_members(&core),
            cluster: core.cluster(),
            quorum: quorum.count(shared.clock.now()),
            reachability: shared.current_status(
                &shared.reachability,
                &core,
                Membership::reachability,
            ),
            certificates,
            stats,
            handshakes: shared.handshakes.list(),
            refusals: refusals(shared, &core),
            deaths: incidents.deaths.clone(),
            untrusted: core.swim().view().untrusted().count(),
            is_ready,
            wall_time: shared.clock.wall(),
            uptime: shared.clock.uptime(),
            has_joined: core.discovery().is_ready(),
            has_address: core.discovery().has_address(),
            cluster_size: shared.cluster_size,
            voters: quorum.voters().map(with_state).collect(),
            voter_mismatches: core
                .voter_mismatches()
                .map(|it| it.member.clone())
                .collect(),
            lost_gateways,
            unreachable: unreachable(&core),
            awaited: core.awaited(),
            is_udp_blocked: core.swim().view().is_udp_blocked(),
            replication_failures: core.replication_failures(),
            broken_links: core.broken_links(),
            contact_failures,
            is_expired,
            is_revoked,
            validities: own.into_iter().chain(others).collect(),
            management_certificate: incidents.management_certificate,
            distrusted,
            refused_by,
            failed_reloads: incidents.failed_reloads.values().cloned().collect(),
            hung_reads: shared.hung_reads.borrow().clone(),
        }
    }

    /// Returns this node's own entry in the member list.
    #[must_use]
    pub fn local(&self) -> &Member {
        &self.members[0]
    }

    /// Returns whether the node has TLS enabled.
    #[must_use]
    pub const fn has_tls(&self) -> bool {
        self.certificates.is_some()
    }

    /// Returns the expected number of brokers, or `None` on a gateway that expects at most one.
    #[must_use]
    pub fn expected_brokers(&self) -> Option<usize> {
        let size = self.cluster_size;
        (self.local().role() == Role::Broker || size > 1).then_some(size)
    }

    /// Returns how many voters are alive or suspect.
    #[must_use]
    pub fn live_voters(&self) -> usize {
        let states = self.voters.iter().filter_map(|(_, state)| *state);
        states.filter(|state| state.is_live()).count()
    }
}

impl NodeStats {
    fn capture(node: &Node) -> Self {
        let shared = &node.shared;
        let counters = &shared.counters;
        let membership = shared.core().stats();
        Self {
            membership,
            datagram_errors: counters.datagram_errors.load(Ordering::Relaxed),
            late_wakes: counters.late_wakes.load(Ordering::Relaxed),
            overflows: counters.overflows.load(Ordering::Relaxed),
            quic_fallbacks: shared.quic.as_ref().map_or(0, |quic| quic.fallbacks()),
            commands_queued: node.commands.max_capacity() - node.commands.capacity(),
            #[cfg(feature = "messaging")]
            messaging: shared.messaging.stats(),
        }
    }
}

fn certificate_status(shared: &NodeState, core: &Membership) -> Option<CertificateStatus> {
    let rotation = shared.rotation.as_ref()?.lock();
    let subject = rotation.current().subject();
    let not_after = rotation.current().path_not_after();
    let waiting = core.certificates().pending().zip(rotation.offered());
    let next = waiting.map(|(waiting, files)| NextCertificate {
        subject: files.subject(),
        fingerprint: files.leaf_sha256(),
        not_after: files.not_after(),
        deadline: waiting.deadline,
        distrusted_by: waiting.rejected_by.clone(),
    });
    Some(CertificateStatus {
        subject,
        not_after,
        remaining: not_after.saturating_since(shared.clock.wall()),
        renew_by: rotation.current().renew_by(),
        soonest: core.certificates().soonest_expiry(),
        next,
        previous_anchors: rotation.current().previous_anchors().collect(),
        previous_needed_by: rotation.needed_by().to_vec(),
    })
}

fn refusals(shared: &NodeState, core: &Membership) -> Vec<RefusalStats> {
    let mut refusals = core.refusals();
    let logged = shared.logged_refusals.lock();
    for stats in &mut refusals {
        stats.last_correlation = logged.get(&stats.code).copied();
    }
    refusals
}

fn unreachable(core: &Membership) -> Option<BTreeSet<MemberId>> {
    let unanswered = core.unreachable_members()?;
    let members = core.swim().members();
    let suspects = members.filter(|it| it.state() == MemberState::Suspect);
    Some(
        suspects
            .map(Member::id)
            .chain(unanswered)
            .cloned()
            .collect(),
    )
}

/// Returns the dead and distrusted gateways, except for voters, which the quorum needs back.
fn lost_gateways(core: &Membership) -> BTreeSet<MemberId> {
    let swim = core.swim();
    let dead = swim.members().filter(|it| it.state() == MemberState::Dead);
    // An unverified record must not change the role of its id's real owner.
    let untrusted = swim.view().untrusted();
    let never_admitted = untrusted.filter(|it| swim.member(it.id.as_str()).is_none());
    dead.map(Member::record)
        .chain(never_admitted)
        .filter(|it| it.role == Role::Gateway && core.quorum().voters().all(|id| *id != it.id))
        .map(|it| it.id.clone())
        .collect()
}

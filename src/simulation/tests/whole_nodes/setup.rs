//! Generates a cluster, workload and fault mix from a seed.
//!
//! Each seed omits some kinds of work and faults, since one kind can mask the bugs that another
//! would find. For example, a node that always has streams open never gets to leave while idle.
//! This technique is known as swarm testing (Groce et al., ISSTA 2012).

use std::ops::RangeInclusive;
use std::time::Duration;

use super::addresses::AddressFaults;
use super::initial_cut::InitialCut;
use super::lasting::LastingFaults;
use super::network_outage::NetworkOutage;
use super::revocation::Revocation;
use super::rollout::Rollout;
use super::{name, replication, secs};
use crate::model::rng::SimRng;
use crate::scenario::{FaultKind, FaultMix};
use crate::{LinkSet, NodeId, Probability};
use phalanx_node::DEFAULT_PORT;
use phalanx_node::transport::Transport;
use phalanx_protocol::VOTERS_MAX;

/// How many members serve as contact points in setups that don't list every member.
const CONTACTS_MIN: u32 = 3;
/// The maximum number of contact points with no host behind them.
const STALE_CONTACTS_MAX: usize = 2;
/// Ranges for fault durations. A member survives most faults in the first range and none in the
/// last.
const FAULT_DURATIONS: [RangeInclusive<Duration>; 3] = [
    Duration::from_millis(100)..=secs(5),
    Duration::from_millis(100)..=secs(15),
    secs(15)..=secs(25),
];

/// Everything that is decided before a run begins.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) transport: Transport,
    pub(super) members: u32,
    /// The number of voters. Voters are taken from the end of the member list, and contact points
    /// from the start.
    pub(super) voters: u32,
    pub(super) security: Security,
    /// Whether a `{memberId}` rule binds certificates to member ids.
    pub(super) has_identity_rule: bool,
    /// Whether members get a new key and certificate on every restart.
    pub(super) restarts_with_new_key: bool,
    pub(super) has_udp: bool,
    /// Whether members advertise and contact each other by hostname.
    pub(super) has_names: bool,
    pub(super) is_wan: bool,
    /// The maximum delay before a member starts its next operation.
    pub(super) operation_gap_max: Duration,
    pub(super) workload: Vec<Activity>,
    pub(super) faults: FaultMix,
    pub(super) faults_at_once: u32,
    pub(super) addresses: AddressFaults,
    pub(super) initial_cut: Option<InitialCut>,
    pub(super) lasting: LastingFaults,
    pub(super) network_outage: Option<NetworkOutage>,
    /// The members that start with metadata. The rest have none until the workload sets a key.
    pub(super) with_initial_metadata: Vec<NodeId>,
    pub(super) revocation: Option<Revocation>,
    pub(super) rollout: Option<Rollout>,
    /// The links on which TCP is cut once the cluster has recovered.
    pub(super) tcp_cut: Option<LinkSet>,
    pub(super) has_join_token: bool,
    /// Whether TLS handshakes require a client certificate.
    pub(super) has_client_auth: bool,
    /// Whether each node randomly runs either the current or the next release when it starts.
    /// The next release can only be imitated in plaintext clusters without a join token.
    pub(super) has_two_releases: bool,
    /// How many idle connections each node keeps, if the cluster is to be only partly connected, as
    /// a large one is.
    pub(super) idle_connections: Option<usize>,
    /// Never drawn. Tests set this to show that a check can fail.
    pub(super) imitated_bug: Option<Bug>,
}

/// A bug that the members' program can imitate by misconfiguring its node or misreporting what the
/// node said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    EmptyViewAfterStop,
    FalseReplicationWarning,
    LeaveAlwaysSucceeds,
    LongSuspicion,
    ReadyAtFirstPeer,
    ShortFailureTimeout,
    SilentReplicationFailure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    OwnCertificates,
    Plaintext,
    /// Members are split into this many groups, each sharing one certificate.
    SharedCertificates(u32),
}

/// Something that members can do as part of the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Broadcast,
    /// Replaces the contact points.
    ContactPoints,
    /// Drains, leaves and restarts.
    DrainAndLeave,
    /// One member changes its metadata faster than it can be published.
    FastMetadata,
    /// Leaves without draining, then restarts.
    Leave,
    Metadata,
    OneWayMessage,
    Renewal,
    Request,
    /// Sends a burst of requests to a handler that takes seconds to respond.
    SlowRequests,
    Stream,
}

impl Setup {
    pub(super) fn draw(seed: u64) -> Self {
        // Favour small clusters, since a run's cost is quadratic in the number of members.
        Self::draw_among(seed, &[3, 3, 3, 4, 4, 5, 5, 5, 5, 6, 7, 9, 12])
    }

    /// Draws a dozen members, each of which is connected to only a few of the others.
    pub(super) fn draw_partly_connected(seed: u64) -> Self {
        Self {
            idle_connections: Some(pick(&mut SimRng::new(seed, "connections"), &[3, 4, 6])),
            ..Self::draw_among(seed, &[12])
        }
    }

    fn draw_among(seed: u64, sizes: &[u32]) -> Self {
        let rng = &mut SimRng::new(seed, "setup");
        let transport = pick(rng, &[Transport::Tcp, Transport::Quic]);
        let securities = [
            Security::OwnCertificates,
            Security::SharedCertificates(1),
            Security::Plaintext,
        ];
        let security = match transport {
            Transport::Quic => pick(rng, &securities[..2]),
            _ => pick(rng, &securities),
        };
        let members = pick(rng, sizes);
        let voters_max = members.min(VOTERS_MAX as u32);
        let some_voters = 1 + rng.below(voters_max as usize) as u32;
        let mut workload = subset(
            rng,
            &[
                (Activity::Broadcast, 60),
                (Activity::ContactPoints, 50),
                (Activity::DrainAndLeave, 60),
                (Activity::FastMetadata, 25),
                (Activity::Leave, 60),
                (Activity::Metadata, 75),
                (Activity::OneWayMessage, 60),
                (Activity::Renewal, 75),
                (Activity::Request, 85),
                (Activity::SlowRequests, 35),
                (Activity::Stream, 60),
            ],
        );
        workload.retain(|kind| *kind != Activity::Renewal || security != Security::Plaintext);
        let percent = pick(rng, &[15, 30, 60]);
        let kinds: Vec<_> = FaultKind::ALL.iter().map(|kind| (*kind, percent)).collect();
        let mut setup = Self {
            transport,
            members,
            voters: pick(rng, &[voters_max, some_voters]),
            security,
            has_identity_rule: false,
            restarts_with_new_key: false,
            has_udp: rng.below(4) > 0,
            has_names: rng.below(2) == 0,
            is_wan: rng.below(4) == 0,
            operation_gap_max: Duration::from_millis(pick(rng, &[600, 600, 3_000])),
            workload,
            faults: FaultMix {
                kinds: subset(rng, &kinds),
                durations: FAULT_DURATIONS[rng.below(FAULT_DURATIONS.len())].clone(),
            },
            faults_at_once: pick(rng, &[1, 2, 2, 3]),
            addresses: AddressFaults::default(),
            initial_cut: None,
            lasting: LastingFaults::default(),
            network_outage: None,
            with_initial_metadata: Vec::new(),
            revocation: None,
            rollout: None,
            tcp_cut: None,
            has_join_token: SimRng::new(seed, "join token").below(3) == 0,
            has_client_auth: SimRng::new(seed, "client auth").below(3) == 0,
            has_two_releases: rng.below(2) == 0,
            idle_connections: None,
            imitated_bug: None,
        };
        setup.addresses = AddressFaults::draw(seed, members, setup.has_names);
        if let Security::SharedCertificates(groups) = &mut setup.security {
            *groups = pick(rng, &[1, 2, 3]);
        }
        if security != Security::Plaintext {
            setup.has_identity_rule = rng.below(2) == 0;
            setup.restarts_with_new_key = rng.below(2) == 0;
        }
        setup.initial_cut = (rng.below(4) == 0).then(|| InitialCut::draw(rng, members));
        setup.lasting = LastingFaults::draw(seed, &setup);
        setup.network_outage = NetworkOutage::draw(seed, &setup);
        let rng = &mut SimRng::new(seed, "initial metadata");
        setup.with_initial_metadata = setup.nodes().filter(|_| rng.below(3) == 0).collect();
        setup.revocation = Revocation::draw(seed, &setup);
        setup.rollout = Rollout::draw(seed, &setup);
        setup.tcp_cut = replication::draw_cut(seed, &setup);
        setup
    }

    /// Picks a node's contact points. The first few members are always included, since nodes can
    /// only find each other through a shared contact point.
    pub(super) fn draw_contacts(&self, rng: &mut SimRng) -> Vec<String> {
        let live = NodeId::first(pick(rng, &[CONTACTS_MIN, self.members])).map(|node| {
            let address = format!("10.0.0.{}", node.index() + 1);
            if self.has_names { name(node) } else { address }
        });
        let stale = (1..=rng.below(STALE_CONTACTS_MAX + 1)).map(|host| format!("10.0.1.{host}"));
        let hosts = live.chain(stale);
        hosts.map(|host| format!("{host}:{DEFAULT_PORT}")).collect()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        NodeId::first(self.members)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> + use<> {
        (self.members - self.voters..self.members).map(NodeId)
    }

    pub(super) const fn is_majority(&self, voters: usize) -> bool {
        voters > self.voters as usize / 2
    }

    /// Returns `true` if a member can restart with a key that its peers will refuse until they have
    /// removed the member's previous process. This includes a renewed key that the peers never
    /// learned about.
    pub(super) fn has_unbound_keys(&self) -> bool {
        !self.has_identity_rule
            && (self.restarts_with_new_key || self.has(Activity::Renewal) || self.rollout.is_some())
    }

    pub(super) fn revoked_member(&self) -> Option<NodeId> {
        self.revocation.as_ref().map(|revocation| revocation.member)
    }

    pub(super) fn has(&self, activity: Activity) -> bool {
        self.workload.contains(&activity)
    }
}

pub(super) fn pick<T: Copy>(rng: &mut SimRng, choices: &[T]) -> T {
    choices[rng.below(choices.len())]
}

/// Picks a non-empty subset of `choices`, including each with its given percentage probability.
fn subset<T: Copy>(rng: &mut SimRng, choices: &[(T, u32)]) -> Vec<T> {
    loop {
        let is_drawn = |(_, percent): &&(T, u32)| rng.random_bool(Probability::percent(*percent));
        let drawn: Vec<_> = choices.iter().filter(is_drawn).map(|it| it.0).collect();
        if !drawn.is_empty() {
            return drawn;
        }
    }
}

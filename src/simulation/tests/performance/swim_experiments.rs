//! Reproduces the experiments from the SWIM paper (Das, Gupta, Motivala, DSN 2002) with the
//! production state machine.
//!
//! The setup follows the paper, with one relay and a 2 s protocol period. Updates are only
//! piggybacked on probes, and both connections and Lifeguard are disabled.

use std::num::NonZeroUsize;
use std::time::Duration;

use crate::{
    FaultEffect, FaultRule, IpProtocol, LossModel, Network, NetworkOptions, NodeId, ObservedChange,
    plain_options,
};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::swim::SwimConfig;

/// The protocol period, called T in the paper.
pub(crate) const PERIOD: Duration = Duration::from_secs(2);
const NEVER: Duration = Duration::from_secs(1_000_000);

/// The parameters that vary between experiments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SwimExperimentSetup {
    pub(crate) members: u32,
    /// The number of relays per indirect probe, called k in the paper.
    pub(crate) relays: usize,
    /// The suspicion timeout.
    pub(crate) suspicion: Duration,
}

/// Returns the paper's suspicion timeout of 3 · ⌈ln(n + 1)⌉ periods.
pub(crate) fn suspicion_periods(members: u32) -> u32 {
    3 * f64::from(members + 1).ln().ceil() as u32
}

impl SwimExperimentSetup {
    /// Returns the settings used in the paper.
    pub(crate) fn new(members: u32) -> Self {
        Self {
            members,
            relays: 1,
            suspicion: PERIOD * suspicion_periods(members),
        }
    }

    fn swim_config(self) -> SwimConfig {
        let mut config = SwimConfig::lan();
        config.awareness_max = 0;
        config.broadcast_disputes = false;
        config.failure_timeout = self.suspicion;
        config.gossip_interval = NEVER;
        config.probe_interval = PERIOD;
        config.probe_timeout = PERIOD / 4;
        config.suspect_probes =
            NonZeroUsize::new(self.relays + 1).expect("the count should be nonzero");
        config.suspicion_confirmations = 0;
        config.suspicion_floor = Some(self.suspicion.min(PERIOD));
        config.sync_interval = NEVER;
        config.tombstone_ttl = NEVER;
        config
    }
}

/// A group whose connections are cut once it has formed, leaving only datagrams.
pub(crate) struct SwimGroup {
    pub(crate) network: Network,
    pub(crate) nodes: Vec<NodeId>,
}

impl SwimGroup {
    pub(crate) fn new(setup: SwimExperimentSetup, seed: u64) -> Self {
        let mut group = Self::empty(seed);
        for _ in 0..setup.members {
            group.join(setup);
        }
        let formed = group
            .network
            .run_until(PERIOD * 60, PERIOD / 20, Network::views_are_complete)
            .expect("invariants should hold");
        assert!(formed.is_some(), "seed {seed}: the cluster should form");
        group.cut_connections();
        group.run(40);
        group
    }

    fn empty(seed: u64) -> Self {
        let options = NetworkOptions {
            // With connections cut, TCP probes must time out before the period ends.
            connect_timeout: PERIOD / 10,
            ..NetworkOptions::default()
        };
        Self {
            network: Network::new(options, seed),
            nodes: Vec::new(),
        }
    }

    fn join(&mut self, setup: SwimExperimentSetup) {
        let number = u32::try_from(self.nodes.len()).expect("the member count should fit in a u32");
        let mut options = plain_options(number);
        options.membership = setup.swim_config();
        let contact = plain_options(0).local.advertised;
        let node = self.network.add_node(options, None, vec![contact.into()]);
        self.network.start(node);
        self.nodes.push(node);
    }

    /// Advances time by `periods` protocol periods.
    pub(crate) fn run(&mut self, periods: u32) {
        self.network
            .run_for(PERIOD * periods)
            .expect("invariants should hold");
    }

    fn cut_connections(&mut self) {
        self.network.add_rule(FaultRule::everywhere(
            Some(IpProtocol::Tcp),
            FaultEffect::Cut,
        ));
    }

    fn add_loss(&mut self, percent: u32) {
        let loss = FaultEffect::Lose(LossModel::percent(percent));
        self.network
            .add_rule(FaultRule::everywhere(Some(IpProtocol::Udp), loss));
    }

    fn datagrams(&self) -> u64 {
        self.nodes
            .iter()
            .map(|node| self.network.traffic(*node))
            .map(|traffic| traffic.datagrams_sent().packets)
            .sum()
    }

    fn transcript_len(&self) -> usize {
        self.network.transcript().entries().len()
    }

    /// Returns the changes since `start_index` in which a member moved `subject` to `state`.
    fn changes(
        &self,
        start_index: usize,
        subject: NodeId,
        state: MemberState,
    ) -> Vec<ObservedChange> {
        self.network
            .transcript()
            .changes_since(start_index)
            .filter(|change| change.subject == subject && change.to.state == state)
            .copied()
            .collect()
    }
}

/// Returns how many datagrams each member sends per period in an idle group. This should be 2, one
/// ping and one ack.
pub(crate) fn load(members: u32, periods: u32) -> f64 {
    let mut group = SwimGroup::new(SwimExperimentSetup::new(members), 1);
    let before = group.datagrams();
    group.run(periods);
    let sent = (group.datagrams() - before) as f64;
    sent / f64::from(members) / f64::from(periods)
}

/// How quickly one crash was detected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashDetectionResult {
    /// The protocol period in which a probe first failed. The first period after the crash is 1.
    pub(crate) period: u32,
    /// How long the member that first suspected the crashed member took to declare it dead.
    pub(crate) suspicion: Duration,
    /// How long the suspicion took to reach half of the other members.
    pub(crate) half: Duration,
    /// How long the suspicion took to reach all other members.
    pub(crate) all: Duration,
}

/// Crashes members one at a time until only a quarter of the group is left.
pub(crate) fn crashes(members: u32, seed: u64) -> Vec<CrashDetectionResult> {
    let setup = SwimExperimentSetup::new(members);
    let mut group = SwimGroup::new(setup, seed);
    let count = group.nodes.len() * 3 / 4;
    (0..count)
        .filter_map(|number| {
            // Vary the delay so that crashes land at different points in the protocol period.
            let pause = PERIOD.mul_f64(number as f64 * 0.618 % 1.0);
            group
                .network
                .run_for(pause)
                .expect("invariants should hold");
            crash(&mut group, setup)
        })
        .collect()
}

fn crash(group: &mut SwimGroup, setup: SwimExperimentSetup) -> Option<CrashDetectionResult> {
    let start_index = group.transcript_len();
    let at = group.network.now();
    let subject = group.nodes.pop()?;
    group.network.crash(subject);
    group.run(10 + suspicion_periods(setup.members) + 20);
    let suspicions = group.changes(start_index, subject, MemberState::Suspect);
    let deaths = group.changes(start_index, subject, MemberState::Dead);
    let first = suspicions.first()?;
    let own = deaths
        .iter()
        .find(|change| change.observer == first.observer)?;
    let delay = |change: &ObservedChange| change.at.saturating_since(first.at);
    Some(CrashDetectionResult {
        period: periods_begun(first.at.saturating_since(at)),
        suspicion: own.at.saturating_since(first.at),
        half: delay(&suspicions[suspicions.len() / 2]),
        all: suspicions.last().map(delay)?,
    })
}

/// Returns the period in which the failed probe started, given that a probe takes a full period to
/// fail.
fn periods_begun(suspected_after: Duration) -> u32 {
    let probed_after = suspected_after.saturating_sub(PERIOD);
    (probed_after.as_secs_f64() / PERIOD.as_secs_f64())
        .ceil()
        .max(1.0) as u32
}

/// Returns the fraction of probes to live members that fail, given `loss` percent packet loss and
/// the number of relays.
pub(crate) fn false_detections(loss: u32, relays: usize, periods: u32) -> f64 {
    let members = 32;
    let suspicion = NEVER;
    let mut group = SwimGroup::new(
        SwimExperimentSetup {
            members,
            relays,
            suspicion,
        },
        1,
    );
    group.add_loss(loss);
    let probes = |group: &SwimGroup| {
        let stats = group
            .nodes
            .iter()
            .filter_map(|node| group.network.membership(*node));
        stats
            .map(|membership| membership.stats().swim)
            .fold((0, 0), |sum, stats| {
                (sum.0 + stats.probes_failed, sum.1 + stats.probes_started)
            })
    };
    let before = probes(&group);
    group.run(periods);
    let after = probes(&group);
    (after.0 - before.0) as f64 / (after.1 - before.1) as f64
}

/// Returns the false positive rate predicted by the paper, where a probe fails if no ack arrives
/// either directly or through any relay.
pub(crate) fn expected_false_detections(loss: u32, relays: usize) -> f64 {
    let q = 1.0 - f64::from(loss) / 100.0;
    let exponent = i32::try_from(relays).expect("the relay count should fit in an i32");
    (1.0 - q.powi(2)) * (1.0 - q.powi(4)).powi(exponent)
}

/// What became of a group under packet loss.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LossResult {
    /// How many members the first process sees at the end.
    pub(crate) members: usize,
    /// How many times a process declared another dead, although none of them ever stops.
    pub(crate) false_deaths: usize,
}

/// Joins 17 processes over 80 s while `loss` percent of datagrams are lost, and runs them until
/// 175 s.
pub(crate) fn group_under_loss(loss: u32, suspicion: Duration, seed: u64) -> LossResult {
    let setup = SwimExperimentSetup {
        members: 17,
        relays: 1,
        suspicion,
    };
    let mut group = SwimGroup::empty(seed);
    group.add_loss(loss);
    for _ in 0..setup.members {
        group.join(setup);
        let gap = Duration::from_secs(5);
        group.network.run_for(gap).expect("invariants should hold");
    }
    // Otherwise TCP would rescue every failed probe, and nobody would ever be suspected.
    group.cut_connections();
    let rest = Duration::from_secs(175 - 85);
    group.network.run_for(rest).expect("invariants should hold");
    let changes = group.network.transcript().changes();
    LossResult {
        members: group.network.live_members_seen_by(group.nodes[0]),
        false_deaths: changes
            .filter(|change| change.to.state == MemberState::Dead)
            .count(),
    }
}

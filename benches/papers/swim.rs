//! The SWIM paper's figures (Das, Gupta, Motivala, DSN 2002), with the state machine of production.
//! It is set up as in the paper, with one relay and periods of 2 s. Updates travel only on probes,
//! and there are no connections and no Lifeguard.

use std::num::NonZeroUsize;
use std::time::Duration;

use phalanx_gossip::member::MemberState;
use phalanx_gossip::swim::SwimConfig;
use phalanx_simulation::{
    FaultEffect, FaultRule, IpProtocol, LossModel, Network, NetworkOptions, NodeId, ObservedChange,
    plain_options,
};

/// The length of a period, the paper's T.
pub(crate) const PERIOD: Duration = Duration::from_secs(2);
const NEVER: Duration = Duration::from_secs(1_000_000);

/// The settings of a group that may differ from the paper's experiments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SwimExperimentSetup {
    /// The number of members.
    pub(crate) members: u32,
    /// The number of relays for an indirect probe, the paper's k.
    pub(crate) relays: usize,
    /// The length of a suspicion.
    pub(crate) suspicion: Duration,
}

/// Returns the length of a suspicion in the paper, which is 3 · ⌈ln(n + 1)⌉ periods.
pub(crate) fn suspicion_periods(members: u32) -> u32 {
    3 * f64::from(members + 1).ln().ceil() as u32
}

impl SwimExperimentSetup {
    /// Returns the paper's own settings.
    pub(crate) fn new(members: u32) -> Self {
        Self {
            members,
            relays: 1,
            suspicion: PERIOD * suspicion_periods(members),
        }
    }

    fn swim_config(self) -> SwimConfig {
        SwimConfig {
            awareness_max: 0,
            broadcast_disputes: false,
            failure_timeout: self.suspicion,
            gossip_interval: NEVER,
            probe_interval: PERIOD,
            probe_timeout: PERIOD / 4,
            suspect_probes: NonZeroUsize::new(self.relays + 1).expect("at least one"),
            suspicion_confirmations: 0,
            suspicion_floor: self.suspicion.min(PERIOD),
            sync_interval: NEVER,
            tombstone_ttl: NEVER,
            ..SwimConfig::lan()
        }
    }
}

/// A group that has formed and then lost its connections. Only datagrams are left.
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
            .expect("no invariant is violated");
        assert!(formed.is_some(), "seed {seed}: the group does not form");
        let no_connections = FaultRule::everywhere(Some(IpProtocol::Tcp), FaultEffect::Cut);
        group.network.add_rule(no_connections);
        group.run(40);
        group
    }

    fn empty(seed: u64) -> Self {
        let options = NetworkOptions {
            // A probe over a connection must fail before the period ends, because there are no
            // connections.
            connect_timeout: PERIOD / 10,
            ..NetworkOptions::default()
        };
        Self {
            network: Network::new(options, seed),
            nodes: Vec::new(),
        }
    }

    fn join(&mut self, setup: SwimExperimentSetup) {
        let number = u32::try_from(self.nodes.len()).expect("few nodes");
        let mut options = plain_options(number);
        options.params = setup.swim_config();
        let contact = plain_options(0).local.advertised;
        let node = self.network.add_node(options, None, vec![contact.into()]);
        self.network.start(node);
        self.nodes.push(node);
    }

    /// Lets this number of periods pass.
    pub(crate) fn run(&mut self, periods: u32) {
        self.network
            .run_for(PERIOD * periods)
            .expect("no invariant is violated");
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

    /// Returns the changes since `start_index` in which members set the state of `subject` to
    /// `state`.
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

/// Returns how many datagrams each member sends per period in an idle group. The expected value is
/// 2, a ping and an ack.
pub(crate) fn load(members: u32, periods: u32) -> f64 {
    let mut group = SwimGroup::new(SwimExperimentSetup::new(members), 1);
    let before = group.datagrams();
    group.run(periods);
    let sent = (group.datagrams() - before) as f64;
    sent / f64::from(members) / f64::from(periods)
}

/// The results of a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashDetectionResult {
    /// The period after the crash in which the first probe failed, counted from 1.
    pub(crate) period: u32,
    /// The time from the first suspicion to the death, at the member that suspected first.
    pub(crate) suspicion: Duration,
    /// The time from the first suspicion until half of the others know it.
    pub(crate) half: Duration,
    /// The time from the first suspicion until all others know it.
    pub(crate) all: Duration,
}

/// Crashes one member after the other in a group of `members`, until a quarter is left.
pub(crate) fn crashes(members: u32, seed: u64) -> Vec<CrashDetectionResult> {
    let setup = SwimExperimentSetup::new(members);
    let mut group = SwimGroup::new(setup, seed);
    let count = group.nodes.len() * 3 / 4;
    (0..count)
        .filter_map(|number| {
            // The pauses differ, so that crashes happen at different points of the members'
            // periods.
            let pause = PERIOD.mul_f64(number as f64 * 0.618 % 1.0);
            group
                .network
                .run_for(pause)
                .expect("no invariant is violated");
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

/// Returns the period after the crash in which the probe began that failed at its end.
fn periods_begun(suspected_after: Duration) -> u32 {
    let probed_after = suspected_after.saturating_sub(PERIOD);
    (probed_after.as_secs_f64() / PERIOD.as_secs_f64())
        .ceil()
        .max(1.0) as u32
}

/// Returns the share of probes of live members that fail, with `loss` percent of packets lost and k
/// relays.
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

/// Returns the paper's formula for this share. A probe fails if no ack comes directly or through
/// any of k relays.
pub(crate) fn expected_false_detections(loss: u32, relays: usize) -> f64 {
    let q = 1.0 - f64::from(loss) / 100.0;
    let exponent = i32::try_from(relays).expect("few relays");
    (1.0 - q.powi(2)) * (1.0 - q.powi(4)).powi(exponent)
}

/// 17 processes join one after the other within 80 s, while a tenth of all datagrams is lost.
/// Returns how many members the first one sees after 175 s.
pub(crate) fn group_under_loss(suspicion: Duration, seed: u64) -> usize {
    let setup = SwimExperimentSetup {
        members: 17,
        relays: 1,
        suspicion,
    };
    let mut group = SwimGroup::empty(seed);
    group.add_loss(10);
    for _ in 0..setup.members {
        group.join(setup);
        let gap = Duration::from_secs(5);
        group
            .network
            .run_for(gap)
            .expect("no invariant is violated");
    }
    let rest = Duration::from_secs(175 - 85);
    group
        .network
        .run_for(rest)
        .expect("no invariant is violated");
    group.network.live_members_seen_by(group.nodes[0])
}

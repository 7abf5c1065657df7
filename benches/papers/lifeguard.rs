//! Lifeguard's experiments (Dadgar, Phillips, Currey, arXiv:1707.00788v2, section V), with the
//! state machine of production.
//!
//! Of 128 members, C random ones are anomalous. All at the same time, they block before they send
//! and after they receive anything, while their timers run on. In *threshold* experiments, they
//! block once, for the time D. In *interval* experiments, they block for D and are normal for I,
//! again and again for 120 s. A false positive is a failure event about a member that was never
//! anomalous. It counts as one at a healthy member if that member was never anomalous either.

use std::num::NonZeroUsize;
use std::time::Duration;

use phalanx_gossip::member::MemberState;
use phalanx_gossip::swim::SwimConfig;
use phalanx_simulation::{Network, NetworkOptions, NodeId, StateChange, plain_options};
use rand::SeedableRng;
use rand::seq::index::sample;
use rand_pcg::Pcg64;

/// The number of members.
pub(crate) const MEMBERS: u32 = 128;
/// The values of α and β in the paper.
const ALPHA: f64 = 5.0;
const BETA: u32 = 6;
/// The shortest time of an interval experiment, and the longest of a threshold experiment.
const EXPERIMENT_DURATION: Duration = Duration::from_secs(120);
/// The time at the start in which the cluster is left alone.
const WARM_UP: Duration = Duration::from_secs(15);
/// Linux's default receive buffer, as the kernel counts it. The kernel doubles the requested size.
const RECEIVE_BUFFER: usize = 425_984;

/// The active parts of Lifeguard. Without any of them, this is plain SWIM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LifeguardFeatures {
    pub(crate) name: &'static str,
    probe: bool,
    suspicion: bool,
    buddy: bool,
}

impl LifeguardFeatures {
    pub(crate) const SWIM: Self = Self::new("SWIM", [false, false, false]);
    pub(crate) const LIFEGUARD: Self = Self::new("Lifeguard", [true, true, true]);
    /// All combinations, in the paper's order.
    pub(crate) const ALL: [Self; 5] = [
        Self::SWIM,
        Self::new("LHA-Probe", [true, false, false]),
        Self::new("LHA-Suspicion", [false, true, false]),
        Self::new("Buddy System", [false, false, true]),
        Self::LIFEGUARD,
    ];

    const fn new(name: &'static str, [probe, suspicion, buddy]: [bool; 3]) -> Self {
        Self {
            name,
            probe,
            suspicion,
            buddy,
        }
    }

    /// Returns the paper's settings, which are memberlist's settings for a local network. A
    /// suspicion lasts α · log10 n probe intervals. If its length adapts, it begins at β times
    /// that.
    fn swim_config(self, setup: LifeguardSetup) -> SwimConfig {
        let count = |count| NonZeroUsize::new(count).expect("not zero");
        let micros = 1e6 * ALPHA * f64::from(MEMBERS).log10();
        let floor = Duration::from_micros(micros as u64);
        SwimConfig {
            awareness_max: if self.probe { 8 } else { 0 },
            broadcast_disputes: false,
            broadcast_updates: false,
            buddy: self.buddy,
            failure_timeout: if self.suspicion { floor * BETA } else { floor },
            eager_gossip: setup.eager_gossip,
            count_received_queue_min: usize::MAX,
            gossip_fanout: count(3),
            gossip_interval: Duration::from_millis(200),
            probe_interval: Duration::from_secs(1),
            probe_interval_timeouts: 2,
            probe_timeout: Duration::from_millis(500),
            suspect_probes: count(4),
            suspicion_confirmations: if self.suspicion { 3 } else { 0 },
            suspicion_floor: floor,
            // memberlist's interval is 30 s, and it triples this for 128 members.
            sync_interval: Duration::from_secs(90),
            ..SwimConfig::lan()
        }
    }
}

/// The settings that all runs of an experiment share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LifeguardSetup {
    pub(crate) features: LifeguardFeatures,
    /// The time that a member needs for a message.
    pub(crate) service_time: Duration,
    /// True if updates are sent at once, which is our default. Otherwise they are sent at fixed
    /// intervals, as in memberlist.
    pub(crate) eager_gossip: bool,
}

/// One cell of the grid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AnomalyPattern {
    /// C, the number of anomalous members.
    pub(crate) anomalous: usize,
    /// D, the time for which they block.
    pub(crate) blocked: Duration,
    /// I, the time for which they are normal in between.
    pub(crate) normal: Duration,
}

/// The results of an interval experiment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IntervalExperimentCounts {
    /// The number of failure events about healthy members.
    pub(crate) false_positives: usize,
    /// The number of those events that happened at healthy members.
    pub(crate) at_healthy: usize,
    /// The number of datagrams that were sent.
    pub(crate) messages: u64,
}

impl std::iter::Sum for IntervalExperimentCounts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, one| Self {
            false_positives: sum.false_positives + one.false_positives,
            at_healthy: sum.at_healthy + one.at_healthy,
            messages: sum.messages + one.messages,
        })
    }
}

/// The times after which anomalous members were declared dead, counted from the start of the
/// anomaly.
#[derive(Clone, Debug, Default)]
pub(crate) struct DetectionTimes {
    /// The time of the first healthy member.
    pub(crate) first: Vec<Duration>,
    /// The time of the last healthy member.
    pub(crate) full: Vec<Duration>,
}

impl std::iter::Sum for DetectionTimes {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |mut sum, one| {
            sum.first.extend(one.first);
            sum.full.extend(one.full);
            sum
        })
    }
}

/// Runs an interval experiment.
pub(crate) fn interval(
    setup: LifeguardSetup,
    pattern: AnomalyPattern,
    seed: u64,
) -> IntervalExperimentCounts {
    let mut experiment = LifeguardExperiment::new(setup, pattern.anomalous, seed);
    let before = experiment.sent();
    experiment.run_intervals(pattern);
    let false_positives =
        experiment.failures(|experiment, subject| !experiment.is_anomalous(subject));
    IntervalExperimentCounts {
        false_positives: false_positives.len(),
        at_healthy: false_positives
            .iter()
            .filter(|failure| !experiment.is_anomalous(failure.observer))
            .count(),
        messages: experiment.sent() - before,
    }
}

/// Runs a threshold experiment.
pub(crate) fn threshold(
    setup: LifeguardSetup,
    anomalous: usize,
    blocked: Duration,
    seed: u64,
) -> DetectionTimes {
    let mut experiment = LifeguardExperiment::new(setup, anomalous, seed);
    let start = experiment.network.now();
    experiment.block_for(blocked);
    let rest = EXPERIMENT_DURATION.saturating_sub(blocked);
    let healthy =
        experiment
            .network
            .run_until(rest, Duration::from_secs(1), Network::views_are_complete);
    healthy.expect("no invariant is violated");
    let failures = experiment.failures(LifeguardExperiment::is_anomalous);
    let mut detections = DetectionTimes::default();
    for subject in &experiment.anomalous {
        let mut seen: Vec<_> = failures
            .iter()
            .filter(|failure| {
                failure.subject == *subject && !experiment.is_anomalous(failure.observer)
            })
            .map(|failure| failure.at.saturating_since(start))
            .collect();
        seen.sort_unstable();
        let healthy = experiment.nodes.len() - anomalous;
        detections.first.extend(seen.first());
        detections.full.extend(seen.get(healthy - 1));
    }
    detections
}

/// One run of an experiment.
struct LifeguardExperiment {
    network: Network,
    nodes: Vec<NodeId>,
    anomalous: Vec<NodeId>,
    /// The length of the transcript when the anomalies began.
    transcript_start: usize,
}

impl LifeguardExperiment {
    /// Creates a cluster that has formed and is idle, and chooses the anomalous members.
    fn new(setup: LifeguardSetup, anomalous: usize, seed: u64) -> Self {
        let options = NetworkOptions {
            receive_buffer: RECEIVE_BUFFER,
            service_time: setup.service_time,
            ..NetworkOptions::default()
        };
        let mut network = Network::new(options, seed);
        let config = setup.features.swim_config(setup);
        let contact = plain_options(0).local.advertised;
        let add = |number| {
            let mut options = plain_options(number);
            options.params = config.clone();
            network.add_node(options, None, vec![contact.into()])
        };
        let nodes: Vec<_> = (0..MEMBERS).map(add).collect();
        network.start_all();
        let formed = network
            .run_until(
                EXPERIMENT_DURATION,
                Duration::from_secs(1),
                Network::views_are_complete,
            )
            .expect("no invariant is violated");
        assert!(formed.is_some(), "seed {seed}: the cluster does not form");
        network.run_for(WARM_UP).expect("no invariant is violated");
        let drawn = sample(&mut Pcg64::seed_from_u64(seed), nodes.len(), anomalous);
        let transcript_start = network.transcript().entries().len();
        Self {
            anomalous: drawn.iter().map(|at| nodes[at]).collect(),
            network,
            nodes,
            transcript_start,
        }
    }

    /// Blocks and unblocks the anomalous members for the length of an interval experiment.
    fn run_intervals(&mut self, pattern: AnomalyPattern) {
        let start = self.network.now();
        loop {
            self.block_for(pattern.blocked);
            if self.network.now() >= start + EXPERIMENT_DURATION {
                break;
            }
            self.run_for(pattern.normal);
        }
    }

    fn block_for(&mut self, blocked: Duration) {
        for node in &self.anomalous {
            self.network.block(*node);
        }
        self.run_for(blocked);
        for node in &self.anomalous {
            self.network.unblock(*node);
        }
    }

    fn run_for(&mut self, duration: Duration) {
        self.network
            .run_for(duration)
            .expect("no invariant is violated");
    }

    fn is_anomalous(&self, node: NodeId) -> bool {
        self.anomalous.contains(&node)
    }

    /// Returns the failure events about some members since the anomalies began.
    fn failures(&self, is_about: impl Fn(&Self, NodeId) -> bool) -> Vec<StateChange> {
        self.network
            .transcript()
            .changes_since(self.transcript_start)
            .filter(|change| change.to.state == MemberState::Dead && is_about(self, change.subject))
            .copied()
            .collect()
    }

    /// Returns the number of datagrams that were sent so far.
    fn sent(&self) -> u64 {
        let traffic = self.nodes.iter().map(|node| self.network.traffic(*node));
        traffic
            .map(|traffic| traffic.datagrams_sent().packets)
            .sum()
    }
}

//! Replaces the cluster's CA while the faults go on.
//!
//! Like a careful operator, the rollout only begins a step once every node has completed the previous
//! one, so faults can draw it out. It isn't removed by shrinking.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::certificates::Stage;
use super::faults::Window;
use super::history::NEVER;
use super::member::Member;
use super::setup::{Security, Setup, pick};
use super::{Cluster, POLL_INTERVAL, Phase, TestResult, name, secs};
use crate::NodeId;
use crate::model::rng::SimRng;
use phalanx_node::AdminHandle;

/// How long a step may take once its files have arrived and the faults have ended.
const STEP_TIMEOUT: Duration = secs(30);
/// How long the other nodes lag behind a canary, which is enough to outlast the chaos.
const CANARY_LEAD: Duration = secs(40);
/// How long nodes that refused each other may take to redial once a one-step rollout has finished.
const REDIAL_TIME: Duration = secs(10);

#[derive(Debug)]
pub(super) struct Rollout {
    pub(super) starts_at: Duration,
    /// Each step's files, and how long they take to reach each host.
    pub(super) steps: Vec<(Stage, BTreeMap<NodeId, Duration>)>,
}

/// How far a rollout has come.
#[derive(Default)]
pub(super) struct RolloutProgress {
    /// The latest step that each member has completed.
    completed: BTreeMap<NodeId, Stage>,
    finished_at: Option<Duration>,
}

impl Rollout {
    pub(super) fn draw(seed: u64, setup: &Setup) -> Option<Self> {
        let rng = &mut SimRng::new(seed, "rollout");
        if setup.security == Security::Plaintext || rng.below(3) > 0 {
            return None;
        }
        let starts_at = secs(1) + rng.up_to(secs(9));
        let canary = NodeId(rng.below(setup.members as usize) as u32);
        let three_steps = [Stage::TrustsBoth, Stage::Reissued, Stage::NewOnly];
        let (stages, lead) = match rng.below(5) {
            0 | 1 => (&three_steps[..], Duration::ZERO),
            2 => (&[Stage::NewOnly][..], Duration::ZERO),
            _ => (&[Stage::NewOnly][..], CANARY_LEAD),
        };
        let spread = pick(rng, &[secs(1), secs(5), secs(15)]);
        let mut delay = |node| {
            if node == canary {
                Duration::ZERO
            } else {
                lead + rng.up_to(spread)
            }
        };
        let steps = stages
            .iter()
            .map(|stage| (*stage, setup.nodes().map(|it| (it, delay(it))).collect()))
            .collect();
        Some(Self { starts_at, steps })
    }

    pub(super) const fn is_one_step(&self) -> bool {
        self.steps.len() == 1
    }

    /// Delivers the files, and fails if a node doesn't complete a step in time.
    pub(super) async fn run(&self, cluster: &Cluster) -> TestResult<()> {
        let now = || cluster.network.elapsed();
        sleep(self.starts_at).await;
        for (stage, delays) in &self.steps {
            let mut arrivals: Vec<_> = delays
                .iter()
                .map(|(node, it)| (now() + *it, *node))
                .collect();
            arrivals.sort_unstable();
            for (at, node) in arrivals {
                sleep(at.saturating_sub(now())).await;
                cluster.certificates.lock().install(node, *stage);
            }
            let delivered_at = now();
            while let Some(node) = cluster.straggler(*stage) {
                if cluster.phase() != Phase::Chaos
                    && now() > cluster.healed_at().max(delivered_at) + STEP_TIMEOUT
                {
                    return Err(format!("{} never completes {stage:?}", name(node)).into());
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        cluster.rollout.lock().finished_at = Some(now());
        Ok(())
    }
}

impl Cluster {
    /// Returns the period of a one-step rollout, during which any two nodes may refuse each other.
    pub(super) fn one_step_rollout(&self) -> Option<Window> {
        let rollout = self.setup.rollout.as_ref().filter(|it| it.is_one_step())?;
        Some(rollout.starts_at..=self.rollout.lock().finished_at.unwrap_or(NEVER))
    }

    /// Like [`Self::one_step_rollout`], but includes the wait for the next redial.
    pub(super) fn rollout_disruption(&self) -> Option<Window> {
        let rollout = self.one_step_rollout()?;
        Some(*rollout.start()..=rollout.end().saturating_add(REDIAL_TIME))
    }

    /// Returns a member that has yet to complete a step, and hasn't been lost or revoked.
    fn straggler(&self, stage: Stage) -> Option<NodeId> {
        let revocation = self.setup.revocation.as_ref();
        let revoked = revocation.map(|it| (it.member, *it.rollout().end()));
        let gone = revoked.or(self.setup.lasting.lost_host);
        let gone = gone.and_then(|(node, at)| (at <= self.network.elapsed()).then_some(node));
        let progress = self.rollout.lock();
        self.setup
            .nodes()
            .find(|node| Some(*node) != gone && progress.completed.get(node) != Some(&stage))
    }
}

impl Member {
    /// Loads each step's files as they arrive, and reports when they have taken effect.
    pub(super) async fn follow_rollout(&self) {
        let cluster = &self.cluster;
        if cluster.setup.rollout.is_none() {
            return;
        }
        let mut loaded = self.initial_stage;
        loop {
            let stage = cluster.certificates.lock().stage(self.id);
            if stage != Stage::OldOnly {
                let now = cluster.network.elapsed();
                self.record(|life| life.trusts_new_ca_at = life.trusts_new_ca_at.min(now));
            }
            if stage != loaded {
                tracing::info!("loads the files for {stage:?}");
                self.load_credentials().await;
                loaded = stage;
            }
            let leaf = &AdminHandle::new(&self.node).own_chain()[0];
            let has_switched = cluster.certificates.lock().is_from_new_ca(leaf);
            if has_switched {
                let now = cluster.network.elapsed();
                self.record(|life| life.switched_ca_at = life.switched_ca_at.min(now));
            }
            if has_switched == stage.uses_new_ca() {
                cluster.rollout.lock().completed.insert(self.id, stage);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

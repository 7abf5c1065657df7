//! A simulated fleet, and the checks that apply throughout its history.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::network::Network;
use crate::engine::options::{NetworkOptions, plain_options};
use crate::model::dns::DnsLag;
use crate::model::rng::SimRng;
use crate::tests::{secs, valid_for};
use crate::{CertValidity, CertificateAuthority, NodeId, TranscriptDetail};
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, Role};
use phalanx_protocol::ContactPoint;
use phalanx_protocol::Reachability::{self, Connected};
use phalanx_trust::TlsContext;

const STEP: Duration = Duration::from_millis(250);
/// How long a healthy worker may stop, and workers with the same view may disagree.
pub(super) const TOLERANCE: Duration = secs(30);
/// How long after the first survivor of a loss the last one may resume.
const RESUME_SPREAD: Duration = secs(15);
pub(super) const DNS_LAG: DnsLag = DnsLag {
    add_after: secs(5),
    remove_after: secs(30),
};
/// This is far below the default, so that partitions can outlast it.
pub(super) const TOMBSTONE_TTL: Duration = secs(300);
/// How many running workers a new one is told about.
const CONTACTS: usize = 3;

/// A broken promise, preceded by the history that led to it.
pub(super) type Verdict = Result<(), String>;

/// Workers that are separated don't share a view, even if they list the same members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct View {
    hash: u64,
    is_away: bool,
}

/// How a fleet is configured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// How many workers start together.
    pub(super) len: usize,
    /// Whether the workers join through a DNS name and set `contactPointsComplete`.
    pub(super) is_complete: bool,
    pub(super) has_tls: bool,
    pub(super) has_udp: bool,
    /// How many of the first workers are voters.
    pub(super) voters: usize,
    /// Whether the other workers are configured with the voters too.
    pub(super) workers_have_list: bool,
}

impl Setup {
    /// Returns a plaintext fleet with default settings.
    pub(super) const fn of(len: usize) -> Self {
        Self {
            len,
            is_complete: false,
            has_tls: false,
            has_udp: true,
            voters: 0,
            workers_have_list: true,
        }
    }

    pub(super) const fn complete(mut self) -> Self {
        self.is_complete = true;
        self
    }
}

pub(super) struct Fleet {
    pub(super) setup: Setup,
    pub(super) network: Network,
    pub(super) rng: SimRng,
    /// The running workers that no fault has singled out.
    pub(super) workers: Vec<NodeId>,
    /// The running workers that are paused or on the smaller side of a partition.
    pub(super) away: Vec<NodeId>,
    /// Whether a random worker publishes new metadata at every step.
    pub(super) is_publishing: bool,
    authority: CertificateAuthority,
    /// When each worker was first started.
    started_at: Vec<Timestamp>,
    vanished_at: Vec<Timestamp>,
    /// The largest size so far.
    peak_len: usize,
    /// When each worker was last connected or away.
    excused_at: BTreeMap<NodeId, Timestamp>,
    /// Each worker's view, and since when it has had that view.
    views: BTreeMap<NodeId, (View, Timestamp)>,
    /// When the workers that share a view last agreed on their status.
    agreed_at: Timestamp,
    history: Vec<String>,
}

// Starting and stopping workers.
impl Fleet {
    pub(super) fn new(seed: u64, setup: Setup) -> Self {
        let options = NetworkOptions {
            detail: TranscriptDetail::Events,
            ..NetworkOptions::default()
        };
        let mut network = Network::new(options, seed);
        network.world.dns = Some(DNS_LAG);
        Self {
            setup,
            network,
            is_publishing: false,
            authority: CertificateAuthority::new(seed, "fleet", validity()),
            rng: SimRng::new(seed, "fleet"),
            workers: Vec::new(),
            away: Vec::new(),
            started_at: Vec::new(),
            vanished_at: Vec::new(),
            peak_len: 0,
            excused_at: BTreeMap::new(),
            views: BTreeMap::new(),
            agreed_at: Timestamp::ZERO,
            history: vec![format!("{setup:?}")],
        }
    }

    /// Adds a worker without starting it. `contacts` are ignored if the fleet uses its DNS name.
    pub(super) fn add_worker(&mut self, contacts: &[NodeId]) -> NodeId {
        let number = self.started_at.len();
        let trust = self.setup.has_tls.then(|| self.issue_certificate());
        let mut options = plain_options(number as u32);
        options.local.id = if number < self.setup.voters {
            voter_id(number)
        } else {
            // Ids are random, since they break ties.
            MemberId::new(&format!("{}-{number}", self.rng.byte())).unwrap()
        };
        options.local.role = Role::Gateway;
        options.local.udp = self.setup.has_udp;
        options.certificate = trust.as_ref().map(Into::into);
        options.contact_points_complete = self.setup.is_complete;
        options.membership.tombstone_ttl = TOMBSTONE_TTL;
        if number < self.setup.voters || self.setup.workers_have_list {
            options.voters = (0..self.setup.voters).map(voter_id).collect();
        }
        let contacts = self.contact_points(contacts);
        self.started_at.push(self.network.now());
        self.network.add_node(options, trust, contacts)
    }

    pub(super) fn issue_certificate(&mut self) -> TlsContext {
        let certificate = self.authority.issue("worker", validity(), &[]);
        certificate.load(None, self.network.now()).unwrap()
    }

    fn contact_points(&self, nodes: &[NodeId]) -> Vec<ContactPoint> {
        if self.setup.is_complete {
            return vec!["workers:26502".parse().unwrap()];
        }
        let addr = |node: &NodeId| plain_options(node.0).local.advertised.into();
        nodes.iter().map(addr).collect()
    }

    /// Gives a worker every running worker as a contact point, as a fresh lookup would.
    pub(super) fn refresh_contacts(&mut self, node: NodeId) {
        let contacts = self.contact_points(&[&self.workers[..], &self.away].concat());
        self.network
            .command(node, |core, now| core.join(now, &contacts));
    }

    /// Starts `count` new workers, and returns them without listing them.
    pub(super) fn start_workers(&mut self, count: usize) -> Vec<NodeId> {
        let start = |_| {
            let contacts = self.draw(CONTACTS.min(self.workers.len()));
            self.workers.extend(&contacts);
            let node = self.add_worker(&contacts);
            self.network.start(node);
            node
        };
        (0..count).map(start).collect()
    }

    /// Takes `count` random workers off the list, without stopping them.
    pub(super) fn draw(&mut self, count: usize) -> Vec<NodeId> {
        let draw = |_| self.workers.swap_remove(self.rng.below(self.workers.len()));
        (0..count).map(draw).collect()
    }

    /// Stops up to `count` random workers, as long as fewer will have vanished recently than stay.
    pub(super) fn stop_workers(&mut self, count: usize, stop: Stop) {
        let now = self.network.now();
        let since = now - self.window();
        let mut stopped = 0;
        while stopped < count {
            let vanished = self.vanished_at.iter().filter(|at| **at >= since).count();
            let has_stayed = |node: &&NodeId| self.started_at[node.index()] <= since;
            let stayed = self.workers.iter().filter(has_stayed).count();
            if vanished + usize::from(stop == Stop::Vanish) + 1 >= stayed {
                break;
            }
            let node = self.draw(1)[0];
            self.stop(node, stop);
            stopped += 1;
        }
        if stopped > 0 {
            self.note(format!("{stop:?} {stopped}"));
        }
    }

    pub(super) fn stop(&mut self, node: NodeId, stop: Stop) {
        match stop {
            Stop::Crash => self.network.crash(node),
            Stop::Leave => self.network.leave(node),
            Stop::Vanish => {
                self.network.vanish(node);
                self.vanished_at.push(self.network.now());
            }
        }
    }

    /// Returns the period in which fewer workers must vanish than stay.
    pub(super) const fn window(&self) -> Duration {
        secs(if self.peak_len > 30 { 30 } else { 20 })
    }

    /// Returns the same for losses that never let up, since views then seldom match.
    pub(super) const fn steady_window(&self) -> Duration {
        secs(if self.peak_len > 30 { 60 } else { 20 })
    }

    fn publish_load(&mut self) {
        if self.is_publishing {
            let node = self.workers[self.rng.below(self.workers.len())];
            let load = self.network.now().as_millis().to_be_bytes().to_vec();
            self.network
                .command(node, |core, now| core.set_metadata(now, "load", Some(load)));
        }
    }
}

fn voter_id(number: usize) -> MemberId {
    MemberId::new(&format!("voter-{number}")).unwrap()
}

pub(super) fn validity() -> CertValidity {
    valid_for(86_400)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Crash,
    Leave,
    Vanish,
}

// Running and checking.
impl Fleet {
    /// Adds a step to the history that a failure will report.
    pub(super) fn note(&mut self, step: String) {
        let len = self.workers.len() + self.away.len();
        self.history
            .push(format!("{:.1?} [{len}] {step}", self.elapsed()));
    }

    pub(super) fn fail(&self, what: &str) -> Verdict {
        let (history, elapsed) = (self.history.join("; "), self.elapsed());
        Err(format!("{what} at {elapsed:.1?}, after: {history}"))
    }

    fn elapsed(&self) -> Duration {
        let start = NetworkOptions::default().start;
        self.network.now().saturating_since(start)
    }

    pub(super) fn status(&self, node: NodeId) -> Reachability {
        let core = self.network.membership(node).expect("the node is running");
        core.reachability(self.network.time_at(node))
    }

    pub(super) fn run_for(&mut self, duration: Duration) -> Verdict {
        let end = self.network.now() + duration;
        while self.network.now() < end {
            let step = STEP.min(end.saturating_since(self.network.now()));
            if let Err(violation) = self.network.run_for(step) {
                return self.fail(&violation.to_string());
            }
            let mut nodes = self.workers.iter().chain(&self.away);
            if let Some(node) = nodes.find(|node| !self.network.is_running(**node)) {
                return self.fail(&format!("{node:?} has stopped"));
            }
            self.peak_len = self.peak_len.max(self.workers.len());
            self.publish_load();
            self.check_workers_keep_working()?;
            self.check_one_view_has_one_status()?;
        }
        Ok(())
    }

    /// Waits until all of `nodes` report `expected`.
    pub(super) fn expect_within(
        &mut self,
        limit: Duration,
        nodes: &[NodeId],
        expected: Reachability,
    ) -> Verdict {
        let start = self.network.now();
        while let Some(node) = nodes.iter().find(|node| self.status(**node) != expected) {
            if self.network.now() >= start + limit {
                return self.fail(&format!("{node:?} isn't {expected} within {limit:?}"));
            }
            self.run_for(STEP)?;
        }
        Ok(())
    }

    /// Runs the fleet, checking that `nodes` are connected throughout, or never.
    pub(super) fn expect_for(
        &mut self,
        duration: Duration,
        nodes: &[NodeId],
        is_connected: bool,
    ) -> Verdict {
        for _ in 0..duration.div_duration_f64(STEP) as u32 {
            self.run_for(STEP)?;
            let is_wrong = |node: &&NodeId| (self.status(**node) == Connected) != is_connected;
            if let Some(node) = nodes.iter().find(is_wrong) {
                return self.fail(&format!("{node:?} became {}", self.status(*node)));
            }
        }
        Ok(())
    }

    fn check_workers_keep_working(&mut self) -> Verdict {
        let now = self.network.now();
        self.excused_at
            .extend(self.away.iter().map(|node| (*node, now)));
        for node in &self.workers {
            let status = self.status(*node);
            let excused_at = self.excused_at.entry(*node).or_insert(now);
            if status == Connected {
                *excused_at = now;
            } else if *excused_at + TOLERANCE <= now {
                return self.fail(&format!("{node:?} has been {status} for {TOLERANCE:?}"));
            }
        }
        Ok(())
    }

    fn check_one_view_has_one_status(&mut self) -> Verdict {
        let now = self.network.now();
        let mut first_with_view = BTreeMap::new();
        for node in self.workers.iter().chain(&self.away) {
            let hash = self.network.membership(*node).unwrap().swim().view().hash();
            let is_away = self.away.contains(node);
            let view = View { hash, is_away };
            let (previous, since) = self.views.entry(*node).or_insert((view, now));
            if std::mem::replace(previous, view) != view {
                *since = now;
            }
            if now < *since + TOLERANCE {
                continue;
            }
            let other = *first_with_view.entry(view).or_insert(*node);
            let (ours, theirs) = (self.status(*node), self.status(other));
            if (ours == Connected) != (theirs == Connected) {
                // A name ends a stop without changing the view, and not for all workers at once.
                if self.setup.is_complete && now < self.agreed_at + RESUME_SPREAD {
                    return Ok(());
                }
                return self.fail(&format!(
                    "{node:?} is {ours} and {other:?} is {theirs} with the same view"
                ));
            }
        }
        self.agreed_at = now;
        Ok(())
    }
}

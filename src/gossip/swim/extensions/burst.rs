//! Pings many members simultaneously to find every victim of a mass failure.
//!
//! Since a node probes one member at a time, the members of a lost rack would become suspect over
//! several seconds. Worse, a node whose probes keep failing assumes that it is unhealthy itself,
//! and could take minutes to notice that most of the cluster is gone.
//!
//! To avoid both problems, the node pings a whole sample of members in a *burst*. One trigger for a
//! burst is that pings keep timing out after a failed probe. The other, which only applies to
//! clusters of more than seven members, is that two members become suspect within two probe
//! intervals. The next step depends on who acks:
//!
//! * If nobody acks, the fault probably lies with this node, so it probes nobody.
//! * If anyone acks, the node immediately probes each silent member, using a recent responder as a
//!   relay.
//! * If most of the sample is still silent half a probe interval later, a larger burst follows. The
//!   first burst is kept small because handling its acks could tie up a slow node for seconds.
//!
//! A burst never accuses anyone by itself. A member is only accused when a follow-up probe fails
//! and a relay can't get an ack either. If the member is already suspect, the accusation counts as
//! a confirmation.
//!
//! Both triggers are rate-limited so that a single flaky member can't cause one burst after
//! another. After a burst triggered by suspicions, there is a cooldown of ten probe intervals,
//! during which another burst requires timeouts from two different members. If a burst triggered by
//! timeouts turns out to be a false alarm, all bursts are blocked for ten probe intervals.
//!
//! Tested by `lost_rack_changes_view_at_most_twice`.

use std::time::Duration;

use crate::member::MemberState;
use crate::swim::probe::in_flight::{Probe, ProbeCause};
use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;
use crate::swim::{MASS_FAILURE_MIN, SMALL_CLUSTER_MAX};
use phalanx_common::Timestamp;

/// Size of the first burst when it is triggered by timeouts.
const BURST_SIZE_MIN: usize = 4;
/// Size of the first burst when it is triggered by suspicions. Every node sends such a burst, so
/// each member is pinged by about this many nodes regardless of cluster size.
const BURST_SIZE_AFTER_SUSPICIONS: usize = 16;
/// Two suspicions trigger a burst if they begin within this many probe intervals.
const SUSPICION_WINDOW_INTERVALS: u32 = 2;
/// Size of follow-up bursts.
const BURST_SIZE_MAX: usize = 32;
/// How many times a burst repeats its ping to a silent member.
const RETRIES: u32 = 2;
/// Number of ping timeouts needed to trigger a burst.
const TIMEOUTS_THRESHOLD: u32 = 2;
const TIMEOUTS_MAX: u32 = 4;
/// Timeouts only trigger a burst if a probe has failed within this many probe intervals. This is
/// also the cooldown after a false alarm, and between bursts triggered by suspicions.
const FAILURE_WINDOW_INTERVALS: u32 = 10;

/// Tracks the burst triggers and any burst in progress.
#[derive(Debug, Default)]
pub(crate) struct ProbeBurst {
    /// Incremented when a direct ping times out, and decremented when one is acked.
    timeouts: u32,
    /// The targets of the last two pings that timed out.
    timed_out: [Option<MemberIndex>; 2],
    failed_at: Option<Timestamp>,
    /// When an ack last arrived too late to count, or came through a relay.
    stray_ack_at: Option<Timestamp>,
    /// No burst may start before this time, which is pushed back after a false alarm.
    not_before: Timestamp,
    /// The most recent suspect, and when it became one.
    last_suspect: Option<(MemberIndex, Timestamp)>,
    /// When suspicions may next trigger a burst.
    next_suspicion_burst_at: Timestamp,
    /// Whether the last burst was triggered by suspicions rather than timeouts.
    is_after_suspicions: bool,
    running: Option<ActiveProbeBurst>,
}

#[derive(Debug)]
struct ActiveProbeBurst {
    /// The requested sample size, which may exceed the number of members.
    size: usize,
    start: Timestamp,
    unacked: Vec<MemberIndex>,
    /// How many members were actually pinged.
    sampled: usize,
    acked: usize,
    next_step: BurstStep,
    next_at: Timestamp,
}

/// The steps of a burst, in order.
#[derive(Clone, Copy, Debug)]
enum BurstStep {
    Ping,
    Retry { remaining: u32 },
    Probe,
    Conclude,
}

impl ProbeBurst {
    pub(crate) const fn record_failure(&mut self, now: Timestamp) {
        self.failed_at = Some(now);
    }

    pub(crate) const fn record_stray_ack(&mut self, now: Timestamp) {
        self.stray_ack_at = Some(now);
    }

    pub(crate) fn has_stray_ack_since(&self, since: Timestamp) -> bool {
        self.stray_ack_at > Some(since)
    }

    /// Starts the cooldown after an unnecessary burst. Bursts triggered by suspicions are exempt,
    /// so that false suspicions can't block the response to a real failure.
    fn record_false_alarm(&mut self, now: Timestamp, interval: Duration) {
        if !self.is_after_suspicions {
            self.not_before = now + interval * FAILURE_WINDOW_INTERVALS;
        }
    }

    /// Handles an ack to a burst ping. Returns whether the current burst was waiting for it.
    pub(crate) fn handle_ack(&mut self, from: MemberIndex, sent_at: Timestamp) -> bool {
        let Some(burst) = self.running.as_mut().filter(|burst| burst.start <= sent_at) else {
            return false;
        };
        let unacked = burst.unacked.len();
        burst.unacked.retain(|index| *index != from);
        let is_new_ack = burst.unacked.len() < unacked;
        burst.acked += usize::from(is_new_ack);
        is_new_ack
    }

    pub(crate) fn forget(&mut self, index: MemberIndex) {
        // A stale index in `timed_out` can only mistime one burst.
        self.last_suspect.take_if(|(suspect, _)| *suspect == index);
        if let Some(burst) = &mut self.running {
            burst.unacked.retain(|unacked| *unacked != index);
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.running.as_ref().map(|burst| burst.next_at)
    }

    fn is_needed(&self, now: Timestamp, interval: Duration) -> bool {
        self.running.is_none()
            && now >= self.not_before
            && (now >= self.next_suspicion_burst_at || self.timed_out[0] != self.timed_out[1])
            && self.timeouts >= TIMEOUTS_THRESHOLD
            && self
                .failed_at
                .is_some_and(|at| now < at + interval * FAILURE_WINDOW_INTERVALS)
    }
}

impl ProbeHandler<'_> {
    /// Counts an acked probe as evidence that no burst is needed.
    pub(crate) fn record_ack_for_bursts(&mut self, probe: &Probe) {
        let burst = &mut self.prober.burst;
        burst.timeouts = burst.timeouts.saturating_sub(1);
        if probe.cause == ProbeCause::Burst {
            let interval = self.sender.context.config.effective_probe_interval();
            burst.record_false_alarm(self.now, interval);
        }
    }

    /// Records that a direct ping timed out, and starts a burst if enough of them have.
    pub(crate) fn start_burst_after_timeout(&mut self, target: MemberIndex) {
        let burst = &mut self.prober.burst;
        burst.timed_out = [burst.timed_out[1], Some(target)];
        burst.timeouts = (burst.timeouts + 1).min(TIMEOUTS_MAX);
        let interval = self.sender.context.config.effective_probe_interval();
        if self.prober.burst.is_needed(self.now, interval) {
            self.prober.burst.is_after_suspicions = false;
            self.start_burst(BURST_SIZE_MIN);
        }
    }

    /// Records a new public suspicion, starting a burst if a different member became suspect
    /// recently and hasn't refuted.
    pub(crate) fn start_burst_after_suspicion(&mut self, suspect: MemberIndex) {
        let now = self.now;
        let view = self.sender.view;
        let interval = self.sender.context.config.effective_probe_interval();
        let is_slow = self.prober.is_slow();
        let burst = &mut self.prober.burst;
        let previous = burst.last_suspect.replace((suspect, now));
        let is_second = previous.is_some_and(|(previous, at)| {
            now < at + interval * SUSPICION_WINDOW_INTERVALS
                && view.members.version(previous).state == MemberState::Suspect
                && previous != suspect
        });
        let is_allowed = burst.running.is_none()
            && now >= burst.not_before.max(burst.next_suspicion_burst_at)
            && !is_slow
            && self.order.len() >= SMALL_CLUSTER_MAX
            && !view.local.has_left();
        if is_second && is_allowed {
            burst.next_suspicion_burst_at = now + interval * FAILURE_WINDOW_INTERVALS;
            burst.is_after_suspicions = true;
            self.start_burst(BURST_SIZE_AFTER_SUSPICIONS.min(self.order.len()));
        }
    }

    fn start_burst(&mut self, size: usize) {
        if self.prober.is_slow() {
            return;
        }
        self.sender.context.stats.probe_bursts += 1;
        let unacked = self.order.sample(&mut self.sender.context.rng, size);
        self.prober.burst.running = Some(ActiveProbeBurst {
            size,
            start: self.now,
            sampled: unacked.len(),
            acked: 0,
            unacked,
            next_step: BurstStep::Ping,
            next_at: self.now,
        });
    }

    pub(crate) fn advance_burst(&mut self) {
        let running = &mut self.prober.burst.running;
        let Some(mut burst) = running.take_if(|burst| burst.next_at <= self.now) else {
            return;
        };
        let config = &self.sender.context.config;
        let timeout = config.probe_timeout;
        let interval = config.effective_probe_interval();
        // If this node is running late, missing acks don't prove anything.
        let is_late = self.now.saturating_since(burst.next_at) > timeout / 2;
        if is_late {
            return;
        }
        match burst.next_step {
            BurstStep::Ping => {
                for index in &burst.unacked {
                    let nonce = self.nonce(*index, PingPurpose::Burst);
                    self.sender.ping(*index, nonce);
                }
                burst.next_step = BurstStep::Retry { remaining: RETRIES };
                burst.next_at = self.now + timeout;
            }
            BurstStep::Retry { remaining } => {
                self.ping_silent_members(&mut burst);
                burst.next_step = match remaining - 1 {
                    0 => BurstStep::Probe,
                    remaining => BurstStep::Retry { remaining },
                };
                burst.next_at = self.now + timeout;
            }
            BurstStep::Probe => {
                self.probe_silent_members(&mut burst);
                burst.next_step = BurstStep::Conclude;
                burst.next_at = self.now + interval / 2;
            }
            BurstStep::Conclude => return self.conclude_burst(&burst, interval),
        }
        self.prober.burst.running = Some(burst);
    }

    fn ping_silent_members(&mut self, burst: &mut ActiveProbeBurst) {
        burst
            .unacked
            .retain(|index| self.is_alive(*index) || self.can_confirm(*index));
        for index in &burst.unacked {
            let nonce = self.nonce(*index, PingPurpose::Burst);
            let channel = self.sender.channel_to(*index);
            self.sender.ping_without_updates(*index, nonce, channel);
        }
    }

    fn probe_silent_members(&mut self, burst: &mut ActiveProbeBurst) {
        // Confirmations shorten the suspicion timeout. Only add them in clusters large enough for
        // batching to compensate. Otherwise, members that pause together would get less time to
        // refute than a member that pauses alone.
        let confirms = self.order.len() >= SMALL_CLUSTER_MAX
            && burst.sampled - burst.acked >= MASS_FAILURE_MIN;
        burst.unacked.retain(|index| {
            let is_wanted = self.is_alive(*index) || confirms && self.can_confirm(*index);
            is_wanted && !self.prober.probes.is_probing(*index)
        });
        if burst.acked > 0 {
            for index in &burst.unacked {
                self.probe(*index, ProbeCause::Burst);
            }
        }
    }

    /// Records a false alarm if at most one member stayed silent, and follows up with a larger
    /// burst if most of them did.
    fn conclude_burst(&mut self, burst: &ActiveProbeBurst, interval: Duration) {
        if burst.acked > 0 && burst.acked + 1 >= burst.sampled {
            self.prober.burst.record_false_alarm(burst.start, interval);
        }
        // If acks for older pings are still arriving, the burst's may be queued behind them.
        let has_backlog = self.prober.burst.has_stray_ack_since(burst.start);
        let is_useful = burst.acked > 0 || (!has_backlog && burst.size < BURST_SIZE_MAX);
        let is_mostly_silent = 2 * burst.unacked.len() > burst.size.min(self.order.len());
        if is_mostly_silent && is_useful {
            self.start_burst(BURST_SIZE_MAX);
        }
    }

    fn is_alive(&self, index: MemberIndex) -> bool {
        self.sender.view.members.version(index).state == MemberState::Alive
    }

    /// Returns whether the member is suspect and this node's confirmation would count.
    fn can_confirm(&self, index: MemberIndex) -> bool {
        let view = self.sender.view;
        !view.suspicions.is_known(index, view.local.id().as_str())
    }
}

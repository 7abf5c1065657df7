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

use super::{MASS_FAILURE_MIN, SMALL_CLUSTER_MAX};
use crate::swim::config::SwimConfig;
use crate::swim::index::MemberIndex;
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
    next_phase: BurstPhase,
    next_at: Timestamp,
}

/// The phases of a burst, in order.
#[derive(Clone, Copy, Debug)]
enum BurstPhase {
    Ping,
    Retry { remaining: u32 },
    Probe,
    Conclude,
}

/// What a burst asks the prober to do next.
#[derive(Debug)]
pub(crate) enum BurstStep {
    /// Ping the whole sample.
    Ping(Vec<MemberIndex>),
    /// Repeat the ping to these silent members.
    Retry(Vec<MemberIndex>),
    /// Start a full probe of each of these silent members.
    Probe(Vec<MemberIndex>),
    /// Start another burst of this size.
    FollowUp(usize),
}

/// What a burst needs to know about a silent member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SilentMember {
    pub(crate) is_alive: bool,
    /// Whether the member is suspect and this node's confirmation would count.
    pub(crate) can_confirm: bool,
    pub(crate) is_being_probed: bool,
}

// Triggers.
impl ProbeBurst {
    pub(crate) const fn record_failure(&mut self, now: Timestamp) {
        self.failed_at = Some(now);
    }

    /// Counts an acked probe as evidence that no burst is needed. `is_follow_up` is true if a burst
    /// asked for the probe.
    pub(crate) fn record_success(
        &mut self,
        now: Timestamp,
        interval: Duration,
        is_follow_up: bool,
    ) {
        self.timeouts = self.timeouts.saturating_sub(1);
        if is_follow_up {
            self.record_false_alarm(now, interval);
        }
    }

    /// Records that a direct ping timed out. If enough have, returns the size of a burst to start.
    pub(crate) fn handle_timeout(
        &mut self,
        now: Timestamp,
        interval: Duration,
        target: MemberIndex,
    ) -> Option<usize> {
        self.timed_out = [self.timed_out[1], Some(target)];
        self.timeouts = (self.timeouts + 1).min(TIMEOUTS_MAX);
        self.is_needed(now, interval).then(|| {
            self.is_after_suspicions = false;
            BURST_SIZE_MIN
        })
    }

    /// Records a new public suspicion. Returns whether a different member became suspect recently
    /// and hasn't refuted.
    pub(crate) fn record_suspicion(
        &mut self,
        now: Timestamp,
        interval: Duration,
        suspect: MemberIndex,
        is_suspect: impl Fn(MemberIndex) -> bool,
    ) -> bool {
        let previous = self.last_suspect.replace((suspect, now));
        previous.is_some_and(|(previous, at)| {
            now < at + interval * SUSPICION_WINDOW_INTERVALS
                && is_suspect(previous)
                && previous != suspect
        })
    }

    /// Handles two suspicions in a row among `peers` other members. Returns the size of the burst
    /// to start, if one is allowed.
    pub(crate) fn handle_second_suspicion(
        &mut self,
        now: Timestamp,
        interval: Duration,
        peers: usize,
    ) -> Option<usize> {
        let is_allowed = self.running.is_none()
            && now >= self.not_before.max(self.next_suspicion_burst_at)
            && peers >= SMALL_CLUSTER_MAX;
        is_allowed.then(|| {
            self.next_suspicion_burst_at = now + interval * FAILURE_WINDOW_INTERVALS;
            self.is_after_suspicions = true;
            BURST_SIZE_AFTER_SUSPICIONS.min(peers)
        })
    }

    /// Starts the cooldown after an unnecessary burst. Bursts triggered by suspicions are exempt,
    /// so that false suspicions can't block the response to a real failure.
    fn record_false_alarm(&mut self, now: Timestamp, interval: Duration) {
        if !self.is_after_suspicions {
            self.not_before = now + interval * FAILURE_WINDOW_INTERVALS;
        }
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

// The burst in progress.
impl ProbeBurst {
    /// Starts a burst with a `sample` of up to `size` members.
    pub(crate) fn start(&mut self, now: Timestamp, size: usize, sample: Vec<MemberIndex>) {
        self.running = Some(ActiveProbeBurst {
            size,
            start: now,
            sampled: sample.len(),
            acked: 0,
            unacked: sample,
            next_phase: BurstPhase::Ping,
            next_at: now,
        });
    }

    /// Returns the step that is due, if any. `peers` is the number of other live members.
    pub(crate) fn step(
        &mut self,
        now: Timestamp,
        config: &SwimConfig,
        peers: usize,
        describe: impl Fn(MemberIndex) -> SilentMember,
    ) -> Option<BurstStep> {
        let mut burst = self.running.take_if(|burst| burst.next_at <= now)?;
        let interval = config.effective_probe_interval();
        // If this node is running late, missing acks don't prove anything.
        if now.saturating_since(burst.next_at) > config.probe_timeout / 2 {
            return None;
        }
        let step = match burst.next_phase {
            BurstPhase::Ping => {
                burst.next_phase = BurstPhase::Retry { remaining: RETRIES };
                burst.next_at = now + config.probe_timeout;
                Some(BurstStep::Ping(burst.unacked.clone()))
            }
            BurstPhase::Retry { remaining } => {
                burst.unacked.retain(|index| {
                    let member = describe(*index);
                    member.is_alive || member.can_confirm
                });
                burst.next_phase = match remaining - 1 {
                    0 => BurstPhase::Probe,
                    remaining => BurstPhase::Retry { remaining },
                };
                burst.next_at = now + config.probe_timeout;
                Some(BurstStep::Retry(burst.unacked.clone()))
            }
            BurstPhase::Probe => {
                burst.keep_probe_targets(peers, describe);
                burst.next_phase = BurstPhase::Conclude;
                burst.next_at = now + interval / 2;
                (burst.acked > 0).then(|| BurstStep::Probe(burst.unacked.clone()))
            }
            BurstPhase::Conclude => return self.conclude(&burst, interval, peers),
        };
        self.running = Some(burst);
        step
    }

    /// Records a false alarm if at most one member stayed silent, and follows up with a larger
    /// burst if most of them did.
    fn conclude(
        &mut self,
        burst: &ActiveProbeBurst,
        interval: Duration,
        peers: usize,
    ) -> Option<BurstStep> {
        if burst.acked > 0 && burst.acked + 1 >= burst.sampled {
            self.record_false_alarm(burst.start, interval);
        }
        // If acks for older pings are still arriving, the burst's may be queued behind them.
        let has_backlog = self.has_stray_ack_since(burst.start);
        let is_useful = burst.acked > 0 || (!has_backlog && burst.size < BURST_SIZE_MAX);
        let is_mostly_silent = 2 * burst.unacked.len() > burst.size.min(peers);
        (is_mostly_silent && is_useful).then_some(BurstStep::FollowUp(BURST_SIZE_MAX))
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

    pub(crate) const fn record_stray_ack(&mut self, now: Timestamp) {
        self.stray_ack_at = Some(now);
    }

    pub(crate) fn retain(&mut self, is_known: impl Fn(MemberIndex) -> bool) {
        // A stale index in `timed_out` can only mistime one burst.
        self.last_suspect
            .take_if(|(suspect, _)| !is_known(*suspect));
        if let Some(burst) = &mut self.running {
            burst.unacked.retain(|index| is_known(*index));
        }
    }

    pub(crate) fn has_stray_ack_since(&self, since: Timestamp) -> bool {
        self.stray_ack_at > Some(since)
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.running.as_ref().map(|burst| burst.next_at)
    }
}

impl ActiveProbeBurst {
    /// Narrows the silent members down to those worth a full probe.
    fn keep_probe_targets(&mut self, peers: usize, describe: impl Fn(MemberIndex) -> SilentMember) {
        // Confirmations shorten the suspicion timeout. Only add them in clusters large enough for
        // batching to compensate. Otherwise, members that pause together would get less time to
        // refute than a member that pauses alone.
        let confirms = peers >= SMALL_CLUSTER_MAX && self.sampled - self.acked >= MASS_FAILURE_MIN;
        self.unacked.retain(|index| {
            let member = describe(*index);
            (member.is_alive || confirms && member.can_confirm) && !member.is_being_probed
        });
    }
}

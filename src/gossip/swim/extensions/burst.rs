//! Pings many members at once to find all victims of a mass failure.
//!
//! A node probes one member at a time, so the members of a lost rack would become suspect over
//! several seconds. After several failed probes a node also assumes that it is itself at fault, so
//! it would need minutes to notice that most members are gone. To avoid both, it pings a sample of
//! members at once in two cases: two pings in a row have timed out, or two members have become
//! suspect within two probe intervals.
//!
//! * If no member acks, this node is at fault, and nothing follows.
//! * If a member acks, this node immediately probes each silent member, with a recent responder as
//!   relay.
//! * If most of them are still silent after half a probe interval, a larger burst follows. The
//!   first burst is small, because its acks would keep a slow node busy for seconds.
//!
//! A burst itself causes no accusation. A probe that follows it does, if it fails and a relay got
//! no ack from the member either. For a suspect, this accusation is a confirmation.
//!
//! Both triggers are rate-limited, so that a single unreliable member can't cause one burst after
//! another. Once suspicions have started a burst, only timeouts from two different members start
//! another within ten probe intervals, and a false alarm caused by timeouts blocks bursts for as
//! long.
//!
//! Tested by `lost_rack_changes_view_at_most_twice`.

use std::time::Duration;

use crate::member::MemberState;
use crate::swim::probe::in_flight::{Probe, ProbeCause};
use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;
use crate::swim::{MASS_FAILURE_MIN, SMALL_CLUSTER_MAX};
use phalanx_time::Timestamp;

/// The number of members in the first burst after timeouts.
const BURST_SIZE_MIN: usize = 4;
/// The number of members in the first burst after suspicions. All nodes send such a burst, so about
/// this many ping each member, whatever the size of the cluster.
const BURST_SIZE_AFTER_SUSPICIONS: usize = 16;
/// Two suspicions trigger a burst if they begin within this many probe intervals.
const SUSPICION_WINDOW_INTERVALS: u32 = 2;
/// The number of members in each following burst.
const BURST_SIZE_MAX: usize = 32;
/// The number of pings to each of them.
const PINGS: u32 = 3;
/// The number of ping timeouts that triggers a burst.
const TIMEOUTS_THRESHOLD: u32 = 2;
/// The cap of the timeout counter.
const TIMEOUTS_MAX: u32 = 4;
/// A burst starts only if a probe has failed within this many probe intervals, and if no burst was
/// a false alarm within the same time. Suspicions trigger at most one burst in this time.
const FAILURE_WINDOW_INTERVALS: u32 = 10;

/// The conditions for the next probe burst, and the running one.
#[derive(Debug, Default)]
pub(crate) struct ProbeBurst {
    /// The number of direct pings that timed out. Each ack reduces it by one.
    timeouts: u32,
    /// The targets of the last two pings that timed out.
    timed_out: [Option<MemberIndex>; 2],
    failed_at: Option<Timestamp>,
    /// The earliest start of the next burst. A false alarm moves it.
    not_before: Timestamp,
    /// The member that became suspect last, and when.
    last_suspect: Option<(MemberIndex, Timestamp)>,
    /// The earliest time at which suspicions trigger another burst.
    next_suspicion_burst_at: Timestamp,
    /// True if suspicions, and not timeouts, were the last trigger.
    is_after_suspicions: bool,
    running: Option<ActiveProbeBurst>,
}

#[derive(Debug)]
struct ActiveProbeBurst {
    /// The intended number of members.
    size: usize,
    start: Timestamp,
    unacked: Vec<MemberIndex>,
    /// The number of members that were pinged, and that have acked.
    sampled: usize,
    acked: usize,
    pings: u32,
    next_at: Timestamp,
}

impl ProbeBurst {
    /// Records that a probe has failed.
    pub(crate) const fn record_failure(&mut self, now: Timestamp) {
        self.failed_at = Some(now);
    }

    /// Records that the last burst was not needed. This has no effect if suspicions started it,
    /// because false suspicions must not prevent the bursts that a real failure needs.
    fn record_false_alarm(&mut self, now: Timestamp, interval: Duration) {
        if !self.is_after_suspicions {
            self.not_before = now + interval * FAILURE_WINDOW_INTERVALS;
        }
    }

    /// Handles the ack to a ping of a burst. Returns whether the running burst has waited for it.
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

    /// Removes a forgotten member.
    pub(crate) fn forget(&mut self, index: MemberIndex) {
        let Self {
            timeouts: _,
            // Only compared with each other, so a stale index can at worst mistime one burst.
            timed_out: _,
            failed_at: _,
            not_before: _,
            last_suspect,
            next_suspicion_burst_at: _,
            is_after_suspicions: _,
            running,
        } = self;
        last_suspect.take_if(|(suspect, _)| *suspect == index);
        if let Some(burst) = running {
            burst.unacked.retain(|unacked| *unacked != index);
        }
    }

    /// Returns when the next step is due.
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
    /// Counts an acked probe against the need for a burst.
    pub(crate) fn record_ack_for_bursts(&mut self, probe: &Probe) {
        let burst = &mut self.prober.burst;
        burst.timeouts = burst.timeouts.saturating_sub(1);
        if probe.cause == ProbeCause::Burst {
            let interval = self.sender.context.config.effective_probe_interval();
            burst.record_false_alarm(self.now, interval);
        }
    }

    /// Counts a direct ping that timed out, and starts a burst if it wasn't the only one.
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

    /// Handles a new public suspicion. Starts a burst if the previous one is recent, concerns
    /// another member, and is not refuted.
    pub(crate) fn handle_suspicion(&mut self, suspect: MemberIndex) {
        let now = self.now;
        let view = self.sender.view;
        let interval = self.sender.context.config.effective_probe_interval();
        let is_slow = self.prober.late_acks.is_slow();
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
        if self.prober.late_acks.is_slow() {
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
            pings: 0,
            next_at: self.now,
        });
    }

    /// Runs the next step of the probe burst, if it is due.
    pub(crate) fn advance_burst(&mut self) {
        let running = &mut self.prober.burst.running;
        let Some(mut burst) = running.take_if(|burst| burst.next_at <= self.now) else {
            return;
        };
        let config = &self.sender.context.config;
        let timeout = config.probe_timeout;
        let interval = config.effective_probe_interval();
        // If this node was late, the missing acks prove nothing.
        let is_late = self.now.saturating_since(burst.next_at) > timeout / 2;
        if is_late {
            return;
        }
        burst.next_at = self.now + timeout;
        if burst.pings == 0 {
            for index in &burst.unacked {
                let nonce = self.nonce(*index, PingPurpose::Burst);
                self.sender.ping(*index, nonce);
            }
        } else if burst.pings < PINGS {
            burst
                .unacked
                .retain(|index| self.is_alive(*index) || self.can_confirm(*index));
            for index in &burst.unacked {
                let nonce = self.nonce(*index, PingPurpose::Burst);
                let channel = self.sender.channel_to(*index);
                self.sender.ping_without_updates(*index, nonce, channel);
            }
        } else if burst.pings == PINGS {
            // Confirmations shorten suspicions. Without a batch that makes up for it, members that
            // pause together would have less time to refute than a single one.
            let confirms = self.order.len() >= SMALL_CLUSTER_MAX
                && burst.sampled - burst.acked >= MASS_FAILURE_MIN;
            burst.unacked.retain(|index| {
                let is_wanted = self.is_alive(*index) || confirms && self.can_confirm(*index);
                is_wanted && !self.prober.probes.is_probing(*index)
            });
            if burst.acked > 0 {
                for index in &burst.unacked {
                    self.probe_out_of_turn(*index, ProbeCause::Burst);
                }
            }
            burst.next_at = self.now + interval / 2;
        } else {
            if burst.acked > 0 && burst.acked + 1 >= burst.sampled {
                self.prober.burst.record_false_alarm(burst.start, interval);
            }
            // Acks to older pings show that this node is slow.
            let is_late = self.prober.late_acks.has_stray_since(burst.start);
            let is_useful = burst.acked > 0 || (!is_late && burst.size < BURST_SIZE_MAX);
            if 2 * burst.unacked.len() > burst.size.min(self.order.len()) && is_useful {
                self.start_burst(BURST_SIZE_MAX);
            }
            return;
        }
        burst.pings += 1;
        self.prober.burst.running = Some(burst);
    }

    fn is_alive(&self, index: MemberIndex) -> bool {
        self.sender.view.members.version(index).state == MemberState::Alive
    }

    /// Returns whether a member is suspect, and an accusation by this node would count.
    fn can_confirm(&self, index: MemberIndex) -> bool {
        let view = self.sender.view;
        !view.suspicions.is_known(index, view.local.id().as_str())
    }
}

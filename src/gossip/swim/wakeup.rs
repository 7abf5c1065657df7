//! Decides what it means that this node woke up late.
//!
//! Higher layers act on the resulting [`Wakeup`] instead of applying thresholds of their own.

use std::time::Duration;

use super::probe::awareness::HealthEvent;
use super::state::suspicion::SuspicionTimeout;
use super::{CONFIRMATIONS_MAX, Swim, SwimEvent};
use phalanx_common::Timestamp;

/// How badly this node missed a wakeup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wakeup {
    /// The delay was no longer than the probe timeout, which is also what an ack is allowed.
    OnTime,
    /// This node hasn't been running, so a missing answer may be its own fault.
    Late,
    /// The delay outlasted the shortest possible suspicion, so other members may have declared this
    /// node dead.
    Paused,
}

impl Swim {
    /// Classifies a wakeup that comes `late_by` after the requested time.
    #[must_use]
    pub fn classify_wakeup(&self, late_by: Duration) -> Wakeup {
        if late_by <= self.context.config.probe_timeout {
            return Wakeup::OnTime;
        }
        // The pause may have begun a probe interval before the missed wakeup, but a peer needs
        // about as long to raise its suspicion. We can't count on getting `failure_timeout`, since
        // the kernel may have been paused too.
        if self.shortest_suspicion().is_some_and(|it| late_by >= it) {
            Wakeup::Paused
        } else {
            Wakeup::Late
        }
    }

    /// Returns the minimum time that a suspect gets to refute, or `None` if this node is alone.
    #[must_use]
    pub fn shortest_suspicion(&self) -> Option<Duration> {
        let live_len = self.view.live_len();
        let timeout = SuspicionTimeout::new(&self.context.config, live_len);
        (live_len > 1).then(|| timeout.duration(CONFIRMATIONS_MAX))
    }

    /// Reports that this node woke up `late_by` after the requested time.
    ///
    /// Call this once, before [`Swim::handle_timeout`]. The node couldn't receive refutations while
    /// it was asleep, so all suspicion timeouts are extended by the delay. A delay of more than
    /// half a probe interval also counts against local health, and a pause is reported as
    /// [`SwimEvent::Paused`].
    pub fn handle_late_wake(&mut self, now: Timestamp, late_by: Duration) -> Wakeup {
        let wakeup = self.classify_wakeup(late_by);
        self.view.suspicions.postpone(late_by);
        if late_by > self.context.config.effective_probe_interval() / 2 {
            self.prober.awareness.record(HealthEvent::WokeLate);
        }
        if wakeup == Wakeup::Paused {
            self.context.report(SwimEvent::Paused { duration: late_by });
        }
        // By now the cluster has stopped telling this node about leaves, and any member that has
        // restarted since has no tombstones for them.
        if late_by >= self.context.config.failure_timeout {
            self.handle_suspension(now);
        }
        self.finish(now);
        wakeup
    }

    /// Reports that this node may have been suspended for a long time.
    ///
    /// Because its view could be out of date, the node pings every member. It won't pass on a
    /// member's record until that member has acked.
    pub fn handle_suspension(&mut self, now: Timestamp) {
        let live: Vec<_> = self.view.members.live().map(|(index, _)| index).collect();
        for index in &live {
            self.dissemination.queue.remove(*index);
        }
        let backlog_until = now + self.context.config.effective_probe_interval();
        self.view.stale.mark(live.into_iter(), now, backlog_until);
    }
}

//! Decides how long a probe waits, and therefore when it fails.
//!
//! ```text
//! ping          ping-reqs, TCP fallback, port check
//!   |-- direct ---|------------ indirect ------------|-------- grace --------|
//!   0           0.1 s                               1 s                     2 s
//!                                            a lost host fails     a paused process fails
//! ```
//!
//! These are the default times on a healthy node. [`ProbeTimeouts::new`] computes the length of
//! each phase when the probe starts, and nothing changes it afterwards. A probe that is acked over
//! TCP has succeeded, but stays open for at least `retry` to find out whether UDP works too.
//!
//! # Measures of slowness
//!
//! Two measures lengthen a probe, and two more in `phalanx-protocol` apply only to connections.
//!
//! | measure | observes | decides | why it is separate |
//! |---|---|---|---|
//! | [`LocalHealth`] | mainly missing acks | how often to probe, and the base timeouts | A node that is cut off has no round trips to measure. |
//! | [`LateAcks`] | the longest recent probe round trip to any member | how much longer to wait, and whether to put off optional work | Overload can delay acks far beyond what the bounded health score allows for. |
//! | `RoundTrips` | the shorter of two round trips to one member, over a connection | when that connection has stalled | It must track a single member, and ignore a single delay. |
//! | `Dial::hedge` | one dial's progress | when to dial again | A dial has no round trips yet, so this uses fixed delays. |

use std::time::Duration;

use super::awareness::LocalHealth;
use crate::swim::config::SwimConfig;
use crate::swim::extensions::late_acks::LateAcks;

/// Why a probe was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeCause {
    /// It was the target's turn in the probe order.
    Turn,
    /// The target didn't respond to a burst.
    Burst,
    /// A sync revealed that another member considers the target dead.
    Tombstone,
}

/// How long each phase of a probe lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProbeTimeouts {
    /// A direct ack that takes longer than this still counts, but is recorded as late.
    pub(crate) late_after: Duration,
    /// How long to wait for the direct ack before trying relays and TCP.
    pub(crate) direct: Duration,
    /// How long relays and TCP get, counted from when they are actually tried.
    pub(crate) indirect: Duration,
    /// Extra time for an unanswered TCP fallback, since a busy target's handshake can be slow.
    pub(crate) grace: Duration,
    /// How long to wait for the UDP ping that is repeated once the target has acked over TCP.
    pub(crate) retry: Duration,
}

impl ProbeTimeouts {
    pub(crate) fn new(
        config: &SwimConfig,
        cause: ProbeCause,
        health: LocalHealth,
        late_acks: &LateAcks,
    ) -> Self {
        let scale = |base| match cause {
            ProbeCause::Turn => health.scale(base),
            // There is already reason to blame the target rather than this node.
            ProbeCause::Burst | ProbeCause::Tombstone => base,
        };
        let timeout = scale(config.probe_timeout);
        let interval = scale(config.effective_probe_interval());

        // A slow node would otherwise accuse members whose acks are merely queued.
        let wait_min = interval.max(late_acks.timeout_floor(config));
        // Relays and TCP are expensive, so hold them back while a late ack is still likely.
        let direct = late_acks.patience().min(wait_min / 2).max(timeout);
        // That wait mustn't come out of the relays' time, since they need two round trips.
        let indirect = (interval - timeout).max(wait_min - direct);
        Self {
            late_after: timeout,
            direct,
            indirect,
            grace: interval,
            retry: config.probe_timeout,
        }
    }

    /// Returns how long the TCP fallback gets.
    pub(crate) fn fallback(&self) -> Duration {
        self.indirect + self.grace
    }

    /// Returns the maximum time that the probe waits for a first answer.
    pub(crate) fn total(&self) -> Duration {
        self.direct + self.fallback()
    }

    /// Returns an upper bound on [`Self::total`], however slow the node becomes.
    pub(crate) fn total_max(config: &SwimConfig) -> Duration {
        let scale = config.awareness_max.saturating_add(1);
        let interval = config.effective_probe_interval().saturating_mul(scale);
        let before_grace = config.failure_timeout.max(interval.saturating_mul(2));
        before_grace.saturating_add(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::ProbeCause::{Burst, Turn};
    use super::*;
    use crate::swim::index::MemberIndex;
    use crate::swim::probe::awareness::HealthEvent;

    /// Returns the direct, indirect and grace times in milliseconds, given a local health score and
    /// late acks from different members.
    fn phases(cause: ProbeCause, score: u32, late_millis: &[u64]) -> [u128; 3] {
        let config = SwimConfig::lan();
        let mut health = LocalHealth::new(&config);
        for _ in 0..score {
            health.record(HealthEvent::WokeLate);
        }
        let mut late_acks = LateAcks::default();
        for (member, millis) in (1..).zip(late_millis) {
            late_acks.record(MemberIndex(member), Duration::from_millis(*millis), true);
        }
        let timeouts = ProbeTimeouts::new(&config, cause, health, &late_acks);
        assert!(timeouts.total() <= ProbeTimeouts::total_max(&config));
        [timeouts.direct, timeouts.indirect, timeouts.grace].map(|phase| phase.as_millis())
    }

    #[test]
    fn local_health_scales_only_regular_probes() {
        assert_eq!(phases(Turn, 0, &[]), [100, 900, 1_000]);
        assert_eq!(phases(Turn, 2, &[]), [300, 2_700, 3_000]);
        assert_eq!(phases(Burst, 2, &[]), [100, 900, 1_000]);
    }

    #[test]
    fn postponed_relays_keep_their_full_time() {
        assert_eq!(phases(Turn, 0, &[150]), [300, 900, 1_000]);
        assert_eq!(phases(Turn, 0, &[800]), [500, 900, 1_000]);
    }

    #[test]
    fn slow_node_waits_four_round_trips() {
        assert_eq!(phases(Turn, 0, &[800, 800]), [1_600, 1_600, 1_000]);
    }

    #[test]
    fn grace_starts_after_at_most_failure_timeout() {
        assert_eq!(phases(Turn, 3, &[4_000, 4_000]), [5_000, 5_000, 4_000]);
    }
}

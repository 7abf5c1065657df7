//! Tells the driver when the quorum status or the reachability changes.
//!
//! Both are derived from other state and from the time, so no single step changes them. They are
//! instead compared with the last reported values once an input's other outputs have been polled.

use crate::context::MembershipContext;
use crate::interface::{Event, MembershipOutput, QuorumStatus, Reachability};
use crate::quorum::{QuorumCount, QuorumTracker};

/// The statuses that the driver was last told about.
#[derive(Debug, Default)]
pub(super) struct ReportedStatuses {
    quorum: QuorumStatus,
    /// Set when quorum is gained, and cleared only when it is definitely lost.
    has_majority: bool,
    reachability: Reachability,
}

impl ReportedStatuses {
    pub(super) fn update_quorum(
        &mut self,
        context: &mut MembershipContext,
        quorum: &QuorumTracker,
    ) {
        let status = quorum.status(context.now);
        if std::mem::replace(&mut self.quorum, status) == status {
            return;
        }
        context.emit(MembershipOutput::Quorum(status));
        if let Some(event) = quorum
            .count(context.now)
            .and_then(|it| self.quorum_event(it))
        {
            context.report(event);
        }
    }

    /// Returns the event for a change in the quorum status. A node that has never had quorum is
    /// just waiting for its peers to start, which doesn't deserve a warning.
    const fn quorum_event(&mut self, count: QuorumCount) -> Option<Event> {
        let (responding, voters) = (count.responding, count.voters);
        let event = match (count.status, self.has_majority) {
            (QuorumStatus::Majority, false) => Event::QuorumGained { responding, voters },
            (QuorumStatus::Minority, true) => Event::QuorumLost { responding, voters },
            _ => return None,
        };
        self.has_majority = !self.has_majority;
        Some(event)
    }

    pub(super) fn update_reachability(
        &mut self,
        context: &mut MembershipContext,
        status: Reachability,
    ) {
        let previous = std::mem::replace(&mut self.reachability, status);
        if previous == status {
            return;
        }
        context.emit(MembershipOutput::Reachability(status));
        let was_cut_off = previous == Reachability::CutOff;
        match status {
            Reachability::Connected => context.report(Event::ReachabilityGained { was_cut_off }),
            Reachability::CutOff => context.report(Event::ReachabilityLost),
            Reachability::Unknown => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::QuorumStatus::{Majority, Minority, Unknown};
    use super::*;

    #[test]
    fn quorum_is_reported_when_gained_or_lost() {
        let mut reported = ReportedStatuses::default();
        let (responding, voters) = (2, 3);
        let gained = || Some(Event::QuorumGained { responding, voters });
        for (status, expected) in [
            // The other voters haven't started yet.
            (Minority, None),
            (Majority, gained()),
            (Unknown, None),
            (Majority, None),
            (Unknown, None),
            (Minority, Some(Event::QuorumLost { responding, voters })),
            (Unknown, None),
            (Minority, None),
            (Majority, gained()),
        ] {
            let count = QuorumCount {
                status,
                responding,
                voters,
            };
            assert_eq!(reported.quorum_event(count), expected, "{status}");
        }
    }
}

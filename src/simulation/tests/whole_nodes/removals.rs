//! Checks what an application is told when a member goes away.

use std::time::Duration;

use super::faults::before;
use super::history::{Leave, Life, LifeId};
use super::promises::{LEAVE_TIME, Promise, Run, SETTLE_TIME, Verdicts};
use super::{POLL_INTERVAL, name};

impl Run<'_> {
    /// Checks that every member that disappears from a node's live view, however briefly, has
    /// either stopped running or been declared dead after a fault.
    pub(super) fn check_removal_causes(&self, observer: &Life, verdicts: &mut Verdicts) {
        let changes = observer.views.iter().zip(observer.views.iter().skip(1));
        for ((_, previous), (at, view)) in changes {
            let removed = previous.difference(view);
            for gone in removed.filter(|gone| gone.member != observer.id.member) {
                let violation = self.missing_cause(observer, *gone, *at).map(|missing| {
                    let gone = name(gone.member);
                    format!(
                        "{observer} drops {gone} from its live view at {at:?} without {missing}"
                    )
                });
                verdicts.record(Promise::RemovalHasCause, violation);
            }
        }
    }

    /// Checks that each peer that went down while a node was leaving had a cause of its own.
    pub(super) fn check_own_stop(&self, observer: &Life, verdicts: &mut Verdicts) {
        for (peer, down_at) in &observer.peers_during_leave {
            let violation = down_at.and_then(|at| {
                let missing = self.missing_cause(observer, *peer, at)?;
                let peer = name(peer.member);
                Some(format!(
                    "{observer} stops, and sees {peer} go down at {at:?} without {missing}"
                ))
            });
            verdicts.record(Promise::OwnStopRemovesNoPeer, violation);
        }
    }

    /// Returns what should have preceded a removal but didn't.
    fn missing_cause(&self, observer: &Life, gone: LifeId, at: Duration) -> Option<&'static str> {
        // A running node may have moved on from the generation it started with.
        let mut lives = self.history.lives.iter();
        let subject = lives.rfind(|life| life.id.member == gone.member && life.id <= gone);
        if !subject.is_some_and(|subject| subject.runs(&(at..=at))) {
            return None;
        }
        let mut deaths = observer.death_events.iter();
        if !deaths.any(|(died_at, dead)| *dead == gone && died_at.abs_diff(at) < POLL_INTERVAL) {
            return Some("a drain, a leave or a death");
        }
        // A fault on any of their links can keep two members from learning about each other.
        let window = before(at, SETTLE_TIME);
        let is_unaffected = |member| {
            let mut nodes = self.setup.nodes();
            nodes.all(|other| self.faults.is_clean(member, other, &window))
        };
        let is_fault_free = is_unaffected(observer.id.member)
            && is_unaffected(gone.member)
            && !self.setup.addresses.may_move_nodes(&window);
        is_fault_free.then_some("a fault")
    }

    /// Checks that no member with a working connection reports a completed leave as a death. A UDP
    /// firewall is no excuse, even if neither node has had time to notice it.
    pub(super) fn check_leave_reports(&self, leaver: &Life, leave: Leave, verdicts: &mut Verdicts) {
        let left_at = leaver.left_at.min(leaver.ended_at);
        let window = leave.at.saturating_sub(SETTLE_TIME)..=left_at.saturating_add(LEAVE_TIME);
        for peer in self.running(leave.at..=left_at) {
            let [one, other] = [leaver.id.member, peer.id.member];
            // Given time, the leaving node dials every member to have its drain confirmed.
            let is_connected =
                leaver.connected_at_leave.contains(&other) || leave.timeout >= LEAVE_TIME;
            // An idle connection can stay blackholed indefinitely without anyone noticing.
            let lifetime = leaver.started_at.max(peer.started_at)..=left_at;
            let is_working = self.faults.is_clean_for_tcp(one, other, &window)
                && !self.faults.is_blackholed(one, &lifetime)
                && !self.faults.is_blackholed(other, &lifetime);
            let have_met = leaver.sees(peer, leave.at) && peer.has_seen(leaver, leave.at);
            let can_verify = !leaver.unable_to_verify_leave.contains(&other);
            if have_met && is_connected && is_working && can_verify {
                let mut deaths = peer.death_events.iter();
                let death = deaths.find(|(at, dead)| *dead == leaver.id && *at >= left_at);
                let violation = death.map(|(at, _)| {
                    format!("{leaver} left at {left_at:?}, but {peer} reports it dead at {at:?}")
                });
                verdicts.record(Promise::LeaveIsNotReportedAsDeath, violation);
            }
        }
    }
}

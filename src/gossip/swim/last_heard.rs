//! Remembers when this node last heard from each member, directly or through a relay.
//!
//! An overloaded node keeps hearing from many members, however late, while a node that is cut off
//! doesn't. A node that can receive but not send hears from members too, but they accuse it and
//! never ack. Only higher layers use this, so it doesn't affect failure detection.

use std::collections::BTreeSet;

use crate::member::MemberId;
use crate::swim::Swim;
use crate::swim::config::SwimConfig;
use crate::swim::index::MemberIndex;
use phalanx_common::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct LastHeard {
    /// One entry per member index.
    times: Vec<Times>,
    /// The members whose port has refused a connection since then.
    refusing: BTreeSet<MemberIndex>,
    /// When this node last had to refute an accusation.
    accused_at: Option<Timestamp>,
    /// One probe interval after the latest late ack.
    lenient_until: Timestamp,
}

/// Each time is zero until it has happened.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    heard_at: Timestamp,
    /// When the member was last known to hear this node too, or presumed to after a late ack.
    answered_at: Timestamp,
}

impl LastHeard {
    pub(crate) fn record(&mut self, now: Timestamp, member: MemberIndex) {
        if self.times.len() <= member.row() {
            self.times.resize(member.row() + 1, Times::default());
        }
        let times = &mut self.times[member.row()];
        times.heard_at = now;
        times.answered_at = times.answered_at.max(now.min(self.lenient_until));
        self.refusing.remove(&member);
    }

    pub(crate) fn record_answer(&mut self, now: Timestamp, member: MemberIndex) {
        self.record(now, member);
        self.times[member.row()].answered_at = now;
    }

    pub(crate) const fn record_accusation(&mut self, now: Timestamp) {
        self.accused_at = Some(now);
    }

    pub(crate) fn record_late_ack(&mut self, now: Timestamp, config: &SwimConfig) {
        self.lenient_until = now + config.effective_probe_interval();
    }

    pub(crate) fn record_refusal(&mut self, member: MemberIndex) {
        self.refusing.insert(member);
    }

    pub(crate) fn forget(&mut self, member: MemberIndex) {
        self.record_answer(Timestamp::ZERO, member);
    }
}

impl Swim {
    /// Returns when this node last heard from a member, or zero if it hasn't since the member
    /// joined or restarted.
    #[must_use]
    pub fn last_heard(&self, id: &MemberId) -> Timestamp {
        self.times(id).heard_at
    }

    /// Like [`Self::last_heard`], but discounts messages that a node would also receive if it
    /// couldn't send.
    ///
    /// Anything but an ack is dated back to the latest response from any member, and is ignored for
    /// one failure timeout after an accusation. A late ack suggests that others are queued, though,
    /// so a message that follows it is never ignored, or dated back further than one probe interval
    /// after that ack.
    #[must_use]
    pub fn last_answered(&self, id: &MemberId) -> Timestamp {
        let times = self.times(id);
        let timeout = self.context.config.failure_timeout;
        let accused_at = self.last_heard.accused_at;
        let may_be_unheard = accused_at.is_some_and(|at| times.heard_at < at + timeout);
        if may_be_unheard {
            return times.answered_at;
        }
        let responded_at = self.prober.credibility.last_response_at();
        times.answered_at.max(times.heard_at.min(responded_at))
    }

    /// Returns whether a late ack lets any further message count as an answer given since that time.
    #[must_use]
    pub fn is_lenient_since(&self, since: Timestamp) -> bool {
        since <= self.last_heard.lenient_until
    }

    fn times(&self, id: &MemberId) -> Times {
        let index = self.view.members.find(id.as_str());
        let times = index.and_then(|index| self.last_heard.times.get(index.row()));
        times.copied().unwrap_or_default()
    }

    /// Returns whether a member's port has refused a connection since it was last heard from.
    #[must_use]
    pub fn is_refusing(&self, id: &MemberId) -> bool {
        let index = self.view.members.find(id.as_str());
        index.is_some_and(|index| self.last_heard.refusing.contains(&index))
    }
}

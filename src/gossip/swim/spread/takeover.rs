//! Tells a member that this node has been serving without it.
//!
//! A member can't see that for itself. If it was declared dead, a record that it issued in the
//! meantime revives it without a refutation, and before a join or a merge nobody accuses it at all.
//! Higher layers decide when a notice is due, and this module tracks its delivery:
//!
//! ```text
//! this node                     member
//!   |--- Ping, notice ------------>|    repeated every protocol period
//!   |<-- Ack ----------------------|    reports `TakenOver` once per notice
//! ```

use std::collections::BTreeMap;

use crate::swim::index::MemberIndex;
use crate::wire::takeover::TakeoverNotice;

/// The latest notice in each direction, by member.
#[derive(Debug, Default)]
pub(crate) struct Takeovers {
    /// Kept while the recipient is dead, since it still needs the notice if it returns.
    unacked: BTreeMap<MemberIndex, TakeoverNotice>,
    received: BTreeMap<MemberIndex, TakeoverNotice>,
}

impl Takeovers {
    pub(crate) fn start(&mut self, to: MemberIndex, notice: TakeoverNotice) {
        self.unacked.insert(to, notice);
    }

    /// Records a member's notice and returns whether it is new. Without this check, a member that
    /// can't hear our acks would empty the application's cache once per protocol period.
    pub(crate) fn receive(&mut self, from: MemberIndex, notice: TakeoverNotice) -> bool {
        self.received.insert(from, notice) != Some(notice)
    }

    pub(crate) fn handle_ack(&mut self, from: MemberIndex, notice: TakeoverNotice) {
        if self.unacked.get(&from) == Some(&notice) {
            self.unacked.remove(&from);
        }
    }

    pub(crate) fn retain(&mut self, is_known: impl Fn(MemberIndex) -> bool) {
        self.unacked.retain(|index, _| is_known(*index));
        self.received.retain(|index, _| is_known(*index));
    }

    /// Returns the notices that have to be repeated.
    pub(crate) fn unacked(&self) -> Vec<(MemberIndex, TakeoverNotice)> {
        self.unacked
            .iter()
            .map(|(to, notice)| (*to, *notice))
            .collect()
    }
}

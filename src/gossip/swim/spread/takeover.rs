//! Tells a member that this node has been serving without it.
//!
//! A member can't see that for itself. If it was declared dead, a record that it issued in the
//! meantime revives it without a refutation, and before a join or a merge nobody accuses it at all.
//! Higher layers decide when a notice is due, and this module delivers it:
//!
//! ```text
//! this node                     member
//!   |--- Ping, notice ------------>|    repeated every protocol period
//!   |<-- Ack ----------------------|    reports `TakenOver` once per notice
//! ```

use std::collections::BTreeMap;

use rand::RngExt;

use crate::swim::probe::pings::PingPurpose;
use crate::swim::state::index::MemberIndex;
use crate::swim::{BROADCAST_MEMBERS_MAX, Swim};
use crate::wire::takeover::TakeoverNotice;
use phalanx_common::Timestamp;

/// The latest notice in each direction, by member.
#[derive(Debug, Default)]
pub(crate) struct Takeovers {
    /// Kept while the recipient is dead, since it still needs the notice if it returns.
    unacked: BTreeMap<MemberIndex, TakeoverNotice>,
    received: BTreeMap<MemberIndex, TakeoverNotice>,
}

impl Takeovers {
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

    pub(crate) fn forget(&mut self, index: MemberIndex) {
        self.unacked.remove(&index);
        self.received.remove(&index);
    }
}

impl Swim {
    /// Tells a member that this node has been serving without it, retrying until the member acks.
    pub fn notify_of_takeover(&mut self, now: Timestamp, id: &str) {
        if let Some(index) = self.view.members.find(id) {
            let notice = TakeoverNotice(self.context.rng.random());
            self.takeovers.unacked.insert(index, notice);
            self.send_takeover(now, index, notice);
        }
    }

    pub(crate) fn repeat_takeovers(&mut self, now: Timestamp) {
        for (index, notice) in self.takeovers.unacked.clone() {
            self.send_takeover(now, index, notice);
        }
    }

    fn send_takeover(&mut self, now: Timestamp, to: MemberIndex, notice: TakeoverNotice) {
        let member = self.view.members.member(to);
        // Without UDP, a notice may cost a handshake. A large cluster spreads those over several
        // periods, so that a joiner gets no more dials at a time than a broadcast would cause.
        let is_due = self.view.exchanges_datagrams(member)
            || self.context.rng.random_range(..self.view.live_len()) < BROADCAST_MEMBERS_MAX;
        if is_due && member.state().is_live() {
            let nonce = self.probes(now).nonce(to, PingPurpose::Takeover(notice));
            self.messages().send_takeover(to, nonce, notice);
        }
    }
}

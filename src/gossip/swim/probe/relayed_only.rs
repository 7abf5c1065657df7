//! Notices members that only answer probes through relays.
//!
//! Relays keep a member alive across a broken link, which hides the fault from the view. The
//! findings are only reported to operators, and don't affect the protocol.

use std::collections::BTreeMap;

use crate::swim::state::index::MemberIndex;
use crate::swim::{Member, Swim};

/// How many probes a member must answer through relays alone, with no direct answer in between.
///
/// Random loss hits a relayed ping's four packets more often than a direct ping's two, and spares
/// TCP, so it very rarely produces a streak this long. A slow or dying member fails the relays too.
const STREAK_MIN: u32 = 8;

/// For each member, how many probes only succeeded through a relay since it last answered directly.
#[derive(Debug, Default)]
pub(crate) struct RelayedOnly(BTreeMap<MemberIndex, u32>);

impl RelayedOnly {
    pub(crate) fn record(&mut self, target: MemberIndex) {
        let streak = self.0.entry(target).or_default();
        *streak = streak.saturating_add(1);
    }

    /// Ends a member's streak once it has answered directly, however late, or has been forgotten.
    pub(crate) fn clear(&mut self, member: MemberIndex) {
        self.0.remove(&member);
    }

    /// Drops the streaks of members that are no longer live, so that they start afresh on return.
    pub(crate) fn retain(&mut self, is_live: impl Fn(MemberIndex) -> bool) {
        self.0.retain(|member, _| is_live(*member));
    }
}

impl Swim {
    /// Returns the live members that keep answering probes through relays, but never directly.
    pub fn relayed_only(&self) -> impl Iterator<Item = &Member> {
        let streaks = self.prober.relayed_only.0.iter();
        streaks
            .filter(|(_, streak)| **streak >= STREAK_MIN)
            .map(|(index, _)| self.view.members.member(*index))
            .filter(|member| member.state().is_live())
    }
}

//! Remembers the last few seconds' announcements and joins, and paces this node's announcements.
//!
//! See `swim/announce.rs` for how they are used.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::swim::config::SwimConfig;
use crate::swim::index::MemberIndex;
use crate::wire::barrier::JOINERS_MAX;
use phalanx_common::Timestamp;

/// How many changes may be spreading at once before they are batched by gossip instead. By default,
/// this comes to about five changes per second.
pub(crate) const CHANGES_MAX: usize = 16;
/// How many probe intervals a change counts as recent, which gives a member that missed it as many
/// chances to hear of it in an ack.
const RECENT_PROBES: u32 = 3;
/// How many datagrams to send at a time. The default socket buffer on Linux holds about this many.
const BURST_LEN: usize = 256;
const BURST_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// The members whose records were announced, by anyone. Each record has its own entry.
    pub(crate) announced: RecentMembers<CHANGES_MAX>,
    /// The members that joined through this node.
    pub(crate) joiners: RecentMembers<JOINERS_MAX>,
    /// When to announce this node's own record, if that is still to come.
    pub(crate) local_due: Option<Timestamp>,
    /// The marked records that this node has yet to send, and their recipients.
    unsent: VecDeque<(MemberIndex, Arc<[u8]>)>,
    next_burst_at: Timestamp,
}

impl Announcements {
    pub(crate) fn enqueue(&mut self, to: impl Iterator<Item = MemberIndex>, update: &Arc<[u8]>) {
        self.unsent.extend(to.map(|to| (to, Arc::clone(update))));
    }

    /// Takes the datagrams that are due.
    pub(crate) fn next_burst(&mut self, now: Timestamp) -> Vec<(MemberIndex, Arc<[u8]>)> {
        if now < self.next_burst_at {
            return Vec::new();
        }
        if self.unsent.len() <= BURST_LEN {
            return std::mem::take(&mut self.unsent).into();
        }
        self.next_burst_at = now + BURST_INTERVAL;
        self.unsent.drain(..BURST_LEN).collect()
    }

    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.announced.expire(now);
        self.joiners.expire(now);
    }

    pub(crate) fn retain(&mut self, is_known: impl Fn(MemberIndex) -> bool) {
        self.announced.retain(&is_known);
        self.joiners.retain(&is_known);
        self.unsent.retain(|(to, _)| is_known(*to));
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let burst = (!self.unsent.is_empty()).then_some(self.next_burst_at);
        burst.into_iter().chain(self.local_due).min()
    }
}

/// The last `MAX` members that something happened to, as long as that is recent.
#[derive(Debug, Default)]
pub(crate) struct RecentMembers<const MAX: usize>(VecDeque<(MemberIndex, Timestamp)>);

impl<const MAX: usize> RecentMembers<MAX> {
    pub(crate) fn push(&mut self, now: Timestamp, config: &SwimConfig, index: MemberIndex) {
        let expires_at = now + config.effective_probe_interval() * RECENT_PROBES;
        self.0.truncate(MAX - 1);
        self.0.push_front((index, expires_at));
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(MemberIndex) -> bool) {
        self.0.retain(|(index, _)| is_kept(*index));
    }

    fn expire(&mut self, now: Timestamp) {
        while self.0.pop_back_if(|(_, at)| *at <= now).is_some() {}
    }

    pub(crate) fn contains(&self, index: MemberIndex) -> bool {
        self.0.iter().any(|(other, _)| *other == index)
    }

    /// Returns the number of entries, counting a member once for each time that it was added.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns each member once, newest first.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberIndex> {
        let all = || self.0.iter().map(|(index, _)| *index);
        let is_first = move |(n, index): &(usize, _)| !all().take(*n).any(|it| it == *index);
        all().enumerate().filter(is_first).map(|(_, index)| index)
    }
}

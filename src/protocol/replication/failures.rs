//! Tracks the members with which replication keeps failing.
//!
//! Probes use UDP, so a member stays alive even if nothing gets through over TCP. The failures
//! recorded here are only reported, and never affect what the protocol does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;

/// How far apart a streak's first and latest failures must be for it to be reported.
const REPORT_AFTER: Duration = Duration::from_secs(30);
/// How long a streak outlives its latest failure, since the member may never be asked again.
const STREAK_TTL: Duration = Duration::from_secs(60);

/// The kinds of replication traffic. They are tracked separately because a path that breaks large
/// transfers may still carry syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exchange {
    Sync,
    Metadata,
}

/// A run of failures with no success in between.
#[derive(Debug)]
struct Streak {
    first: Timestamp,
    latest: Timestamp,
}

#[derive(Debug, Default)]
pub(crate) struct ReplicationFailures {
    streaks: BTreeMap<(MemberId, Exchange), Streak>,
}

impl ReplicationFailures {
    pub(crate) fn record(&mut self, context: &MembershipContext, peer: &MemberId, kind: Exchange) {
        // A suspect may just be paused, and the failure detector is already reporting it.
        if context.swim.member(peer.as_str()).map(Member::state) != Some(MemberState::Alive) {
            return;
        }
        let now = context.now;
        self.streaks
            .entry((peer.clone(), kind))
            .and_modify(|streak| streak.latest = now)
            .or_insert(Streak {
                first: now,
                latest: now,
            });
    }

    pub(crate) fn clear(&mut self, peer: &MemberId, kind: Exchange) {
        self.streaks.remove(&(peer.clone(), kind));
    }

    pub(crate) fn forget(&mut self, peer: &MemberId) {
        self.clear(peer, Exchange::Sync);
        self.clear(peer, Exchange::Metadata);
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&MemberId) -> bool) {
        self.streaks.retain(|(peer, _), _| keep(peer));
    }

    /// Drops expired streaks. This needs no timer of its own, as the node wakes up for every probe.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.streaks
            .retain(|_, streak| now < streak.latest + STREAK_TTL);
    }

    pub(crate) fn members(&self) -> BTreeSet<MemberId> {
        self.streaks
            .iter()
            .filter(|(_, streak)| streak.latest >= streak.first + REPORT_AFTER)
            .map(|((peer, _), _)| peer.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{NOW, add_member, node, record};

    fn peer() -> MemberId {
        MemberId::new("b").unwrap()
    }

    fn failing_at(seconds: &[u64]) -> ReplicationFailures {
        let mut node = node(None);
        add_member(&mut node, &record("b", 2, 1));
        let mut failures = ReplicationFailures::default();
        for second in seconds {
            node.context.now = NOW + Duration::from_secs(*second);
            failures.expire(node.context.now);
            failures.record(&node.context, &peer(), Exchange::Metadata);
        }
        failures
    }

    #[test]
    fn streak_must_span_thirty_seconds() {
        assert_eq!(failing_at(&[0, 15, 29]).members(), [].into());
        assert_eq!(failing_at(&[0, 15, 30]).members(), [peer()].into());
    }

    #[test]
    fn streak_expires_after_quiet_minute() {
        assert_eq!(failing_at(&[0, 30, 89]).members(), [peer()].into());
        assert_eq!(failing_at(&[0, 30, 90]).members(), [].into());
    }

    #[test]
    fn success_only_clears_its_own_kind() {
        let mut failures = failing_at(&[0, 30]);
        failures.clear(&peer(), Exchange::Sync);
        assert_eq!(failures.members(), [peer()].into());
        failures.clear(&peer(), Exchange::Metadata);
        assert_eq!(failures.members(), [].into());
    }
}

//! Tracks the live members with which something keeps failing.
//!
//! Probes use UDP, so a member stays alive even if nothing gets through over TCP. Failed syncs,
//! metadata requests and message dials reveal such a member without any extra traffic. They are
//! only reported, and never affect what the protocol does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;

/// What can keep failing. Each is tracked separately, since a path that breaks large transfers may
/// still carry syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exchange {
    /// A dial for the application's calls, which succeeds once the member's host accepts it. The
    /// handshake timeouts of a member that is merely slow therefore never add up.
    MessageDial,
    Metadata,
    Sync,
}

/// A run of failures with no success in between.
#[derive(Debug)]
struct Streak {
    first: Timestamp,
    latest: Timestamp,
    count: u32,
}

impl Streak {
    /// Returns whether the streak is worth reporting.
    fn is_lasting(&self, exchange: Exchange) -> bool {
        let span = self.latest.saturating_since(self.first);
        match exchange {
            // This is longer than a dying member stays alive, and too long for one short outage.
            // Under heavy loss, a few dials fail while another gets through.
            Exchange::MessageDial => span >= Duration::from_secs(15) && self.count >= 6,
            Exchange::Metadata | Exchange::Sync => span >= Duration::from_secs(30),
        }
    }

    /// Returns when to drop the streak, since the exchange may never be attempted again.
    fn expires_at(&self, exchange: Exchange) -> Timestamp {
        match exchange {
            Exchange::MessageDial => self.latest + Duration::from_secs(25),
            Exchange::Metadata | Exchange::Sync => self.latest + Duration::from_secs(60),
        }
    }
}

/// Each member's current streaks. Members without any have no row.
#[derive(Debug, Default)]
pub(crate) struct Failures(BTreeMap<MemberId, BTreeMap<Exchange, Streak>>);

impl Failures {
    pub(crate) fn record(
        &mut self,
        context: &MembershipContext,
        peer: &MemberId,
        exchange: Exchange,
    ) {
        // A suspect may just be paused, and the failure detector is already reporting it.
        if context.swim.member(peer.as_str()).map(Member::state) != Some(MemberState::Alive) {
            return;
        }
        let streaks = self.0.entry(peer.clone()).or_default();
        let streak = streaks.entry(exchange).or_insert(Streak {
            first: context.now,
            latest: context.now,
            count: 0,
        });
        streak.latest = context.now;
        streak.count = streak.count.saturating_add(1);
    }

    /// Ends a streak after a success.
    pub(crate) fn clear(&mut self, peer: &MemberId, exchange: Exchange) {
        if let Some(streaks) = self.0.get_mut(peer) {
            streaks.remove(&exchange);
        }
    }

    pub(crate) fn forget(&mut self, peer: &MemberId) {
        self.0.remove(peer);
    }

    /// Drops expired streaks, along with those of members whose failures have a known cause. This
    /// needs no timer of its own, as the node wakes up for every probe.
    pub(crate) fn expire(&mut self, now: Timestamp, is_explained: impl Fn(&MemberId) -> bool) {
        self.0.retain(|peer, streaks| {
            streaks.retain(|exchange, streak| now < streak.expires_at(*exchange));
            !streaks.is_empty() && !is_explained(peer)
        });
    }

    /// Returns the members with which any of `exchanges` has been failing for long enough to report.
    pub(crate) fn lasting(&self, exchanges: &[Exchange]) -> BTreeSet<MemberId> {
        let is_reported = |(exchange, streak): (&Exchange, &Streak)| {
            exchanges.contains(exchange) && streak.is_lasting(*exchange)
        };
        let rows = self.0.iter();
        rows.filter(|(_, streaks)| streaks.iter().any(is_reported))
            .map(|(peer, _)| peer.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Exchange::{MessageDial, Metadata, Sync};
    use super::*;
    use crate::tests::{NOW, add_member, node, record};

    fn peer() -> MemberId {
        MemberId::new("b").unwrap()
    }

    fn failing_at(exchange: Exchange, seconds: &[u64]) -> Failures {
        let mut node = node(None);
        add_member(&mut node, &record("b", 2, 1));
        let mut failures = Failures::default();
        for second in seconds {
            node.context.now = NOW + Duration::from_secs(*second);
            failures.expire(node.context.now, |_| false);
            failures.record(&node.context, &peer(), exchange);
        }
        failures
    }

    fn is_reported(exchange: Exchange, seconds: &[u64]) -> bool {
        failing_at(exchange, seconds).lasting(&[exchange]) == [peer()].into()
    }

    #[test]
    fn streak_must_span_thirty_seconds() {
        assert!(!is_reported(Metadata, &[0, 15, 29]));
        assert!(is_reported(Metadata, &[0, 15, 30]));
    }

    #[test]
    fn streak_expires_after_quiet_minute() {
        assert!(is_reported(Metadata, &[0, 30, 89]));
        assert!(!is_reported(Metadata, &[0, 30, 90]));
    }

    #[test]
    fn six_dials_must_fail_over_fifteen_seconds() {
        assert!(!is_reported(MessageDial, &[0, 1, 2, 3, 15]));
        assert!(!is_reported(MessageDial, &[0, 1, 2, 3, 4, 14]));
        assert!(is_reported(MessageDial, &[0, 1, 2, 3, 4, 15]));
    }

    #[test]
    fn success_only_clears_its_own_exchange() {
        let mut failures = failing_at(Metadata, &[0, 30]);
        failures.clear(&peer(), Sync);
        assert_eq!(failures.lasting(&[Metadata]), [peer()].into());
        assert_eq!(failures.lasting(&[MessageDial, Sync]), [].into());
        failures.clear(&peer(), Metadata);
        assert_eq!(failures.lasting(&[Metadata]), [].into());
    }
}

//! Rate limiting for dial-backs.
//!
//! A joiner can advertise any address, including a third party's. To keep contact points from
//! flooding that address, each joiner is allowed a burst of [`BURST`] dials per address and then
//! one per [`REFILL_INTERVAL`]. The allowance is reset whenever the expected node answers.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_gossip::wire::refusal::RefusalCode;

/// Bucket capacity, in dials.
const BURST: u32 = 5;
/// How long a bucket takes to regain one token.
const REFILL_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of buckets to track.
const LEN_MAX: usize = 16_384;

/// A token bucket per key, where each key includes the address being dialed.
#[derive(Debug)]
pub(super) struct AmplificationLimit<K> {
    /// Missing keys count as full.
    buckets: BTreeMap<K, Bucket>,
}

#[derive(Debug, Default)]
struct Bucket {
    full_at: Timestamp,
    last_failure: Option<RefusalCode>,
}

impl<K> Default for AmplificationLimit<K> {
    fn default() -> Self {
        Self {
            buckets: BTreeMap::new(),
        }
    }
}

impl<K: Ord> AmplificationLimit<K> {
    /// Takes a token, returning `false` if the bucket is empty.
    pub(super) fn try_acquire(&mut self, now: Timestamp, key: K) -> bool {
        if self.buckets.len() >= LEN_MAX {
            self.buckets.retain(|_, bucket| bucket.full_at > now);
        }
        if self.buckets.len() >= LEN_MAX {
            self.buckets.pop_first();
        }
        let bucket = self.buckets.entry(key).or_default();
        let full_at = bucket.full_at.max(now) + REFILL_INTERVAL;
        let is_allowed = full_at <= now + REFILL_INTERVAL * BURST;
        if is_allowed {
            bucket.full_at = full_at;
        }
        is_allowed
    }

    pub(super) fn record_failure(&mut self, key: &K, cause: RefusalCode) {
        if let Some(bucket) = self.buckets.get_mut(key) {
            bucket.last_failure = Some(cause);
        }
    }

    pub(super) fn last_failure(&self, key: &K) -> Option<RefusalCode> {
        self.buckets.get(key)?.last_failure
    }

    /// Refills a bucket after a node has answered at its address.
    pub(super) fn reset(&mut self, key: &K) {
        self.buckets.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_000);

    #[test]
    fn amplification_limit_allows_burst_then_one_per_minute() {
        let mut limit = AmplificationLimit::default();
        let mut acquire_all = |now, key| (0..100).filter(|_| limit.try_acquire(now, key)).count();
        assert_eq!(acquire_all(NOW, 'a'), BURST as usize);
        assert_eq!(acquire_all(NOW + REFILL_INTERVAL / 2, 'a'), 0);
        assert_eq!(acquire_all(NOW + REFILL_INTERVAL, 'a'), 1);
        assert_eq!(acquire_all(NOW + REFILL_INTERVAL, 'b'), BURST as usize);
        assert_eq!(
            acquire_all(NOW + REFILL_INTERVAL * 100, 'a'),
            BURST as usize
        );
    }

    #[test]
    fn reset_restores_amplification_allowance() {
        let mut limit = AmplificationLimit::default();
        while limit.try_acquire(NOW, 'a') {}
        limit.reset(&'a');
        let all = (0..100).filter(|_| limit.try_acquire(NOW, 'a'));
        assert_eq!(all.count(), BURST as usize);
    }

    #[test]
    fn amplification_limiter_tracks_bounded_number_of_addresses() {
        let mut limit = AmplificationLimit::default();
        for key in 0..LEN_MAX + 100 {
            limit.try_acquire(NOW, key);
        }
        assert!(limit.buckets.len() <= LEN_MAX);
    }
}

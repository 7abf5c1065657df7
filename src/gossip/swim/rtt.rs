//! Round-trip histograms, which are reported to operators and don't affect the protocol.

use std::time::Duration;

/// Upper bounds for the [`RttHistogram`] buckets. An extra bucket catches anything longer.
pub const RTT_BUCKET_BOUNDS: [Duration; 14] = [
    Duration::from_micros(100),
    Duration::from_micros(250),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_micros(2_500),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_millis(2_500),
];

/// A histogram of round-trip times since startup, either for directly acked probes or for requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RttHistogram {
    /// The number of samples in each bucket.
    ///
    /// Each bucket covers round trips longer than the previous bound, up to and including the bound
    /// at the same index in [`RTT_BUCKET_BOUNDS`]. The last bucket holds those that exceed every
    /// bound.
    pub counts: [u64; RTT_BUCKET_BOUNDS.len() + 1],
    /// The sum of all recorded round-trip times.
    pub sum: Duration,
}

impl RttHistogram {
    /// Returns the total number of samples.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Adds a sample to the histogram.
    pub fn record(&mut self, round_trip: Duration) {
        let bucket = RTT_BUCKET_BOUNDS.partition_point(|bound| *bound < round_trip);
        self.counts[bucket] += 1;
        self.sum = self.sum.saturating_add(round_trip);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rtt_histogram_uses_smallest_matching_bucket() {
        let mut histogram = RttHistogram::default();
        for (micros, bucket) in [
            (0, 0),
            (100, 0),
            (101, 1),
            (1_000, 3),
            (2_500_000, 13),
            (9_000_000, 14),
        ] {
            let before = histogram.counts[bucket];
            histogram.record(Duration::from_micros(micros));
            assert_eq!(histogram.counts[bucket], before + 1, "{micros} µs");
        }
        assert_eq!(histogram.count(), 6);
        assert_eq!(histogram.sum, Duration::from_micros(11_501_201));
    }
}

//! Packet latency distributions.
//!
//! Sampling uses `libm` rather than the platform's maths library so that results are identical on
//! every machine.

use std::fmt;
use std::time::Duration;

use super::rng::SimRng;

/// A distribution of packet latencies.
///
/// Samples have microsecond resolution and never exceed [`Latency::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency(LatencyDistribution);

/// All values are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LatencyDistribution {
    LogNormal { median: u64, p99: u64 },
    Uniform { min: u64, max: u64 },
}

impl Latency {
    /// The upper limit on any packet's latency, equal to the maximum segment lifetime in RFC 9293
    /// §3.4.2.
    pub const MAX: Duration = Duration::from_secs(120);

    /// Creates a fixed latency.
    #[must_use]
    pub const fn constant(latency: Duration) -> Self {
        Self::between(latency, latency)
    }

    /// Creates a uniform distribution between `min` and `max`.
    ///
    /// If `max` is less than `min`, it is raised to `min`.
    #[must_use]
    pub const fn between(min: Duration, max: Duration) -> Self {
        let min = micros(min);
        let max = micros(max);
        Self(LatencyDistribution::Uniform {
            min,
            max: if max < min { min } else { max },
        })
    }

    /// Creates a log-normal distribution with the given median and 99th percentile.
    ///
    /// This is a good fit for most real networks. If `p99` is less than `median`, it is raised to
    /// `median`.
    #[must_use]
    pub const fn lognormal(median: Duration, p99: Duration) -> Self {
        let (median, p99) = ordered(median, p99);
        Self(LatencyDistribution::LogNormal { median, p99 })
    }

    pub(crate) fn sample(self, rng: &mut SimRng) -> Duration {
        let micros = match self.0 {
            LatencyDistribution::LogNormal { median, p99 } => {
                let sigma = libm::log(p99 as f64 / median as f64) / NORMAL_P99;
                (median as f64 * libm::exp(sigma * normal(rng))) as u64
            }
            LatencyDistribution::Uniform { min, max } => rng.between(min, max),
        };
        Duration::from_micros(micros).min(Self::MAX)
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = Duration::from_micros;
        match self.0 {
            LatencyDistribution::LogNormal { median, p99 } => {
                write!(f, "{:?}, {:?} at p99", show(median), show(p99))
            }
            LatencyDistribution::Uniform { min, max } if min == max => write!(f, "{:?}", show(min)),
            LatencyDistribution::Uniform { min, max } => {
                write!(f, "{:?} to {:?}", show(min), show(max))
            }
        }
    }
}

/// The 99th percentile of the standard normal distribution.
const NORMAL_P99: f64 = 2.326_347_874;

/// Converts to whole microseconds, saturating at [`u64::MAX`].
const fn micros(duration: Duration) -> u64 {
    let micros = duration.as_micros();
    if micros > u64::MAX as u128 {
        u64::MAX
    } else {
        micros as u64
    }
}

/// Converts both values to microseconds, clamped so that `0 < median <= p99`.
const fn ordered(median: Duration, p99: Duration) -> (u64, u64) {
    let median = micros(median);
    let p99 = micros(p99);
    let median = if median == 0 { 1 } else { median };
    (median, if p99 < median { median } else { p99 })
}

/// Samples the standard normal distribution using Marsaglia's polar method.
fn normal(rng: &mut SimRng) -> f64 {
    loop {
        let (x, y) = (coordinate(rng), coordinate(rng));
        let square = x * x + y * y;
        if square < 1.0 {
            return x * libm::sqrt(-2.0 * libm::log(square) / square);
        }
    }
}

/// Returns a non-zero random number strictly between -1 and 1.
fn coordinate(rng: &mut SimRng) -> f64 {
    (f64::from(rng.bits()) + 0.5) / f64::from(1_u32 << 31) - 1.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAWS: usize = 100_000;

    fn sorted(latency: Latency) -> Vec<u64> {
        let mut rng = SimRng::new(7, "latency");
        let mut draws: Vec<_> = (0..DRAWS)
            .map(|_| micros(latency.sample(&mut rng)))
            .collect();
        draws.sort_unstable();
        draws
    }

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Compares the quantiles of 100,000 samples with their theoretical values, in microseconds.
    #[test]
    fn latency_samples_match_expected_quantiles() {
        let quantiles = [0.01, 0.5, 0.99];
        for (latency, expected) in [
            (Latency::constant(ms(3)), [3_000, 3_000, 3_000]),
            (Latency::between(ms(10), ms(20)), [10_100, 15_000, 19_900]),
            (Latency::between(ms(10), ms(5)), [10_000, 10_000, 10_000]),
            (Latency::lognormal(ms(10), ms(80)), [1_250, 10_000, 80_000]),
            (Latency::lognormal(ms(10), ms(5)), [10_000, 10_000, 10_000]),
        ] {
            let draws = sorted(latency);
            for (quantile, expected) in quantiles.into_iter().zip(expected) {
                let at = (quantile * DRAWS as f64) as usize;
                let error = draws[at].abs_diff(expected);
                assert!(
                    error <= expected / 20 + 10,
                    "{latency} at quantile {quantile}: expected about {expected}, got {}",
                    draws[at]
                );
            }
        }
    }

    /// Pins the first few samples (in microseconds), which must be identical on every machine.
    #[test]
    fn latency_samples_match_golden_values() {
        let first = |latency: Latency| {
            let mut rng = SimRng::new(1, "latency");
            [(); 3].map(|()| micros(latency.sample(&mut rng)))
        };
        let draws = [
            first(Latency::between(ms(10), ms(20))),
            first(Latency::lognormal(ms(10), ms(80))),
        ];
        let expected = [[16_742, 14_224, 15_717], [20_895, 3_012, 4_692]];
        assert_eq!(draws, expected);
    }

    #[test]
    fn latency_is_capped_at_segment_lifetime() {
        let draws = sorted(Latency::lognormal(ms(100), ms(100_000)));
        assert_eq!(draws.last(), Some(&micros(Latency::MAX)));
        let constant = Latency::constant(Duration::MAX);
        assert_eq!(constant.sample(&mut SimRng::new(1, "")), Latency::MAX);
    }
}

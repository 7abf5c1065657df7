//! [`Latency`]: the time that a packet takes, as a distribution. It is computed with `libm` instead
//! of the platform's mathematics library, so that every machine draws the same values.

use std::fmt;
use std::time::Duration;

use super::rng::SimRng;

/// The time that a packet takes, in whole microseconds. No draw is longer than
/// [`Latency::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency(LatencyDistribution);

/// A distribution. Its durations are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LatencyDistribution {
    LogNormal { median: u64, p99: u64 },
    Uniform { min: u64, max: u64 },
}

impl Latency {
    /// The longest latency of any packet: the maximum segment lifetime of RFC 9293 §3.4.2.
    pub const MAX: Duration = Duration::from_secs(120);

    /// Returns a latency that is always the same.
    #[must_use]
    pub const fn constant(latency: Duration) -> Self {
        Self::between(latency, latency)
    }

    /// Returns the uniform distribution from `min` to `max`. A `max` below `min` counts as `min`.
    #[must_use]
    pub const fn between(min: Duration, max: Duration) -> Self {
        let min = micros(min);
        let max = micros(max);
        Self(LatencyDistribution::Uniform {
            min,
            max: if max < min { min } else { max },
        })
    }

    /// Returns the log-normal distribution, which fits most real networks. Half of all draws are at
    /// most `median`, and 99 of 100 are at most `p99`. A `p99` below `median` counts as `median`.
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

/// Returns whole microseconds, at most [`u64::MAX`].
const fn micros(duration: Duration) -> u64 {
    let micros = duration.as_micros();
    if micros > u64::MAX as u128 {
        u64::MAX
    } else {
        micros as u64
    }
}

/// Returns both in microseconds. Neither is 0, and the second is at least as long as the first.
const fn ordered(median: Duration, p99: Duration) -> (u64, u64) {
    let median = micros(median);
    let p99 = micros(p99);
    let median = if median == 0 { 1 } else { median };
    (median, if p99 < median { median } else { p99 })
}

/// Draws from the standard normal distribution, with Marsaglia's polar method.
fn normal(rng: &mut SimRng) -> f64 {
    loop {
        let (x, y) = (coordinate(rng), coordinate(rng));
        let square = x * x + y * y;
        if square < 1.0 {
            return x * libm::sqrt(-2.0 * libm::log(square) / square);
        }
    }
}

/// Draws a number between -1 and 1 that is neither -1, 0 nor 1.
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

    /// Compares quantiles of 100,000 draws with those of the textbook, in microseconds.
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
                    "{latency} at {quantile}: {} for {expected}",
                    draws[at]
                );
            }
        }
    }

    /// The first draws of a seed, in microseconds. They must be the same on every machine.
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

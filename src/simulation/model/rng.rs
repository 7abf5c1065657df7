//! Probabilities and seeded random number generators.
//!
//! Each [`SimRng`] is seeded from the run's seed and its own name. Adding a fault or a node
//! therefore leaves the other generators' output unchanged, which keeps runs that differ by one
//! fault comparable.

use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;

use phalanx_gossip::wire::hash::sha256;

/// A probability, in parts per million.
///
/// It is stored as an integer so that results are identical on every machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probability(u32);

impl Probability {
    /// A probability of 0 %.
    pub const NEVER: Self = Self(0);
    /// A probability of 100 %.
    pub const ALWAYS: Self = Self(Self::ONE_MILLION);
    pub(crate) const ONE_MILLION: u32 = 1_000_000;

    /// Creates a probability from a percentage, capped at 100.
    #[must_use]
    pub const fn percent(percent: u32) -> Self {
        Self::new(percent.saturating_mul(10_000))
    }

    /// Creates a probability from parts per million, capped at one million.
    #[must_use]
    pub const fn new(per_million: u32) -> Self {
        if per_million > Self::ONE_MILLION {
            Self::ALWAYS
        } else {
            Self(per_million)
        }
    }

    /// Returns the probability in parts per million.
    #[must_use]
    pub const fn per_million(self) -> u32 {
        self.0
    }
}

impl std::fmt::Display for Probability {
    /// Formats the probability as a percentage, without trailing zeros.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let whole = self.0 / 10_000;
        let parts = self.0 % 10_000;
        if parts == 0 {
            return write!(f, "{whole} %");
        }
        let decimals = format!("{parts:04}");
        write!(f, "{whole}.{} %", decimals.trim_end_matches('0'))
    }
}

/// A seeded RNG dedicated to a single purpose.
#[derive(Debug)]
pub(crate) struct SimRng(Pcg64);

impl SimRng {
    pub(crate) fn new(seed: u64, name: &str) -> Self {
        let bytes = derive_seed(seed, name);
        let (state, stream) = bytes.split_at(16);
        let number = |half: &[u8]| u128::from_be_bytes(half.try_into().expect("half of 32 bytes"));
        Self(Pcg64::new(number(state), number(stream)))
    }

    /// Returns `true` with the given probability.
    pub(crate) fn random_bool(&mut self, probability: Probability) -> bool {
        probability != Probability::NEVER
            && self.0.random_range(0..Probability::ONE_MILLION) < probability.per_million()
    }

    /// Returns a uniformly distributed number in `min..=max`.
    pub(crate) fn between(&mut self, min: u64, max: u64) -> u64 {
        if min < max {
            self.0.random_range(min..=max)
        } else {
            min
        }
    }

    pub(crate) fn byte(&mut self) -> u8 {
        self.0.random()
    }

    pub(crate) fn bits(&mut self) -> u32 {
        self.0.random()
    }

    /// Returns a number in `0..bound`. `bound` must not be 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(0..bound)
    }

    /// Returns a duration of at most `max`, in whole microseconds.
    pub(crate) fn up_to(&mut self, max: Duration) -> Duration {
        let max = u64::try_from(max.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.between(0, max))
    }

    pub(crate) fn bytes(&mut self) -> [u8; 32] {
        self.0.random()
    }
}

/// The packet RNGs for one node and protocol. Each kind of decision has its own RNG so that the
/// decisions don't influence each other.
#[derive(Debug)]
pub(crate) struct PacketRngs {
    pub(crate) duplicate: SimRng,
    pub(crate) latency: SimRng,
    /// Used for the extra latency sample of duplicated and reordered packets.
    pub(crate) second_latency: SimRng,
    pub(crate) loss: SimRng,
    pub(crate) reorder: SimRng,
}

impl PacketRngs {
    pub(crate) fn new(seed: u64, name: &str) -> Self {
        let of = |purpose: &str| SimRng::new(seed, &format!("{purpose} of {name}"));
        Self {
            duplicate: of("double"),
            latency: of("latency"),
            second_latency: of("second latency"),
            loss: of("loss"),
            reorder: of("reordering"),
        }
    }
}

/// Derives 32 bytes from the run's seed and `name`.
pub(crate) fn derive_seed(seed: u64, name: &str) -> [u8; 32] {
    sha256(
        &[
            b"Phalanx simulation",
            &seed.to_be_bytes()[..],
            name.as_bytes(),
        ]
        .concat(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bool_matches_probability() {
        let mut rng = SimRng::new(1, "rates");
        let hits = (0..100_000)
            .filter(|_| rng.random_bool(Probability::percent(20)))
            .count();
        assert!(
            (19_500..20_500).contains(&hits),
            "expected about 20,000, got {hits}"
        );
    }

    #[test]
    fn rng_sequence_depends_on_seed_and_name() {
        let draws = |seed, name| {
            let mut rng = SimRng::new(seed, name);
            [(); 4].map(|()| rng.bits())
        };
        assert_eq!(draws(1, "a"), draws(1, "a"));
        assert_ne!(draws(1, "a"), draws(1, "b"));
        assert_ne!(draws(1, "a"), draws(2, "a"));
    }

    #[test]
    fn probability_displays_as_percentage() {
        for (per_million, expected) in [
            (0, "0 %"),
            (1, "0.0001 %"),
            (1_000, "0.1 %"),
            (205_000, "20.5 %"),
            (2_000_000, "100 %"),
        ] {
            assert_eq!(Probability::new(per_million).to_string(), expected);
        }
        assert_eq!(Probability::percent(7), Probability::new(70_000));
    }
}

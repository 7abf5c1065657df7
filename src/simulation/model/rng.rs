//! [`Probability`], and the seeded random generator [`SimRng`].
//!
//! Each generator is derived from the seed of the run and from its own name. Therefore a new fault
//! or a new node does not change what other generators draw, and two runs that differ in one fault
//! stay comparable.

use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;

use phalanx_gossip::wire::hash::sha256;

/// A probability in millionths. It is an integer, so that every machine draws the same values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probability(u32);

impl Probability {
    /// The probability of an event that never happens.
    pub const NEVER: Self = Self(0);
    /// The probability of an event that always happens.
    pub const ALWAYS: Self = Self(Self::ONE_MILLION);
    pub(crate) const ONE_MILLION: u32 = 1_000_000;

    /// Returns the probability of `percent` in a hundred, at most 100.
    #[must_use]
    pub const fn percent(percent: u32) -> Self {
        Self::new(percent.saturating_mul(10_000))
    }

    /// Returns the probability of `per_million` in a million, at most a million.
    #[must_use]
    pub const fn new(per_million: u32) -> Self {
        if per_million > Self::ONE_MILLION {
            Self::ALWAYS
        } else {
            Self(per_million)
        }
    }

    /// Returns the probability in millionths.
    #[must_use]
    pub const fn per_million(self) -> u32 {
        self.0
    }
}

impl std::fmt::Display for Probability {
    /// Prints a percentage, with as many decimals as it needs.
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

/// A random generator for one purpose.
#[derive(Debug)]
pub(crate) struct SimRng(Pcg64);

impl SimRng {
    /// Creates the generator with this name for a run with this seed.
    pub(crate) fn new(seed: u64, name: &str) -> Self {
        let bytes = derive_seed(seed, name);
        let (state, stream) = bytes.split_at(16);
        let number = |half: &[u8]| u128::from_be_bytes(half.try_into().expect("half of 32 bytes"));
        Self(Pcg64::new(number(state), number(stream)))
    }

    /// Draws whether an event with this probability happens.
    pub(crate) fn random_bool(&mut self, probability: Probability) -> bool {
        probability != Probability::NEVER
            && self.0.random_range(0..Probability::ONE_MILLION) < probability.per_million()
    }

    /// Draws a number from `min` to `max`. All numbers are equally likely.
    pub(crate) fn between(&mut self, min: u64, max: u64) -> u64 {
        if min < max {
            self.0.random_range(min..=max)
        } else {
            min
        }
    }

    /// Draws a byte.
    pub(crate) fn byte(&mut self) -> u8 {
        self.0.random()
    }

    /// Draws 32 bits.
    pub(crate) fn bits(&mut self) -> u32 {
        self.0.random()
    }

    /// Draws a number below `bound`, which is not 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(0..bound)
    }

    /// Draws a time up to `max`, in whole microseconds.
    pub(crate) fn up_to(&mut self, max: Duration) -> Duration {
        let max = u64::try_from(max.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.between(0, max))
    }

    /// Draws 32 bytes.
    pub(crate) fn bytes(&mut self) -> [u8; 32] {
        self.0.random()
    }
}

/// The generators for the packets of one node and protocol. Each decision has its own generator, so
/// that no decision changes another.
#[derive(Debug)]
pub(crate) struct PacketRngs {
    pub(crate) duplicate: SimRng,
    pub(crate) latency: SimRng,
    /// For the second latency of duplicated and reordered packets.
    pub(crate) second_latency: SimRng,
    pub(crate) loss: SimRng,
    pub(crate) reorder: SimRng,
}

impl PacketRngs {
    /// Creates the generators with this name for a run with this seed.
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

/// Derives the 32 bytes with this name for a run with this seed.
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
        assert!((19_500..20_500).contains(&hits), "{hits}");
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

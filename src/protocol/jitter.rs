//! Randomizes delays, so that nodes reacting to the same event don't retry in lockstep.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;

/// A random factor for one or more delays.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Jitter {
    percent: u32,
}

impl Jitter {
    pub(crate) fn draw(rng: &mut Pcg64, percent: RangeInclusive<u32>) -> Self {
        let percent = rng.random_range(percent);
        Self { percent }
    }

    pub(crate) fn apply(self, delay: Duration) -> Duration {
        delay * self.percent / 100
    }
}

//! Measures two implementations in alternating rounds, so that background load affects both
//! equally.

use std::fmt;
use std::time::{Duration, Instant};

/// How many times each side is measured.
const ROUNDS: usize = 21;

/// Runs one batch and returns the time per operation.
pub(crate) type BatchTimer<'a> = &'a mut dyn FnMut() -> Duration;

/// Both sides' timings for one comparison.
pub(crate) struct BenchComparison {
    name: String,
    ours: Vec<Duration>,
    theirs: Vec<Duration>,
}

impl BenchComparison {
    /// Runs the two sides alternately, after an unrecorded warm-up round.
    pub(crate) fn run(name: String, ours: BatchTimer<'_>, theirs: BatchTimer<'_>) -> Self {
        let mut comparison = Self {
            name,
            ours: Vec::new(),
            theirs: Vec::new(),
        };
        ours();
        theirs();
        for _ in 0..ROUNDS {
            comparison.ours.push(ours());
            comparison.theirs.push(theirs());
        }
        comparison
    }

    pub(crate) fn our_median(&self) -> Duration {
        percentile(&self.ours, 50)
    }

    /// Formats the per-round ratio of foca's time to ours as `ratio NAME MEDIAN [P10 P90]`. A ratio
    /// above 1 means that we are faster.
    pub(crate) fn ratio(&self) -> String {
        let ratios: Vec<_> = self
            .theirs
            .iter()
            .zip(&self.ours)
            .map(|(theirs, ours)| theirs.as_secs_f64() / ours.as_secs_f64())
            .collect();
        let [low, middle, high] = [10, 50, 90].map(|percent| percentile(&ratios, percent));
        format!("ratio {} {middle:.2} [{low:.2} {high:.2}]", self.name)
    }
}

impl fmt::Display for BenchComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ours = self.our_median();
        let theirs = percentile(&self.theirs, 50);
        write!(
            f,
            "time {:<24} ours {ours:>10.2?}   foca {theirs:>10.2?}",
            self.name
        )
    }
}

/// Runs `call` `count` times and returns the mean time per call.
pub(crate) fn time(count: usize, mut call: impl FnMut(usize)) -> Duration {
    #[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
    let start = Instant::now();
    for number in 0..count {
        call(number);
    }
    start.elapsed() / u32::try_from(count).expect("the count should fit in a u32")
}

fn percentile<T: Copy + PartialOrd>(values: &[T], percent: usize) -> T {
    let mut sorted = values.to_vec();
    sorted.sort_by(|one, other| one.partial_cmp(other).expect("timings should not be NaN"));
    sorted[(sorted.len() - 1) * percent / 100]
}

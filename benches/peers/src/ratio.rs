//! Compares Phalanx with a baseline in alternating rounds, so that background load affects both
//! equally.
//!
//! Each benchmark prints one line:
//!
//! ```text
//! ratio NAME MEDIAN [P10 P90]  goal >= 0.90: met    ours 1.2 GiB/s, bare 1.3 GiB/s
//! ```

use std::fmt;

use crate::{BenchArgs, BoxError};

/// The target for a benchmark's median ratio.
#[derive(Clone, Copy, Debug)]
pub enum RatioGoal {
    /// Higher is better, and the ratio should be at least this value.
    AtLeast(f64),
    /// Lower is better, and the ratio should be at most this value.
    AtMost(f64),
    /// The ratio is reported for information only.
    None,
}

/// The unit in which both sides are measured.
#[derive(Clone, Copy, Debug)]
pub enum MeasurementUnit {
    /// Bytes per second.
    BytesPerSecond,
    /// Operations per second.
    PerSecond,
    /// Seconds.
    Seconds,
}

/// A benchmark that divides our result by the baseline's in each round.
#[derive(Clone, Debug)]
pub struct RatioBenchmark {
    /// The benchmark's name.
    pub name: String,
    /// The baseline's name.
    pub peer: &'static str,
    /// The unit of both measurements.
    pub unit: MeasurementUnit,
    /// The target for the ratio.
    pub goal: RatioGoal,
    rounds: Vec<(f64, f64)>,
}

impl RatioBenchmark {
    /// Creates a benchmark that hasn't been run yet.
    #[must_use]
    pub fn new(
        name: impl Into<String>,
        peer: &'static str,
        unit: MeasurementUnit,
        goal: RatioGoal,
    ) -> Self {
        Self {
            name: name.into(),
            peer,
            unit,
            goal,
            rounds: Vec::new(),
        }
    }

    /// Runs a warm-up round followed by the measured rounds, then prints the ratio.
    ///
    /// `round` returns our measurement followed by the baseline's.
    ///
    /// # Errors
    ///
    /// Returns an error if any round fails.
    pub async fn measure(
        mut self,
        args: &BenchArgs,
        mut round: impl AsyncFnMut() -> Result<(f64, f64), BoxError>,
    ) -> Result<Self, BoxError> {
        round().await?;
        for _ in 0..args.rounds() {
            self.rounds.push(round().await?);
        }
        println!("{self}");
        Ok(self)
    }

    fn percentile(&self, percent: usize) -> f64 {
        percentile(
            self.rounds.iter().map(|(ours, theirs)| ours / theirs),
            percent,
        )
    }
}

impl fmt::Display for RatioBenchmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [low, middle, high] = [10, 50, 90].map(|percent| self.percentile(percent));
        let (is_met, goal) = match self.goal {
            RatioGoal::AtLeast(least) => (middle >= least, format!("goal >= {least:.2}")),
            RatioGoal::AtMost(most) => (middle <= most, format!("goal <= {most:.2}")),
            RatioGoal::None => (true, String::new()),
        };
        let goal = match (goal.is_empty(), is_met) {
            (true, _) => "no goal".to_owned(),
            (false, true) => goal + ": met",
            (false, false) => goal + ": MISSED",
        };
        let ours = percentile(self.rounds.iter().map(|round| round.0), 50);
        let theirs = percentile(self.rounds.iter().map(|round| round.1), 50);
        write!(
            f,
            "ratio {:<24} {middle:.2} [{low:.2} {high:.2}]  {goal:<20} ours {}, {} {}",
            self.name,
            self.unit.show(ours),
            self.peer,
            self.unit.show(theirs)
        )
    }
}

impl MeasurementUnit {
    fn show(self, figure: f64) -> String {
        match self {
            Self::BytesPerSecond => format!("{:.0} MiB/s", figure / f64::from(1 << 20)),
            Self::PerSecond => format!("{figure:.0} /s"),
            Self::Seconds => format!("{:.1} µs", figure * 1e6),
        }
    }
}

/// Returns the given percentile of `figures`, or `NaN` if there are none.
pub fn percentile(figures: impl Iterator<Item = f64>, percent: usize) -> f64 {
    let mut sorted: Vec<f64> = figures.collect();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().saturating_sub(1);
    sorted
        .get(last * percent / 100)
        .copied()
        .unwrap_or(f64::NAN)
}

//! [`RatioBenchmark`]: rounds in which two sides take turns, so that a busy machine slows both, and
//! their results.
//!
//! ```text
//! ratio NAME MEDIAN [P10 P90]  goal >= 0.90: met    ours 1.2 GiB/s, bare 1.3 GiB/s
//! ```

use std::fmt;

use crate::{BenchArgs, BoxError};

/// The goal for the median of the ratios.
#[derive(Clone, Copy, Debug)]
pub enum RatioGoal {
    /// The ratio should be at least this value, because higher figures are better.
    AtLeast(f64),
    /// The ratio should be at most this value, because lower figures are better.
    AtMost(f64),
    /// There is no goal. The ratio is only printed.
    None,
}

/// The unit of the two sides' figures.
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
    /// The name of the benchmark.
    pub name: String,
    /// The name of the other side.
    pub peer: &'static str,
    /// The unit of both figures.
    pub unit: MeasurementUnit,
    /// The goal for the ratio.
    pub goal: RatioGoal,
    rounds: Vec<(f64, f64)>,
}

impl RatioBenchmark {
    /// Creates a benchmark without results.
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

    /// Measures all rounds and prints the ratio. Each round returns our figure and the other
    /// side's. The first round only warms up and does not count.
    ///
    /// # Errors
    ///
    /// If a round fails.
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

/// Returns a percentile of figures, or `NaN` if there are none.
pub fn percentile(figures: impl Iterator<Item = f64>, percent: usize) -> f64 {
    let mut sorted: Vec<f64> = figures.collect();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().saturating_sub(1);
    sorted
        .get(last * percent / 100)
        .copied()
        .unwrap_or(f64::NAN)
}

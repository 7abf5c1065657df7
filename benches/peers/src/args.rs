//! [`BenchArgs`]: the selected benchmarks, and their length.

use std::env;

/// The normal number of rounds of a benchmark.
const ROUNDS: usize = 21;
/// The number of rounds with `--short`.
const ROUNDS_SHORT: usize = 3;

/// The arguments of the command line: names that select benchmarks, and `--short`.
#[derive(Clone, Debug)]
pub struct BenchArgs {
    names: Vec<String>,
    /// True if the run must only show that the benchmarks work.
    pub is_short: bool,
}

impl BenchArgs {
    /// Returns the arguments of this process.
    #[must_use]
    pub fn new() -> Self {
        let (options, names): (Vec<_>, _) =
            env::args().skip(1).partition(|it| it.starts_with("--"));
        Self {
            names,
            is_short: options.iter().any(|it| it == "--short"),
        }
    }

    /// Returns whether a benchmark with this name is selected.
    #[must_use]
    pub fn wants(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|it| name.contains(it.as_str()))
    }

    /// Returns the number of rounds.
    #[must_use]
    pub const fn rounds(&self) -> usize {
        if self.is_short { ROUNDS_SHORT } else { ROUNDS }
    }

    /// Returns the number of operations in a round. With `--short`, it is a sixteenth of `full`.
    #[must_use]
    pub const fn amount(&self, full: usize) -> usize {
        if self.is_short { full / 16 } else { full }
    }
}

impl Default for BenchArgs {
    fn default() -> Self {
        Self::new()
    }
}

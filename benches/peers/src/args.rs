//! Command-line arguments for the benchmarks.

use std::env;

const ROUNDS: usize = 21;
const ROUNDS_SHORT: usize = 3;

/// The benchmark name filters and the `--short` flag.
#[derive(Clone, Debug)]
pub struct BenchArgs {
    names: Vec<String>,
    /// Whether this is only a quick smoke test.
    pub is_short: bool,
}

impl BenchArgs {
    /// Parses this process's arguments.
    #[must_use]
    pub fn new() -> Self {
        let (options, names): (Vec<_>, _) =
            env::args().skip(1).partition(|it| it.starts_with("--"));
        Self {
            names,
            is_short: options.iter().any(|it| it == "--short"),
        }
    }

    /// Returns whether the named benchmark should run.
    #[must_use]
    pub fn wants(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|it| name.contains(it.as_str()))
    }

    /// Returns how many rounds to run.
    #[must_use]
    pub const fn rounds(&self) -> usize {
        if self.is_short { ROUNDS_SHORT } else { ROUNDS }
    }

    /// Returns the number of operations per round. This is normally `full`, but only a sixteenth of
    /// `full` with `--short`.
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

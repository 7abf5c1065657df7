//! Seed selection for randomized tests.

use std::env;

/// Returns the seeds to run, printing each as it's yielded so that a failure shows which one was in
/// use.
///
/// `all` is the test's full set of seeds. The `PHALANX_SEEDS` variable selects which seeds actually
/// run:
///
/// | value | seeds |
/// |---|---|
/// | unset | only the first in `all`, to keep `cargo test` quick |
/// | `all` | everything in `all`, as in `.ci/run extended` |
/// | `100` | 1 to 100 |
/// | `7..9` | 7 to 9, inclusive |
///
/// A seed that once found a bug should always run, so list it directly instead of passing it
/// through this function.
///
/// # Panics
///
/// Panics if `PHALANX_SEEDS` is set to anything else.
pub fn seeds(all: impl IntoIterator<Item = u64>) -> impl ExactSizeIterator<Item = u64> {
    let chosen = choose(env::var("PHALANX_SEEDS").ok().as_deref(), all);
    let chosen =
        chosen.expect("PHALANX_SEEDS must be `all`, a count such as 100, or a range such as 7..9");
    chosen
        .into_iter()
        .inspect(|seed| println!("PHALANX_SEEDS={seed}..{seed}"))
}

/// Returns `full` if `PHALANX_SEEDS=all` is set, and `quick` otherwise.
///
/// `quick` should be the smallest count or length that still demonstrates the behaviour.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    let is_full = env::var("PHALANX_SEEDS").is_ok_and(|value| value == "all");
    if is_full { full } else { quick }
}

fn choose(variable: Option<&str>, all: impl IntoIterator<Item = u64>) -> Option<Vec<u64>> {
    let seeds: Vec<u64> = match variable {
        None => all.into_iter().take(1).collect(),
        Some("all") => all.into_iter().collect(),
        Some(range) => {
            let (first, last) = range.split_once("..").unwrap_or(("1", range));
            (first.parse().ok()?..=last.parse().ok()?).collect()
        }
    };
    (!seeds.is_empty()).then_some(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn env_var_selects_test_seeds() {
        assert_eq!(choose(None, 4..=6), Some(vec![4]));
        assert_eq!(choose(Some("all"), 4..=6), Some(vec![4, 5, 6]));
        assert_eq!(choose(Some("2"), 4..=6), Some(vec![1, 2]));
        assert_eq!(choose(Some("0..1"), 4..=6), Some(vec![0, 1]));
        for invalid in ["", "0", "9..7", "many"] {
            assert_eq!(choose(Some(invalid), 4..=6), None, "{invalid}");
        }
    }
}

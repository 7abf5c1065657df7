//! Chooses the seeds of randomized tests.

use std::env;

/// Returns the seeds to run, and prints each one before its turn, so that a failure shows its seed.
///
/// `all` has the seeds of the test's full form. The variable `PHALANX_SEEDS` chooses:
///
/// | value | seeds |
/// |---|---|
/// | none | the first of `all`, which keeps `cargo test` quick |
/// | `all` | all of `all`, as `.ci/run extended` does |
/// | `100` | 1 to 100 |
/// | `7..9` | 7 to 9, with both ends |
///
/// A seed that has once found a fault must always run, so its test names it without this function.
///
/// # Panics
///
/// If the variable has another form.
pub fn seeds(all: impl IntoIterator<Item = u64>) -> impl ExactSizeIterator<Item = u64> {
    let chosen = choose(env::var("PHALANX_SEEDS").ok().as_deref(), all);
    let chosen =
        chosen.expect("PHALANX_SEEDS is `all`, a count such as 100, or a range such as 7..9");
    chosen
        .into_iter()
        .inspect(|seed| println!("PHALANX_SEEDS={seed}..{seed}"))
}

/// Returns `full` with `PHALANX_SEEDS=all`, and otherwise `quick`, which is the smallest count or
/// length that shows the behaviour.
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

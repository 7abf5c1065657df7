//! Words the errors for a scenario's syntax and names, and suggests corrections.

use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Error as YamlError, UserMessageFormatter};

use super::error::ScenarioLineError;
use super::shape;

/// Turns a YAML error into a line number and a readable message. `root` points to the schema that
/// `text` should have matched.
pub(super) fn explain(error: &YamlError, text: &str, root: &str) -> ScenarioLineError {
    let error = error.without_snippet();
    let line = error.location().map_or(1, |location| location.line());
    let message = match error {
        YamlError::SerdeUnknownField {
            field: word,
            expected,
            ..
        }
        | YamlError::SerdeUnknownVariant {
            variant: word,
            expected,
            ..
        } => match word.as_str() {
            "" => format!("missing key; expected one of {}", expected.join(", ")),
            word if may_mean_for(word, expected) => {
                format!(
                    "unknown name {word}{} ({FOR_HINT})",
                    suggest(word, expected)
                )
            }
            word => format!("unknown name {word}{}", suggest(word, expected)),
        },
        YamlError::Unexpected {
            expected: "mapping start",
            ..
        } => error
            .location()
            .and_then(|at| shape::expected_mapping(text, root, at))
            .unwrap_or_else(|| "expected a mapping".to_owned()),
        YamlError::Unexpected {
            expected: "sequence start",
            ..
        } => "expected a list, as in [a, b]".to_owned(),
        YamlError::MultipleDocuments { .. } => {
            "unexpected second document; give each scenario its own file".to_owned()
        }
        YamlError::Budget {
            breach: BudgetBreach::Nodes { nodes },
            ..
        } => format!(
            "the scenario has more than {} values and keys; repeat a fault with `every` and `times`",
            nodes - 1
        ),
        YamlError::Budget {
            breach: BudgetBreach::Depth { depth },
            ..
        } => format!("nesting is too deep (over {} levels)", depth - 1),
        error => {
            let text = error.render_with_formatter(&UserMessageFormatter);
            let end = text.rfind(" at line ").unwrap_or(text.len());
            text[..end].to_owned()
        }
    };
    (line, message)
}

pub(super) const FOR_HINT: &str = "to end a fault, add `for` to its entry";

/// Returns whether an unknown key could be an attempt to say how long a fault lasts.
fn may_mean_for(word: &str, choices: &[&str]) -> bool {
    let expects_fault = choices.contains(&"partition");
    (expects_fault || matches!(word, "duration" | "heal")) && close_match(word, choices).is_none()
}

/// Returns `; did you mean x?` if there is a close match, and otherwise lists the choices.
pub(super) fn suggest(word: &str, choices: &[&str]) -> String {
    match close_match(word, choices) {
        Some(near) => format!("; did you mean {near}?"),
        None if choices.is_empty() => String::new(),
        None => format!("; expected one of {}", choices.join(", ")),
    }
}

fn close_match<'a>(word: &str, choices: &[&'a str]) -> Option<&'a str> {
    // Comparing two names takes quadratic time, and nobody types one this long.
    let is_short = |name: &&str| name.len() <= 64;
    let word = Some(word).filter(is_short)?;
    let distance = |choice: &&str| strsim::osa_distance(word, choice);
    let nearest = choices
        .iter()
        .copied()
        .filter(is_short)
        .min_by_key(distance);
    nearest.filter(|near| distance(near) <= 1 + near.len() / 4)
}

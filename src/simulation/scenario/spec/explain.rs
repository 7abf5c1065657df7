//! Words the errors for unknown names, and suggests corrections.

pub(super) const FOR_HINT: &str = "to end a fault, add `for` to its entry";

/// Explains that `word` is none of the expected keys or values.
pub(super) fn unknown_name(word: &str, expected: &[&str]) -> String {
    if word.is_empty() {
        return format!("missing key; expected one of {}", expected.join(", "));
    }
    let message = format!("unknown name {word}{}", suggest(word, expected));
    if may_mean_for(word, expected) {
        format!("{message} ({FOR_HINT})")
    } else {
        message
    }
}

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

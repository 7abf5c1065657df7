//! Parses and formats numbers, durations and booleans using Zeebe's syntax.
//!
//! Size units are upper case and binary, so `4MB` is 4 × 1,048,576 bytes.

use std::time::Duration;

use super::duration::parse_duration;
use crate::spelling::normalize;

/// Parses a boolean, ignoring case.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Some(true),
        "false" | "off" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Like [`parse_duration`], but also accepts the forms found in Zeebe's files: a bare number of
/// milliseconds, upper-case units and a leading plus sign.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    if let Ok(millis) = text.parse() {
        return Some(Duration::from_millis(millis));
    }
    let unsigned = text.strip_prefix('+').unwrap_or(text);
    parse_duration(&unsigned.to_ascii_lowercase()).ok()
}

/// Parses a size such as `4MB` or `512KB`. A bare number means bytes.
pub(crate) fn size(text: &str) -> Option<u64> {
    let compact: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    let (number, unit) = split_unit(&compact)?;
    let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| *name == unit)?;
    u64::try_from(number.checked_mul(*factor)?).ok()
}

/// Matches `text` against `choices`, ignoring case, dashes and underscores.
pub(crate) fn choice(text: &str, choices: &[&'static str]) -> Option<&'static str> {
    let wanted = normalize(text);
    choices
        .iter()
        .copied()
        .find(|name| normalize(name) == wanted)
}

/// Formats a duration using the largest unit that divides it evenly.
pub(crate) fn format_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos().cast_signed();
    let largest_first = DURATION_UNITS.iter().rev();
    format_in_units(nanos, largest_first).unwrap_or_else(|| "0s".to_owned())
}

/// Formats a size using the largest unit that divides it evenly.
pub(crate) fn format_size(bytes: u64) -> String {
    let largest_first = SIZE_UNITS[1..].iter().rev();
    format_in_units(bytes.into(), largest_first).unwrap_or_else(|| "0B".to_owned())
}

const DURATION_UNITS: [(&str, i128); 7] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
    ("d", 86_400 * SECOND),
];
const SECOND: i128 = 1_000_000_000;

const SIZE_UNITS: [(&str, i128); 6] = [
    ("", 1),
    ("B", 1),
    ("KB", 1 << 10),
    ("MB", 1 << 20),
    ("GB", 1 << 30),
    ("TB", 1 << 40),
];

/// Splits `+12ab` into 12 and `ab`.
fn split_unit(text: &str) -> Option<(i128, &str)> {
    let unit_at = text
        .trim_end_matches(|c: char| c.is_ascii_alphabetic())
        .len();
    let (number, unit) = text.split_at(unit_at);
    Some((factor(number)?, unit))
}

pub(crate) fn integer(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// Parses a 64-bit integer and widens it, so that multiplying by a unit can't overflow.
fn factor(text: &str) -> Option<i128> {
    integer(text).map(i128::from)
}

fn format_in_units<'u>(
    amount: i128,
    mut largest_first: impl Iterator<Item = &'u (&'static str, i128)>,
) -> Option<String> {
    if amount == 0 {
        return None;
    }
    largest_first
        .find(|(_, factor)| amount % factor == 0)
        .map(|(unit, factor)| format!("{}{unit}", amount / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i128 = 1_000_000;

    #[test]
    fn durations_accept_shared_and_zeebe_forms() {
        for (text, expected) in [
            ("250ms", Some(250 * MS)),
            ("250", Some(250 * MS)),
            ("+10s", Some(10 * SECOND)),
            ("10S", Some(10 * SECOND)),
            ("1m", Some(60 * SECOND)),
            ("2h", Some(7_200 * SECOND)),
            ("1d", Some(86_400 * SECOND)),
            ("7us", Some(7_000)),
            ("7ns", Some(7)),
            ("-1s", None),
            ("0", Some(0)),
            ("PT1S", None),
            ("1.5s", Some(1_500 * MS)),
            ("1 s", Some(SECOND)),
            ("10sec", Some(10 * SECOND)),
            ("1m30s", Some(90 * SECOND)),
            ("1M", Some(60 * SECOND)),
            ("1.5", None),
            ("s", None),
            ("", None),
            ("-", None),
            ("99999999999999999999s", None),
        ] {
            let nanos = duration(text).map(|duration| duration.as_nanos().cast_signed());
            assert_eq!(nanos, expected, "{text:?}");
        }
    }

    #[test]
    fn size_units_are_binary_and_upper_case() {
        for (text, expected) in [
            ("4MB", Some(4 << 20)),
            ("4 MB", Some(4 << 20)),
            ("1KB", Some(1_024)),
            ("1GB", Some(1 << 30)),
            ("1TB", Some(1 << 40)),
            ("17B", Some(17)),
            ("17", Some(17)),
            ("-1MB", None),
            ("4mb", None),
            ("4Mb", None),
            ("4M", None),
            ("4MiB", None),
            ("4.5MB", None),
            ("MB", None),
            ("", None),
        ] {
            assert_eq!(size(text), expected, "{text:?}");
        }
    }

    #[test]
    fn booleans_accept_four_spellings_each() {
        for text in ["true", "on", "yes", "1", "TRUE", "Yes"] {
            assert_eq!(boolean(text), Some(true), "{text:?}");
        }
        for text in ["false", "off", "no", "0", "False", "NO"] {
            assert_eq!(boolean(text), Some(false), "{text:?}");
        }
        for text in ["", "y", "enabled", "2", "tru"] {
            assert_eq!(boolean(text), None, "{text:?}");
        }
    }

    #[test]
    fn choices_ignore_case_and_separators() {
        let choices = ["off", "ifPresent", "require"];
        for text in ["ifPresent", "IF_PRESENT", "if-present", "ifpresent"] {
            assert_eq!(choice(text, &choices), Some("ifPresent"), "{text:?}");
        }
        for text in ["", "if", "ifpresents"] {
            assert_eq!(choice(text, &choices), None, "{text:?}");
        }
    }

    #[test]
    fn durations_and_sizes_format_in_largest_unit() {
        for (millis, expected) in [(0, "0s"), (1, "1ms"), (1_500, "1500ms"), (60_000, "1m")] {
            assert_eq!(format_duration(Duration::from_millis(millis)), expected);
        }
        for (bytes, expected) in [(0, "0B"), (17, "17B"), (1_536, "1536B"), (4 << 20, "4MB")] {
            assert_eq!(format_size(bytes), expected);
        }
    }
}

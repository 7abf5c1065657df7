//! Parses and formats numbers, durations and booleans using Zeebe's syntax.
//!
//! Size units are binary, so `4MB` is 4 × 1,048,576 bytes.

use std::borrow::Cow;
use std::time::Duration;

use percent_encoding::percent_decode_str;

use super::duration::parse_duration;
use crate::spelling::normalize;

/// Parses `true`, `on`, `yes`, `1` or their opposites, ignoring case.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Some(true),
        "false" | "off" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Like [`parse_duration`], but also accepts the forms found in Zeebe's files: a bare number of
/// milliseconds, upper-case units and a leading plus sign.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    if let Some(millis) = integer(text) {
        return millis.try_into().ok().map(Duration::from_millis);
    }
    let text = text.strip_prefix('+').unwrap_or(text).to_ascii_lowercase();
    parse_duration(&text).ok()
}

/// Parses a size such as `4MB`, `512kb` or `1Gi`. A bare number means bytes.
#[must_use]
pub fn size(text: &str) -> Option<u64> {
    let compact: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    let number = compact.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = &compact[number.len()..];
    let unit = match unit.to_ascii_uppercase().split_once('I') {
        Some((prefix, "" | "B")) if !prefix.is_empty() => format!("{prefix}B"),
        _ => unit.to_ascii_uppercase(),
    };
    let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| *name == unit)?;
    u64::try_from(i128::from(integer(number)?) * factor).ok()
}

/// Matches `text` against `choices`, ignoring case, dashes and underscores.
///
/// All spellings of a boolean are equivalent, because YAML 1.1 tools such as Helm rewrite `off` as
/// `false`.
pub(crate) fn choice(text: &str, choices: &[&'static str]) -> Option<&'static str> {
    let (wanted, switch) = (normalize(text), boolean(text));
    let is_match =
        |name: &&str| normalize(name) == wanted || (switch.is_some() && boolean(name) == switch);
    choices.iter().copied().find(is_match)
}

/// Converts Spring's `file:` URLs to paths, or returns `None` for a URL that names no local file.
pub(crate) fn path(text: &str) -> Option<Cow<'_, str>> {
    let Some(url) = text.strip_prefix("file:") else {
        return (!text.starts_with("classpath:")).then_some(text.into());
    };
    let mut path = match url.strip_prefix("//") {
        Some(rest) => Some(rest.strip_prefix("localhost").unwrap_or(rest))
            .filter(|path| path.starts_with(['/', '.']))?,
        None => Some(url).filter(|path| !path.is_empty())?,
    };
    if cfg!(windows) && path.get(2..3) == Some(":") {
        path = path.trim_start_matches('/');
    }
    percent_decode_str(path).decode_utf8().ok()
}

/// Formats a duration using the largest unit that divides it evenly. Unlike `1m 30s`, the result is
/// valid in Zeebe too, and needs no quotes in a shell.
pub(crate) fn format_duration(duration: Duration) -> String {
    match duration.as_nanos().cast_signed() {
        0 => "0s".to_owned(),
        nanos => format_in_units(nanos, &DURATION_UNITS),
    }
}

/// Formats a size using the largest unit that divides it evenly.
pub(crate) fn format_size(bytes: u64) -> String {
    match bytes {
        0 => "0B".to_owned(),
        bytes => format_in_units(bytes.into(), &SIZE_UNITS),
    }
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

/// Parses an integer. Helm prints those from a million upwards in the form `4.194304e+06`.
pub(crate) fn integer(text: &str) -> Option<i64> {
    let Some((mantissa, exponent)) = text.split_once("e+") else {
        return text.parse().ok();
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent: u32 = exponent.parse().ok()?;
    let zeros = exponent.checked_sub(fraction.len().try_into().ok()?)?;
    let digits: i64 = format!("{whole}{fraction}").parse().ok()?;
    digits.checked_mul(10_i64.checked_pow(zeros)?)
}

/// Formats `amount` in the largest of `units` that divides it evenly.
fn format_in_units(amount: i128, units: &[(&str, i128)]) -> String {
    let unit = units.iter().rfind(|(_, factor)| amount % factor == 0);
    let (name, factor) = unit.expect("the smallest unit divides everything");
    format!("{}{name}", amount / factor)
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
            ("PT1S", Some(SECOND)),
            ("PT0.25S", Some(250 * MS)),
            ("PT0,25S", Some(250 * MS)),
            ("pt1m30s", Some(90 * SECOND)),
            ("P1D", Some(86_400 * SECOND)),
            ("P1DT1H", Some(90_000 * SECOND)),
            ("3.6e+06", Some(3_600 * SECOND)),
            ("P1M", None),
            ("P1Y", None),
            ("P1S", None),
            ("PT1MS", None),
            ("PT1S1M", None),
            ("PT-1S", None),
            ("PT1", None),
            ("PT", None),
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
    fn size_units_are_binary() {
        for (text, expected) in [
            ("4MB", Some(4 << 20)),
            ("4 MB", Some(4 << 20)),
            ("1KB", Some(1_024)),
            ("1GB", Some(1 << 30)),
            ("1TB", Some(1 << 40)),
            ("17B", Some(17)),
            ("17", Some(17)),
            ("-1MB", None),
            ("4mb", Some(4 << 20)),
            ("4Mi", Some(4 << 20)),
            ("4.194304e+06", Some(4 << 20)),
            ("4.1943045e+06", None),
            ("4iB", None),
            ("4M", None),
            ("4MiB", Some(4 << 20)),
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

//! The duration syntax shared by settings, command-line flags and scenarios.

use std::sync::LazyLock;
use std::time::Duration;

use fundu::{CustomDurationParser, CustomTimeUnit, Multiplier, TimeUnit};

use phalanx_common::HumanDuration;

/// Parses a duration such as `250ms`, `1.5s`, `1h 30m` or ISO 8601's `PT90S`.
///
/// # Errors
///
/// Returns a message for the user if `text` is invalid or lacks a unit.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let time = match text.strip_prefix(['P', 'p']) {
        Some(period) => iso_terms(&period.to_ascii_lowercase()).and_then(|it| sum_of_terms(&it)),
        None => sum_of_terms(text),
    };
    time.ok_or_else(|| match text.parse::<u64>() {
        Ok(_) => format!("{text} has no unit; use {text}s or {text}ms"),
        Err(_) => format!("expected a duration such as 250ms, 1.5s or 1h 30m, got {text}"),
    })
}

static DURATION_PARSER: LazyLock<CustomDurationParser> = LazyLock::new(|| {
    let unit = CustomTimeUnit::with_default;
    let calendar_unit = |length: Duration, names: &'static [&'static str]| {
        let seconds = Multiplier(length.as_secs().cast_signed(), 0);
        CustomTimeUnit::new(TimeUnit::Second, names, Some(seconds))
    };
    let units = [
        unit(TimeUnit::NanoSecond, &["ns", "nsec", "nanos"]),
        unit(TimeUnit::MicroSecond, &["us", "µs", "usec"]),
        unit(TimeUnit::MilliSecond, &["ms", "msec", "millis"]),
        unit(TimeUnit::Second, &["s", "sec", "secs", "second", "seconds"]),
        unit(TimeUnit::Minute, &["m", "min", "mins", "minute", "minutes"]),
        unit(TimeUnit::Hour, &["h", "hr", "hrs", "hour", "hours"]),
        unit(TimeUnit::Day, &["d", "day", "days"]),
        unit(TimeUnit::Week, &["w", "wk", "wks", "week", "weeks"]),
        calendar_unit(HumanDuration::MONTH, &["month", "months"]),
        calendar_unit(HumanDuration::YEAR, &["y", "yr", "yrs", "year", "years"]),
    ];
    CustomDurationParser::builder()
        .time_units(&units)
        .parse_multiple(None)
        .disable_exponent()
        .disable_infinity()
        .build()
});

/// Rewrites the part after an ISO 8601 duration's `P` in the usual syntax, as in `1dt2h` to `1d2h`.
///
/// Years and months are refused, since they have no fixed length and `P1M` is often meant as `PT1M`.
fn iso_terms(period: &str) -> Option<String> {
    let (date, time) = period.split_once('t').unwrap_or((period, ""));
    let has_units = |terms: &str, allowed: &str| {
        let mut allowed = allowed.chars();
        let mut units = terms.split_inclusive(char::is_alphabetic);
        units.all(|term| term.len() > 1 && allowed.any(|unit| term.ends_with(unit)))
    };
    (has_units(date, "wd") && has_units(time, "hms"))
        .then(|| format!("{date}{time}").replace(',', "."))
}

/// Parses a sum of terms such as `1h 30m`, ignoring whitespace.
fn sum_of_terms(text: &str) -> Option<Duration> {
    let words: Vec<_> = text.split_whitespace().collect();
    let splits_unit = words.array_windows().any(|[word, next]| {
        word.ends_with(char::is_alphabetic) && next.starts_with(char::is_alphabetic)
    });
    let text = words.concat();
    // The parser would read a number without a unit as seconds, and `1.2.3s` as two terms.
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    let has_plain_numbers = text
        .split(char::is_alphabetic)
        .all(|number| number.is_empty() || number.splitn(2, '.').all(is_digits));
    let ends_with_unit = text.ends_with(char::is_alphabetic) || text == "0";
    if splits_unit || !has_plain_numbers || !ends_with_unit {
        return None;
    }
    let time = Duration::try_from(DURATION_PARSER.parse(&text).ok()?).ok()?;
    // The parser saturates on overflow.
    (time < Duration::MAX).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_accept_every_unit_name() {
        for (names, unit) in [
            ("ns nsec nanos", Duration::from_nanos(1)),
            ("us µs usec", Duration::from_micros(1)),
            ("ms msec millis", Duration::from_millis(1)),
            ("s sec secs second seconds", Duration::from_secs(1)),
            ("m min mins minute minutes", Duration::from_secs(60)),
            ("h hr hrs hour hours", Duration::from_secs(3_600)),
            ("d day days", Duration::from_secs(86_400)),
            ("w wk wks week weeks", Duration::from_secs(604_800)),
            ("month months", Duration::from_secs(2_630_016)),
            ("y yr yrs year years", Duration::from_secs(31_557_600)),
        ] {
            for name in names.split(' ') {
                let text = format!("17{name}");
                assert_eq!(parse_duration(&text), Ok(unit * 17), "{text}");
            }
        }
    }

    #[test]
    fn durations_are_sums_of_decimal_terms() {
        for (text, millis) in [
            ("0", 0),
            ("4.2s", 4_200),
            ("1.5d", 129_600_000),
            ("0.5y", 15_778_800_000),
            ("1m30s", 90_000),
            ("30s 1m", 90_000),
            ("1s 1s", 2_000),
            ("1.5m 1s", 91_000),
            (" 2 min 3 s ", 123_000),
            ("1 000ms", 1_000),
        ] {
            let expected = Duration::from_millis(millis);
            assert_eq!(parse_duration(text), Ok(expected), "{text}");
        }
        let invalid =
            "|s|10|1m 30|-1s|+1s|.5s|1.s|1.2.3s|1e3s|inf|1S|1M|1x|1m, 30s|1s ago|1:30|P1M";
        for text in invalid.split('|').chain(["1m s", "99999999999999999999s"]) {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}

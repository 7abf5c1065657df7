//! The types that a setting can have, each with the function that parses it.
//!
//! Types with parameters, such as a range, are macros because a function pointer can't capture
//! anything. Only the settings table expands them, and it imports the names that they use.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use super::contact_point::ContactUrl;
use super::kind::{NAME_LEN_MAX, ValueKind};
use super::parse;
use super::parsed::{SettingValue, Typed, ValueError};
use phalanx_gossip::member::MemberId;
use phalanx_protocol::contact_point;
use phalanx_trust::Secret;

/// How to read and write a setting's values.
#[derive(Debug)]
pub(crate) struct ValueType<T> {
    pub(crate) kind: ValueKind,
    /// Parses and validates a string that isn't empty.
    pub(crate) parse: fn(&str) -> Result<T, ValueError>,
    /// Returns a value's canonical form, with secrets masked.
    pub(crate) format: fn(&T) -> String,
}

/// Any [`ValueType`], for code that treats all settings alike.
pub(crate) trait ValueParser: fmt::Debug + Sync {
    fn parse(&self, text: &str) -> Result<SettingValue, ValueError>;
}

impl<T: Typed> ValueParser for ValueType<T> {
    fn parse(&self, text: &str) -> Result<SettingValue, ValueError> {
        let value = (self.parse)(text)?;
        Ok(SettingValue::new(self.kind, (self.format)(&value), value))
    }
}

pub(crate) const BOOL: ValueType<bool> = ValueType {
    kind: ValueKind::Bool,
    parse: |text| parse::boolean(text).ok_or_else(ValueError::invalid),
    format: ToString::to_string,
};

pub(crate) const CONTACT: ValueType<ContactUrl> = ValueType {
    kind: ValueKind::ContactPoint,
    parse: |text| {
        if text.parse::<u16>().is_ok() {
            return Err(ValueError::new(format!("missing host, as in HOST:{text}")));
        }
        let contact: ContactUrl = text.parse().map_err(ValueError::new)?;
        check_numeric_host(&contact.point.host)?;
        Ok(contact)
    },
    format: ToString::to_string,
};

/// A DNS name or an IP address, with any brackets removed.
pub(crate) const HOST_NAME: ValueType<String> = ValueType {
    kind: ValueKind::Host,
    parse: |text| {
        let host = contact_point::parse_host(text).map_err(ValueError::new)?;
        check_numeric_host(host)?;
        Ok(host.to_owned())
    },
    format: Clone::clone,
};

pub(crate) const ID: ValueType<MemberId> = ValueType {
    kind: ValueKind::MemberId,
    parse: |text| MemberId::new(text).map_err(ValueError::new),
    format: ToString::to_string,
};

pub(crate) const KEY_VALUE: ValueType<(String, String)> = ValueType {
    kind: ValueKind::KeyValue,
    parse: |text| match text.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
        None => Err(ValueError::new("missing '='")),
    },
    format: |(key, value)| format!("{key}={value}"),
};

pub(crate) const NAME: ValueType<String> = ValueType {
    kind: ValueKind::ClusterName,
    parse: |text| match text.len() {
        ..=NAME_LEN_MAX => Ok(text.to_owned()),
        _ => Err(ValueError::invalid()),
    },
    format: Clone::clone,
};

pub(crate) const PATH: ValueType<PathBuf> = ValueType {
    kind: ValueKind::Path,
    parse: |text| match parse::path(text) {
        Some(path) => Ok(path.as_ref().into()),
        None => Err(ValueError::new(
            "expected a path or a file: URL on this machine",
        )),
    },
    format: |path| path.display().to_string(),
};

/// A port, or `None` if it is disabled with -1.
pub(crate) const PORT_OR_OFF: ValueType<Option<u16>> = ValueType {
    kind: ValueKind::Int {
        min: -1,
        max: 65_535,
    },
    parse: |text| Ok(integer_in(text, -1..=65_535)?.try_into().ok()),
    format: |port| port.map_or(-1, i32::from).to_string(),
};

pub(crate) const SECRET: ValueType<Secret> = ValueType {
    kind: ValueKind::Secret,
    parse: |text| Ok(text.into()),
    format: ToString::to_string,
};

pub(crate) const TEXT: ValueType<String> = ValueType {
    kind: ValueKind::Text,
    parse: |text| Ok(text.to_owned()),
    format: Clone::clone,
};

/// One of several `"word" => Variant` pairs.
macro_rules! choice {
    ($($word:literal => $variant:path),+) => {
        ValueType {
            kind: ValueKind::Choice(&[$($word),+]),
            parse: |text| match parse::choice(text, &[$($word),+]) {
                $(Some($word) => Ok($variant),)+
                _ => Err(ValueError::invalid()),
            },
            format: |value| {
                let words = [$(($word, $variant)),+].into_iter();
                words.filter(|(_, it)| it == value).map(|(word, _)| word).collect()
            },
        }
    };
}

/// A `NonZeroUsize` of at most `max`.
macro_rules! count {
    ($max:expr) => {
        ValueType {
            kind: ValueKind::Int { min: 1, max: $max },
            parse: |text| fit(fit::<_, usize>(types::integer_in(text, 1..=$max)?)?),
            format: ToString::to_string,
        }
    };
}

macro_rules! duration {
    ($min:expr, $max:expr) => {
        ValueType {
            kind: ValueKind::Duration {
                min: $min,
                max: $max,
            },
            parse: |text| types::duration_in(text, $min..=$max),
            format: |duration| parse::format_duration(*duration),
        }
    };
}

macro_rules! int {
    ($min:expr, $max:expr) => {
        ValueType {
            kind: ValueKind::Int {
                min: $min,
                max: $max,
            },
            parse: |text| fit(types::integer_in(text, $min..=$max)?),
            format: ToString::to_string,
        }
    };
}

/// An identity rule of the named `IdentityRuleKind`.
macro_rules! rule {
    ($kind:ident) => {
        ValueType {
            kind: ValueKind::IdentityRule(IdentityRuleKind::$kind),
            parse: |text| {
                IdentityRuleKind::$kind
                    .check(text)
                    .map_err(ValueError::new)?;
                Ok(text.to_owned())
            },
            format: Clone::clone,
        }
    };
}

macro_rules! size {
    ($min:expr, $max:expr) => {
        ValueType {
            kind: ValueKind::Size {
                min: $min,
                max: $max,
            },
            parse: |text| {
                let bytes = parse::size(text).filter(|bytes| ($min..=$max).contains(bytes));
                fit(bytes.ok_or_else(ValueError::invalid)?)
            },
            format: |bytes| parse::format_size(*bytes as u64),
        }
    };
}

pub(crate) use {choice, count, duration, int, rule, size};

pub(crate) fn duration_in(
    text: &str,
    range: RangeInclusive<Duration>,
) -> Result<Duration, ValueError> {
    match (parse::duration(text), parse::integer(text)) {
        (Some(duration), _) if range.contains(&duration) => Ok(duration),
        (Some(duration), Some(number @ 1..)) if duration < *range.start() => Err(ValueError::new(
            format!("a bare number means milliseconds, so use {number}s for seconds"),
        )),
        (None, _) if text.starts_with(['P', 'p']) => Err(ValueError::new(
            "expected an ISO 8601 duration without years or months, such as PT1M30S",
        )),
        _ => Err(ValueError::invalid()),
    }
}

pub(crate) fn integer_in(text: &str, range: RangeInclusive<i64>) -> Result<i64, ValueError> {
    match parse::integer(text) {
        Some(number) if range.contains(&number) => Ok(number),
        None if text.contains("://") => Err(ValueError::new(
            "Kubernetes injected this variable for a Service of the same name. \
             Set enableServiceLinks: false on the pod or rename the Service",
        )),
        _ => Err(ValueError::invalid()),
    }
}

/// Converts a number to the type that its setting is read as.
pub(crate) fn fit<N, T: TryFrom<N>>(number: N) -> Result<T, ValueError> {
    T::try_from(number).map_err(|_| ValueError::invalid())
}

/// Rejects an all-numeric host unless it is a standard dotted IPv4 address. The resolver would
/// otherwise interpret a bare port like `26502` as 0.0.103.134.
fn check_numeric_host(host: &str) -> Result<(), ValueError> {
    let is_numeric = host.chars().all(|c| c.is_ascii_digit() || c == '.');
    if is_numeric && host.parse::<IpAddr>().is_err() {
        return Err(ValueError::new(
            "not a host name or IP address (to pass only a port to a flag, use :PORT)",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::types;

    #[test]
    fn setting_ranges_include_both_ends() {
        let int: ValueType<i32> = int!(-1, 65_535);
        let duration: ValueType<Duration> =
            duration!(Duration::from_millis(500), Duration::from_secs(300));
        let size: ValueType<usize> = size!(1_024, 1 << 30);
        let [int, duration, size]: [&dyn ValueParser; _] = [&int, &duration, &size];
        for (parser, text, expected) in [
            (int, "-1", Ok("-1")),
            (int, "65535", Ok("65535")),
            (int, "007", Ok("7")),
            (int, "-2", Err("invalid value")),
            (int, "65536", Err("invalid value")),
            (int, "1.0", Err("invalid value")),
            (duration, "500", Ok("500ms")),
            (duration, "300s", Ok("5m")),
            (duration, "15", Err("use 15s for seconds")),
            (duration, "-5s", Err("invalid value")),
            (duration, "301s", Err("invalid value")),
            (size, "1024", Ok("1KB")),
            (size, "1Gi", Ok("1GB")),
            (size, "1023", Err("invalid value")),
            (size, "-1", Err("invalid value")),
            (size, "4M", Err("invalid value")),
        ] {
            match (parser.parse(text), expected) {
                (Err(error), Err(words)) => assert!(error.to_string().ends_with(words)),
                (Ok(value), Ok(shown)) => assert_eq!(value.to_string(), shown),
                (parsed, _) => panic!("{text} gave {parsed:?}"),
            }
        }
    }

    #[test]
    fn secrets_differ_although_masked() {
        let [one, other] = ["one", "other"].map(|text| ValueParser::parse(&SECRET, text).unwrap());
        assert_eq!(one.to_string(), other.to_string());
        assert_ne!(one, other);
        assert!(!format!("{other:?}").contains("other"));
    }
}

//! Formatting and parsing for dates such as `2022-11-11T22:25:28Z`, as used in messages and JSON.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::Timestamp;

/// 9999-12-31T23:59:59Z, the latest time that RFC 3339 can represent.
const SECS_MAX: u64 = 253_402_300_799;

/// Displays and serializes a timestamp as an RFC 3339 date and time in UTC, to the second.
///
/// Times beyond the year 9999 are clamped to the last second of that year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UtcDateTime(pub Timestamp);

impl UtcDateTime {
    /// Parses a date and time in exactly the format that [`UtcDateTime`] produces.
    ///
    /// Returns `None` for any other format, and for dates before 1970.
    #[must_use]
    pub fn parse(text: &str) -> Option<Timestamp> {
        let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
        let at = Timestamp::from_secs(time.unix_timestamp().try_into().ok()?);
        // The round trip rejects offsets, fractions and leap seconds, which RFC 3339 allows.
        (Self(at).to_string() == text).then_some(at)
    }
}

impl fmt::Display for UtcDateTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Peers can send arbitrary times, and an error here would make `to_string` panic. Neither
        // step can fail once the time is clamped.
        let secs = self.0.as_secs().min(SECS_MAX).cast_signed();
        let time = OffsetDateTime::from_unix_timestamp(secs).map_err(|_| fmt::Error)?;
        f.write_str(&time.format(&Rfc3339).map_err(|_| fmt::Error)?)
    }
}

/// Clamps the time to the year 9999, which `SystemTime` can represent on every platform.
impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        let time = time.min(Timestamp::from_secs(SECS_MAX));
        UNIX_EPOCH + Duration::from_micros(time.as_micros())
    }
}

/// Clamps times before 1970 to the epoch.
impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        Self::ZERO + time.duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}

impl Serialize for UtcDateTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for UtcDateTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).map(Self).ok_or_else(|| {
            let expected = "a time such as 2026-12-31T23:59:59Z";
            de::Error::invalid_value(de::Unexpected::Str(&text), &expected)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utc_formats_and_parses_rfc3339() {
        for (secs, expected) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_668_205_528, "2022-11-11T22:25:28Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (1_735_689_599, "2024-12-31T23:59:59Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(
                UtcDateTime(Timestamp::from_secs(secs)).to_string(),
                expected
            );
            assert_eq!(
                UtcDateTime::parse(expected),
                Some(Timestamp::from_secs(secs))
            );
        }
    }

    #[test]
    fn system_time_conversion_keeps_microseconds() {
        let timestamp = Timestamp::from_micros(1_668_205_528_000_001);
        let time = UNIX_EPOCH + Duration::new(1_668_205_528, 1_000);
        assert_eq!(SystemTime::from(timestamp), time);
        assert_eq!(Timestamp::from(time), timestamp);
    }

    #[test]
    fn utc_saturates_after_year_9999() {
        let text = UtcDateTime(Timestamp::MAX).to_string();
        assert_eq!(text, "9999-12-31T23:59:59Z");
    }

    #[test]
    fn parse_rejects_invalid_dates() {
        for text in [
            "",
            "2026-12-31",
            "2026-12-31T00:00:00",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-00-01T00:00:00Z",
            "2026-01-00T00:00:00Z",
            "2026-01-01T24:00:00Z",
            "1969-12-31T23:59:59Z",
            "99999999999999999999-01-01T00:00:00Z",
            "2026-1-1T0:0:0Z",
            "2026-01-01T00:00:00.5Z",
            "2026-12-31T23:59:60Z",
            "2026-01-01T00:00:00+01:00",
        ] {
            assert_eq!(UtcDateTime::parse(text), None, "{text}");
        }
    }
}

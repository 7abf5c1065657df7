//! Values with units: durations, percentages, sizes and rates.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Probability;
use phalanx_common::HumanDuration;

/// Applies to every duration, and keeps sums and multiples of durations from overflowing.
const DURATION_YEARS_MAX: u32 = 9_999;

/// A duration such as `250ms`, `10s`, `5m`, `1h` or `3d`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub struct DurationSpec(#[cfg_attr(test, schemars(with = "String"))] pub Duration);

impl DurationSpec {
    pub(super) fn within_limit(time: Duration) -> Result<Self, String> {
        if time > HumanDuration::YEAR * DURATION_YEARS_MAX {
            let time = HumanDuration(time);
            return Err(format!(
                "durations are limited to {DURATION_YEARS_MAX} years, got {time}"
            ));
        }
        Ok(Self(time))
    }

    pub(crate) const fn is_zero(&self) -> bool {
        self.0.is_zero()
    }
}

impl TryFrom<String> for DurationSpec {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        phalanx_config::parse_duration(&text).and_then(Self::within_limit)
    }
}

impl From<DurationSpec> for String {
    fn from(time: DurationSpec) -> Self {
        HumanDuration(time.0).to_string()
    }
}

/// `0%` to `100%`, with up to four decimal places.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub struct Percentage(#[cfg_attr(test, schemars(with = "String"))] pub Probability);

impl TryFrom<String> for Percentage {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let invalid = || format!("expected a percentage such as 5% or 0.1%, got {text}");
        let number = text
            .trim()
            .strip_suffix('%')
            .ok_or_else(invalid)?
            .trim_end();
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        let digits = format!("{whole}{decimals:0<4}");
        let is_number = digits.bytes().all(|digit| digit.is_ascii_digit());
        let millionths = digits.parse().ok().filter(|_| is_number);
        match millionths {
            Some(millionths @ 0..=1_000_000) if decimals.len() <= 4 && !whole.is_empty() => {
                Ok(Self(Probability::new(millionths)))
            }
            _ => Err(invalid()),
        }
    }
}

impl From<Percentage> for String {
    fn from(share: Percentage) -> Self {
        share.0.to_string().replace(' ', "")
    }
}

/// A size such as `512`, `8KB` or `1MB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(extend("type" = ["string", "integer"])))]
#[serde(try_from = "String", into = "String")]
pub struct ByteSize(#[cfg_attr(test, schemars(with = "String"))] pub usize);

impl TryFrom<String> for ByteSize {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let bytes = phalanx_config::parse_size(&text).and_then(|bytes| usize::try_from(bytes).ok());
        let invalid = || format!("expected a size such as 512, 8KB or 1MB, got {text}");
        bytes.map(Self).ok_or_else(invalid)
    }
}

impl From<ByteSize> for String {
    fn from(bytes: ByteSize) -> Self {
        bytes.0.to_string()
    }
}

/// Bits per second, such as `500kbit`, `10mbit` or `1gbit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub struct BitRate(#[cfg_attr(test, schemars(with = "String"))] pub u64);

impl TryFrom<String> for BitRate {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let units = [
            ("gbit", 1_000_000_000),
            ("mbit", 1_000_000),
            ("kbit", 1_000),
            ("bit", 1),
        ];
        with_unit(&text, &units)
            .map(Self)
            .ok_or_else(|| format!("expected a bandwidth such as 500kbit or 10mbit, got {text}"))
    }
}

impl From<BitRate> for String {
    fn from(rate: BitRate) -> Self {
        format!("{}bit", rate.0)
    }
}

/// Parts per million, such as `200ppm` or `-200ppm`. The magnitude must be under one million.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub struct Ppm(#[cfg_attr(test, schemars(with = "String"))] pub i32);

impl TryFrom<String> for Ppm {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number = text
            .trim()
            .strip_suffix("ppm")
            .and_then(|text| text.trim_end().parse().ok());
        let number = number.filter(|number: &i32| number.unsigned_abs() < 1_000_000);
        let invalid = || format!("expected a drift such as 200ppm or -200ppm, got {text}");
        number.map(Self).ok_or_else(invalid)
    }
}

impl From<Ppm> for String {
    fn from(ppm: Ppm) -> Self {
        format!("{}ppm", ppm.0)
    }
}

/// Parses an integer with a unit suffix in any case, using the first entry in `units` that matches.
fn with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, factor) = units.iter().find_map(|(unit, factor)| {
        let number = text.strip_suffix(unit)?;
        Some((number, *factor))
    })?;
    number.trim_end().parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_with_units_round_trip() {
        let share = |text: &str| Percentage::try_from(text.to_owned());
        for (text, millionths) in [
            ("0%", 0),
            ("5%", 50_000),
            ("0.1%", 1_000),
            ("12.0625%", 120_625),
            ("100%", 1_000_000),
        ] {
            let share = share(text).unwrap();
            assert_eq!(share.0.per_million(), millionths, "{text}");
            assert_eq!(String::from(share), text);
        }
        for text in ["5", "-1%", "100.1%", ".5%", "0.00001%", "+5%", "%"] {
            assert!(share(text).is_err(), "{text} should be rejected");
        }
        for text in ["250ms", "2s 300ms", "365d", "0s"] {
            let time = DurationSpec::try_from(text.to_owned()).unwrap();
            assert_eq!(
                DurationSpec::try_from(String::from(time)),
                Ok(time),
                "{text}"
            );
        }
        assert_eq!(ByteSize::try_from("8KB".to_owned()), Ok(ByteSize(8_192)));
        assert_eq!(BitRate::try_from("16kbit".to_owned()), Ok(BitRate(16_000)));
        assert_eq!(Ppm::try_from("-200ppm".to_owned()), Ok(Ppm(-200)));
        assert!(Ppm::try_from("2000000ppm".to_owned()).is_err());
    }
}

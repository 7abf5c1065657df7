//! Formatting for durations such as `1m 30s`, as used in events and scenarios.

use std::fmt;
use std::time::Duration;

use serde::{Serialize, Serializer};

/// Displays and serializes a duration exactly, with one term for each unit that it needs.
#[derive(Clone, Copy, Debug)]
pub struct HumanDuration(pub Duration);

impl HumanDuration {
    /// The length of a month, 30.44 days.
    pub const MONTH: Duration = Duration::from_secs(2_630_016);
    /// The length of a year, 365.25 days.
    pub const YEAR: Duration = Duration::from_secs(31_557_600);
}

/// Each unit's length, symbol and plural ending, from largest to smallest.
const UNITS: [(Duration, &str, &str); 9] = [
    (HumanDuration::YEAR, "year", "s"),
    (HumanDuration::MONTH, "month", "s"),
    (Duration::from_secs(86_400), "day", "s"),
    (Duration::from_secs(3_600), "h", ""),
    (Duration::from_secs(60), "m", ""),
    (Duration::from_secs(1), "s", ""),
    (Duration::from_millis(1), "ms", ""),
    (Duration::from_micros(1), "us", ""),
    (Duration::from_nanos(1), "ns", ""),
];

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_zero() {
            return f.write_str("0s");
        }
        let mut rest = self.0.as_nanos();
        let mut separator = "";
        for (length, symbol, plural) in UNITS {
            let count = rest / length.as_nanos();
            rest %= length.as_nanos();
            if count > 0 {
                let ending = if count > 1 { plural } else { "" };
                write!(f, "{separator}{count}{symbol}{ending}")?;
                separator = " ";
            }
        }
        Ok(())
    }
}

impl Serialize for HumanDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_display_each_nonzero_unit() {
        for (secs, nanos, expected) in [
            (0, 0, "0s"),
            (0, 250_000_000, "250ms"),
            (90, 0, "1m 30s"),
            (3_600, 1_002, "1h 1us 2ns"),
            (86_400, 0, "1day"),
            (365 * 86_400, 0, "11months 30days 3h 50m 24s"),
            (65_745_216, 0, "2years 1month"),
        ] {
            let duration = HumanDuration(Duration::new(secs, nanos));
            assert_eq!(duration.to_string(), expected);
        }
    }
}

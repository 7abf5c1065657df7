//! Timeline entries, and time references that can be relative to other entries.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::fault::FaultSpec;
use super::timed::TimedEntry;
use super::units::DurationSpec;
use phalanx_config::parse_duration;

/// A fault and its schedule.
pub type TimelineEntry = TimedEntry<FaultSchedule, FaultSpec>;

/// When a fault happens and how long it lasts.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FaultSchedule {
    /// Name used in `ID.start` and `ID.end`.
    pub id: Option<String>,
    /// Start time.
    pub at: Option<DurationSpec>,
    /// Start time relative to an earlier entry, as in `ID.end + 5s`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub after: Option<TimeRef>,
    /// How long the fault lasts (default: the rest of the run).
    #[serde(rename = "for")]
    pub lasts: Option<DurationSpec>,
    /// Repeat interval, from start to start.
    pub every: Option<DurationSpec>,
    /// Number of occurrences.
    pub times: Option<u32>,
    /// When to stop repeating.
    pub until: Option<DurationSpec>,
}

/// A point in the run, written as `10s`, `ID.start`, `ID.end` or `ID.end + 5s`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimeRef {
    /// The entry that `offset` is relative to, and whether it counts from that entry's end. `None`
    /// means the start of the run.
    pub(crate) edge: Option<(String, bool)>,
    pub(crate) offset: Duration,
}

impl TryFrom<String> for TimeRef {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (edge, offset) = match text.split_once('+') {
            Some((edge, offset)) => (edge.trim(), offset.trim()),
            None if text.ends_with(".start") || text.ends_with(".end") => (&text[..], "0s"),
            None => ("", &text[..]),
        };
        let edge = match edge.rsplit_once('.') {
            Some((id, "start")) => Ok(Some((id.to_owned(), false))),
            Some((id, "end")) => Ok(Some((id.to_owned(), true))),
            _ if edge.is_empty() => Ok(None),
            _ => Err(()),
        };
        match (edge, parse_duration(offset)) {
            (Ok(edge), Ok(offset)) => Ok(Self {
                edge,
                offset: DurationSpec::within_limit(offset)?.0,
            }),
            _ => Err(format!(
                "invalid time {text}; expected 10s, ID.end, ID.end + 5s or similar"
            )),
        }
    }
}

impl From<TimeRef> for String {
    fn from(moment: TimeRef) -> Self {
        let offset = Self::from(DurationSpec(moment.offset));
        match moment.edge {
            None => offset,
            Some((id, true)) => format!("{id}.end + {offset}"),
            Some((id, false)) => format!("{id}.start + {offset}"),
        }
    }
}

impl TimelineEntry {
    /// Creates a non-repeating entry.
    pub(crate) fn once(at: Duration, lasts: Option<Duration>, fault: FaultSpec) -> Self {
        let when = FaultSchedule {
            at: Some(DurationSpec(at)),
            lasts: lasts.map(DurationSpec),
            ..FaultSchedule::default()
        };
        Self {
            line: 0,
            when,
            what: fault,
        }
    }

    /// Returns when a non-repeating entry ends.
    pub(crate) fn end(&self) -> Duration {
        self.when.at.unwrap_or_default().0 + self.when.lasts.unwrap_or_default().0
    }

    /// Returns the maximum number of times the entry's fault can occur in a run lasting `duration`.
    /// For chaos, this is the expected number of random faults.
    pub(crate) fn occurrences_max(&self, duration: Duration) -> u128 {
        let first = self.when.at.unwrap_or_default().0;
        let times =
            |last: Duration, gap: u128| last.saturating_sub(first).as_nanos() / gap.max(1) + 1;
        let starts = self.when.every.map_or(1, |every| {
            let limit = self.when.times.unwrap_or(u32::MAX);
            times(self.last_start(duration), every.0.as_nanos()).min(limit.into())
        });
        starts.saturating_mul(match &self.what {
            // Gaps are drawn in whole microseconds.
            FaultSpec::Chaos(chaos) => times(chaos.until.0, chaos.mean_gap.0.as_micros() * 1_000),
            _ => 1,
        })
    }

    /// Returns the start time of each occurrence, beginning with `first`, in a run lasting
    /// `duration`.
    pub(crate) fn start_times(&self, first: Duration, duration: Duration) -> Vec<Duration> {
        let last = self.last_start(duration);
        let times = match self.when.every {
            Some(_) => self.when.times.unwrap_or(u32::MAX),
            None => 1,
        };
        let every = self.when.every.unwrap_or_default().0;
        (0..times)
            .map(|number| first.saturating_add(every * number))
            .take_while(|at| *at <= last)
            .collect()
    }

    /// Returns the latest time an occurrence can start in a run lasting `duration`.
    fn last_start(&self, duration: Duration) -> Duration {
        let until = self.when.until;
        until.map_or(duration, |until| until.0.min(duration))
    }
}

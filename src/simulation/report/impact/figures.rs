//! A fault's figures, and their wording.

use std::time::Duration;

use serde::Serialize;

/// The side of a partition that detected it well before the rest of the cluster. If several sides
/// did so at about the same time, they count as one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EarlyDetection {
    /// The number of nodes on this side.
    pub nodes: usize,
    /// The number of nodes on all sides.
    pub out_of: usize,
    /// The time from the start of the fault until this side had marked all of its lost members as
    /// dead or left.
    pub after_ms: u64,
    /// The names of the nodes that never found out, or else of those that found out late.
    #[serde(skip)]
    pub late: String,
}

/// Another fault that may be responsible for some of a fault's effects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OverlappingFault {
    /// A description of the fault.
    pub fault: String,
    /// When the fault began, measured from the start of the run.
    pub at_ms: u64,
}

/// One fault and the cluster's reaction to it. A time is `None` if the event never happened, or if
/// one of the [overlapping faults](Self::overlaps) could have caused it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultImpact {
    /// The index of the fault's timeline entry.
    #[serde(skip)]
    pub entry: usize,
    /// A description of the fault.
    pub fault: String,
    /// When the fault began, measured from the start of the run.
    pub at_ms: u64,
    /// How long the fault lasted, or `None` if it outlasted the run.
    pub lasted_ms: Option<u64>,
    /// How many times the fault occurred. Repetitions are only merged if they all went unnoticed.
    pub times: usize,
    /// The time from the start of the fault until a member was first suspected.
    pub suspected_after_ms: Option<u64>,
    /// The time from the start of the fault until a member was first declared dead.
    pub first_death_after_ms: Option<u64>,
    /// Set if a partition's sides detected it at clearly different times.
    pub known_early: Option<EarlyDetection>,
    /// The time from the start of the fault until every node had marked all of its lost members as
    /// dead or left.
    pub known_to_all_after_ms: Option<u64>,
    /// The time from the end of the fault until the affected nodes saw each other as alive again.
    pub recovered_after_ms: Option<u64>,
    /// The faults whose effects can't be told apart from this one's, ordered by start time.
    pub overlaps: Vec<OverlappingFault>,
    /// Whether the fault had ended, but the cluster had yet to recover when the run stopped.
    #[serde(skip)]
    pub is_unrecovered: bool,
    /// Whether a failure stopped the run early.
    #[serde(skip)]
    pub stopped_early: bool,
}

impl FaultImpact {
    /// Describes the fault and its duration, as in `pause n3 for 4 s`.
    #[must_use]
    pub fn cause(&self) -> String {
        let mut text = self.fault.clone();
        if let Some(lasted) = self.lasted_ms.filter(|lasted| *lasted > 0) {
            text += &format!(" for {}", format_millis(lasted));
        }
        if self.times > 1 {
            text += &format!(", {} times", self.times);
        }
        text
    }

    /// Describes the cluster's reaction in one line.
    #[must_use]
    pub fn effect(&self) -> String {
        let mut parts: Vec<_> = self.describe_detection().collect();
        match self.recovered_after_ms {
            _ if self.is_unrecovered => {
                parts.push(describe_unrecovered(self.stopped_early).to_owned());
            }
            Some(0) if self.was_detected() => parts.push("no recovery needed".to_owned()),
            Some(took @ 1..) => parts.push(format!("recovery took {}", format_millis(took))),
            _ => {}
        }
        if let [first, rest @ ..] = &self.overlaps[..] {
            let more = match rest.len() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let (fault, at) = (&first.fault, format_start(first.at_ms));
            parts.push(format!("effects overlap with \"{fault}\" at {at}{more}"));
        }
        parts.join(", ")
    }

    fn describe_detection(&self) -> impl Iterator<Item = String> {
        let after = |event: &str, millis| format!("{event} after {}", format_millis(millis));
        let suspicion = self
            .suspected_after_ms
            .map(|it| after("first suspected", it));
        let early = self.known_early.as_ref().map(|side| {
            let event = format!("known to {} of {} nodes", side.nodes, side.out_of);
            (after(&event, side.after_ms), &side.late)
        });
        let detection = match (early, self.known_to_all_after_ms, self.first_death_after_ms) {
            (Some((early, late)), Some(known), _) => Some(format!(
                "{early} and {} (last: {late})",
                after("to all", known)
            )),
            (Some((early, late)), None, _) => Some(format!("{early} but not to {late}")),
            (None, Some(known), _) => Some(after("known to all", known)),
            (None, None, Some(death)) => Some(after("first death", death)),
            (None, None, None) if !self.overlaps.is_empty() => None,
            (None, None, None) if suspicion.is_none() => Some("raised no suspicion".to_owned()),
            (None, None, None) => Some("no deaths".to_owned()),
        };
        suspicion.into_iter().chain(detection)
    }

    /// Returns whether the cluster reacted to the fault, or may have.
    #[must_use]
    pub const fn was_detected(&self) -> bool {
        self.suspected_after_ms.is_some()
            || self.first_death_after_ms.is_some()
            || self.known_to_all_after_ms.is_some()
            || !self.overlaps.is_empty()
    }

    pub(super) fn ended_unnoticed(&self) -> bool {
        !self.was_detected() && self.recovered_after_ms == Some(0)
    }
}

pub(crate) const fn describe_unrecovered(stopped_early: bool) -> &'static str {
    if stopped_early {
        "not yet recovered when the run was stopped early"
    } else {
        "not recovered by the end of the run"
    }
}

/// Formats durations under a second in milliseconds, and longer ones in seconds to one decimal
/// place.
pub(crate) fn format_millis(millis: u64) -> String {
    let tenths = (millis + 50) / 100;
    match (millis, tenths % 10) {
        (0, _) => "<1 ms".to_owned(),
        (..1_000, _) => format!("{millis} ms"),
        (_, 0) => format!("{} s", tenths / 10),
        (_, tenth) => format!("{}.{tenth} s", tenths / 10),
    }
}

pub(crate) fn format_start(at_ms: u64) -> String {
    match at_ms {
        0 => "0 s".to_owned(),
        at => format_millis(at),
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

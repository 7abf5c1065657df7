//! [`History`]: what the members have done in a run, and the checks that need all of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{MEMBERS, TestResult};
use crate::{PacketOutcome, Transcript, TranscriptEntry};

/// The longest time for which a node may say `Majority` after it was cut off.
const STALE_MAJORITY_MAX: Duration = Duration::from_millis(4_500);

/// A kind of work that has succeeded, or a failure that a run must provoke.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// A reply has come over the transport under test.
    Reply,
    OneWayMessage,
    FailedMessage,
    /// A stream has ended cleanly in both directions, over the transport under test.
    CompleteStream,
    /// A reader has got some bytes, and then an error.
    BrokenStream,
    MetadataChange,
    Renewal,
    Drain,
    Majority,
    Minority,
}

impl Work {
    pub(super) const ALL: [Self; 10] = [
        Self::Reply,
        Self::OneWayMessage,
        Self::FailedMessage,
        Self::CompleteStream,
        Self::BrokenStream,
        Self::MetadataChange,
        Self::Renewal,
        Self::Drain,
        Self::Majority,
        Self::Minority,
    ];
}

/// The records of all members. Messages are named by the ids of their payloads.
#[derive(Default)]
pub(super) struct History {
    pub(super) work: BTreeMap<Work, usize>,
    /// The messages that a handler has seen.
    pub(super) handled: BTreeSet<u64>,
    /// The messages whose sender was told that they have arrived.
    pub(super) acknowledged: BTreeSet<u64>,
    /// The messages whose sender was told that no handler has seen them.
    pub(super) not_sent: BTreeSet<u64>,
    /// Each time at which a member has said `Majority`.
    pub(super) majorities: Vec<(String, Duration)>,
}

impl History {
    /// Checks that senders were told the truth.
    pub(super) fn check_deliveries(&self) -> TestResult<()> {
        if let Some(id) = self.acknowledged.difference(&self.handled).next() {
            return Err(format!("message {id} was acknowledged, but never handled").into());
        }
        if let Some(id) = self.not_sent.intersection(&self.handled).next() {
            return Err(format!("message {id} was reported as not sent, but was handled").into());
        }
        Ok(())
    }

    /// Checks that a member says `Majority` only if packets have passed in both directions between
    /// it and a majority of the voters within [`STALE_MAJORITY_MAX`].
    ///
    /// Two majorities share a voter. So two members that have reached disjoint sets of voters for
    /// that time cannot both say `Majority`.
    pub(super) fn check_majorities(&self, transcript: &Transcript) -> TestResult<()> {
        let mut passed = BTreeMap::<_, BTreeSet<_>>::new();
        for entry in transcript.entries() {
            if let TranscriptEntry::Sent(sent) = entry
                && let PacketOutcome::Arrives(_) | PacketOutcome::ArrivesTwice(..) = sent.outcome
            {
                let link = (transcript.name_of(sent.from), transcript.name_of(sent.to));
                let at = transcript.elapsed(sent.at);
                passed.entry(link).or_default().insert(at);
            }
        }
        for (member, at) in &self.majorities {
            let member = member.as_str();
            let window = at.saturating_sub(STALE_MAJORITY_MAX)..=*at;
            let has_passed = |link| {
                let times = passed.get(&link);
                times.is_some_and(|times| times.range(window.clone()).next().is_some())
            };
            let reached: Vec<_> = MEMBERS
                .into_iter()
                .filter(|&voter| {
                    voter == member || has_passed((member, voter)) && has_passed((voter, member))
                })
                .collect();
            if reached.len() <= MEMBERS.len() / 2 {
                let text =
                    format!("{member} says Majority, but reached only {reached:?} in {window:?}");
                return Err(text.into());
            }
        }
        Ok(())
    }
}

//! What an expectation found, next to what was really the case.
//!
//! One expectation can fail for unrelated reasons. "n1 sees n3 as alive" may mean that a crash was
//! detected too slowly, or that n3 never crashed. Symptoms tell these apart without mentioning
//! nodes or times, so they stay comparable while a scenario is being shrunk.

use std::cmp::Ordering;

use phalanx_gossip::member::MemberState;
use phalanx_protocol::{QuorumStatus, Reachability};

/// The way in which an expectation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// An observer had the wrong metadata value.
    Metadata {
        seen: Option<Vec<u8>>,
        published: Option<Vec<u8>>,
        pair: PairTruth,
    },
    /// An observer still knew a member's previous generation.
    MissedRestart(PairTruth),
    /// A node reported no refusal with the expected code.
    NoRefusal,
    /// A node was running when it should have been stopped, or the reverse.
    Process(ProcessTruth),
    /// A node reported the wrong quorum status.
    Quorum {
        status: Option<QuorumStatus>,
        node: ProcessTruth,
        voters: VoterTruth,
    },
    /// A node reported the wrong reachability.
    Reachability {
        status: Option<Reachability>,
        node: ProcessTruth,
        /// How the share of running, directly reachable nodes compares with one half. An even split
        /// is a case of its own, since one side wins it and is never cut off.
        responding: Ordering,
    },
    /// A node sent too many messages, too many bytes, or both.
    Traffic { messages: bool, bytes: bool },
    /// No observer was running. Holds the state of the first node that could have been one.
    Unobserved(Option<ProcessTruth>),
    /// An observer saw a member in the wrong state.
    View {
        seen: Option<MemberState>,
        /// Whether a member that was already known has just changed to this state.
        is_update: bool,
        pair: PairTruth,
    },
}

/// What the timeline has done to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessTruth {
    /// It stopped of its own accord, for example after being refused.
    Exited,
    NotStarted,
    Paused,
    Running,
    Stopped,
}

/// The real situation of an observer and the member it observes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PairTruth {
    pub(crate) observer: ProcessTruth,
    pub(crate) subject: ProcessTruth,
    /// Whether all traffic is blocked in at least one direction.
    pub(crate) is_cut: bool,
}

/// The real situation of a node's voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoterTruth {
    /// Whether the scenario contains every voter.
    pub(crate) all_exist: bool,
    /// Whether most voters are running and directly reachable.
    pub(crate) most_respond: bool,
}

impl PairTruth {
    pub(crate) const UNDISTURBED: Self = Self {
        observer: ProcessTruth::Running,
        subject: ProcessTruth::Running,
        is_cut: false,
    };
}

impl Symptom {
    /// Returns whether a healthy cluster without any faults would show this symptom too.
    ///
    /// The scenario was then meant to cause something that didn't happen, and no run can tell which
    /// of its faults and nodes were meant to.
    pub(crate) fn is_normal_state(&self) -> bool {
        match self {
            Self::Metadata {
                seen, published, ..
            } => seen.is_none() && published.is_none(),
            Self::MissedRestart(_) | Self::Traffic { .. } | Self::Unobserved(_) => false,
            Self::NoRefusal => true,
            Self::Process(process) => *process == ProcessTruth::Running,
            Self::Quorum { status, voters, .. } => {
                *status == Some(QuorumStatus::Majority) && voters.most_respond
            }
            Self::Reachability {
                status, responding, ..
            } => *status == Some(Reachability::Connected) && responding.is_gt(),
            Self::View {
                seen,
                is_update,
                pair,
            } => *seen == Some(MemberState::Alive) && !is_update && *pair == PairTruth::UNDISTURBED,
        }
    }
}

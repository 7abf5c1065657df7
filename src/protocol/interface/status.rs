//! The statuses that tell an application whether its node should be doing any work.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Whether a node can reach a majority of the voters.
///
/// Don't use this as a lock: for up to 4.5 seconds after a partition begins, both sides may believe
/// they are in the majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum QuorumStatus {
    /// A majority of the voters are responding.
    Majority,
    /// The node has had time to probe the voters, but can't reach a majority.
    Minority,
    /// The node can't tell, because it has just started, has just resumed from a pause, or has no
    /// voters configured.
    ///
    /// Applications should hold on to existing work but avoid taking on more.
    #[default]
    Unknown,
}

impl QuorumStatus {
    /// Returns the lowercase name used in JSON and scenario files.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Minority => "minority",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for QuorumStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Whether a node can reach most of the voters or, if there are fewer than three, most of the members
/// that it expects.
///
/// Don't use this as a lock. Both sides of a partition are `Connected` for its first few seconds
/// and, without voters, again if enough new members start on the smaller side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reachability {
    /// The node has no reason to think that the cluster is running without it.
    Connected,
    /// Too many of the voters or expected members are silent.
    CutOff,
    /// The node can't tell, because it has just resumed from a pause, or has just started and has
    /// yet to hear from its voters or from a connected member.
    ///
    /// Applications should hold on to existing work but avoid taking on more.
    #[default]
    Unknown,
}

impl Reachability {
    /// Returns the name used in JSON and scenario files, such as `cut_off`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::CutOff => "cut_off",
            Self::Unknown => "unknown",
        }
    }
}

/// Formats the status as words, such as `cut off`.
impl fmt::Display for Reachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::CutOff => "cut off",
            _ => self.as_str(),
        })
    }
}

//! [`MemberState`] and [`MemberVersion`] define which statement about a member supersedes which.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Generation, Incarnation};

/// The state of a member in a view. At equal generation and incarnation, the later variant
/// supersedes the earlier one: `left > dead > suspect > alive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MemberState {
    /// There is no suspicion of it.
    Alive,
    /// It missed a probe. It can refute the suspicion until a timer ends.
    Suspect,
    /// It did not refute the suspicion in time, or its process has ended.
    Dead,
    /// It has left gracefully.
    Left,
}

impl MemberState {
    /// Returns the name in logs, JSON and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }

    /// Returns whether the member is alive or suspect. Only live members count, get probes and get
    /// gossip.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The version of a statement about a member. A higher version supersedes a lower one. The derived
/// order compares the generation first, then the incarnation, then the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberVersion {
    /// The generation of the member.
    pub generation: Generation,
    /// The incarnation within the generation.
    pub incarnation: Incarnation,
    /// The state of the member.
    pub state: MemberState,
}

impl MemberVersion {
    /// Returns whether a statement with this version supersedes one with the version `current`. An
    /// equal version does not.
    #[must_use]
    pub fn supersedes(&self, current: &Self) -> bool {
        self > current
    }

    /// Returns whether both versions have the same generation and incarnation. The states can
    /// differ.
    #[must_use]
    pub fn is_same_incarnation(&self, other: &Self) -> bool {
        self.generation == other.generation && self.incarnation == other.incarnation
    }
}

impl fmt::Display for MemberVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{} {}", self.generation, self.incarnation, self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATES: [MemberState; 4] = [
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ];

    fn version(generation: u64, incarnation: u32, state: MemberState) -> MemberVersion {
        MemberVersion {
            generation: Generation::new(generation),
            incarnation: Incarnation::new(incarnation),
            state,
        }
    }

    #[test]
    fn state_precedence_is_left_dead_suspect_alive() {
        use MemberState::{Alive, Dead, Left, Suspect};
        // Each row has a known state, and each column an offered one. The value is true if the
        // offered one supersedes the known one.
        let table = [
            (
                Alive,
                [(Alive, false), (Suspect, true), (Dead, true), (Left, true)],
            ),
            (
                Suspect,
                [(Alive, false), (Suspect, false), (Dead, true), (Left, true)],
            ),
            (
                Dead,
                [
                    (Alive, false),
                    (Suspect, false),
                    (Dead, false),
                    (Left, true),
                ],
            ),
            (
                Left,
                [
                    (Alive, false),
                    (Suspect, false),
                    (Dead, false),
                    (Left, false),
                ],
            ),
        ];
        for (current, row) in table {
            for (offered, expected) in row {
                let got = version(1, 1, offered).supersedes(&version(1, 1, current));
                assert_eq!(got, expected, "{offered} over {current}");
            }
        }
    }

    #[test]
    fn higher_incarnation_supersedes_any_state() {
        for current in STATES {
            for offered in STATES {
                assert!(
                    version(1, 2, offered).supersedes(&version(1, 1, current)),
                    "{offered} over {current}"
                );
                assert!(
                    !version(1, 1, offered).supersedes(&version(1, 2, current)),
                    "{offered} over {current}"
                );
            }
        }
    }

    #[test]
    fn higher_generation_supersedes_any_incarnation() {
        for current in STATES {
            for offered in STATES {
                assert!(
                    version(2, 0, offered).supersedes(&version(1, u32::MAX, current)),
                    "{offered} over {current}"
                );
                assert!(
                    !version(1, u32::MAX, offered).supersedes(&version(2, 0, current)),
                    "{offered} over {current}"
                );
            }
        }
    }
}

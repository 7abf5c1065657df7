//! Member states, and the ordering that decides which of two updates wins.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Generation, Incarnation};

/// A member's state, as seen by one node.
///
/// When two updates have the same generation and incarnation, their states break the tie:
/// `left > dead > suspect > alive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MemberState {
    /// The member is not suspected of having failed.
    Alive,
    /// The member failed a probe, and has until the suspicion times out to refute it.
    Suspect,
    /// The member didn't refute a suspicion in time, or its process has exited.
    Dead,
    /// The member left the cluster gracefully.
    Left,
}

impl MemberState {
    /// Returns the name used in logs, JSON and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }

    /// Returns `true` if the member is alive or suspect.
    ///
    /// Only live members count towards the cluster's size and receive probes and gossip.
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

/// The version of an update about a member.
///
/// Versions are compared by generation, then incarnation, then state, and a higher version
/// supersedes a lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberVersion {
    /// The member's generation.
    pub generation: Generation,
    /// The member's incarnation within that generation.
    pub incarnation: Incarnation,
    /// The member's state.
    pub state: MemberState,
}

impl MemberVersion {
    /// Returns `true` if this version is strictly higher than `current`.
    #[must_use]
    pub fn supersedes(&self, current: &Self) -> bool {
        self > current
    }

    /// Returns `true` if both versions have the same generation and incarnation, regardless of
    /// state.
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
        // Rows are the current state and columns are the incoming state. `true` means the incoming
        // state wins.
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
                assert_eq!(got, expected, "applying {offered} to {current}");
            }
        }
    }

    #[test]
    fn higher_incarnation_supersedes_any_state() {
        for current in STATES {
            for offered in STATES {
                assert!(
                    version(1, 2, offered).supersedes(&version(1, 1, current)),
                    "a newer {offered} should supersede {current}"
                );
                assert!(
                    !version(1, 1, offered).supersedes(&version(1, 2, current)),
                    "an older {offered} should not supersede {current}"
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
                    "a newer {offered} should supersede {current}"
                );
                assert!(
                    !version(1, u32::MAX, offered).supersedes(&version(2, 0, current)),
                    "an older {offered} should not supersede {current}"
                );
            }
        }
    }
}

//! [`Invariant`]: every invariant with its name; and [`InvariantViolation`].

use std::fmt;
use std::time::Duration;

use super::nodes::NodeId;
use phalanx_gossip::member::MemberId;

macro_rules! invariants {
    ($( $(#[$doc:meta])+ $variant:ident = $name:ident, )+) => {
        /// A property that holds in every run, whatever the faults. Safety invariants are checked
        /// throughout the run. Liveness invariants, from `CrashesAreDetected` onwards, are checked
        /// after the network is healed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Invariant {
            $( $(#[$doc])+ $variant, )+
        }

        impl Invariant {
            /// Every invariant, in declaration order.
            pub const ALL: &'static [Self] = &[$( Self::$variant, )+];
        }

        /// Prints the name, which is shared by the function that checks the invariant.
        impl fmt::Display for Invariant {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $( Self::$variant => stringify!($name), )+
                })
            }
        }
    };
}

invariants! {
    /// The version that a node has recorded for a live member is replaced only by a version that
    /// supersedes it.
    VersionsNeverDecrease = versions_never_decrease,
    /// A dead or left member becomes live again only in a higher incarnation or a later generation.
    /// After its tombstone has expired, an older version comes back only if another member reports
    /// it.
    RevivalRequiresNewerVersion = revival_requires_newer_version,
    /// The member itself has issued every generation and incarnation that any node has seen.
    OnlyOwnerIssuesVersions = only_owner_issues_versions,
    /// The generation and incarnation of a running node never decrease.
    LocalVersionNeverDecreases = local_version_never_decreases,
    /// No node suspects itself, reports itself dead or sends datagrams to itself.
    NodeNeverTargetsItself = node_never_targets_itself,
    /// If a node receives an accusation that its own version does not supersede, it has refuted it
    /// by the end of the step.
    AccusationsAreRefutedImmediately = accusations_are_refuted_immediately,
    /// A suspicion follows a probe that failed in the same step, a refused connection, or the
    /// report of another member. A death follows a suspicion, and the report of another member is
    /// not enough. Both concern a member that the node sees as live.
    SuspicionAndDeathHaveCause = suspicion_and_death_have_cause,
    /// A node declares a suspect dead only after it has pinged the suspect three times, one probe
    /// timeout apart. One ping is enough if it had more than eight suspects. The suspicion has
    /// lasted between its floor and its ceiling, or the suspect's host has refused a connection.
    DeathsFollowFinalCheck = deaths_follow_final_check,
    /// The score of local health stays within its bounds. It multiplies the time between probes by
    /// the score plus one. The probes after a probe burst are out of order and do not count.
    LocalHealthScalesProbeInterval = local_health_scales_probe_interval,
    /// Only live members are probed. No member is probed over and over while others wait, except
    /// after a probe burst. No member waits for longer than two rounds.
    MembersAreProbedRoundRobin = members_are_probed_round_robin,
    /// The events that a node has reported to its application reproduce its view.
    EventsMatchView = events_match_view,
    /// No datagram is longer than the agreed limit.
    DatagramsRespectSizeLimit = datagrams_respect_size_limit,
    /// A datagram that is refused changes no view.
    RefusedDatagramsChangeNothing = refused_datagrams_change_nothing,
    /// All members have the same cluster name and the same security mode.
    MembersAreAdmissible = members_are_admissible,
    /// After all views agree, none has two live members at one address.
    LiveAddressesAreUnique = live_addresses_are_unique,
    /// A member that has left is not reported dead.
    LeftMembersAreNotReportedDead = left_members_are_not_reported_dead,
    /// No tombstone exists for longer than its lifetime.
    TombstonesExpire = tombstones_expire,
    /// No node requests a wakeup in the past, or wakeups in a busy loop.
    NoSpuriousWakeups = no_spurious_wakeups,
    /// A node sends datagrams only to members that it has admitted.
    DatagramsGoToMembersOnly = datagrams_go_to_members_only,
    /// The reply to a refused datagram is no longer than that datagram. Otherwise an attacker could
    /// use a node to amplify traffic against others.
    NoAmplification = no_amplification,
    /// No update is sent more often than the number of members demands.
    RetransmitsAreBounded = retransmits_are_bounded,
    /// Every node that does not run is seen as live by no other node.
    CrashesAreDetected = crashes_are_detected,
    /// Every running node is seen as alive by all nodes that belong to its cluster, in its latest
    /// version.
    ViewsConverge = views_converge,
    /// No running node is seen in an earlier generation.
    NewGenerationReplacesOld = new_generation_replaces_old,
    /// No update is still waiting to be sent.
    GossipQueueEmpties = gossip_queue_empties,
    /// The score of local health is back at 0, or at most 2 if acks come after the probe timeout.
    LocalHealthRecovers = local_health_recovers,
    /// The latest metadata of each running node are known to all nodes that belong to its cluster.
    MetadataConverges = metadata_converges,
    /// Views that agree stay unchanged.
    ViewsStayStable = views_stay_stable,
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvariantViolation {
    /// The seed that reproduces the violation.
    pub seed: u64,
    /// The time since the start of the run.
    pub after: Duration,
    /// The violated invariant.
    pub invariant: Invariant,
    /// The node that violates it, or `None` for the run as a whole.
    pub node: Option<MemberId>,
    /// The member that the node's error concerns.
    pub subject: Option<MemberId>,
    /// The expected result.
    pub expected: String,
    /// The actual result.
    pub seen: String,
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            after,
            invariant,
            ..
        } = self;
        write!(f, "seed {seed}, after {after:?}, {invariant}")?;
        if let Some(node) = &self.node {
            write!(f, ", at {node}")?;
        }
        if let Some(subject) = &self.subject {
            write!(f, " about {subject}")?;
        }
        write!(f, ": expected {}, seen {}", self.expected, self.seen)
    }
}

impl std::error::Error for InvariantViolation {}

/// The result of a check that failed. It does not yet have the node and the time.
#[derive(Debug)]
pub(crate) struct InvariantFailure {
    pub(crate) invariant: Invariant,
    /// The member that the node's error concerns.
    pub(crate) subject: Option<NodeId>,
    pub(crate) expected: String,
    pub(crate) seen: String,
}

impl Invariant {
    /// Reports this invariant as violated.
    pub(crate) fn failure(
        self,
        expected: impl Into<String>,
        seen: impl Into<String>,
    ) -> InvariantFailure {
        InvariantFailure {
            invariant: self,
            subject: None,
            expected: expected.into(),
            seen: seen.into(),
        }
    }

    /// Reports this invariant as violated unless `holds` is true. `describe` returns the expected
    /// and the actual result.
    pub(crate) fn require<E: Into<String>, S: Into<String>>(
        self,
        holds: bool,
        describe: impl FnOnce() -> (E, S),
    ) -> Result<(), InvariantFailure> {
        if holds {
            return Ok(());
        }
        let (expected, seen) = describe();
        Err(self.failure(expected, seen))
    }
}

impl InvariantFailure {
    /// Names the member that the node's error concerns.
    pub(crate) fn about(self, subject: impl Into<Option<NodeId>>) -> Self {
        let subject = subject.into();
        Self { subject, ..self }
    }
}

//! The invariants that the simulator checks, and the error reported when one is violated.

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
    /// A node only replaces a live member's version with one that supersedes it.
    VersionsNeverDecrease = versions_never_decrease,
    /// A dead or departed member only comes back with a higher incarnation or a later generation.
    /// Once its tombstone has expired, an older version may return, but only if another member
    /// reports it.
    RevivalRequiresNewerVersion = revival_requires_newer_version,
    /// Every generation and incarnation in any view was issued by the member it belongs to.
    OnlyOwnerIssuesVersions = only_owner_issues_versions,
    /// A running node's generation and incarnation never decrease.
    LocalVersionNeverDecreases = local_version_never_decreases,
    /// A node never suspects itself, reports itself dead or sends itself a datagram.
    NodeNeverTargetsItself = node_never_targets_itself,
    /// A node refutes an accusation in the same step that it receives it, unless its current
    /// version already supersedes the accusation.
    AccusationsAreRefutedImmediately = accusations_are_refuted_immediately,
    /// Only live members are suspected or declared dead, and never without cause.
    ///
    /// A suspicion requires a failed probe in the same step, a refused connection or another
    /// member's report. A death requires a prior suspicion; another member's report isn't enough.
    SuspicionAndDeathHaveCause = suspicion_and_death_have_cause,
    /// Before declaring a suspect dead, a node pings it three times, one probe timeout apart.
    ///
    /// A single ping is enough if the node had more than eight suspects. The suspicion must also
    /// last at least its minimum duration and at most its maximum. It may only end earlier if the
    /// suspect's host refused a connection.
    DeathsFollowFinalCheck = deaths_follow_final_check,
    /// The local health score stays within bounds, and the probe interval is multiplied by
    /// `score + 1`. Out-of-turn probes following a probe burst are exempt.
    LocalHealthScalesProbeInterval = local_health_scales_probe_interval,
    /// Only live members are probed, and they take turns. No member is probed repeatedly while
    /// others wait, except after a probe burst. No member goes more than two rounds without a
    /// probe.
    MembersAreProbedRoundRobin = members_are_probed_round_robin,
    /// Replaying the events a node reported to its application reproduces its view.
    EventsMatchView = events_match_view,
    /// No datagram exceeds the configured size limit.
    DatagramsRespectSizeLimit = datagrams_respect_size_limit,
    /// A refused datagram never changes the recipient's view.
    RefusedDatagramsChangeNothing = refused_datagrams_change_nothing,
    /// All members share the same cluster name and security mode.
    MembersAreAdmissible = members_are_admissible,
    /// Once views have converged, no two live members share an address.
    LiveAddressesAreUnique = live_addresses_are_unique,
    /// A member that has left is never reported as dead.
    LeftMembersAreNotReportedDead = left_members_are_not_reported_dead,
    /// No tombstone outlives its TTL.
    TombstonesExpire = tombstones_expire,
    /// A node never requests a wakeup in the past or spins in a busy loop.
    NoSpuriousWakeups = no_spurious_wakeups,
    /// A node only sends datagrams to members it has admitted.
    DatagramsGoToMembersOnly = datagrams_go_to_members_only,
    /// The reply to a refused datagram is never larger than the datagram itself, so nodes can't be
    /// used for amplification attacks.
    NoAmplification = no_amplification,
    /// No update is retransmitted more often than the cluster size calls for.
    RetransmitsAreBounded = retransmits_are_bounded,
    /// No node still sees a stopped node as live.
    CrashesAreDetected = crashes_are_detected,
    /// Every node sees each running node in its cluster as alive and at its latest version.
    ViewsConverge = views_converge,
    /// No view still holds an earlier generation of a running node.
    NewGenerationReplacesOld = new_generation_replaces_old,
    /// No updates are left waiting to be gossiped.
    GossipQueueEmpties = gossip_queue_empties,
    /// The local health score returns to 0, unless the node is alone. If acks take longer than the
    /// probe timeout, a score of up to 2 is allowed, as is any score at which they are still late.
    LocalHealthRecovers = local_health_recovers,
    /// Each running node's latest metadata has reached every node in its cluster.
    MetadataConverges = metadata_converges,
    /// Views stop changing once they have converged.
    ViewsStayStable = views_stay_stable,
}

/// Error returned when a run violates an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvariantViolation {
    /// The seed that reproduces the violation.
    pub seed: u64,
    /// When the violation occurred, relative to the start of the run.
    pub after: Duration,
    /// The invariant that was violated.
    pub invariant: Invariant,
    /// The offending node, or `None` if the violation concerns the run as a whole.
    pub node: Option<MemberId>,
    /// The member that the node was wrong about, if any.
    pub subject: Option<MemberId>,
    /// What the check expected.
    pub expected: String,
    /// What the check found instead.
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

/// A failed check, before the node and time have been attached.
#[derive(Debug)]
pub(crate) struct InvariantFailure {
    pub(crate) invariant: Invariant,
    /// The member that the node was wrong about, if any.
    pub(crate) subject: Option<NodeId>,
    pub(crate) expected: String,
    pub(crate) seen: String,
}

impl Invariant {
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

    /// Fails unless `holds` is true, calling `describe` for the expected and actual results.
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
    /// Sets the member that the node was wrong about.
    pub(crate) fn about(self, subject: impl Into<Option<NodeId>>) -> Self {
        let subject = subject.into();
        Self { subject, ..self }
    }
}

//! Counts the occasions on which other members may have taken over this node's keys.
//!
//! A node never leaves its own live view, so it can only infer that it was missing from another
//! member's. A member that has declared it dead only takes it back on seeing a newer record, which
//! normally means that this node has refuted an accusation. Refuted suspicions count too, because
//! the node can't tell whether its refutation arrived in time.
//!
//! The driver updates the epoch while the state machine is locked, so a handle that holds the same
//! lock never sees a refutation or a new status without the epoch that goes with it.

use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberVersion;
use phalanx_protocol::{Event, Membership};

/// How many failure timeouts a partition may take to heal without the node having been cut off.
const BRIEF_PARTITION_TIMEOUTS: u32 = 2;

#[derive(Debug)]
pub(crate) struct OwnershipEpoch {
    /// Every occasion other than a refutation, since the state machine counts those.
    interruptions: u64,
    version: MemberVersion,
    /// When this node last issued a new record.
    issued_at: Option<Timestamp>,
}

impl OwnershipEpoch {
    pub(crate) fn new(core: &Membership) -> Self {
        Self {
            interruptions: 0,
            version: core.local().version(),
            issued_at: None,
        }
    }

    pub(crate) fn update_from(&mut self, core: &Membership, now: Timestamp) {
        let version = core.local().version();
        if version != self.version {
            // Other members treat a new generation as a death followed by a join.
            self.interruptions += u64::from(version.generation != self.version.generation);
            (self.version, self.issued_at) = (version, Some(now));
        }
    }

    pub(crate) fn record(&mut self, now: Timestamp, core: &Membership, event: &Event) {
        // A record issued during a partition, for example to publish metadata, revives this node
        // without a further refutation. The only sign of the heal is then that the members it
        // suspected or declared dead turn out to have been running.
        let has_recent_record = self.issued_at.is_some_and(|at| {
            now.saturating_since(at) / BRIEF_PARTITION_TIMEOUTS <= core.failure_timeout()
        });
        let is_interrupted = match event {
            Event::Paused { .. } | Event::ReachabilityGained { .. } => true,
            Event::MemberRefuted(_) => has_recent_record,
            Event::MemberJoined(member) => {
                let started_at = Timestamp::from_millis(member.generation().get());
                has_recent_record && started_at + core.failure_timeout() <= now
            }
            _ => false,
        };
        self.interruptions += u64::from(is_interrupted);
    }

    pub(crate) fn get(&self, core: &Membership) -> u64 {
        self.interruptions + core.swim().stats().refutations
    }
}

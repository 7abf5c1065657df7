//! Recognises that processes are being killed en masse.
//!
//! An exit can only be proved over an existing connection, since a refusal alone may come from a
//! firewall. A node's connections are a sample of the cluster, though. If a large share of them end
//! in exits, the other members that refuse connections have probably been killed too.

use std::collections::VecDeque;
use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;

/// Fewer exits than this are routine, however few connections a node has.
const EXITS_MIN: usize = 4;

#[derive(Debug, Default)]
pub(super) struct MassExit {
    /// When each recent exit happened.
    exits: VecDeque<Timestamp>,
    /// When exits last added up to a mass exit.
    latest: Option<Timestamp>,
}

impl MassExit {
    /// Counts an exit. A mass exit takes a quarter of this node's connections within `window`, and
    /// `connections` is how many remain.
    pub(super) fn record(&mut self, now: Timestamp, window: Duration, connections: usize) {
        while self.exits.pop_front_if(|at| *at + window < now).is_some() {}
        self.exits.push_back(now);
        if self.exits.len() >= EXITS_MIN.max(connections / 3) {
            self.latest = Some(now);
        }
    }

    pub(super) const fn latest(&self) -> Option<Timestamp> {
        self.latest
    }

    /// Returns whether a member seems to have gone with the mass exit.
    pub(super) fn has_killed(&self, context: &MembershipContext, id: &MemberId) -> bool {
        self.latest
            .is_some_and(|at| context.swim.is_refusing(id) && context.swim.last_heard(id) <= at)
    }
}

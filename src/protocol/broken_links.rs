//! Finds the live members that this node cannot reach.
//!
//! Probes reveal a broken link in an idle cluster, where the member only answers through relays.
//! However, a large cluster probes each member rarely, and probes succeed if only TCP is blocked, so
//! failed dials for the application's calls count too. Nothing is sent to find out more, and the
//! result never affects the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;

/// How far apart the first and latest failed dials must be. This is longer than a dying member
/// stays alive, and too long for the dials to have fallen into one short outage.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// How many dials must have failed. Under heavy loss, a few do so while another gets through.
const FAILURES_MIN: u32 = 6;
/// How long failures count after the latest one, since the application may have stopped calling.
const FAILURES_TTL: Duration = Duration::from_secs(25);

/// Message dials to one member, none of which its host has accepted.
#[derive(Debug)]
struct FailedDials {
    first: Timestamp,
    latest: Timestamp,
    count: u32,
}

impl FailedDials {
    fn is_lasting(&self) -> bool {
        self.count >= FAILURES_MIN && self.latest >= self.first + REPORT_AFTER
    }
}

#[derive(Debug, Default)]
pub(crate) struct BrokenLinks {
    dials: BTreeMap<MemberId, FailedDials>,
}

impl BrokenLinks {
    /// Records a failed message dial, unless the member refused it or is already suspect.
    pub(crate) fn record_failure(
        &mut self,
        context: &MembershipContext,
        peer: &MemberId,
        code: RefusalCode,
    ) {
        let state = context.swim.member(peer.as_str()).map(Member::state);
        let is_unanswered = matches!(
            code,
            RefusalCode::Unreachable | RefusalCode::HandshakeTimeout
        );
        if is_unanswered && state == Some(MemberState::Alive) {
            let dials = self.dials.entry(peer.clone()).or_insert(FailedDials {
                first: context.now,
                latest: context.now,
                count: 0,
            });
            dials.latest = context.now;
            dials.count = dials.count.saturating_add(1);
        }
    }

    /// Forgets a member's failures once a connection gets through. A slow member's host still
    /// accepts each dial, so its handshake timeouts never add up.
    pub(crate) fn clear(&mut self, peer: &MemberId) {
        self.dials.remove(peer);
    }

    /// Drops outdated failures. This needs no timer, as the node wakes up for every probe.
    pub(crate) fn expire(&mut self, context: &MembershipContext) {
        self.dials.retain(|peer, dials| {
            context.now < dials.latest + FAILURES_TTL && context.is_live(peer)
        });
    }

    pub(crate) fn members(&self, context: &MembershipContext) -> BTreeSet<MemberId> {
        let dials = self.dials.iter();
        dials
            .filter(|(peer, it)| it.is_lasting() && context.is_live(peer))
            .map(|(peer, _)| peer)
            .chain(context.swim.relayed_only().map(Member::id))
            .cloned()
            .collect()
    }
}

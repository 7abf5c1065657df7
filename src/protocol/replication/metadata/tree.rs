//! Spreads the load when a broadcast makes every member need the same metadata at the same time.
//!
//! The record's sender is then its owner, which would have to serve everyone. Instead, all members
//! derive the same tree from the member ids, and each fetches from its parent.

use crate::context::MembershipContext;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::Member;

/// Number of children per member.
const FANOUT: usize = 4;

/// Returns our parent and its depth in the tree for `root`'s metadata.
pub(super) fn parent(context: &MembershipContext, root: &MemberId) -> (MemberId, u32) {
    let local = context.swim.local();
    let mut ids: Vec<_> = context.live().chain([local]).map(Member::id).collect();
    ids.sort_unstable_by_key(|id| (*id < root, *id));
    let index = ids.iter().position(|id| *id == local.id());
    let Some(below) = index.and_then(|index| index.checked_sub(1)) else {
        return (root.clone(), 0);
    };
    let mut parent = below / FANOUT;
    let peer = ids[parent].clone();
    let mut depth = 0;
    while parent > 0 {
        parent = (parent - 1) / FANOUT;
        depth += 1;
    }
    (peer, depth)
}

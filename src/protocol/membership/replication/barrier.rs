//! [`PropagationBarrier`] waits until an update of this node has reached all live members. Members
//! poll each other over message connections, with the subject [`BARRIER_SUBJECT`]. The driver sends
//! the requests and replies.
//!
//! ```text
//! A                                                        B
//!  |--- generation, metadata version, whether A drains ---->|  does B have the update?
//!  |<-- nothing --------------------------------------------|  not yet, so A asks again
//!  |<-- the live members that B knows ----------------------|  yes
//! ```
//!
//! Gossip spreads the update. The request itself changes nothing at B.
//!
//! The update must also reach joiners. A joiner may have received B's view just before B received
//! the update. So B does not confirm while a joiner has its view but is not a member yet. A accepts
//! a confirmation only if A knows all members that B knows, and A polls those too. After its
//! confirmation, B sends only views that contain the update. A also waits for its own joiners.

use crate::membership::Membership;
use phalanx_gossip::member::{Generation, Lifecycle, MEMBER_ID_LEN_MAX, MemberId};
use phalanx_gossip::swim::Member;

/// The subject of the requests between members.
pub const BARRIER_SUBJECT: &str = "phalanx/barrier";

/// The length of a request in bytes.
const REQUEST_LEN: usize = 17;

/// An update of this node that must reach all live members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropagationBarrier {
    /// Its metadata has at least this version.
    Metadata(u64),
    /// It is draining, and its metadata has at least this version.
    Draining(u64),
}

impl PropagationBarrier {
    /// Returns the request for another member.
    #[must_use]
    pub fn request(self, membership: &Membership) -> Vec<u8> {
        let generation = membership.local().record().generation.get();
        let (metadata, is_draining) = match self {
            Self::Metadata(version) => (version, 0),
            Self::Draining(version) => (version, 1),
        };
        let numbers = [generation, metadata].map(u64::to_be_bytes);
        [numbers.as_flattened(), &[is_draining]].concat()
    }

    /// Returns this node's reply to a request of another member. It is empty if this node does not
    /// have the update yet.
    #[must_use]
    pub fn reply(membership: &Membership, from: &MemberId, request: &[u8]) -> Vec<u8> {
        let mut reply = Vec::new();
        if has_update(membership, from, request) && !Self::has_pending_join(membership) {
            for member in live(membership) {
                let id = member.id().as_str();
                reply.extend(member.record().generation.get().to_be_bytes());
                reply.push(u8::try_from(id.len()).expect("an id is short"));
                reply.extend(id.as_bytes());
            }
        }
        reply
    }

    /// Returns whether a reply confirms the update, and this node knows all members that its sender
    /// knows.
    #[must_use]
    pub fn is_confirmed(membership: &Membership, mut reply: &[u8]) -> bool {
        let is_acknowledged = !reply.is_empty();
        while !reply.is_empty() {
            let Some((id, generation, rest)) = split_member(reply) else {
                return false;
            };
            let existing = find_member(membership, &id).map(Member::record);
            let mut untrusted = membership.swim.view().untrusted();
            let is_known = existing.is_some_and(|existing| existing.generation >= generation)
                || untrusted.any(|record| record.id == id);
            if !is_known {
                return false;
            }
            reply = rest;
        }
        is_acknowledged
    }

    /// Returns whether a joiner has this node's view, but is not among the members to poll yet.
    #[must_use]
    pub fn has_pending_join(membership: &Membership) -> bool {
        membership.admission.has_pending_join()
    }

    /// Returns the members to poll. These are all other live members, each with its generation,
    /// because a process loses the update when it restarts.
    pub fn members(membership: &Membership) -> impl Iterator<Item = (MemberId, Generation)> {
        live(membership)
            .skip(1)
            .map(|member| (member.id().clone(), member.record().generation))
    }
}

/// Returns the live members, beginning with this node.
fn live(membership: &Membership) -> impl Iterator<Item = &Member> {
    let others = membership
        .swim
        .members()
        .filter(|member| member.state().is_live());
    std::iter::once(membership.swim.local()).chain(others)
}

/// Returns a member with this id. It can be this node.
fn find_member<'a>(membership: &'a Membership, id: &MemberId) -> Option<&'a Member> {
    Some(membership.local())
        .filter(|local| local.id() == id)
        .or_else(|| membership.swim.member(id.as_str()))
}

fn has_update(membership: &Membership, from: &MemberId, request: &[u8]) -> bool {
    // A later version may append fields.
    let Some(request) = request.first_chunk::<REQUEST_LEN>() else {
        return false;
    };
    let (numbers, is_draining) = request.split_at(REQUEST_LEN - 1);
    let (numbers, _) = numbers.as_chunks();
    let [generation, metadata] = [numbers[0], numbers[1]].map(u64::from_be_bytes);
    let Some(existing) = find_member(membership, from).map(Member::record) else {
        return false;
    };
    let known = membership.metadata(from).map_or(0, |known| known.version);
    existing.generation.get() == generation
        && known >= metadata
        && (is_draining == [0] || existing.lifecycle != Lifecycle::Active)
}

/// Splits the first member from a reply.
fn split_member(reply: &[u8]) -> Option<(MemberId, Generation, &[u8])> {
    const { assert!(MEMBER_ID_LEN_MAX <= u8::MAX as usize) };
    let (generation, rest) = reply.split_first_chunk()?;
    let (len, rest) = rest.split_first()?;
    let (id, rest) = rest.split_at_checked(usize::from(*len))?;
    let id = MemberId::new(str::from_utf8(id).ok()?).ok()?;
    let generation = Generation::new(u64::from_be_bytes(*generation));
    Some((id, generation, rest))
}

//! Checks whether an update from this node has reached other members.
//!
//! The driver polls each live member with `Membership::poll_barrier` until all of them have
//! confirmed.
//!
//! ```text
//! A                                                        B
//!  |--- generation, metadata version, whether A drains ---->|  does B have the update?
//!  |<-- unconfirmed ----------------------------------------|  not yet, so A asks again
//!  |<-- confirmed, with the live members that B knows ------|  yes
//! ```
//!
//! Polls travel in datagrams where they can, as the `datagrams` module describes, and as requests
//! otherwise. Either way, a poll also delivers A's latest record.
//!
//! Joiners complicate this, since a joiner may have copied B's view just before the update arrived.
//! B therefore withholds its confirmation while any joiner has received B's view but isn't a member
//! yet, and A likewise waits for its own joiners. A also ignores the confirmation until it knows
//! every member that B listed, which ensures that A polls those members too. Any view B sends after
//! confirming will already contain the update.

mod datagrams;

use std::collections::BTreeMap;

pub(crate) use datagrams::{BarrierPoll, DatagramPolls};

use super::metadata::MetadataStore;
use crate::context::MembershipContext;
use crate::interface::{BarrierOutcome, MembershipOutput};
use crate::requests::ReplyTo;
use crate::wire::frame::{Reply, Request};
use phalanx_gossip::member::{Generation, Lifecycle, MemberId};
use phalanx_gossip::swim::{Member, Swim};
use phalanx_gossip::wire::hash::id_hash;

/// The maximum encoded length of a member's id hash and generation.
const ENTRY_LEN_MAX: usize = 9 + 9;

/// An update from this node that must reach all live members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropagationBarrier {
    /// The node's metadata is at this version or later.
    Metadata(u64),
    /// The node is draining, and its metadata is at this version or later.
    Draining(u64),
}

impl PropagationBarrier {
    pub(crate) const fn new(metadata: u64, is_draining: bool) -> Self {
        if is_draining {
            Self::Draining(metadata)
        } else {
            Self::Metadata(metadata)
        }
    }

    /// The inverse of [`Self::new`].
    const fn to_parts(self) -> (u64, bool) {
        match self {
            Self::Metadata(version) => (version, false),
            Self::Draining(version) => (version, true),
        }
    }

    const fn to_request(self, generation: Generation) -> Request {
        let (metadata, is_draining) = self.to_parts();
        Request::Barrier {
            generation: generation.get(),
            metadata,
            is_draining,
        }
    }

    /// Returns whether we've received this update from the given generation of a member.
    pub(crate) fn has_arrived(
        self,
        swim: &Swim,
        metadata: &MetadataStore,
        from: &MemberId,
        generation: Generation,
    ) -> bool {
        let Some(record) = swim.member(from.as_str()).map(Member::record) else {
            return false;
        };
        let known = metadata.get(from).map_or(0, |known| known.version);
        record.generation == generation
            && match self {
                Self::Metadata(version) => known >= version,
                Self::Draining(version) => {
                    known >= version && record.lifecycle != Lifecycle::Active
                }
            }
    }
}

/// Tells a member whether its update has reached us.
pub(crate) fn reply(
    context: &mut MembershipContext,
    reply_to: ReplyTo,
    from: &MemberId,
    is_confirmed: bool,
) {
    let has_messages = context.links.message_links(from).next().is_some();
    let members = if is_confirmed {
        context.live().map(list_entry).collect()
    } else {
        Vec::new()
    };
    let part = |members| Reply::BarrierStatus {
        is_confirmed,
        has_messages,
        members,
    };
    context.reply_with_list(reply_to, members, |_| ENTRY_LEN_MAX, part);
}

/// Returns how a reply lists a member.
fn list_entry(member: &Member) -> (u64, u64) {
    (member.id_hash(), member.generation().get())
}

/// Returns whether we know every member listed in a reply, and will therefore poll them too.
pub(crate) fn knows_all(swim: &Swim, members: &[(u64, u64)]) -> bool {
    if members.is_empty() {
        return true;
    }
    let known: BTreeMap<_, _> = std::iter::once(swim.local())
        .chain(swim.members())
        .map(|member| (member.id_hash(), member))
        .collect();
    members.iter().all(|(id, generation)| {
        let mut untrusted = swim.view().untrusted();
        let generation = Generation::new(*generation);
        let covers =
            |known: &&Member| known.generation() >= generation && !known.yields_to(generation);
        known.get(id).is_some_and(covers)
            || untrusted.any(|record| id_hash(record.id.as_str()) == *id)
    })
}

/// Reports a poll's outcome to the driver.
pub(crate) fn finish(context: &mut MembershipContext, poll: u64, outcome: BarrierOutcome) {
    context.emit(MembershipOutput::BarrierPolled { poll, outcome });
}

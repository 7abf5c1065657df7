//! Spreads new identities along existing connections.
//!
//! Gossip picks its targets at random, so in a large cluster a record usually comes from a member
//! that would have to be dialed for the identity. Each node that learns an identity therefore also
//! sends the record to a few members that can fetch it without a handshake.

use crate::context::MembershipContext;
use phalanx_gossip::member::MemberId;

/// This reaches 98 % of the members. The rest find the identity at any member that they ask.
const FANOUT: usize = 4;

/// The members whose identity this node has just learned from gossip or by admitting them.
#[derive(Debug, Default)]
pub(super) struct NewIdentities(Vec<MemberId>);

impl NewIdentities {
    pub(super) fn push(&mut self, id: MemberId) {
        self.0.push(id);
    }

    /// Forwards the records, unless the cluster is small enough to be fully connected or this node
    /// is slow or still busy with other identities, as it is while a cluster forms. Members that
    /// don't get a record this way will still fetch its identity.
    pub(super) fn forward(&mut self, context: &mut MembershipContext, is_busy: bool) {
        let ids = std::mem::take(&mut self.0);
        if ids.is_empty()
            || is_busy
            || context.swim.prober().is_slow()
            || !context.links.is_sample(&context.swim)
        {
            return;
        }
        let recipients = context.sample_connected(FANOUT);
        context.swim.forward_records(&ids, &recipients);
    }
}

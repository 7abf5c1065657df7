//! Passes new records on along existing connections, once their content has arrived.
//!
//! In a large cluster, a record's sender is seldom connected, and fetching the identity or metadata
//! from it would take a handshake. Each node that holds the content therefore offers the record to a
//! few connected members, which fetch it and do the same. Offers also reach the members that missed
//! an announcement or can't be sent one.

use std::collections::BTreeSet;

use super::metadata::MetadataStore;
use crate::context::MembershipContext;
use crate::identities::IdentityVerifier;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::Member;

/// This reaches 98 % of the members. The rest find the content at any member that they ask.
const FANOUT: usize = 4;

/// The members whose records this node has yet to offer.
#[derive(Debug, Default)]
pub(crate) struct Offers(BTreeSet<MemberId>);

impl Offers {
    /// Arranges to offer a member's record.
    pub(crate) fn add(
        &mut self,
        context: &mut MembershipContext,
        metadata: &MetadataStore,
        id: MemberId,
    ) {
        // A leaving member reaches everyone that it knows by itself, so only its metadata needs offers.
        let member = context.swim.member(id.as_str());
        if member.is_some_and(Member::is_leaving) && !metadata.is_fetching(&id) {
            context.swim.offer(&[id], &[]);
        } else {
            self.0.insert(id);
        }
    }

    /// Offers the records whose metadata has arrived.
    pub(crate) fn send(
        &mut self,
        context: &mut MembershipContext,
        identities: &mut IdentityVerifier,
        metadata: &MetadataStore,
    ) {
        // When joins are too frequent to announce, offers still cost less than having everyone poll.
        // That no longer holds once identities queue up, as they do while a cluster forms.
        let learned = identities.take_learned();
        if !learned.is_empty()
            && !identities.has_pending()
            && !context.swim.prober().is_slow()
            && context.links.is_sample(&context.swim)
        {
            self.0.extend(learned);
        }
        let ids: Vec<_> = (self.0.extract_if(.., |id| !metadata.is_fetching(id))).collect();
        if ids.is_empty() {
            return;
        }
        let mut recipients = context.sample_connected(FANOUT);
        recipients.extend(context.swim.sample(FANOUT - recipients.len()));
        context.swim.offer(&ids, &recipients);
    }
}

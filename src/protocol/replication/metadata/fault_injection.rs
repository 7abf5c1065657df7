//! Lets tests install a member's metadata without fetching it.

use super::MetadataStore;
use crate::context::MembershipContext;
use phalanx_gossip::wire::update::RecordRef;

impl MetadataStore {
    /// Takes a member's metadata straight from its own store, as if it had been fetched.
    pub(crate) fn install_from(
        &mut self,
        context: &mut MembershipContext,
        record: &RecordRef<'_>,
        owner: Self,
    ) {
        if let Some(content) = owner.published {
            self.install(context, &owner.own_id, record, content);
        }
    }
}

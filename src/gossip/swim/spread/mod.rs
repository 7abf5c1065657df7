//! Spreads updates through the cluster using announcements, piggybacked gossip and push-pull syncs.

pub(super) mod announcements;
pub(super) mod dissemination;
pub(super) mod leave;
pub(super) mod queue;
pub(super) mod sync;
pub(super) mod takeover;

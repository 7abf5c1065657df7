//! Spreads updates through the cluster using piggybacked gossip, push-pull syncs and leave
//! announcements.

pub(super) mod dissemination;
pub(super) mod leave;
pub(super) mod queue;
pub(super) mod sync;
pub(super) mod takeover;

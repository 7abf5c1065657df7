//! Dissemination of updates: piggybacked gossip, the schedule of syncs, and the announcement that
//! this node leaves.

pub(super) mod dissemination;
pub(super) mod leave;
pub(super) mod queue;
pub(super) mod sync;

//! Metadata replication, and a barrier for waiting until an update has reached all live members.

pub(super) mod barrier;
pub(super) mod metadata;
pub(super) mod offers;

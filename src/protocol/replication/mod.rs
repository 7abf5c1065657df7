//! Metadata replication, failure tracking, and a barrier for waiting until an update has reached
//! all live members.

pub(super) mod barrier;
pub(super) mod failures;
pub(super) mod metadata;

//! Data that members replicate over connections, such as gossip keys and metadata, and the barrier
//! that waits until an update has reached all live members.

pub(super) mod barrier;
pub(super) mod gossip_keys;
pub(super) mod metadata;

//! The state that the driver shares with the handles of a node, and the commands that they send it.

pub(crate) mod barrier;
pub(crate) mod command;
pub(crate) mod connections;
pub(crate) mod dial_limit;
pub(crate) mod message_layer;
pub(crate) mod quorum;
pub(crate) mod shared;
pub(crate) mod work;

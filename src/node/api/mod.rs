//! The handles that applications and operators use to query and control a running node.

pub(crate) mod admin;
pub(crate) mod events;
pub(crate) mod live_view;
pub(crate) mod node;
pub(crate) mod quorum;

//! The state of the cluster as an application sees it: the live view and the quorum.

pub(super) mod live_view;
pub(super) mod quorum;

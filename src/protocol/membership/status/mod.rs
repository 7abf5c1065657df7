//! The state of the cluster as an application sees it: the live view, the quorum and flap damping.

pub(super) mod flapping;
pub(super) mod live_view;
pub(super) mod quorum;

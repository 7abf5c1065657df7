//! Cluster state as seen by applications: the live view and quorum status.

pub(super) mod live_view;
pub(super) mod quorum;

//! This node's view of the cluster, and the rules for updating it.
//!
//! The view consists of the member table, the node's own record and any active suspicions.

pub(super) mod apply;
pub(super) mod intern;
pub(super) mod local_record;
pub(super) mod members;
pub(super) mod stale;
pub(super) mod suspicion;
pub(super) mod untrusted;
pub(super) mod verify;
pub(super) mod view;

//! This node's view of the cluster: the member table, its own record and the running suspicions,
//! and the rules that apply updates to them.

pub(super) mod apply;
pub(super) mod index;
pub(super) mod intern;
pub(super) mod local_record;
pub(super) mod members;
pub(super) mod stale;
pub(super) mod suspicion;
pub(super) mod untrusted;
pub(super) mod view;

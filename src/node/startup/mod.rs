//! Builds and starts a node from its configuration, or tests a join in a dry run.

pub(crate) mod builder;
pub mod dry_run;
pub(crate) mod start;

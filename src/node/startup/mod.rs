//! Configuring and starting a node, or testing its configuration with a dry run.

pub(crate) mod builder;
pub mod dry_run;
mod overrides;
pub(crate) mod start;

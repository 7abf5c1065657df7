//! Parsing and validation for scenario files.

pub(super) mod certificate;
pub(super) mod chaos;
pub(super) mod describe;
mod deserialize;
pub(super) mod error;
pub(super) mod expectations;
mod explain;
pub(super) mod fault;
pub(super) mod limits;
pub(super) mod link;
pub(super) mod node_table;
pub(super) mod overrides;
pub(super) mod read;
pub(super) mod scenario;
pub(super) mod selector;
pub(super) mod settings;
pub(super) mod timed;
pub(super) mod timeline;
mod tree;
pub(super) mod units;
pub(super) mod validate;
mod write;

//! Parsing and validation for scenario files.

pub(super) mod certificate;
pub(super) mod chaos;
pub(super) mod describe;
pub(super) mod expectations;
pub(super) mod fault;
pub(super) mod link;
pub(super) mod scenario;
pub(super) mod selector;
pub(super) mod settings;
pub(super) mod shape;
pub(super) mod timed;
pub(super) mod timeline;
pub(super) mod units;
pub(super) mod validate;

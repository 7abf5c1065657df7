//! Reads unparsed settings from YAML files, the environment and flags.

mod environment;
mod file;
pub(crate) mod flatten;
pub(crate) mod java;
pub(crate) mod layer;
pub mod lookalike;
pub(crate) mod reader;
pub mod yaml;

pub use environment::{FlagValue, LOG_LEVEL_VARIABLE};
pub use file::read_text;

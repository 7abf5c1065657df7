//! Reads raw settings from YAML files and the environment by Spring's rules, and records the origin
//! of each value.

pub(crate) mod flatten;
pub(crate) mod origin;
pub(crate) mod placeholder;
pub(crate) mod reader;
pub(crate) mod spring;
pub(crate) mod spring_json;
pub mod yaml;

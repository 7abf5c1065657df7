//! Expands a scenario into a plan, runs it and evaluates its expectations. A failing scenario can
//! be shrunk to a smaller one.

pub(super) mod action;
pub(super) mod evaluate;
mod expand;
pub(super) mod plan;
pub(super) mod planned_fault;
pub(super) mod run;
pub(super) mod shrink;
pub(super) mod sim_runner;

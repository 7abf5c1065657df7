//! Turns a scenario into a plan, runs it and checks its expectations. Failing scenarios can then be
//! shrunk.

pub(super) mod action;
mod agenda;
pub(super) mod evaluate;
mod expand;
mod false_deaths;
mod losses;
pub(super) mod plan;
pub(super) mod planned_fault;
pub(super) mod run;
pub(super) mod shrink;
pub(super) mod sim_runner;

//! The clock of commands that date or judge certificates without a node.

pub(crate) use phalanx_node::wall_clock as now;

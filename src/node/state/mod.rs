//! State shared between the driver and a node's handles, and the commands that handles send to the
//! driver.

pub(crate) mod barrier;
pub(crate) mod command;
pub(crate) mod connections;
pub(crate) mod incidents;
pub(crate) mod ownership;
mod service;
pub(crate) mod shared;
pub(crate) mod status;
pub(crate) mod suspension;
mod watched_files;

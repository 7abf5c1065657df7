//! The discrete-event simulator. It runs membership state machines on virtual hosts, and checks the
//! invariants during the run.

pub(crate) mod clock;
pub(crate) mod event_queue;
pub(crate) mod hosts;
pub(crate) mod input;
pub(crate) mod invariants;
pub(crate) mod network;
pub(crate) mod options;
mod port_check;
mod process;
pub(crate) mod tcp;
pub(crate) mod tcp_table;
pub(crate) mod tls;
pub(crate) mod udp;
mod views;
pub(crate) mod world;

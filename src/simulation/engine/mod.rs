//! A discrete-event simulator that runs membership state machines on virtual hosts, checking
//! invariants as it goes.
//!
//! | module | owns |
//! |---|---|
//! | `network`, `options` | `Network`: the public API and its options |
//! | `world` | `SimWorld`: all components, and the event loop |
//! | `event_queue`, `input` | scheduled events, virtual time and node inputs |
//! | `hosts`, `process`, `cpu`, `clock`, `tls` | hosts and their processes, CPU time, clocks and credentials |
//! | `drain` | the drain that precedes a graceful leave |
//! | `udp`, `tcp`, `port_check`, `net_context` | transport models |
//! | `views`, `invariants` | the views reported by nodes, and the invariant checks |

pub(crate) mod clock;
pub(crate) mod cpu;
mod drain;
pub(crate) mod event_queue;
pub(crate) mod hosts;
pub(crate) mod input;
pub(crate) mod invariants;
mod net_context;
pub(crate) mod network;
pub(crate) mod options;
mod port_check;
mod process;
pub(crate) mod tcp;
pub(crate) mod tls;
pub(crate) mod udp;
mod views;
pub(crate) mod world;

//! The discrete-event simulator. It runs membership state machines on virtual hosts, and checks the
//! invariants during the run.
//!
//! | module | owns |
//! |---|---|
//! | `network`, `options` | `Network`: the API that tests call, and its options |
//! | `world` | `SimWorld`: all parts, and the event loop |
//! | `event_queue`, `input` | the scheduled events, the virtual time, and the inputs of nodes |
//! | `hosts`, `process`, `clock`, `tls` | hosts, with their processes, clocks and credentials |
//! | `udp`, `tcp`, `port_check`, `net_context` | the transport models |
//! | `views`, `invariants` | the views that nodes have reported, and their checks |

pub(crate) mod clock;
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

//! The traits through which a node uses sockets, DNS, time, randomness and threads, and its clock.

pub(crate) mod clock;
pub mod traits;

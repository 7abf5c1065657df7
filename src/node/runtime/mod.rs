//! Everything a node needs from its environment: sockets, DNS, time, randomness and threads.

pub(crate) mod clock;
pub(crate) mod socket_options;
pub mod system;
pub mod traits;

pub use socket_options::SocketOptions;

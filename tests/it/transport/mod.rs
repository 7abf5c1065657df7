//! Tests sockets and connections, and inspects captured traffic between nodes.

mod eavesdropping;
mod garbage;
pub(crate) mod packet_capture;
#[cfg(target_os = "linux")]
mod sigpipe;
mod sockets;

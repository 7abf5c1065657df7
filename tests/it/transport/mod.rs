//! Tests sockets and connections, and inspects captured traffic between nodes.

mod eavesdropping;
mod garbage;
pub(crate) mod packet_capture;
mod sockets;

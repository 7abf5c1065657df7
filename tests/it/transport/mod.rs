//! Tests of sockets and links, and of the captured traffic between nodes.

mod garbage;
pub(crate) mod packet_capture;
mod sockets;

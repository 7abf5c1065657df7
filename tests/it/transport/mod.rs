//! Tests of sockets and links, and of the captured traffic between nodes.

pub(crate) mod packet_capture;
mod sockets;

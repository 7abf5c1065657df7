//! Tests for the simulated network itself: packets, connections, clocks and hosts.

mod all_faults;
mod clocks;
mod handshakes;
mod node_changes;
mod packets;
mod port_check;
mod retransmission;
mod slow_nodes;
mod streams;

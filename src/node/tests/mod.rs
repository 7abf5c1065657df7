//! Real nodes on loopback sockets, and attacks by outsiders and by a Byzantine member.
//!
//! These tests run on the real clock. The outsiders attack the sockets and the memory of a process.
//! The Byzantine member needs the private state of its node, and the simulated network cannot run
//! the nodes of a unit test, because it depends on this package. Tests that need only the public
//! API are in `tests/it/api`.

mod byzantine;
mod cluster;
mod forged_connections;
mod forged_datagrams;
mod packet_injection;
mod recording_proxy;
mod resident_memory;
mod unauthenticated;

//! Attacks on real nodes over loopback sockets, by outsiders and by a Byzantine member.
//!
//! These tests can't use virtual time. The outsiders target real sockets and process memory. The
//! Byzantine member needs its node's private state, so its tests must live in this package. That
//! rules out the simulator, which itself depends on this package. Tests that only need the public
//! API belong in `tests/it/api`.

mod byzantine;
mod cluster;
mod forged_connections;
mod forged_datagrams;
mod packet_injection;
mod port_check;
mod recording_proxy;
mod resident_memory;
mod unauthenticated;

//! Real nodes on loopback sockets, and attacks by outsiders and by a Byzantine member.

mod byzantine;
mod cluster;
mod forged_connections;
mod forged_datagrams;
mod packet_injection;
mod recording_proxy;
mod resident_memory;
mod unauthenticated;

//! Real nodes on loopback sockets, and attacks by outsiders and by a hostile member.

mod byzantine;
mod cluster;
mod connections;
mod datagrams;
mod injector;
mod strangers;
mod tap;

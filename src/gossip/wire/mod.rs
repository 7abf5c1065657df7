//! Wire formats for datagrams and frames, encoded with bincode and subject to fixed size limits.
//!
//! | module | contents |
//! |---|---|
//! | [`codec`] | the bincode configuration, and the only calls into bincode |
//! | [`datagram`] | datagram headers and authentication tags |
//! | [`message`] | datagram bodies: one message plus piggybacked updates |
//! | [`metadata`] | metadata deltas, and the metadata hash carried in records |
//! | [`update`] | zero-copy records and accusations |
//! | [`frame`] | length-prefixed frames sent over connections |
//! | [`correlation_id`] | ids for finding a connection in both nodes' logs |
//! | [`hello`] | handshake messages |
//! | [`refusal_help`] | an explanation and remedy for each refusal code |
//! | [`refusal`] | refusal codes, as used on the wire and in logs, JSON and documentation |
//! | [`hash`] | hashes that every node must compute identically |
//!
//! Decoding never panics, and its allocations are proportional to the size of the input. For
//! forward compatibility, it skips unknown trailing fields and unknown kinds of frame, request and
//! update. Datagrams never carry application data.
//!
//! See `docs/reference/protocol.md` for the full specification and the rules for changing it.

pub mod codec;
pub mod correlation_id;
pub mod datagram;
pub mod frame;
#[cfg(test)]
mod golden;
pub mod hash;
pub mod hello;
pub mod message;
pub mod metadata;
pub mod refusal;
pub mod refusal_help;
pub mod update;

//! The formats of datagrams and frames. They are encoded with bincode and have fixed limits.
//!
//! | module | owns |
//! |---|---|
//! | [`codec`] | the bincode configuration; no other module calls bincode |
//! | [`datagram`] | the header and the tag of a datagram |
//! | [`message`] | the body of a datagram: one message, and the updates that follow it |
//! | [`metadata`] | the metadata of nodes, with a hash that records contain |
//! | [`update`] | records and accusations, which borrow the received bytes |
//! | [`frame`] | the messages of a connection, each with a length |
//! | [`correlation_id`] | the id of a connection in the logs of both ends |
//! | [`hello`] | the messages of the handshake |
//! | [`refusal_help`] | the meaning of each refusal code for humans, and a remedy |
//! | [`refusal`] | the codes of refusals, in datagrams, logs, JSON and documentation |
//! | [`hash`] | the hashes that all nodes must calculate in the same way |
//! | `next_release` | the additions of a simulated next release, only with the feature `fault-injection` |
//!
//! Decoding never panics, and allocates memory only in proportion to the input. It skips what a
//! later release may add: fields behind the known ones, and new kinds of frame, request and update.
//! Datagrams have no field for data of the application. `docs/reference/protocol.md` specifies every
//! byte, and has the rules for changes.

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
#[cfg(feature = "fault-injection")]
#[doc(hidden)]
pub mod next_release;
pub mod refusal;
pub mod refusal_help;
pub mod update;

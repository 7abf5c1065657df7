//! The wire format for gossip, encoded with bincode and subject to fixed size limits.
//!
//! | module | contents |
//! |---|---|
//! | [`codec`] | the bincode configuration, and the only calls into bincode |
//! | [`datagram`] | datagram headers and authentication tags |
//! | [`message`] | datagram bodies: one message plus piggybacked updates |
//! | [`update`] | zero-copy records and accusations |
//! | [`barrier`], [`delivery`], [`standing`], [`takeover`] | optional updates, which older releases skip |
//! | [`sync`] | the entries that members exchange when comparing views |
//! | [`hash`] | hashes that every node must compute identically |
//!
//! Decoding never panics, and its allocations are proportional to the size of the input. For
//! forward compatibility, it skips unknown trailing fields and unknown kinds of update. Datagrams
//! never carry application data.
//!
//! See `docs/reference/protocol.md` for the full specification and the rules for changing it.

pub mod barrier;
pub mod codec;
pub mod datagram;
pub mod delivery;
pub mod hash;
pub mod message;
pub mod standing;
pub mod sync;
pub mod takeover;
pub mod update;

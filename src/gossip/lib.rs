//! Members, the wire format and failure detection. This part of the protocol needs neither
//! connections nor certificates. It reads no clock, no socket and no source of randomness.
//!
//! | layer | module | owns |
//! |---|---|---|
//! | 1 | [`member`] | ids, generations, states and records, and which record supersedes which |
//! | 2 | [`wire`] | the layout of every datagram and frame; the refusal codes |
//! | 3 | [`event`] | the events that a node reports to its application, and their texts |
//! | 4 | [`swim`] | failure detection, suspicions, gossip and syncs |
//!
//! A module imports only from layers below it. A test checks this. `fault_injection` has switches
//! with which tests break a node. It exists only with the feature `fault-injection`, which only
//! dev-dependencies enable.
//!
//! `phalanx-protocol` drives [`swim::Swim`]. It decides which nodes may join and whose records are
//! trusted, and it knows how bytes reach a member. For this reason, [`swim`] has no keys and names
//! members by id only.
//!
//! To read the code, start with [`member`], which is short, and continue with the tables of parts
//! in [`swim`]. `swim/tests/scenarios.rs` has short examples with a few members.
//! `docs/reference/protocol.md` specifies the bytes.
//!
//! # Invariants
//!
//! * Decoding never panics, and allocates memory only in proportion to the input.
//! * Only the member itself raises its incarnation. The version of a member in a view never
//!   decreases.
//! * The same inputs and the same seed give the same outputs. No hash map is iterated if its order
//!   could affect an output.
//!
//! Run the tests with `cargo test -p phalanx-gossip`.

pub mod event;
#[cfg(feature = "fault-injection")]
#[doc(hidden)]
pub mod fault_injection;
pub mod member;
pub mod swim;
pub mod wire;

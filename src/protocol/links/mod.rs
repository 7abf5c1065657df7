//! Connections, or *links*, and their handshakes.
//!
//! This module never calls the components that use a connection. `membership::links` does that,
//! and follows a connection from the moment it opens until it closes.
//!
//! | module | responsibility |
//! |---|---|
//! | `owner` | what a connection is for, and how it was closed |
//! | `table` | `LinkTable`: all connections and their deadlines |
//! | `handshake` | `LinkHandshake`: authenticating a single connection |
//! | `local_identity` | creating our hellos and proofs, and checking peers' hellos |
//!
//! # Invariants
//!
//! * A connection can only carry a join, or be promoted, as an [`AuthenticatedLink`].
//! * Closing a connection only queues a [`ClosedLink`], so any code can do it without being
//!   re-entered.

mod handshake;
mod local_identity;
mod owner;
mod table;

pub(crate) use handshake::{
    AuthenticatedLink, AuthenticatedPeer, HandshakeStep, UNAUTHENTICATED_LEN_MAX,
};
#[cfg(test)]
pub(crate) use owner::DIAL_BACK_TIMEOUT;
pub(crate) use owner::{ClosedLink, LinkClosure, LinkOwner};
pub(crate) use table::{Hedge, LIVENESS_PING, LinksMut, timeout_floor};
#[cfg(test)]
pub(crate) use table::{LINKS_MAX, QUEUED_BODIES_MAX, UNAUTHENTICATED_MAX};
pub use table::{LinkTable, MESSAGE_LINKS_MAX, RoundTrips, STALL_TIMEOUT};

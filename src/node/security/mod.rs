//! Manages a running node's credentials: certificate rotation, expiry warnings and the join token.

pub(crate) mod expiry;
pub(crate) mod join_token;
pub mod rotation;

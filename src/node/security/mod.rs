//! Manages a running node's credentials: certificate rotation, expiry warnings and the join token.

pub(crate) mod expiry;
pub mod rotation;
pub(crate) mod token;

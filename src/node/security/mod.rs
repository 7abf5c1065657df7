//! The credentials of a running node: certificate rotation, expiry warnings and the join token.

pub(crate) mod expiry;
pub(crate) mod join_token;
pub mod rotation;

//! rustls configuration, client authentication for non-cluster servers, and signed identities.

pub(crate) mod client_auth;
pub(crate) mod config;
pub(crate) mod signed_identity;
pub(crate) mod verdict;

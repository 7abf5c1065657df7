//! rustls configuration, authentication outside the cluster protocol, and signed identities.

pub(crate) mod client_auth;
pub(crate) mod config;
pub(crate) mod server_auth;
pub(crate) mod signed_identity;
pub(crate) mod verdict;

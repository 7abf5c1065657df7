//! A node's TLS configuration: its credentials, system roots, candidate chains and related
//! warnings.

pub(crate) mod candidate_chain;
pub(crate) mod credentials;
pub(crate) mod lint;
pub(crate) mod node_credentials;
pub(crate) mod options;
pub(crate) mod system_roots;
pub(crate) mod warning;

//! The configured certificates of a node: its own credentials, the system roots, candidate chains,
//! and warnings about them.

pub(crate) mod candidate_chain;
pub(crate) mod credentials;
pub(crate) mod lint;
pub(crate) mod options;
pub(crate) mod system_roots;
pub(crate) mod warning;

//! The network model shared by both simulators.
//!
//! This covers nodes, links, latency, fault rules, TCP, DNS, seeded randomness and certificates,
//! along with the list of invariants.

pub(crate) mod ca;
pub(crate) mod dns;
pub(crate) mod fabric;
pub(crate) mod fault_rule;
pub(crate) mod latency;
pub(crate) mod link;
pub(crate) mod nodes;
pub(crate) mod rng;
pub(crate) mod tcp;
pub(crate) mod traffic;
pub(crate) mod violation;

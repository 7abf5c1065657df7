//! The network model that both simulators use: nodes, links, latency, fault rules, TCP, seeded
//! randomness and certificates. It also lists the invariants.

pub(crate) mod ca;
pub(crate) mod fabric;
pub(crate) mod fault_rule;
pub(crate) mod latency;
pub(crate) mod link;
pub(crate) mod nodes;
pub(crate) mod rng;
pub(crate) mod tcp;
pub(crate) mod traffic;
pub(crate) mod violation;

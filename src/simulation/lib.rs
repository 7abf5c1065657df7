//! Phalanx clusters on a virtual network, in virtual time.
//!
//! There are two simulators. A [`Testbed`] runs whole nodes and the programs of users. A
//! [`Network`] runs the state machine alone, for clusters of up to thousands of nodes, and checks
//! invariants. The same [`FaultRule`]s inject faults into both.
//!
//! # The state machine
//!
//! Many nodes run in one thread. Each has the same
//! [`Membership`](phalanx_protocol::membership::Membership) as in production. A [`Network`] moves
//! their datagrams and connections. A test adds latency, loss and faults, such as crashes,
//! restarts, pauses, and [`FaultRule`]s for partitions.
//!
//! A run depends only on its seed and on what the test does. The same seed gives the same
//! [`Transcript`], byte for byte. After every event the network checks the invariants, and it stops
//! the run at the first [`InvariantViolation`].
//!
//! ```
//! use std::time::Duration;
//! use phalanx_simulation::{FaultRule, Network, NetworkOptions};
//!
//! # fn main() -> Result<(), phalanx_simulation::InvariantViolation> {
//! let mut network = Network::new(NetworkOptions::default(), 42);
//! let nodes = network.add_plain_nodes(3);
//! network.start_all();
//! network.run_for(Duration::from_secs(5))?;
//! assert!(network.views_are_complete());
//!
//! let cut = network.add_rule(FaultRule::partition(&[&nodes[..1], &nodes[1..]]));
//! network.run_for(Duration::from_secs(30))?;
//! assert_eq!(network.live_members_seen_by(nodes[0]), 1);
//!
//! network.remove_rule(cut);
//! network.run_for(Duration::from_secs(15))?;
//! assert!(network.views_are_complete());
//! println!("{}", network.transcript());
//! # Ok(())
//! # }
//! ```
//!
//! # What is modelled
//!
//! * Datagrams have a uniform or log-normal latency. They can be lost singly or in bursts,
//!   duplicated, reordered or held. They are dropped if they exceed the MTU or a queue is full.
//! * Connections deliver bytes reliably and in order. They stall while a path is cut, and are
//!   closed when a process ends. They stay half open when a host vanishes or a sender times out.
//!   A firewall can reject them, and a middlebox can reset those of a node.
//! * TLS takes the round trips and bytes of a real handshake, and both ends export the same value.
//!   Certificates are real. They are derived from the seed and from virtual dates, and each node
//!   verifies them by its own wall clock.
//! * Processes crash and restart, also at another address. They can be paused while their sockets
//!   fill, or be too slow for their traffic.
//! * Clocks jump, drift or freeze.
//!
//! The network does not model TCP windows and congestion control, queues that several pairs of
//! nodes share, IP fragmentation, or DNS. A contact point resolves only if it is an address.
//!
//! # Modules
//!
//! | module | owns |
//! |---|---|
//! | `model` | what both simulators share: nodes, links, fault rules, TCP flows, randomness, certificates, and the `NetworkFabric`, which delays or drops each packet |
//! | `transcript` | [`Transcript`]: the events of a run, and the trace hash |
//! | `engine` | [`Network`]: the event loop, hosts, TCP, UDP and the invariant checks |
//! | `testbed` | [`Testbed`]: real nodes and programs on the same `NetworkFabric`, and [`Chaos`] tests of them |
//! | `scenario` | scenarios in YAML: parsing, execution and shrinking |
//! | `report` | the HTML report of a run |
//!
//! Start with `engine::world`. Its `SimWorld` pops each event from the queue, passes it to the
//! state machine of its node, and executes the outputs. Every other part has private state, and
//! borrows the parts that it needs for one call. No part calls the network or the world.
//!
//! # Tests
//!
//! `cargo test -p phalanx-simulation` runs the tests. Name a test or a module
//! to run only a part, such as `scenario::tests` or `invariants`.
//!
//! # Mutation tests
//!
//! Every invariant and every shipped scenario has a test that injects a bug, which it must detect.
//! To add one:
//!
//! 1. Choose a bug that violates the new invariant before any other one.
//!    `tests/fault_injection.rs` has those that several tests use. A `FaultHook` sees the
//!    inputs and outputs of each state machine, and can drop, change, add or repeat them.
//! 2. For an invariant, add a row to `FAULTS` in `engine/invariants/tests.rs`, with the workload
//!    that exposes the bug. For a scenario, add a row to `MUTATIONS` in
//!    `scenario/mutation_tests.rs`. A test reports an invariant or a scenario without a row.
//! 3. Run `cargo test -p phalanx-simulation --lib -- invariants mutation`.
//!
//! If only a bug inside the state machine can violate an invariant, it needs a switch
//! (`phalanx_gossip::fault_injection`). There are four switches, and there should be no more than
//! ten, because every reader of the state machine must know that they are off.

// The tests include experiments from `benches/papers`, which use this package by its name.
#[cfg(test)]
extern crate self as phalanx_simulation;

mod engine;
mod model;
pub mod report;
pub mod scenario;
mod testbed;
#[cfg(test)]
mod tests;
mod transcript;

pub use engine::clock::{ClockChange, ClockSelection};
pub use engine::invariants::RecoveryOptions;
pub use engine::network::Network;
pub use engine::options::{NetworkOptions, plain_options, tls_options};
pub use engine::tls::TlsFlights;
pub use engine::udp::ForgeryKind;
pub use model::ca::{CertValidity, CertificateAuthority, NodeCertificate};
pub use model::fault_rule::{FaultEffect, FaultRule, IpProtocol, RuleId};
pub use model::latency::Latency;
pub use model::link::{Bandwidth, LinkConfig, LossModel};
pub use model::nodes::{LinkSet, NodeGroups, NodeId, NodeSet};
pub use model::rng::Probability;
pub use model::traffic::{NodeTraffic, PacketKind, TrafficCount};
pub use model::violation::{Invariant, InvariantViolation};
pub use testbed::{Chaos, Testbed, for_each_seed};
pub use transcript::{
    ChangeCause, FaultPhase, ObservedChange, PacketOutcome, ProcessState, RefusalEntry,
    RefusalKind, SentPacket, Transcript, TranscriptDetail, TranscriptEntry,
};

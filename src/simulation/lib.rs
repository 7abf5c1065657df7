//! Deterministic simulation of Phalanx clusters.
//!
//! This crate provides two simulators, both of which use a virtual network and virtual time. Use
//! [`Testbed`] to run your application on complete nodes. Use [`Network`] to run only the
//! membership state machine, which scales to thousands of nodes and checks protocol invariants
//! along the way. Both accept the same [`FaultRule`]s.
//!
//! # Simulating the state machine
//!
//! A [`Network`] runs all of its nodes on one thread and carries their datagrams and connections.
//! Each node uses the production [`Membership`](phalanx_protocol::Membership) state
//! machine. Tests can add latency and loss, crash, restart or pause nodes, and create partitions
//! with [`FaultRule`]s.
//!
//! Running the same test with the same seed produces a byte-for-byte identical [`Transcript`].
//! Invariants are checked during the run, some only periodically, and it stops at the first
//! [`InvariantViolation`].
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
//! * Datagram latency is uniform or log-normal. Datagrams can be lost (singly or in bursts),
//!   duplicated, reordered or held back, and are dropped if they exceed the MTU or hit a full
//!   queue.
//! * Connections deliver bytes reliably and in order. They stall while the path is cut, close when
//!   a process exits, and are left half open when a host vanishes or a sender times out. Firewalls
//!   can reject them, and middleboxes can reset a node's connections.
//! * TLS handshakes cost as many round trips and bytes as real ones, and both ends export the same
//!   value. Certificates are real, generated from the seed with virtual dates, and each node
//!   verifies them against its own wall clock.
//! * Processes can crash and restart, optionally at a new address. They can also be paused while
//!   their socket buffers fill up, or run too slowly to keep up with their traffic and
//!   handshakes.
//! * Clocks can jump, drift or freeze.
//!
//! [`Network`] doesn't model TCP windows, congestion control, queues shared between node pairs, IP
//! fragmentation or DNS, so contact points must be IP addresses.
//!
//! # Modules
//!
//! | module | owns |
//! |---|---|
//! | `model` | types shared by both simulators: nodes, links, fault rules, TCP flows, randomness, certificates, and `NetworkFabric`, which delays or drops packets |
//! | `transcript` | [`Transcript`]: a run's events and trace hash |
//! | `engine` | [`Network`]: the event loop, hosts, TCP, UDP and invariant checks |
//! | `testbed` | [`Testbed`]: real nodes and programs on top of `NetworkFabric`, and [`Chaos`] tests |
//! | `scenario` | parsing, running and shrinking YAML scenarios |
//! | `report` | HTML reports |
//!
//! Start reading at `engine::world`, where `SimWorld` pops an event off the queue, feeds it to the
//! node's state machine and carries out the outputs. The other components keep their state private,
//! borrow their dependencies for one call at a time, and never call back into the network or the
//! world.
//!
//! # Tests
//!
//! Run the tests with `cargo test -p phalanx-simulation`, optionally adding a filter such as
//! `scenario::tests` or `invariants`.
//!
//! # Mutation tests
//!
//! Every invariant and every shipped scenario must detect an injected bug or, for some scenarios, a
//! change to their setup. To add a mutation test:
//!
//! 1. Choose a bug that violates the new invariant before any other. Bugs shared between tests live
//!    in `tests/fault_injection.rs`. A `FaultHook` intercepts each state machine's inputs and
//!    outputs, and can drop, modify, add or repeat them.
//! 2. For an invariant, add a row to `FAULTS` in `engine/invariants/tests.rs`, along with a
//!    workload that exposes the bug. For a scenario, add a row to `MUTATIONS` in
//!    `scenario/mutation_tests.rs`. A test fails if any invariant or scenario is missing its row.
//! 3. Run the tests, skipping the slowest:
//!    `cargo test --release --lib -- --include-ignored --skip large_ invariants mutation`.
//!
//! The state machine itself contains no deliberate bugs. If an invariant can only be violated from
//! inside it, write a hook that falsifies what the checker has observed.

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
pub use scenario::FaultKind;
pub use testbed::{Chaos, Testbed, for_each_seed};
pub use transcript::{
    ChangeCause, FaultPhase, ObservedChange, PacketOutcome, ProcessState, RefusalEntry,
    RefusalKind, SentPacket, Transcript, TranscriptDetail, TranscriptEntry,
};

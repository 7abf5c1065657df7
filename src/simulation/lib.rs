//! Phalanx clusters on a virtual network, in virtual time.
//!
//! There are two simulators. A [`Testbed`] runs whole nodes and the programs of users. A [`Network`]
//! runs the state machine alone, for clusters of up to thousands of nodes, and checks invariants. The
//! same [`FaultRule`]s break both.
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
//! use phalanx_simulation::{Network, NetworkOptions, FaultRule};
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
//! * Datagrams are delayed by one of six distributions, lost one by one or in bursts, duplicated,
//!   reordered or held back. They are lost if they are too long or find no room in a queue.
//! * Connections carry bytes in order, late but never with a gap. They stall while a path is cut,
//!   and are reset when a process ends. They stay half open when a host vanishes or a sender gives
//!   up. A firewall can refuse them, and something on the way can reset those of a node.
//! * TLS takes the round trips and bytes of a real handshake, and both ends export the same value.
//!   Certificates are real. They are made from the seed and from virtual dates, and each node
//!   judges them by its own wall clock.
//! * Processes crash and start again, with another address or another member id. They stand still
//!   while their sockets fill, are too slow for their traffic, or block as in Lifeguard's
//!   experiments.
//! * Clocks are wrong, jump, drift or stand still.
//!
//! The network does not model windows and congestion of TCP, queues that several pairs of nodes
//! share, fragments of IP, and names. A contact point resolves only if it is an address.
//!
//! # Parts
//!
//! Tests use [`Network`]. Its `World` takes one event after another from the queue, gives each to
//! the core of its node, and carries out the requests of the core. Everything else belongs to a
//! part with private state, which borrows the other parts that it needs for one call. No part calls
//! the network or the world. Read the modules in this order, because each needs only the modules
//! before it:
//!
//! | module | owns |
//! |---|---|
//! | `model::nodes`, `model::rng`, `model::latency` with `model::fixed_point`, `model::link`, `model::fault_rule`, `engine::clock`, `model::traffic`, `model::violation` | values: nodes and sets of them, probabilities, distributions, links, faults, clocks, counters, invariants |
//! | `transcript` | `Transcript`: what has happened, and the trace hash |
//! | `engine::input` | the events of a run, and the inputs of nodes |
//! | `engine::event_queue` | `EventQueue`: the events to come, and the virtual time |
//! | `engine::options` | `NetworkOptions`, and default options for nodes |
//! | `engine::tls` | `Credentials`: certificates, key and truststore of a node |
//! | `engine::process` | `Process`: one life of a node, with its core |
//! | `engine::hosts` | `HostTable`: what outlives processes, with addresses and member ids |
//! | `model::fabric` | `Fabric`: links, active rules, and the fate of each packet |
//! | `engine::udp` | `Datagrams`: datagrams on their way, and the forgeries of an attacker |
//! | `engine::tcp_table`, `engine::tcp` | `TcpConnections`: the state of both ends of each; `Tcp`: handshakes, segments, cuts and resets |
//! | `engine::port_check` | how hosts answer a connection that only shows whether a process listens |
//! | `engine::views`, `engine::invariants` | `Views`: what nodes were told of others; `InvariantChecker`: the checks, and what they remember |
//! | `engine::world` | `World`: all parts, and the loop |
//! | `engine::network` | `Network`: what tests call |
//! | `model::ca` | certificates for virtual nodes |
//! | `testbed` | [`Testbed`]: real nodes and programs on the same `Fabric` |
//! | `scenario`, `report` | scenarios in YAML; the page that a run writes |
//!
//! # Tests
//!
//! `cargo test -p phalanx-simulation --features scenarios` runs the tests. Name a test or a module
//! to run only a part, such as `scenario::tests` or `invariants`.
//!
//! # Tests that must fail
//!
//! For every invariant and every shipped scenario, one test run has a fault that it must notice. To
//! add a row:
//!
//! 1. Choose a fault that breaks the new promise before it breaks any other one.
//!    `tests/fault_injection.rs` has faults that several tests use. An interference sees the inputs
//!    and outputs of each core, and can drop, change, add or repeat them.
//! 2. Add a row for an invariant to `FAULTS` in `engine/invariants/tests.rs`, with the story in which the
//!    fault shows. Add a row for a scenario to `TABLE` in `scenario/mutation_tests.rs`. A test
//!    reports an invariant or a scenario without a row.
//! 3. Run `cargo test -p phalanx-simulation --features scenarios --lib mutation_tests`.
//!
//! If only a fault inside the core can break an invariant, the core needs a switch
//! (`phalanx_gossip::fault_injection`). There are four switches, and there should be no more than ten,
//! because every reader of the core must know that they are off.

mod engine;
mod model;
#[cfg(feature = "scenarios")]
pub mod report;
#[cfg(feature = "scenarios")]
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
pub use testbed::{Testbed, for_each_seed};
pub use transcript::{
    ChangeCause, FaultPhase, PacketOutcome, ProcessState, RefusalEntry, RefusalKind, SentPacket,
    StateChange, Transcript, TranscriptDetail, TranscriptEntry,
};

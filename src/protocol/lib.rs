//! The membership protocol of Phalanx. It decides which nodes may join a cluster, authenticates
//! their records and datagrams, and provides the state machine that a node runs. It never touches a
//! clock, a socket or a source of randomness.
//!
//! | layer | module | owns |
//! |---|---|---|
//! | 1 | [`crypto`] | key pairs, datagram tags, replay windows |
//! | 2 | [`admission`] | the handshake that authenticates both ends of a connection, and joins |
//! | 3 | [`membership`] | the state machine, with failure detection from `phalanx-gossip` |
//!
//! A module imports only from lower layers. A test checks this.
//!
//! `phalanx-gossip` has the wire format and failure detection, and `phalanx-trust` verifies
//! certificates. Sockets and clocks belong to the program that drives this package. This is
//! `phalanx-node`, or your own loop as in `examples/bring_your_own_loop.rs`.
//!
//! Start with [`membership::Membership`]. The documentation of its module has the contract and a
//! table of its parts. Each part owns its state and never calls its parent. The documentation of
//! [`admission`] has a diagram of a join.
//!
//! # Invariants
//!
//! * Pages of the view and metadata are sent only over authenticated connections.
//! * If an input returns an error, nothing has changed, except for what the error says.
//! * Every table has a limit, and every wait has a deadline.
//!
//! Run the tests with `cargo test -p phalanx-protocol`. `phalanx-simulation` tests whole clusters.
//! `tests/scripts/mutants.sh` shows which changes of this package no test notices.

pub mod admission;
pub mod crypto;
pub mod membership;

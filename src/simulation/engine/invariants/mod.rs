//! The invariants, which must hold in every run.
//!
//! Each [`Invariant`](crate::Invariant) is checked by a function of the same name. The
//! [`InvariantChecker`] owns the state of the checks, calls them, and stops the run at the first
//! [`InvariantViolation`](crate::InvariantViolation). Most checks look only at the latest change.
//! Whole views are checked one node at a time. Mutation tests show that each invariant detects a
//! known bug.
//!
//! | number | subject | checked |
//! |---|---|---|
//! | S1–S3, S14, S16 | versions, return of dead members, ownership, admission, leaving | when a view changes (`view_changes`) |
//! | S4, S6, S9, S10, S23 | local version, refutation, local health, the order of probes, transmissions of updates | when the step of a node ends (`step_checks`) |
//! | S5 | no node targets itself | when a view changes, and when a datagram leaves |
//! | S7, S8 | causes of suspicions and deaths | when a view changes |
//! | S10, S11, S18 | round-robin probes, events match the view, tombstones expire | on a whole view (`view_audit`), once every 1,024 events |
//! | S12, S13, S21, S22 | datagrams: length, effect of refused ones, recipients, replies | when one leaves or arrives (`datagrams`) |
//! | S15 | one id, one node | by the tests of admission, because admission refuses a second node with an id while the first one responds |
//! | S15 | one address, one member | after the network is healed, with L1 to L9 |
//! | S17 | wall clocks | by comparing two runs that differ only in a wall clock (`tests`) |
//! | S19 | determinism | by comparing two runs of one seed |
//! | S20 | no spurious wakeup | when a node is woken, or requests a wakeup (`step_checks`) |
//! | L1, L3, L6–L10 | completeness, convergence, later generations, empty gossip queue, recovery, stability, metadata | by [`Network::heal_and_check`](crate::Network::heal_and_check) (`liveness`); L4 and L5 are L3 after a cut and after a join |
//! | L2, L11 | accuracy, and endurance on two-hop paths | by the expectations of scenarios, because they depend on the faults: `no_false_positives` in `links/wan-two-zones`, and `never` in `links/one-way-pair-with-relays`, which fails if no relay is asked |

mod checker;
mod datagrams;
mod history;
mod liveness;
mod step_checks;
#[cfg(test)]
mod tests;
mod view_audit;
mod view_changes;

pub(crate) use checker::{InvariantChecker, InvariantContext};
pub use liveness::RecoveryOptions;
pub(crate) use liveness::{check, compatible_groups, views_stay_stable};

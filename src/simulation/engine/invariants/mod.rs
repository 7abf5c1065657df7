//! The invariants, which must hold in every run.
//!
//! Each [`Invariant`](crate::Invariant) has one function of the same name, which only checks it.
//! The [`InvariantChecker`] owns the memory of the checks, calls them, and stops the run at the first
//! [`Violation`](crate::Violation). Most checks look only at the latest change. Whole views are
//! checked one node at a time. The tests show that each invariant fails for a known cause.
//!
//! | number | promise | checked |
//! |---|---|---|
//! | S1–S3, S14, S16 | versions, return of dead members, ownership, admission, leaving | when a view changes (`news`) |
//! | S4, S6, S9, S10, S23 | own numbers, refutation, local health, the order of probes, transmissions of updates | when the turn of a node ends (`step`) |
//! | S5 | no node talks to itself | when a view changes, and when a datagram leaves |
//! | S7, S8 | causes of suspicions and deaths | when a view changes |
//! | S10, S11, S18 | probes in turn, events add up, tombstones expire | on a whole view (`audit`), once every 1,024 events |
//! | S12, S13, S21, S22 | datagrams: length, effect of refused ones, recipients, answers | when one leaves or arrives (`datagrams`) |
//! | S15 | one id, one node | by the tests of admission, because admission refuses a second node with an id while the first one answers |
//! | S15 | one address, one member | after the network is healed, with L1 to L9 |
//! | S17 | wall clocks | by comparing two runs that differ only in a wall clock (`tests`) |
//! | S19 | determinism | by comparing two runs of one seed |
//! | S20 | no needless wakeup | when a node is woken, or says when to wake it (`step`) |
//! | L1, L3, L6–L10 | completeness, convergence, later generations, quiet, recovery, stability, metadata | by [`Network::heal_and_check`](crate::Network::heal_and_check) (`liveness`); L4 and L5 are L3 after a cut and after a join |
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

pub(crate) use checker::{CheckContext, InvariantChecker};
pub use liveness::RecoveryOptions;
pub(crate) use liveness::{check, compatible_groups, views_stay_stable};

//! Checks the invariants that must hold in every run.
//!
//! Each [`Invariant`](crate::Invariant) is checked by a function of the same name, and the
//! [`InvariantChecker`] stops the run at the first
//! [`InvariantViolation`](crate::InvariantViolation).
//! To stay fast, most checks only examine the latest change, while whole views are audited one node
//! at a time. Mutation tests confirm that each invariant detects a known bug.
//!
//! | checked | invariants |
//! |---|---|
//! | when a view changes (`view_changes`) | `versions_never_decrease`, `revival_requires_newer_version`, `only_owner_issues_versions`, `members_are_admissible`, `left_members_are_not_reported_dead`, `node_never_targets_itself`, `suspicion_and_death_have_cause`, `deaths_follow_final_check` |
//! | at the end of a node's step (`step_checks`) | `local_version_never_decreases`, `accusations_are_refuted_immediately`, `local_health_scales_probe_interval`, `members_are_probed_round_robin`, `retransmits_are_bounded` |
//! | when a node is woken or requests a wakeup (`step_checks`) | `no_spurious_wakeups` |
//! | on a whole view, every 1,024 events (`view_audit`) | `members_are_probed_round_robin`, `events_match_view`, `tombstones_expire` |
//! | when a datagram leaves or arrives (`datagrams`) | `node_never_targets_itself`, `datagrams_respect_size_limit`, `refused_datagrams_change_nothing`, `datagrams_go_to_members_only`, `no_amplification` |
//! | by [`Network::heal_and_check`](crate::Network::heal_and_check) (`liveness`) | `crashes_are_detected`, `views_converge`, `new_generation_replaces_old`, `gossip_queue_empties`, `local_health_recovers`, `metadata_converges`, `views_stay_stable`, `live_addresses_are_unique` |
//!
//! A few properties are tested elsewhere:
//!
//! * The admission tests check that member ids are unique, since admission refuses a second node
//!   with the same id while the first still responds.
//! * Determinism and independence from wall clocks are checked by comparing two runs of one seed
//!   (`tests`). For the second property, the two runs use different wall clocks.
//! * Scenarios check the two properties that depend on the faults. Accuracy is checked by
//!   `no_false_positives` in `links/wan-two-zones`. Endurance on two-hop paths is checked by
//!   `never` in `links/one-way-pair-with-relays`, which fails if no relay is asked.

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

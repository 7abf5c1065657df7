//! Test-only switches that make the state machine misbehave.
//!
//! Simulation tests inject almost all of their faults from the outside, between the state machine
//! and the network. These switches cover the few faults that can't be produced by tampering with
//! inputs or outputs. This module and the code that checks the switches are only compiled with the
//! `fault-injection` feature.

/// A deliberate bug to enable in the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultSwitch {
    /// Apply updates even if their datagram or frame was rejected.
    RejectedUpdatesApplied,
    /// Refute accusations without incrementing the incarnation.
    IncarnationNotRaised,
    /// Never refute accusations.
    RefutationDropped,
    /// Keep retransmitting updates forever.
    RetransmitLimitIgnored,
}

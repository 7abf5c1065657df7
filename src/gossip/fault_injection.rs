//! [`FaultSwitch`] has switches that break a state machine from inside, for tests only.
//!
//! The tests of the simulation cause almost all faults from outside, between a state machine and
//! the network. A switch exists only for a fault that no change of the inputs or outputs can cause.
//! Only the feature `fault-injection` compiles this module and the code that reads the switches.

/// A way to break the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultSwitch {
    /// It applies the updates of refused datagrams and frames.
    RejectedUpdatesApplied,
    /// It refutes with the accused incarnation, instead of a higher one.
    IncarnationNotRaised,
    /// It does not refute accusations of itself.
    RefutationDropped,
    /// It never stops sending an update.
    RetransmitLimitIgnored,
}

//! The outcome of dialing a contact point's address.

use std::time::Duration;

use crate::interface::Refusal;

/// Why a contact point's address hasn't let this node join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContactFailure {
    /// The dial failed or hasn't been answered yet.
    Unreachable,
    /// The contact point refused this node, or the other way around.
    Refused(Refusal, RefusalEffect),
}

/// What a refused join means for a lone node, ordered from most to least serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalEffect {
    /// The node is unready until the configuration changes, and may give up.
    Permanent,
    /// The node is unready, but a later attempt may succeed.
    Transient,
    /// The node carries on as if the contact point were down.
    Tolerated,
}

/// The result of trying one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ContactOutcome {
    /// We joined through the address, or it belongs to a member we already know.
    Done,
    /// The address leads back to this node.
    OwnAddress,
    /// The refusal is boxed because every row of the address table has room for an outcome.
    Refused(Box<Refusal>, RefusalEffect),
    /// The contact point has asked us to wait this long.
    Busy(Duration),
    Leaving,
    Unreachable,
}

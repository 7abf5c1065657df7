//! The handles that applications and operators use to query and control a running node.

// Rustdoc lists methods in declaration order, and the basic ones should come first.
pub(crate) mod node;

pub(crate) mod admin;
pub(crate) mod events;
#[cfg(feature = "fault-injection")]
mod fault_injection;
pub(crate) mod live_view;
pub(crate) mod member_changes;
mod ownership;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod status_receiver;

use std::panic::Location;

use tracing::Instrument;

/// Wraps a future that might never complete in a `wait` span naming its caller.
///
/// When a simulation hits its time limit, it lists the open spans to show what was stuck.
#[track_caller]
fn traced_wait<F: Future>(method: &str, future: F) -> impl Future<Output = F::Output> + use<F> {
    let caller = Location::caller();
    future
        .instrument(tracing::trace_span!("wait", message = %format_args!("`{method}` at {caller}")))
}

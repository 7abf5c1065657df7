//! Reports the live members that this node cannot reach directly.

use super::facts::Facts;
use super::{Problem, ProblemCode, is_locked_out};
use crate::telemetry::log::BROKEN_LINK_REMEDY;

pub(super) fn broken_links(facts: &Facts) -> Option<Problem> {
    // A member that refuses this node drops its datagrams too, although the network is fine.
    if is_locked_out(facts) {
        return None;
    }
    Problem::about(
        ProblemCode::LinkBroken,
        facts.without_expired(&facts.broken_links),
        |names| format!("this node cannot reach live {names} directly, so calls there will fail"),
        BROKEN_LINK_REMEDY,
    )
}

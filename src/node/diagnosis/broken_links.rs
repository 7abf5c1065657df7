//! Reports the live members that this node cannot reach directly.

use super::{Problem, ProblemCode, is_locked_out};
use crate::api::snapshot::NodeSnapshot;
use crate::telemetry::log::BROKEN_LINK_REMEDY;

pub(super) fn broken_links(node: &NodeSnapshot) -> Option<Problem> {
    // A member that refuses this node drops its datagrams too, although the network is fine.
    if is_locked_out(node) {
        return None;
    }
    Problem::about(
        ProblemCode::LinkBroken,
        node.without_expired(&node.broken_links),
        |names| format!("this node cannot reach live {names} directly, so calls there will fail"),
        BROKEN_LINK_REMEDY,
    )
}

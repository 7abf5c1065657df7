//! `phalanx ready` reports whether a node is ready, for use in health checks.

use serde_json::json;

use crate::client::{self, ClientArgs};
use crate::term::exit::{CommandResult, fail_unless};
use crate::term::output::print_result;

/// Runs `phalanx ready`, which doesn't require a token.
pub(crate) fn run(target: &ClientArgs) -> CommandResult {
    client::block_on(async {
        let is_ready = client::is_ready(&target.admin).await?;
        let text = if is_ready {
            "ready"
        } else {
            "not ready: the node has not joined yet or is unhealthy; check its log"
        };
        let json = json!({ "ready": is_ready });
        print_result(target.format, &json, |_| text.to_owned())?;
        fail_unless(is_ready)
    })
}

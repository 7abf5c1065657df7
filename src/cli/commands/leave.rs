//! `phalanx leave` tells a running node to leave its cluster and exit.

use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use crate::client::{self, ClientArgs, Departure};
use crate::term::error::ErrorReport;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{print_result, print_stderr};
use phalanx_gossip::member::MemberId;

/// How long to wait for the node to leave and exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn run(target: &ClientArgs) -> CommandResult {
    client::block_on(async {
        let departure = Departure::request(&target.admin).await?;
        let member = departure.member.as_ref().map(MemberId::as_str);
        let node = match member {
            Some(id) => format!("member {id} at {}", target.admin),
            None => format!("the node at {}", target.admin),
        };
        print_stderr(format!("waiting for {node} to leave"));
        if timeout(STOP_TIMEOUT, departure.exited()).await.is_err() {
            let cause = format!("could not confirm within {STOP_TIMEOUT:?} that {node} stopped");
            return Err(CommandError::failed(ErrorReport::new(
                cause,
                "a proxy or a network fault may be hiding its exit, so check its log or run \
                 `phalanx members` against another node; if a supervisor restarted it, stop the \
                 service instead",
            )));
        }
        // Whether any member heard of the leave can't be seen from here.
        let json = json!({ "member": member, "stopped": true });
        print_result(target.format, &json, |_| format!("{node} has stopped"))
    })
}

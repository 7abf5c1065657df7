//! `phalanx leave` tells a running node to leave its cluster and exit.

use std::time::Duration;

use hyper::{Method, Uri};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::client::{self, ClientArgs};
use crate::term::error::ErrorReport;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{print_result, print_stderr};
use phalanx_common::escape_line;

/// How long to wait for the node to leave and exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How often to check whether the node is still running.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The part of `/topology` that names the responding node.
#[derive(Deserialize)]
struct Responder {
    observer: String,
}

pub(crate) fn run(target: &ClientArgs) -> CommandResult {
    client::block_on(async {
        // A node that is too busy to describe itself must still be able to leave.
        let responder = client::get_for_output::<Responder>(target, "/topology").await;
        let member = responder.ok().map(|it| it.observer);
        let node = match &member {
            Some(id) => format!("member {} at {}", escape_line(id), target.admin),
            None => format!("the node at {}", target.admin),
        };
        client::probe(&target.admin, Method::POST, "/leave").await?;
        print_stderr(format!("waiting for {node} to leave"));
        let gone = async {
            while may_be_running(&target.admin).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(STOP_TIMEOUT, gone).await.is_err() {
            let cause = format!("could not confirm within {STOP_TIMEOUT:?} that {node} stopped");
            return Err(CommandError::failed(ErrorReport::new(
                cause,
                "a supervisor may have restarted it, in which case stop the service instead; \
                 otherwise, check its log",
            )));
        }
        // Whether any member heard of the leave can't be seen from here.
        let json = json!({ "member": member, "stopped": true });
        print_result(target.format, &json, |_| format!("{node} has stopped"))
    })
}

/// A node that is unhealthy or frozen hasn't stopped yet.
async fn may_be_running(admin: &Uri) -> bool {
    match client::probe(admin, Method::GET, "/health").await {
        Ok(()) => true,
        Err(error) => error.is_unavailable() || error.is_timeout(),
    }
}

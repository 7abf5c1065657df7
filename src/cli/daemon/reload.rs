//! Tells the sender of a SIGHUP whether the reload succeeded, which a signal alone can't do.
//!
//! The sender listens on an abstract Unix socket named after the node's process id. The node
//! connects before it reads any file, so that the result is never that of an earlier reload, and
//! then sends a [`Reply`] as JSON. Since the node only ever dials out, this needs no
//! port, file or credentials. Anyone can use an abstract name, so each end checks the other.

use std::{fs, io};

use rustix::process::{Pid, Signal, geteuid, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use phalanx_common::WithRemedy;
use phalanx_config::{ConfigReloadError, ConfigReloadOutcome};

/// How a reload ended.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
pub(crate) enum Reply {
    Reloaded,
    /// The files were reloaded, but these changed settings aren't in effect.
    NeedsRestart(Vec<String>),
    Failed(String),
}

/// Returns whether `process` is a broker or gateway that handles SIGHUP.
///
/// The signal kills most other programs, and means something else to the rest.
pub(crate) fn is_node(process: Pid) -> bool {
    let read = |process: Pid, file: &str| {
        let bytes = fs::read(format!("/proc/{}/{file}", process.as_raw_nonzero()));
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    };
    let program = read(process, "comm");
    let is_phalanx = program.starts_with("phalanx") || program == read(getpid(), "comm");
    // For a script, the first argument would be the script itself.
    let arguments = read(process, "cmdline");
    let command = arguments.split('\0').nth(1);
    let status = read(process, "status");
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    is_phalanx
        && matches!(command, Some("agent" | "broker" | "gateway"))
        && caught.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}

fn socket_name(node: Pid) -> String {
    format!("\0phalanx-reload-{}", node.as_raw_nonzero())
}

/// Sends SIGHUP to a node and waits for it to reload.
pub(crate) async fn request(node: Pid) -> io::Result<Reply> {
    let listener = UnixListener::bind(socket_name(node));
    // Signal regardless, so that whoever has taken the name can't hold up a revocation.
    kill_process(node, Signal::HUP)?;
    let listener = listener?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        if stream.peer_cred()?.pid() == Some(node.as_raw_nonzero().get()) {
            let mut reply = Vec::new();
            stream.read_to_end(&mut reply).await?;
            return Ok(serde_json::from_slice(&reply)?);
        }
    }
}

/// Runs `reload`, and passes its result to the process waiting in [`request`], if there is one.
#[expect(clippy::result_large_err, reason = "reloads are rare")]
pub(crate) async fn answer(
    reload: impl Future<Output = Result<ConfigReloadOutcome, ConfigReloadError>>,
) -> Result<ConfigReloadOutcome, ConfigReloadError> {
    let may_signal = |uid| uid == 0 || uid == geteuid().as_raw();
    let requester = (UnixStream::connect(socket_name(getpid())).await.ok())
        .filter(|stream| stream.peer_cred().is_ok_and(|peer| may_signal(peer.uid())));
    let result = reload.await;
    if let Some(mut requester) = requester {
        let reply = match &result {
            Ok(outcome) if outcome.needs_restart.is_empty() => Reply::Reloaded,
            Ok(outcome) => Reply::NeedsRestart(outcome.needs_restart.clone()),
            Err(error) => Reply::Failed(WithRemedy(error).to_string()),
        };
        let reply = serde_json::json!(reply).to_string();
        // A requester that has been stopped mustn't block later reloads.
        tokio::spawn(async move { requester.write_all(reply.as_bytes()).await });
    }
    result
}

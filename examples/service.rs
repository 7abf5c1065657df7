//! A complete service that leaves the cluster before exiting, and reports any failure in its exit
//! code. To use it, enable tokio's `signal` feature, add `tracing-subscriber` and replace `serve`.

use std::io::{self, Write};
use std::time::Duration;

use phalanx::{Credentials, Node, StopReason};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // Reporting a failed write on a closed stderr would panic, which stops the node.
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .log_internal_errors(false)
        .init();
    let args: Vec<String> = std::env::args().collect();
    let [_, id, address, contacts @ ..] = &args[..] else {
        return Err("usage: service ID ADDRESS CONTACT...".into());
    };
    let builder = Node::builder()
        .member_id(id)
        .bind(address)
        .contact_points(contacts)
        .credentials(Credentials::files("certs/dev.pem", "certs/dev.key"));
    let node = builder.start().await?;
    run(&node, serve(&node)).await
}

/// Runs `work` until it returns, the node stops or a signal arrives, then leaves the cluster.
pub(crate) async fn run(
    node: &Node,
    work: impl Future<Output = Result<(), BoxError>>,
) -> Result<(), BoxError> {
    let result = tokio::select! {
        biased;
        _ = node.stopped() => Ok(()),
        result = shutdown_signal() => result,
        result = work => result,
    };
    // If the node has already stopped, `leave` returns the reason.
    match node.leave(Duration::from_secs(5)).await {
        StopReason::Left { .. } | StopReason::LeaveTimedOut { .. } => result,
        reason => Err(reason.into()),
    }
}

/// Does the service's work.
///
/// To shut down, return instead of calling `leave`. If a call fails because the node is leaving or
/// has stopped, return `Ok` and let `run` decide whether that was a failure.
///
/// This future is dropped before the leave, so keep message handlers' guards in `main`.
async fn serve(node: &Node) -> Result<(), BoxError> {
    writeln!(io::stdout(), "listening on {}", node.addr())?;
    if node.ready().await.is_err() {
        return Ok(());
    }
    let mut live = node.watch();
    loop {
        let count = live.borrow_and_update().len();
        writeln!(io::stdout(), "live members: {count}")?;
        if live.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// Waits for Ctrl-C, or for SIGTERM from Docker, systemd or Kubernetes.
async fn shutdown_signal() -> Result<(), BoxError> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};

        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => result?,
            _ = terminate.recv() => {}
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await?;
    Ok(())
}

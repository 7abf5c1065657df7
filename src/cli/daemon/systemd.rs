//! Notifies systemd of the state of a node, if the service has `Type=notify` (sd_notify(3)).
//!
//! It sends `READY=1` when the node is ready, `WATCHDOG=1` while the loop of the node runs, and
//! `STOPPING=1` when the node begins to leave.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use phalanx_node::Node;

/// The timeout of a notification, so that a blocked systemd cannot delay the leave.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Notifies systemd until the node ends.
pub(crate) async fn watch(node: Node) {
    if node.joined().await.is_err() {
        return;
    }
    let _ = notify(NotifyState::Ready).await;
    // Without this, a timeout of 0 would fill the socket and block the node.
    let Some(interval) = sd_notify::watchdog_enabled()
        .filter(|timeout| !timeout.is_zero())
        .map(half)
    else {
        return;
    };
    // If the loop is blocked, this is blocked too, and systemd restarts the node.
    while node.health_check().await {
        let _ = notify(NotifyState::Watchdog).await;
        sleep(interval).await;
    }
}

/// Notifies systemd that the node begins to leave, which may take a while.
pub(crate) async fn stopping() {
    let _ = timeout(NOTIFY_TIMEOUT, notify(NotifyState::Stopping)).await;
}

/// Returns half the time, as sd_watchdog_enabled(3) recommends.
const fn half(timeout: Duration) -> Duration {
    timeout.checked_div(2).expect("2 is not 0")
}

/// Notifies systemd from another thread, because a systemd that does not read blocks the caller.
fn notify(state: NotifyState<'static>) -> JoinHandle<()> {
    spawn_blocking(move || {
        if let Err(error) = sd_notify::notify(&[state]) {
            tracing::warn!(%error, "failed to notify systemd; NOTIFY_SOCKET may belong to another \
                service");
        }
    })
}

//! Reports the node's state to systemd for `Type=notify` services. See sd_notify(3).
//!
//! The daemon sends `READY=1` once the node is ready, `WATCHDOG=1` as long as its event loop is
//! responsive, and `STOPPING=1` when it starts to leave.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use phalanx_node::{AdminHandle, Node};

/// Limits the wait for a notification, so that a stalled systemd can't delay the leave.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the readiness and watchdog notifications until the node stops.
pub(crate) async fn watch(node: Node) {
    if node.ready().await.is_err() {
        return;
    }
    let _ = notify(NotifyState::Ready).await;
    // Ignore a zero timeout, which would flood the socket and block the node.
    let Some(interval) = sd_notify::watchdog_enabled()
        .filter(|timeout| !timeout.is_zero())
        .map(half)
    else {
        return;
    };
    // If the event loop hangs, so does this check, and systemd restarts the node.
    while AdminHandle::new(&node).health_check().await {
        let _ = notify(NotifyState::Watchdog).await;
        sleep(interval).await;
    }
}

/// Tells systemd that the node has started leaving, which may take a while.
pub(crate) async fn stopping() {
    let _ = timeout(NOTIFY_TIMEOUT, notify(NotifyState::Stopping)).await;
}

/// Halves the watchdog timeout, as recommended by sd_watchdog_enabled(3).
const fn half(timeout: Duration) -> Duration {
    timeout.checked_div(2).expect("2 is not 0")
}

/// Sends a notification from another thread, since the call blocks if systemd isn't reading.
fn notify(state: NotifyState<'static>) -> JoinHandle<()> {
    spawn_blocking(move || {
        if let Err(error) = sd_notify::notify(&[state]) {
            tracing::warn!(%error, "failed to notify systemd; NOTIFY_SOCKET may belong to another \
                service");
        }
    })
}

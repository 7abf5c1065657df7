//! Reports the node's state to systemd for `Type=notify` services. See sd_notify(3).
//!
//! The daemon sends `READY=1` once the node is ready or has waited [`READY_TIMEOUT`], `WATCHDOG=1`
//! for as long as its event loop is responsive, and `STOPPING=1` when it starts to leave.

use std::ffi::OsStr;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io, process};

use tokio::time::{sleep, timeout};

use phalanx_common::escape_line;
use phalanx_node::{AdminHandle, Node};

/// Limits the wait for a notification, so that a stalled systemd can't delay the leave.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long startup waits for the node to become ready. A healthy node may need its peers for much
/// longer, but a pending start job blocks both the host's boot and `systemctl reload`.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the status is refreshed while the node isn't ready.
const STATUS_INTERVAL: Duration = Duration::from_secs(5);

/// Sends the startup, readiness and watchdog notifications until the node stops.
pub(crate) async fn watch(node: Node) {
    if env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    // The unit's own timeout may be shorter than our wait.
    let extension = (READY_TIMEOUT * 2).as_micros();
    notify(&format!("EXTEND_TIMEOUT_USEC={extension}")).await;
    if let Ok(Err(_stopped)) = timeout(READY_TIMEOUT, node.ready()).await {
        return;
    }
    notify("READY=1").await;
    tokio::join!(explain_wait(&node), feed_watchdog(&node));
}

/// Tells systemd that the node has started leaving, which may take a while.
pub(crate) async fn stopping() {
    let _ = timeout(NOTIFY_TIMEOUT, notify("STOPPING=1")).await;
}

/// Shows the most severe problem in `systemctl status` until the node is ready.
async fn explain_wait(node: &Node) {
    if node.is_ready() {
        return;
    }
    loop {
        if let Some(problem) = node.diagnosis().problems.first() {
            notify(&format!("STATUS=not ready: {}", escape_line(&problem.text))).await;
        }
        if timeout(STATUS_INTERVAL, node.ready()).await.is_ok() {
            return notify("STATUS=").await;
        }
    }
}

/// If the event loop hangs, so does the health check, and systemd restarts the node.
async fn feed_watchdog(node: &Node) {
    let Some(timeout) = watchdog_timeout() else {
        return;
    };
    while AdminHandle::new(node).health_check().await {
        notify("WATCHDOG=1").await;
        // sd_watchdog_enabled(3) recommends half the timeout.
        sleep(timeout / 2).await;
    }
}

/// Returns the watchdog's timeout, unless it is disabled or meant for another process.
fn watchdog_timeout() -> Option<Duration> {
    let number = |name| env::var(name).ok()?.parse::<u64>().ok();
    let is_ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(process::id()));
    // A zero timeout would flood the socket.
    let micros = number("WATCHDOG_USEC").filter(|micros| is_ours && *micros > 0)?;
    Some(Duration::from_micros(micros))
}

/// Sends a notification, waiting for as long as systemd isn't reading.
async fn notify(state: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    if let Err(error) = send(&socket, state).await {
        tracing::warn!(%error, "failed to notify systemd; NOTIFY_SOCKET may belong to another \
            service");
    }
}

async fn send(socket: &OsStr, state: &str) -> io::Result<usize> {
    let address = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.connect_addr(&address)?;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UnixDatagram::from_std(socket)?;
    socket.send(format!("{state}\n").as_bytes()).await
}

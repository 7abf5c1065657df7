//! Reports the node's state to systemd for `Type=notify` services. See sd_notify(3).
//!
//! As long as its event loop is responsive, the daemon asks for more time to start until the node is
//! ready, and sends `WATCHDOG=1` from then on. It sends `READY=1` in between, and `STOPPING=1` when
//! it starts to leave.

use std::ffi::OsStr;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io, process};

use tokio::time::{sleep, timeout};

use phalanx_node::{AdminHandle, Node};

/// Limits the wait for a notification, so that a stalled systemd can't delay the leave.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a node that isn't ready yet asks for more time.
const EXTEND_INTERVAL: Duration = Duration::from_secs(2);
/// Moves the startup deadline to at least 30 s from now, since the watchdog isn't running yet.
const EXTEND_TIMEOUT: &str = "EXTEND_TIMEOUT_USEC=30000000";

/// Sends the startup, readiness and watchdog notifications until the node stops.
pub(crate) async fn watch(node: Node) {
    if env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    // With `readyMembers`, a healthy node may have to wait indefinitely for its peers.
    let extend_startup = async {
        sleep(EXTEND_INTERVAL).await;
        repeat_while_responsive(&node, EXTEND_TIMEOUT, EXTEND_INTERVAL).await;
    };
    tokio::select! {
        Ok(()) = node.ready() => notify("READY=1").await,
        () = extend_startup => return,
    }
    if let Some(timeout) = watchdog_timeout() {
        // sd_watchdog_enabled(3) recommends half the timeout.
        repeat_while_responsive(&node, "WATCHDOG=1", timeout / 2).await;
    }
}

/// Tells systemd that the node has started leaving, which may take a while.
pub(crate) async fn stopping() {
    let _ = timeout(NOTIFY_TIMEOUT, notify("STOPPING=1")).await;
}

/// Repeats a notification until the node stops. If the event loop hangs, so does the health check,
/// and systemd restarts the node.
async fn repeat_while_responsive(node: &Node, state: &'static str, interval: Duration) {
    while AdminHandle::new(node).health_check().await {
        notify(state).await;
        sleep(interval).await;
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
async fn notify(state: &'static str) {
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

//! Tests whether an address leads back to this node, by dialing it.
//!
//! This distinguishes a port forward from a stale address. A port forward usually works from the
//! inside too, whereas a stale address is dead or now belongs to another pod. Merely seeing a
//! connection arrive proves nothing, because that other pod could be testing our address at the
//! same moment. Each self-dial therefore sends [`MAGIC`] followed by a token that identifies the
//! process.

use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::runtime::traits::{AsyncTcpStream, NodeRuntime};
use crate::transport::tcp::ClusterListener;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::hash::sha256;

/// The prefix of a self-dial, which can't be mistaken for a frame or a TLS record.
const MAGIC: &[u8; 8] = b"phalanx?";
/// The combined length of [`MAGIC`] and the token.
const MESSAGE_LEN: usize = 16;
/// How long to wait for a self-dial to arrive.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Sends and recognises self-dials. An arrival seen by one clone is reported to all of them.
#[derive(Clone)]
pub(crate) struct SelfDial {
    message: [u8; MESSAGE_LEN],
    arrivals: watch::Sender<()>,
}

impl SelfDial {
    /// Derives this process's token, which has to be unique but needn't be secret.
    pub(super) fn new(id: &MemberId, started_at: Timestamp) -> Self {
        let hash = sha256(format!("{id} {}", started_at.as_millis()).as_bytes());
        let mut message = [0; MESSAGE_LEN];
        let (magic, token) = message.split_at_mut(MAGIC.len());
        magic.copy_from_slice(MAGIC);
        token.copy_from_slice(&hash[..token.len()]);
        Self {
            message,
            arrivals: watch::Sender::new(()),
        }
    }

    /// Returns whether dialing `addr` reaches this node.
    ///
    /// During startup, before the accept loop is running, pass the listener as `idle_listener`.
    pub(super) async fn arrives(
        &self,
        runtime: &dyn NodeRuntime,
        addr: SocketAddr,
        source: IpAddr,
        idle_listener: Option<&ClusterListener>,
    ) -> bool {
        let dial = async {
            let mut arrivals = self.arrivals.subscribe();
            let mut stream = runtime.connect(addr, source).await.ok()?;
            stream.write_all(&self.message).await.ok()?;
            arrivals.changed().await.ok()
        };
        // Any real peer that connects during this window is dropped and will retry.
        let accept = async {
            while let Some(listener) = idle_listener
                && let Ok(accepted) = listener.accept().await
            {
                self.receive(&*accepted.stream).await;
            }
            pending().await
        };
        tokio::select! {
            biased;
            arrived = timeout(TIMEOUT, dial) => arrived == Ok(Some(())),
            never = accept => never,
        }
    }

    /// Peeks at an accepted connection and returns whether it is a self-dial, from this node or any
    /// other.
    pub(crate) async fn receive(&self, stream: &dyn AsyncTcpStream) -> bool {
        let mut message = [0; MESSAGE_LEN];
        let has_bytes = stream.peek(&mut message).await.is_ok();
        if has_bytes && message == self.message {
            self.arrivals.send_replace(());
        }
        has_bytes && message.starts_with(MAGIC)
    }
}

//! [`SelfDial`]: tests whether connections to an address arrive at this node.
//!
//! A port forward usually works from the inside too. A previous address is dead, or belongs to
//! another pod. That pod may test the address of this one at the same time, so a mere connection
//! proves nothing. Each carries [`MAGIC`] and a token of its process instead.

use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::runtime::traits::{AsyncTcpStream, NodeRuntime};
use crate::transport::tcp::ClusterListener;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::hash::sha256;
use phalanx_time::Timestamp;

/// The first bytes of a self-dial. They are neither a frame nor TLS.
const MAGIC: &[u8; 8] = b"phalanx?";
/// The length of [`MAGIC`] and the token.
const MESSAGE_LEN: usize = 16;
/// The timeout from the dial to its arrival.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Both ends of a self-dial. Clones share the arrivals.
#[derive(Clone)]
pub(crate) struct SelfDial {
    message: [u8; MESSAGE_LEN],
    arrivals: watch::Sender<()>,
}

impl SelfDial {
    /// Derives the token. It is no secret, but it must differ from those of other processes.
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

    /// Returns whether a connection to `addr` arrives at this node. `idle_listener` is the node's
    /// listener if no task accepts connections yet.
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
        // A peer that dials in this moment tries again.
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

    /// Returns whether an accepted connection is the self-dial of any node. It consumes no bytes.
    pub(crate) async fn receive(&self, stream: &dyn AsyncTcpStream) -> bool {
        let mut message = [0; MESSAGE_LEN];
        let has_bytes = stream.peek(&mut message).await.is_ok();
        if has_bytes && message == self.message {
            self.arrivals.send_replace(());
        }
        has_bytes && message.starts_with(MAGIC)
    }
}

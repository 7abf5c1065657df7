//! Asks a node to leave, and watches for proof that its process has exited.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, Uri};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::connection::{Connection, resolve};
use super::{ClientError, REQUEST_TIMEOUT, connection_of, response, send, with_timeout};
use phalanx_admin::LEAVING_MEMBER;
use phalanx_gossip::member::MemberId;

/// How often to check on the node. A supervisor may not leave its port closed for long.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A leave that a node has accepted.
pub(crate) struct Departure {
    /// The member that is leaving, if its response said so.
    pub(crate) member: Option<MemberId>,
    connection: Arc<Connection>,
}

impl Departure {
    /// Asks the node at `base` to leave its cluster.
    pub(crate) async fn request(base: &Uri) -> Result<Self, ClientError> {
        let endpoint = resolve(base).await?;
        let request = async {
            let response = send(&endpoint, Method::POST, "/leave", Bytes::new()).await?;
            let member = response.headers().get(LEAVING_MEMBER);
            let departure = Self {
                member: member.and_then(|id| id.to_str().ok()?.parse().ok()),
                connection: Arc::clone(connection_of(&response)),
            };
            response::expect_empty(response).await.map(|()| departure)
        };
        with_timeout(base, REQUEST_TIMEOUT, request).await
    }

    /// Waits until the request's connection has closed and the same address refuses a new one.
    ///
    /// Neither is proof alone. A proxy may close a connection at any time, and a firewall can
    /// refuse new connections but has no reason to touch an idle one.
    pub(crate) async fn exited(&self) {
        while !(self.connection.sender.is_closed() && self.is_refused().await) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_refused(&self) -> bool {
        let connected = TcpStream::connect(self.connection.remote).await;
        connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }
}

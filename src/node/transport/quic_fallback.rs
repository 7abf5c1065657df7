//! [`QuicDialer`]: decides which connections for messages use QUIC. If QUIC does not reach a
//! member, they use TCP. A connection keeps its transport, so only new ones retry QUIC.
//!
//! ```text
//! member advertises QUIC? ──yes──> dial it, not for long ──secured──> QUIC
//!            │ no                          │ refused, silence          ▲ again after a minute,
//!            └──> TCP, logged once <───────┘ ─────────── then two, and so on
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::transport::LinkError;
use crate::transport::handshake::{DialTarget, SecuredStream};
use crate::transport::quic::{self, QuicEndpoint};
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::{Hello, LinkPurpose};
use phalanx_time::ErrorChain;
use phalanx_trust::TlsContext;

/// The timeout of a QUIC handshake, after which TCP is tried. It is enough for a few round trips
/// and a lost datagram.
const QUIC_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which QUIC is tried again if it did not work. It doubles each time, because each
/// attempt costs up to [`QUIC_HANDSHAKE_TIMEOUT`].
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// The maximum retry delay.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60 * 60);
/// The maximum number of members that are remembered as unreachable over QUIC. Others are tried
/// each time.
const BLOCKED_MAX: usize = 1_024;

/// The endpoint, and the members that it does not reach.
pub(crate) struct QuicDialer {
    endpoint: QuicEndpoint,
    /// The members that QUIC does not reach, by advertised address.
    blocked: Mutex<BTreeMap<SocketAddr, QuicBackoff>>,
    stats: Arc<QuicStats>,
}

/// A member that QUIC does not reach.
#[derive(Clone, Copy, Debug)]
struct QuicBackoff {
    retry_at: Instant,
    /// The delay after the last attempt, or zero if the member has no QUIC.
    delay: Duration,
}

/// The state for handles. It does not have the endpoint, because this would keep the port open.
#[derive(Debug)]
pub(crate) struct QuicStats {
    /// The UDP port.
    pub(crate) port: u16,
    fallbacks: AtomicU64,
}

impl QuicStats {
    /// Returns the number of connections that use TCP instead of QUIC.
    pub(crate) fn fallbacks(&self) -> u64 {
        self.fallbacks.load(Ordering::Relaxed)
    }
}

impl QuicDialer {
    pub(crate) fn new(endpoint: QuicEndpoint) -> Self {
        let stats = QuicStats {
            port: endpoint.port(),
            fallbacks: AtomicU64::new(0),
        };
        Self {
            endpoint,
            blocked: Mutex::default(),
            stats: Arc::new(stats),
        }
    }

    pub(crate) fn endpoint(&self) -> &QuicEndpoint {
        &self.endpoint
    }

    pub(crate) fn stats(&self) -> Arc<QuicStats> {
        Arc::clone(&self.stats)
    }

    /// Closes the endpoint. See [`QuicEndpoint::close`].
    pub(crate) async fn close(self, timeout: Duration) {
        self.endpoint.close(timeout).await;
    }

    /// Dials a member at its advertised port. Returns `None` if the connection must use TCP.
    pub(crate) async fn dial(
        &self,
        target: &DialTarget,
        port: Option<u16>,
        tls: &TlsContext,
        timeout: Duration,
    ) -> Option<SecuredStream> {
        let member = target.addr;
        let Some(port) = port else {
            self.fall_back(member, None, None);
            return None;
        };
        if self.retry_at(member).is_some_and(|at| Instant::now() < at) {
            self.stats.fallbacks.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let addr = quic::address(member, port, target.source);
        let timeout = QUIC_HANDSHAKE_TIMEOUT.min(timeout / 2);
        let dialed = self.endpoint.dial(addr, &target.hosts, tls, timeout);
        match dialed.await {
            Ok(secured) => {
                if self.lock().remove(&member).is_some() {
                    tracing::info!(peer = %member, port, "QUIC to this member is working again");
                }
                Some(secured)
            }
            Err(error) => {
                self.fall_back(member, Some(port), Some(&error));
                None
            }
        }
    }

    /// Counts a connection that uses TCP instead. Logs a warning for the first one to a member.
    fn fall_back(&self, member: SocketAddr, port: Option<u16>, error: Option<&LinkError>) {
        self.stats.fallbacks.fetch_add(1, Ordering::Relaxed);
        let mut blocked = self.lock();
        let previous = blocked.get(&member).map(|blocked| blocked.delay);
        let is_known = previous.is_some();
        let delay = match port {
            Some(_) => next_delay(previous.unwrap_or_default()),
            None => Duration::ZERO,
        };
        if is_known || blocked.len() < BLOCKED_MAX {
            let retry_at = Instant::now() + delay;
            blocked.insert(member, QuicBackoff { retry_at, delay });
        }
        drop(blocked);
        match (port, error) {
            _ if is_known => {
                tracing::debug!(peer = %member, "still using TCP for messages to this member")
            }
            (Some(port), Some(error)) => {
                let error = ErrorChain(error);
                tracing::warn!(
                    peer = %member, port, %error,
                    "cannot reach this member over QUIC, possibly because a firewall is blocking \
                     UDP; falling back to TCP. New connections will try QUIC again after {} s",
                    delay.as_secs()
                );
            }
            _ => tracing::warn!(
                peer = %member,
                "this member does not offer QUIC; using TCP for messages"
            ),
        }
    }

    fn retry_at(&self, member: SocketAddr) -> Option<Instant> {
        self.lock().get(&member).map(|blocked| blocked.retry_at)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, QuicBackoff>> {
        self.blocked.lock()
    }
}

/// Returns the delay after another failed attempt.
fn next_delay(previous: Duration) -> Duration {
    (previous * 2).clamp(RETRY_DELAY, RETRY_DELAY_MAX)
}

/// Returns whether a frame is permitted on a QUIC connection. QUIC carries only handshakes for
/// messages. Joins, syncs and probes use TCP.
pub(crate) fn is_allowed_over_quic(frame: &Frame) -> bool {
    match frame {
        // Admission refuses a hello that it cannot decode, and knows the right code for that.
        Frame::Hello { hello, .. } => {
            !Hello::decode(hello).is_ok_and(|hello| hello.purpose != LinkPurpose::Messages)
        }
        frame => frame.is_handshake(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hello_of_another_version_reaches_admission() {
        let (hello, proof) = (vec![2, 3, 0xff], Vec::new());
        assert!(is_allowed_over_quic(&Frame::Hello { hello, proof }));
        assert!(!is_allowed_over_quic(&Frame::Unknown {
            kind: 0xff,
            len: 0
        }));
    }

    #[test]
    fn quic_retry_backs_off_exponentially() {
        let mut delay = Duration::ZERO;
        let minutes = std::iter::from_fn(|| {
            delay = next_delay(delay);
            Some(delay.as_secs() / 60)
        });
        let expected = [1, 2, 4, 8, 16, 32, 60, 60];
        assert!(minutes.take(expected.len()).eq(expected));
    }
}

//! [`GracefulShutdown`]: the graceful shutdown of a connection.
//!
//! ```text
//! this end                                  peer
//!   | starts no calls or streams              |
//!   | Shutdown -----------------------------> | starts no calls or streams
//!   | <----------------------------- Shutdown |
//!   |  both finish open calls and streams     |
//!   | GoAway -------------------------------> | has received everything
//!   | <------------------------------- GoAway |
//! ```
//!
//! An end closes the connection only after the peer's `GoAway`. Until then, its last bytes may
//! still be in a buffer or on the network.
//!
//! An end shuts a connection down at the request of its application or of the peer, or if the
//! connection was not used for the idle timeout.

use std::time::Duration;

use super::send_buffer::SendBuffer;
use crate::error::ProtocolViolationError;
use crate::wire::SessionFrame;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

#[derive(Debug)]
pub(crate) struct GracefulShutdown {
    idle_timeout: Duration,
    /// The time since which there is no call and no stream, or `None` while there is one.
    pub(crate) idle_since: Option<Timestamp>,
    /// This end has started the shutdown.
    is_started: bool,
    /// This end has sent `Shutdown`.
    is_shutdown_sent: bool,
    /// The peer has sent `Shutdown`.
    is_shutdown_received: bool,
    /// This end has finished its calls and streams, and has sent `GoAway`.
    is_go_away_sent: bool,
    /// The peer has reported that its calls and streams are finished.
    is_go_away_received: bool,
}

impl GracefulShutdown {
    pub(crate) const fn new(now: Timestamp, idle_timeout: Duration) -> Self {
        Self {
            idle_timeout,
            idle_since: Some(now),
            is_started: false,
            is_shutdown_sent: false,
            is_shutdown_received: false,
            is_go_away_sent: false,
            is_go_away_received: false,
        }
    }

    /// Records whether there is a call or a stream now.
    pub(crate) const fn record_use(&mut self, now: Timestamp, is_used: bool) {
        if is_used {
            self.idle_since = None;
        } else if self.idle_since.is_none() {
            self.idle_since = Some(now);
        }
    }

    pub(crate) const fn start(&mut self) {
        self.is_started = true;
    }

    pub(crate) const fn handle_shutdown(&mut self) -> Result<(), ProtocolViolationError> {
        if self.is_shutdown_received {
            return Err(ProtocolViolationError::Unexpected("Shutdown"));
        }
        self.is_shutdown_received = true;
        Ok(())
    }

    /// Sends `Shutdown`.
    pub(crate) fn transmit(&mut self, out: &mut SendBuffer) {
        self.is_shutdown_sent = true;
        out.push_frame(0, &SessionFrame::Shutdown);
    }

    /// Returns whether the connection may end, because this end has nothing left to do. Otherwise
    /// sends `GoAway`, to which the peer responds.
    pub(crate) fn poll_close(&mut self, out: &mut SendBuffer) -> bool {
        let can_close = self.is_go_away_received;
        if !can_close && !self.is_go_away_sent {
            self.is_go_away_sent = true;
            out.push_frame(0, &SessionFrame::GoAway(RefusalCode::ConnectionClosed));
        }
        can_close
    }

    /// Handles the `GoAway` of the peer. Returns whether it ends the connection. It can overtake
    /// the last bytes of native streams.
    pub(crate) const fn handle_go_away(&mut self, has_native_streams: bool) -> bool {
        self.is_go_away_received = true;
        !has_native_streams || self.is_go_away_sent
    }

    /// Returns whether `Shutdown` must still be sent.
    pub(crate) const fn has_output(&self) -> bool {
        self.is_started && !self.is_shutdown_sent
    }

    /// Returns whether both ends may start calls and streams.
    pub(crate) const fn is_open(&self) -> bool {
        !self.is_started && !self.is_shutdown_received
    }

    /// Returns whether the peer has sent `Shutdown`.
    pub(crate) const fn is_shutdown_received(&self) -> bool {
        self.is_shutdown_received
    }

    /// Returns whether this end has reported that its calls and streams are finished.
    pub(crate) const fn is_go_away_sent(&self) -> bool {
        self.is_go_away_sent
    }

    /// Returns whether the peer has reported that its calls and streams are finished.
    pub(crate) const fn is_go_away_received(&self) -> bool {
        self.is_go_away_received
    }

    /// Returns whether both ends have sent `Shutdown`.
    pub(crate) const fn is_agreed(&self) -> bool {
        self.is_shutdown_sent && self.is_shutdown_received
    }

    /// Returns when the connection will have been idle for too long, or `None` while it is used or
    /// already ending.
    pub(crate) fn idle_deadline(&self) -> Option<Timestamp> {
        let since = self.idle_since.filter(|_| self.is_open())?;
        Some(since + self.idle_timeout)
    }
}

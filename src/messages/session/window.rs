//! Flow control windows, which count the bytes that one end may still send.
//!
//! Requests, replies and each direction of a stream all have their own window. The sender tracks it
//! with a [`SendWindow`], and the receiver enforces it with a [`ReceiveWindow`].

use crate::error::ProtocolViolationError;
use crate::wire::WINDOW_LEN_MAX;

/// What a window limits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traffic {
    Replies,
    Requests,
    Stream,
}

/// The credit that the peer has granted us.
#[derive(Debug)]
pub(crate) struct SendWindow {
    traffic: Traffic,
    available: u32,
}

/// The credit that we have granted the peer.
///
/// Incoming bytes are *charged*, then *released* once they have been consumed, and finally
/// *returned* to the peer as new credit.
#[derive(Debug)]
pub(crate) struct ReceiveWindow {
    traffic: Traffic,
    size: u32,
    /// How many more bytes the peer may send.
    available: u32,
    /// Bytes that have been released but not yet returned.
    owed: u32,
}

impl Traffic {
    const fn violation(self) -> ProtocolViolationError {
        ProtocolViolationError::Credit(match self {
            Self::Replies => "replies",
            Self::Requests => "requests",
            Self::Stream => "stream",
        })
    }
}

impl SendWindow {
    pub(crate) const fn new(traffic: Traffic, available: u32) -> Self {
        Self { traffic, available }
    }

    /// Adds credit received from the peer, which must not grow the window beyond the protocol's
    /// limit.
    pub(crate) fn extend(&mut self, more: u32) -> Result<(), ProtocolViolationError> {
        let extended = self.available.checked_add(more);
        self.available = extended
            .filter(|available| *available <= WINDOW_LEN_MAX)
            .ok_or_else(|| self.traffic.violation())?;
        Ok(())
    }

    /// Uses up credit for `len` bytes.
    ///
    /// # Panics
    ///
    /// Panics if fewer bytes are [available](Self::available).
    pub(crate) const fn reserve(&mut self, len: u32) {
        let rest = self.available.checked_sub(len);
        self.available = rest.expect("the caller should check the available credit");
    }

    /// Takes back the reservation for a message that was cancelled before the peer saw any of it.
    pub(crate) const fn refund(&mut self, len: u32) {
        // The peer may have topped up the window in the meantime.
        self.available = self.available.saturating_add(len);
    }

    pub(crate) const fn available(&self) -> u32 {
        self.available
    }
}

impl ReceiveWindow {
    pub(crate) const fn new(traffic: Traffic, size: u32) -> Self {
        Self {
            traffic,
            size,
            available: size,
            owed: 0,
        }
    }

    /// Counts `len` incoming bytes against the peer's credit, which they must not exceed.
    pub(crate) fn charge(&mut self, len: u32) -> Result<(), ProtocolViolationError> {
        let rest = self.available.checked_sub(len);
        self.available = rest.ok_or_else(|| self.traffic.violation())?;
        Ok(())
    }

    pub(crate) const fn release(&mut self, len: u32) {
        self.owed += len;
    }

    /// Returns the credit for all released bytes, which the caller must send to the peer.
    pub(crate) fn return_credit(&mut self) -> u32 {
        self.return_credit_and_resize(self.size)
    }

    /// Like [`Self::return_credit`], but adjusts the credit to move the size towards `wanted`.
    ///
    /// The adjustment is limited to the number of bytes released, so the window can at most double
    /// each time it is drained.
    pub(crate) fn return_credit_and_resize(&mut self, wanted: u32) -> u32 {
        let owed = std::mem::take(&mut self.owed);
        let size = wanted.clamp(self.size.saturating_sub(owed), self.size + owed);
        let more = size + owed - self.size;
        self.size = size;
        self.available += more;
        more
    }

    /// Returns whether enough credit has accumulated to be worth a frame.
    pub(crate) const fn is_credit_due(&self) -> bool {
        self.owed > self.size / 4
    }

    /// Returns whether we owe credit that the peer might need in order to send `len` bytes.
    pub(crate) const fn is_holding_back(&self, len: u32) -> bool {
        self.owed > 0 && self.available < len
    }
}

//! An established QUIC connection, and how its windows are shared.

use phalanx_common::RefusalCode;

/// A handle to an established QUIC connection. The first stream is held separately.
#[derive(Clone, Debug)]
pub struct QuicConnection {
    pub(super) inner: quinn::Connection,
    /// How many bytes QUIC may buffer in each direction once the peer is authenticated.
    pub(super) window: u32,
}

impl QuicConnection {
    pub(crate) const fn inner(&self) -> &quinn::Connection {
        &self.inner
    }

    /// Raises the receive window to its full size once the peer has authenticated.
    pub fn lift_limit(&self) {
        self.inner.set_receive_window(self.window.into());
    }

    /// Closes the connection immediately, sending `code` to the peer.
    pub fn close(&self, code: RefusalCode) {
        close(&self.inner, code);
    }

    /// Runs `write` with access to the whole send window, including the reserve.
    pub(super) fn with_reserve<T>(&self, write: impl FnOnce() -> T) -> T {
        self.inner.set_send_window(self.window.into());
        let written = write();
        self.inner.set_send_window(without_reserve(self.window));
        written
    }
}

pub(super) fn close(connection: &quinn::Connection, code: RefusalCode) {
    connection.close(code.number().into(), &[]);
}

/// Returns how much of a send window byte streams may fill.
///
/// The rest is reserved for the first stream. The reserve also keeps byte streams from
/// exhausting the peer's receive window, if that is the same size. quinn only extends a receive
/// window in steps of one eighth.
pub(super) const fn without_reserve(window: u32) -> u64 {
    window as u64 / 4 * 3
}

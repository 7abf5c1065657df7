//! Connections for messages. One task runs a [`MessageSession`](phalanx_messages::MessageSession)
//! on a real connection.
//!
//! | module | owns |
//! |---|---|
//! | `incoming_call` | a request of the peer on its way to a handler, and the reply |
//! | `channel` | the handle, with the requests and streams that this end begins |
//! | `compression` | compression that does not delay other messages |
//! | `quic_streams` | carrying each byte stream on its own QUIC stream |
//! | `shared` | the data that handles and the task share, behind one lock |
//! | `stream` | a byte stream's two halves |
//! | `task` | reading, writing and flushing, and the callers to wake |
//!
//! ```text
//! handles, ByteStream, Responder ──command──> lock { session } ──poll_transmit──> one write, one flush
//!         oneshot, wakers, inbox <──events─── lock { session } <──handle_bytes─── one read buffer
//! ```
//!
//! A command takes the lock once for a short time, and wakes the task once. A reply needs one
//! oneshot channel. There is no task per message. No foreign code runs under the lock, neither an
//! [`IncomingHandler`] nor a waker of the application.

mod channel;
mod compression;
mod incoming_call;
#[cfg(feature = "quic")]
mod quic_streams;
mod shared;
mod stream;
mod task;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

pub(crate) use channel::CallKind;
pub use channel::MessageChannel;
pub use incoming_call::{IncomingCall, Responder};
pub use stream::{ByteStream, OfferedStream, StreamReader, StreamWriter};

use crate::runtime::traits::NodeRuntime;
use crate::transport::handshake::BoxedStream;
use crate::transport::quic;
use phalanx_gossip::wire::hello::ConnectionSide;
pub use phalanx_messages::wire::RemoteFailure;
use phalanx_messages::{CloseCause, CloseReason};
pub use phalanx_messages::{
    Compression, DeliveryStatus, MessageError, SessionOptions, StreamError,
};
use shared::SharedSession;
use task::SessionTask;

/// A connection whose ends are authenticated, as the driver hands it over.
pub struct MessageIo {
    /// The byte stream.
    pub io: BoxedStream,
    /// Bytes that were read after the handshake.
    pub buffered: Vec<u8>,
    /// Bytes that are written before anything else.
    pub preamble: Vec<u8>,
    /// The side of this end.
    pub side: ConnectionSide,
    /// The QUIC connection, which carries each byte stream separately.
    pub quic: Option<quic::QuicConnection>,
}

/// Receives the requests and streams that the peer begins. It runs on the task of the connection,
/// so it must not block. It may keep them. They use the slots and windows of the peer until they
/// have ended.
pub trait IncomingHandler: Send + Sync {
    /// Handles a request or message of the peer.
    fn call(&self, call: IncomingCall);

    /// Handles a stream that the peer opens.
    fn stream(&self, stream: OfferedStream);

    /// Learns that the peer no longer responds to a ping, or that its bytes arrive again.
    fn set_stalled(&self, _is_stalled: bool) {}
}

/// The reason why a message connection has closed.
#[derive(Debug)]
pub struct ChannelClosed {
    /// The code, and the cause of the end.
    pub reason: CloseReason,
    /// The error of the socket, if there was one.
    pub source: Option<io::Error>,
}

impl ChannelClosed {
    /// Returns whether the connection was lost, and neither side has closed it.
    #[must_use]
    pub const fn is_loss(&self) -> bool {
        matches!(self.reason.cause, CloseCause::Lost)
    }
}

/// The current use of a connection.
#[derive(Clone, Copy, Debug)]
pub struct ChannelUsage {
    /// The open requests and messages, in both directions.
    pub calls: usize,
    /// The part of `calls` that the peer has started.
    pub inbound_calls: usize,
    /// The open streams, in both directions.
    pub streams: usize,
    /// Bytes received so far.
    pub bytes_in: u64,
    /// Bytes sent so far.
    pub bytes_out: u64,
    /// The last measured round trip. It is measured at the start, and after silence.
    pub rtt: Option<Duration>,
}

/// Starts to use a connection for messages. Returns a handle, and the task that runs the connection
/// and ends with it. The connection breaks if the task is dropped, but not if handles are dropped.
pub fn open(
    mut opened: MessageIo,
    options: SessionOptions,
    inbox: Arc<dyn IncomingHandler>,
    runtime: Arc<dyn NodeRuntime>,
) -> (
    MessageChannel,
    impl Future<Output = ChannelClosed> + Send + 'static,
) {
    let side = opened.side;
    let quic = opened.quic.take();
    let (native_sender, native_frames) = mpsc::unbounded_channel();
    let native_sender = quic.is_some().then_some(native_sender);
    let shared = Arc::new(SharedSession::new(side, options, runtime, native_sender));
    if let Some(quic) = &quic {
        quic.lift_limit();
    }
    let channel = MessageChannel::new(Arc::clone(&shared));
    let task = SessionTask::new(opened, Arc::clone(&shared), inbox).run();
    let run = async move {
        #[cfg(feature = "quic")]
        if let Some(quic) = quic {
            let sink = Arc::new(move |id, frame| shared.handle_native_frame(id, frame));
            return tokio::select! {
                biased;
                closed = task => closed,
                never = quic_streams::run(quic.inner(), side, native_frames, sink) => match never {},
            };
        }
        drop(native_frames);
        task.await
    };
    (channel, run)
}

#[cfg(test)]
mod tests;

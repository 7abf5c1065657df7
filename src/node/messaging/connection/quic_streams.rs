//! Carries each byte stream of a session on its own QUIC stream. The session calls that a *native
//! stream*.
//!
//! The session decides which frames are sent on a stream. Each has an equivalent in QUIC:
//!
//! | frame of the session | in QUIC |
//! |---|---|
//! | `Opened` | the end that opened the stream opens one of QUIC, which begins with a zero byte |
//! | `Data`, `Fin`, `Reset` | the same |
//!
//! The peer's credit comes on the first stream, as over TCP. This end always reads, so unread bytes
//! wait in the session, where they count against its limits. A `Window` from this module tells the
//! session how many bytes QUIC has taken.
//!
//! `Stop` also comes on the first stream. With QUIC's own signal, an idle writer would have to wait
//! in `SendStream::stopped`. quinn does not free that waiter if the stream is reset, until the
//! connection ends.
//!
//! Both ends see the streams of one opener in the order of `Opened`. Therefore the order identifies
//! each stream. A number on the stream would not work, because QUIC drops it if the stream is reset
//! at once.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use quinn::{Chunk, Connection, ReadError, RecvStream, SendStream, VarInt, WriteError, Written};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use phalanx_gossip::wire::hello::ConnectionSide;
use phalanx_messages::StreamId;
use phalanx_messages::wire::SessionFrame;

/// The number of streams that QUIC allows beyond twice those that are open, because streams that
/// have just ended still count there for a moment. QUIC keeps 80 bytes for each that it allows.
const STREAMS_SPARE: usize = 256;

/// The frames of a session for streams that QUIC carries.
type QuicFrameReceiver = mpsc::UnboundedReceiver<(StreamId, SessionFrame)>;
/// Passes the peer's frames on such streams to the session.
type FrameSink = Arc<dyn Fn(StreamId, SessionFrame) + Send + Sync>;

/// Carries the streams of a session until the future is dropped.
pub(super) async fn run(
    connection: &Connection,
    side: ConnectionSide,
    mut frames: QuicFrameReceiver,
    sink: FrameSink,
) -> Infallible {
    let mut streams = BTreeMap::new();
    let mut opening = VecDeque::new();
    let mut arriving = VecDeque::new();
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some((id, frame)) = frames.recv() => {
                if frame == SessionFrame::Opened {
                    let (stream, frames) = mpsc::unbounded_channel();
                    streams.insert(id, stream);
                    let allowed = 2 * streams.len() + STREAMS_SPARE;
                    connection.set_max_concurrent_bi_streams((allowed as u32).into());
                    if is_opener(side, id.number()) {
                        opening.push_back((id, frames));
                    } else {
                        arriving.push_back((id, frames));
                    }
                } else if let Some(stream) = streams.get(&id) {
                    let _ = stream.send(frame);
                }
            }
            Some(Ok(id)) = tasks.join_next() => drop(streams.remove(&id)),
            Ok((send, recv)) = connection.open_bi(), if !opening.is_empty() => {
                let (id, frames) = opening.pop_front().expect("`opening` is not empty");
                let stream = QuicByteStream::new(id, connection, send, recv, &sink);
                tasks.spawn(stream.run(frames, OpenedBy::Us));
            }
            Ok((send, recv)) = connection.accept_bi(), if !arriving.is_empty() => {
                let (id, frames) = arriving.pop_front().expect("`arriving` is not empty");
                let stream = QuicByteStream::new(id, connection, send, recv, &sink);
                tasks.spawn(stream.run(frames, OpenedBy::Peer));
            }
            else => std::future::pending().await,
        }
    }
}

/// Returns whether this side has opened a stream. The dialer's streams have even numbers.
const fn is_opener(side: ConnectionSide, id: u64) -> bool {
    matches!(side, ConnectionSide::Dialer) == id.is_multiple_of(2)
}

/// The end that opened a stream, and so must write its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenedBy {
    Us,
    Peer,
}

/// A byte stream and the QUIC stream that carries it.
struct QuicByteStream {
    id: StreamId,
    connection: Connection,
    send: SendStream,
    recv: RecvStream,
    sink: FrameSink,
    /// Bytes that QUIC has not taken yet.
    waiting: VecDeque<Bytes>,
    /// True if the stream must end after the waiting bytes.
    is_finishing: bool,
    /// True after the QUIC stream was finished or reset.
    has_sent: bool,
}

impl Drop for QuicByteStream {
    /// quinn finishes a stream that is dropped, so the peer would take a truncated stream for a
    /// complete one. An open stream is dropped only when its session or the runtime ends. Closing
    /// the connection first gives the peer the same error as over TCP.
    fn drop(&mut self) {
        if !self.has_sent {
            self.connection.close(VarInt::from_u32(0), &[]);
        }
    }
}

impl QuicByteStream {
    fn new(
        id: StreamId,
        connection: &Connection,
        send: SendStream,
        recv: RecvStream,
        sink: &FrameSink,
    ) -> Self {
        Self {
            id,
            connection: connection.clone(),
            send,
            recv,
            sink: Arc::clone(sink),
            waiting: VecDeque::new(),
            is_finishing: false,
            has_sent: false,
        }
    }

    /// Carries the stream until it has ended in both directions.
    async fn run(
        mut self,
        mut frames: mpsc::UnboundedReceiver<SessionFrame>,
        opened_by: OpenedBy,
    ) -> StreamId {
        let mut has_received = false;
        if opened_by == OpenedBy::Us {
            // QUIC announces a stream to the peer only with its first byte.
            let _ = self.send.write_all(&[0]).await;
        } else {
            let first = self.recv.read_chunk(1, true).await;
            has_received = !matches!(first, Ok(Some(_))) && self.handle_chunk(first);
        }
        while !(self.has_sent && has_received) {
            tokio::select! {
                biased;
                frame = frames.recv() => match frame {
                    None => break,
                    Some(SessionFrame::Data(bytes)) => self.waiting.push_back(bytes),
                    Some(SessionFrame::Fin) => self.is_finishing = true,
                    Some(SessionFrame::Reset(code)) => {
                        self.waiting.clear();
                        let _ = self.send.reset(code.into());
                        self.has_sent = true;
                    }
                    _ => {}
                },
                written = self.send.write_chunks(self.waiting.make_contiguous()),
                    if !self.waiting.is_empty() => self.handle_written(written),
                chunk = self.recv.read_chunk(usize::MAX, true),
                    if !has_received => has_received = self.handle_chunk(chunk),
            }
            if self.is_finishing && self.waiting.is_empty() && !self.has_sent {
                let _ = self.send.finish();
                self.has_sent = true;
            }
        }
        self.id
    }

    fn handle_written(&mut self, written: Result<Written, WriteError>) {
        match written {
            Ok(written) => {
                self.waiting.drain(..written.chunks);
                self.deliver(SessionFrame::Window(written.bytes as u32));
            }
            Err(error) => {
                self.waiting.clear();
                if let WriteError::Stopped(code) = error {
                    self.deliver(SessionFrame::Stop(code_of(code)));
                }
            }
        }
    }

    /// Handles received bytes. Returns whether nothing more comes.
    fn handle_chunk(&mut self, chunk: Result<Option<Chunk>, ReadError>) -> bool {
        match chunk {
            Ok(Some(chunk)) => {
                self.deliver(SessionFrame::Data(chunk.bytes));
                return false;
            }
            Ok(None) => self.deliver(SessionFrame::Fin),
            Err(ReadError::Reset(code)) => self.deliver(SessionFrame::Reset(code_of(code))),
            // The connection is lost. The session learns that from its first stream.
            Err(_) => {}
        }
        true
    }

    fn deliver(&self, frame: SessionFrame) {
        (self.sink)(self.id, frame);
    }
}

/// Returns the code of an application, which has 32 bits.
fn code_of(code: VarInt) -> u32 {
    u32::try_from(code.into_inner()).unwrap_or(u32::MAX)
}

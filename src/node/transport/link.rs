//! [`LinkHandle`] and the task behind it: frames in and out of one secured connection.
//!
//! ```text
//! driver ──send──> queue (bounded in bytes) ──> burst ──> stream, flush
//! driver <──LinkEvent── frame <── payload <── header, checked first <── stream
//! ```
//!
//! * The length of a frame is checked before memory is allocated for it. The buffer grows with the
//!   bytes that have arrived.
//! * Until the first frame after the handshake, at most [`HANDSHAKE_LEN_MAX`] bytes are read.
//! * **Every burst of writes ends with a flush.** `poll_write` of tokio-rustls may leave encrypted
//!   bytes in its own buffer, and only a flush sends them for certain. Without it, one link in tens
//!   of thousands would stall.
//! * `Ready` is the last frame of a handshake. After it, nothing is read until the driver has
//!   decided how the stream is used. The stream may continue with frames. The driver may also take
//!   it back with all bytes that were read after them ([`LinkHandle::detach`]).
//! * If a handle is dropped, its link closes. First, the queued frames are sent, the sending half
//!   is shut, and the peer's last bytes are read and dropped. This takes at most [`LINGER`], and
//!   lets the peer read a refusal.

use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::timeout;

use super::handshake::BoxedStream;
use super::{LINGER, LinkError, drain, tls};
use phalanx_gossip::wire::codec::DecodeError;
use phalanx_gossip::wire::frame::{EncodeError, FRAME_HEADER_LEN, Frame, FrameHeader};
use phalanx_gossip::wire::refusal::RefusalCode;

/// The maximum number of bytes that may wait to be sent on one link.
pub const QUEUE_LEN_MAX: usize = 8 * 1024 * 1024;
/// The maximum number of bytes that are read from a peer before the end of the handshake.
/// `admission` already limits them to 32 KiB, so this is a second limit.
pub const HANDSHAKE_LEN_MAX: usize = 64 * 1024;

/// Frames waiting to be sent are written together up to this many bytes.
const BURST_LEN: usize = 64 * 1024;

/// An event of a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// The link has ended. The peer has closed it or broken the protocol, or the connection was
    /// lost. This is the last event. It does not come after the handle was dropped.
    Closed(LinkError),
    /// A frame has arrived.
    Frame(Frame),
    /// A part of a frame has arrived from an authenticated peer. So the link works, even if it is
    /// too slow to deliver a whole frame in the stall timeout.
    PartialFrame,
}

/// The reason why a frame was not queued. Close the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkSendError {
    /// The frame is too long.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// Too many bytes wait, because the peer does not read.
    #[error("send queue exceeded {QUEUE_LEN_MAX} bytes")]
    Overflow,
}

/// The driver's handle of a link. The link closes when this is dropped.
#[derive(Debug)]
pub struct LinkHandle {
    queue: mpsc::UnboundedSender<Vec<u8>>,
    shared: Arc<LinkShared>,
    detach: oneshot::Sender<oneshot::Sender<DetachedStream>>,
}

/// The stream of a link that no longer carries frames.
pub struct DetachedStream {
    /// The byte stream.
    pub stream: BoxedStream,
    /// Bytes that were read after the last frame.
    pub buffered: Vec<u8>,
}

#[derive(Debug, Default)]
struct LinkShared {
    /// Bytes in the queue and in the current burst. Each burst is subtracted once flushed, so
    /// everything that enters it must have been added.
    queued: AtomicUsize,
    is_authenticated: AtomicBool,
    resume: Notify,
}

impl fmt::Debug for DetachedStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let buffered = &self.buffered.len();
        f.debug_struct("DetachedStream")
            .field("early", buffered)
            .finish_non_exhaustive()
    }
}

impl LinkHandle {
    /// Queues a frame. If the link has ended, the frame is dropped, and [`LinkEvent::Closed`]
    /// reports the end.
    ///
    /// # Errors
    ///
    /// [`LinkSendError`] if the frame is too long, or if more than [`QUEUE_LEN_MAX`] bytes would
    /// wait.
    pub fn send(&self, frame: &Frame) -> Result<(), LinkSendError> {
        if !frame.is_handshake() {
            self.lift_limit();
        }
        let bytes = frame.encode()?;
        let queued = self.shared.queued.fetch_add(bytes.len(), Ordering::Relaxed);
        if queued + bytes.len() > QUEUE_LEN_MAX {
            return Err(LinkSendError::Overflow);
        }
        let _ = self.queue.send(bytes);
        Ok(())
    }

    /// Removes the limit of [`HANDSHAKE_LEN_MAX`] bytes, because the peer is authenticated. Frames
    /// after its `Ready` are now read. Sending the peer any frame that does not belong to the
    /// handshake has the same effect.
    pub fn lift_limit(&self) {
        self.shared.is_authenticated.store(true, Ordering::Relaxed);
        self.shared.resume.notify_one();
    }

    /// Returns the stream for other data than frames, as soon as everything was sent. If the link
    /// has ended, there is no result. An incomplete frame would be lost, but there is none after
    /// `Ready`.
    pub fn detach(self) -> oneshot::Receiver<DetachedStream> {
        let (stream_sender, detached) = oneshot::channel();
        let _ = self.detach.send(stream_sender);
        detached
    }
}

/// Creates a link from a secured connection. It has a handle, and a task that reads and writes
/// frames and ends with the link. Its events go to `events` with its `id`. While this queue is
/// full, the link does not read.
pub fn open<Id: Copy>(
    stream: BoxedStream,
    id: Id,
    events: mpsc::Sender<(Id, LinkEvent)>,
) -> (LinkHandle, impl Future<Output = ()>) {
    let (queue, frames) = mpsc::unbounded_channel();
    let (detach, detach_requested) = oneshot::channel();
    let shared = Arc::<LinkShared>::default();
    let (reader, writer) = tokio::io::split(stream);
    let writer = FrameWriter {
        stream: writer,
        frames,
        burst: Vec::new(),
        written: 0,
        shared: Arc::clone(&shared),
    };
    let handle = LinkHandle {
        queue,
        shared: Arc::clone(&shared),
        detach,
    };
    (
        handle,
        run(reader, writer, shared, detach_requested, id, events),
    )
}

/// The reason why a link task exits.
enum LinkExit {
    Broken(LinkError),
    /// The handle was dropped.
    Closed,
    Detached(oneshot::Sender<DetachedStream>),
}

async fn run<Id: Copy>(
    reader: ReadHalf<BoxedStream>,
    mut writer: FrameWriter,
    shared: Arc<LinkShared>,
    detach_requested: oneshot::Receiver<oneshot::Sender<DetachedStream>>,
    id: Id,
    events: mpsc::Sender<(Id, LinkEvent)>,
) {
    let mut reader = BufReader::new(reader);
    let ended = {
        let reading = pin!(read_frames(&mut reader, &shared, id, &events));
        let writing = pin!(writer.run());
        // Writing comes first, because it ends. A peer may send for ever.
        tokio::select! {
            biased;
            stream_sender = detach_requested => stream_sender.map_or(LinkExit::Closed, LinkExit::Detached),
            Err(error) = writing => LinkExit::Broken(io_failure(error)),
            error = reading => LinkExit::Broken(error),
        }
    };
    if let LinkExit::Detached(stream_sender) = ended {
        if let Ok(Ok(())) = timeout(LINGER, writer.run()).await {
            let buffered = reader.buffer().to_vec();
            let stream = reader.into_inner().unsplit(writer.stream);
            let _ = stream_sender.send(DetachedStream { stream, buffered });
        }
        return;
    }
    if let LinkExit::Broken(error) = ended {
        let is_violation = error.code == RefusalCode::ProtocolViolation;
        let _ = events.send((id, LinkEvent::Closed(error))).await;
        if !is_violation {
            return;
        }
        writer.refuse(RefusalCode::ProtocolViolation);
    }
    let _ = tokio::join!(timeout(LINGER, writer.finish()), drain(reader));
}

/// Reads frames until there are no more, and returns the reason.
async fn read_frames<Id: Copy>(
    reader: &mut BufReader<ReadHalf<BoxedStream>>,
    shared: &LinkShared,
    id: Id,
    events: &mpsc::Sender<(Id, LinkEvent)>,
) -> LinkError {
    let mut read = 0;
    // A full queue is no reason to wait, because the next part is reported too.
    let report_part = || drop(events.try_send((id, LinkEvent::PartialFrame)));
    loop {
        let frame = match read_frame(reader, shared, &mut read, report_part).await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        let is_last_of_handshake = frame == Frame::Ready;
        if events.send((id, LinkEvent::Frame(frame))).await.is_err() {
            return RefusalCode::Leaving.into();
        }
        if is_last_of_handshake {
            while !shared.is_authenticated.load(Ordering::Relaxed) {
                shared.resume.notified().await;
            }
        }
    }
}

async fn read_frame(
    reader: &mut BufReader<ReadHalf<BoxedStream>>,
    shared: &LinkShared,
    read: &mut usize,
    report_part: impl Fn(),
) -> Result<Frame, LinkError> {
    let mut header = [0; FRAME_HEADER_LEN];
    reader.read_exact(&mut header).await.map_err(io_failure)?;
    let header = FrameHeader::decode(&header).map_err(violation)?;
    *read = read.saturating_add(FRAME_HEADER_LEN + header.len);
    if *read > HANDSHAKE_LEN_MAX && !shared.is_authenticated.load(Ordering::Relaxed) {
        return Err(RefusalCode::ProtocolViolation.into());
    }
    let mut payload = Vec::new();
    let mut rest = reader.take(header.len as u64);
    while payload.len() < header.len {
        let part = rest.fill_buf().await.map_err(io_failure)?;
        let len = part.len();
        if len == 0 {
            return Err(io_failure(io::ErrorKind::UnexpectedEof.into()));
        }
        payload.extend_from_slice(part);
        rest.consume(len);
        if payload.len() < header.len && shared.is_authenticated.load(Ordering::Relaxed) {
            report_part();
        }
    }
    Frame::decode(header, &payload).map_err(violation)
}

/// The sending half. Its progress is stored here and not in a future. Therefore a write can be
/// cancelled within a frame, and can continue later.
struct FrameWriter {
    stream: WriteHalf<BoxedStream>,
    frames: mpsc::UnboundedReceiver<Vec<u8>>,
    burst: Vec<u8>,
    written: usize,
    shared: Arc<LinkShared>,
}

impl FrameWriter {
    /// Writes the queued frames in bursts, until the handle is gone and the queue is empty.
    async fn run(&mut self) -> io::Result<()> {
        loop {
            if self.burst.is_empty() {
                let Some(frame) = self.frames.recv().await else {
                    return Ok(());
                };
                self.burst = frame;
                self.gather();
            }
            while self.written < self.burst.len() {
                match self.stream.write(&self.burst[self.written..]).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    len => self.written += len,
                }
            }
            self.stream.flush().await?;
            self.shared
                .queued
                .fetch_sub(self.burst.len(), Ordering::Relaxed);
            self.burst.clear();
            self.written = 0;
        }
    }

    /// Adds the frames that already wait, so that all of them need only one flush.
    fn gather(&mut self) {
        while self.burst.len() < BURST_LEN
            && let Ok(frame) = self.frames.try_recv()
        {
            self.burst.extend_from_slice(&frame);
        }
    }

    /// Drops the queued frames, and adds a refusal after the frame that is being sent.
    fn refuse(&mut self, code: RefusalCode) {
        self.frames.close();
        let queued = &self.shared.queued;
        while let Ok(frame) = self.frames.try_recv() {
            queued.fetch_sub(frame.len(), Ordering::Relaxed);
        }
        let refusal = Frame::encode_refusal(code);
        queued.fetch_add(refusal.len(), Ordering::Relaxed);
        self.burst.extend(refusal);
    }

    /// Writes the rest, and shuts the sending half.
    async fn finish(&mut self) -> io::Result<()> {
        self.run().await?;
        self.stream.shutdown().await
    }
}

fn io_failure(error: io::Error) -> LinkError {
    LinkError::new(
        tls::established_code(&error).unwrap_or(RefusalCode::Unreachable),
        error,
    )
}

fn violation(error: DecodeError) -> LinkError {
    LinkError::new(
        RefusalCode::ProtocolViolation,
        io::Error::new(io::ErrorKind::InvalidData, error),
    )
}

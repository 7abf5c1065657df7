//! Makes a node behave like a future release, for testing rolling updates.
//!
//! The state machine adds unknown fields to records, hellos and gossip, while this module does the
//! same for identity claims and for every frame written to a secured stream. It is only compiled
//! with the `fault-injection` feature, which only dev-dependencies enable.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::Node;
use crate::transport::handshake::BoxedStream;
use phalanx_gossip::wire::frame::{FRAME_HEADER_LEN, FRAME_MAGIC, Frame, FrameHeader};
use phalanx_gossip::wire::next_release::{self, FIELD, FRAME_KIND, PROTOCOLS};
use phalanx_messages::wire::{HEADER_LEN, RemoteFailure, SessionFrame, SessionFrameHeader};
use phalanx_protocol::Membership;

/// An extra field for a message connection's settings, using the reserved field number.
const SETTING: [u8; 3] = [0xff, 1, 0xff];

/// Makes `node` behave like the next release. Pass this function to
/// [`NodeBuilder::start_with`](crate::NodeBuilder::start_with).
pub fn play(node: &Node) {
    node.shared.core().play_next_release();
}

pub(crate) fn extend_claims(core: &Membership, claims: Vec<u8>) -> Vec<u8> {
    next_release::extend(core.local().record().protocols, claims)
}

pub(crate) fn extend_stream(core: &Membership, stream: BoxedStream) -> BoxedStream {
    if core.local().record().protocols != PROTOCOLS {
        return stream;
    }
    Box::new(ExtendedStream {
        stream,
        incomplete: BytesMut::new(),
        extended: BytesMut::new(),
    })
}

/// Appends a field to every extensible frame and inserts a reserved frame wherever one is allowed.
struct ExtendedStream {
    stream: BoxedStream,
    /// The part of the next frame that has been written so far.
    incomplete: BytesMut,
    /// Rewritten bytes waiting to be passed to the inner stream.
    extended: BytesMut,
}

impl ExtendedStream {
    /// Extends the next frame, or returns `None` if it is still incomplete.
    fn extend_next(&mut self) -> Option<()> {
        // Session frames never start with this byte.
        if *self.incomplete.first()? == FRAME_MAGIC[0] {
            self.extend_frame()
        } else {
            self.extend_session_frame()
        }
    }

    fn extend_frame(&mut self) -> Option<()> {
        let header =
            FrameHeader::decode(self.incomplete.first_chunk()?).expect("the header should decode");
        let mut bytes = self.take(FRAME_HEADER_LEN + header.len)?;
        let frame =
            Frame::decode(header, &bytes[FRAME_HEADER_LEN..]).expect("the frame should decode");
        if !frame.is_handshake() {
            let (kind, len) = (FRAME_KIND, FIELD.len());
            let reserved = Frame::Unknown { kind, len }
                .encode()
                .expect("the frame should encode");
            self.extended.extend(reserved);
        }
        // A body ends with its list of updates, so it can only be extended with new updates.
        if !matches!(frame, Frame::Body(_)) {
            let len = (header.len + FIELD.len()) as u32;
            bytes[4..8].copy_from_slice(&len.to_be_bytes());
            bytes.extend(FIELD);
        }
        self.extended.extend_from_slice(&bytes);
        Some(())
    }

    fn extend_session_frame(&mut self) -> Option<()> {
        let header =
            SessionFrameHeader::decode(&self.incomplete).expect("the header should decode")?;
        let mut bytes = self.take(HEADER_LEN + header.len)?;
        let payload = Bytes::copy_from_slice(&bytes[HEADER_LEN..]);
        let frame = SessionFrame::decode(header.kind, payload).expect("the frame should decode");
        let field: &[u8] = match &frame {
            SessionFrame::Settings(_) => &SETTING,
            // These frames end with a string or data, so nothing can be appended.
            SessionFrame::Open(_)
            | SessionFrame::Failed(RemoteFailure::HandlerFailed(_))
            | SessionFrame::Rejected(RemoteFailure::HandlerFailed(_)) => &[],
            frame if frame.data().is_some() => &[],
            _ => &FIELD,
        };
        let len = (header.len + field.len()) as u32;
        bytes[1..4].copy_from_slice(&len.to_be_bytes()[1..]);
        bytes.extend(field);
        self.extended.extend_from_slice(&bytes);
        if !matches!(frame, SessionFrame::GoAway(_)) {
            SessionFrame::Unknown(FRAME_KIND).encode_head(header.id, &mut self.extended);
        }
        Some(())
    }

    fn take(&mut self, len: usize) -> Option<BytesMut> {
        (self.incomplete.len() >= len).then(|| self.incomplete.split_to(len))
    }

    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.extended.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.extended))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => self.extended.advance(len),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for ExtendedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ExtendedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_drain(cx))?;
        self.incomplete.extend_from_slice(bytes);
        while self.extend_next().is_some() {}
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

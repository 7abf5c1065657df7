//! Lets a node play the next release, for tests of rolling updates. Only the feature
//! `fault-injection` compiles this module, and only dev-dependencies enable that.
//!
//! The state machine extends records, hellos and gossip. This module extends the identity claims,
//! and all frames on their way into the secured stream.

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
use phalanx_protocol::membership::Membership;

/// A field of the settings of a message connection, with the reserved number.
const SETTING: [u8; 3] = [0xff, 1, 0xff];

/// Turns a node into one of the next release. Pass this to [`Node::start_with`].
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

/// Appends a field to each frame that may grow, and adds a reserved frame wherever it may be sent.
struct ExtendedStream {
    stream: BoxedStream,
    /// The start of the next frame.
    incomplete: BytesMut,
    /// The bytes that the stream has not taken yet.
    extended: BytesMut,
}

impl ExtendedStream {
    /// Extends the next frame. Returns `None` if it is not complete.
    fn extend_next(&mut self) -> Option<()> {
        // No frame of a message connection begins with this byte.
        if *self.incomplete.first()? == FRAME_MAGIC[0] {
            self.extend_frame()
        } else {
            self.extend_session_frame()
        }
    }

    fn extend_frame(&mut self) -> Option<()> {
        let header = FrameHeader::decode(self.incomplete.first_chunk()?).expect("a valid header");
        let mut bytes = self.take(FRAME_HEADER_LEN + header.len)?;
        let frame = Frame::decode(header, &bytes[FRAME_HEADER_LEN..]).expect("a valid frame");
        if !frame.is_handshake() {
            let (kind, len) = (FRAME_KIND, FIELD.len());
            let reserved = Frame::Unknown { kind, len }
                .encode()
                .expect("the frame is within the size limit");
            self.extended.extend(reserved);
        }
        // A body ends with its updates, so it grows by new ones.
        if !matches!(frame, Frame::Body(_)) {
            let len = (header.len + FIELD.len()) as u32;
            bytes[4..8].copy_from_slice(&len.to_be_bytes());
            bytes.extend(FIELD);
        }
        self.extended.extend_from_slice(&bytes);
        Some(())
    }

    fn extend_session_frame(&mut self) -> Option<()> {
        let header = SessionFrameHeader::decode(&self.incomplete).expect("a valid header")?;
        let mut bytes = self.take(HEADER_LEN + header.len)?;
        let payload = Bytes::copy_from_slice(&bytes[HEADER_LEN..]);
        let frame = SessionFrame::decode(header.kind, payload).expect("a valid frame");
        let field: &[u8] = match &frame {
            SessionFrame::Settings(_) => &SETTING,
            // These end with a text or with data.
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

//! The frames on a *message connection* after both ends are authenticated. They carry calls and
//! streams, and control their flow.
//!
//! | module | owns |
//! |---|---|
//! | `frame` | the kinds of frames, and the bytes after their header |
//! | `settings` | the limits of an end, which are its first frame |
//!
//! | offset | bytes | field | meaning |
//! |---|---|---|---|
//! | 0 | 1 | kind | which frame |
//! | 1 | 3 | length | of the payload, big endian, at most [`PAYLOAD_LEN_MAX`] |
//! | 4 | 8 | id | of the call or stream, big endian; 0 if there is none |
//! | 12 | … | payload | fixed fields in big endian, then bytes up to the end |
//!
//! These frames differ from those of [`phalanx_gossip::wire::frame`], which end with `Ready`.
//! Decoding copies nothing, because payloads are slices of the received bytes. It drops what a later
//! version may add: bytes behind the fields of a frame without data, and frames of unknown kinds.

mod frame;
mod settings;

pub use frame::{PayloadEncoding, RemoteFailure, RequestHead, ResponseHead, SessionFrame};
pub use settings::{
    COMPRESSION_GZIP, COMPRESSION_SNAPPY, MESSAGES_VERSION, SessionSettings, WINDOW_LEN_MAX,
};

/// The length of a frame's header, in bytes.
pub const HEADER_LEN: usize = 12;
/// The most bytes of a message or stream that one frame carries.
pub const SEGMENT_LEN_MAX: usize = 64 * 1024;
/// The longest payload of a frame, in bytes: a segment and the fields before it.
pub const PAYLOAD_LEN_MAX: usize = SEGMENT_LEN_MAX + 2 * 1024;
/// The longest subject, in bytes. The shortest has one byte.
pub const SUBJECT_LEN_MAX: usize = 255;
/// The longest text about a handler's failure, in bytes. A longer text is cut.
pub const FAILURE_LEN_MAX: usize = 1024;

/// The reason why bytes are not a frame. This is the sender's mistake, so the connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The payload does not have the shape of its kind.
    #[error("malformed {0}")]
    Frame(&'static str),
    /// The payload is longer than permitted.
    #[error("frame must be at most {PAYLOAD_LEN_MAX} bytes, got {0}")]
    TooLong(usize),
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionFrameHeader {
    /// The kind of frame. It may be unknown, which shows when it is decoded.
    pub kind: u8,
    /// The length of its payload, at most [`PAYLOAD_LEN_MAX`].
    pub len: usize,
    /// The id of its call or stream.
    pub id: u64,
}

impl SessionFrameHeader {
    /// Reads a header from the start of `bytes`. Returns `None` if it is not complete yet.
    ///
    /// # Errors
    ///
    /// [`WireError::TooLong`], before memory is allocated for the payload.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        let Some(bytes) = bytes.first_chunk::<HEADER_LEN>() else {
            return Ok(None);
        };
        let [kind, a, b, c, id @ ..] = *bytes;
        let len = u32::from_be_bytes([0, a, b, c]) as usize;
        if len > PAYLOAD_LEN_MAX {
            return Err(WireError::TooLong(len));
        }
        Ok(Some(Self {
            kind,
            len,
            id: u64::from_be_bytes(id),
        }))
    }

    fn encode(self) -> [u8; HEADER_LEN] {
        let len = u32::try_from(self.len).expect("a payload is below 2^24 bytes");
        let [_, a, b, c] = len.to_be_bytes();
        let [i, d @ ..] = self.id.to_be_bytes();
        [
            self.kind, a, b, c, i, d[0], d[1], d[2], d[3], d[4], d[5], d[6],
        ]
    }
}

#[cfg(test)]
mod tests;

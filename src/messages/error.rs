//! Errors of messages, streams and connections.

use std::{fmt, io};

use crate::wire::{RemoteFailure, SUBJECT_LEN_MAX, WireError};
use phalanx_gossip::wire::refusal::RefusalCode;

/// States whether a failed message may have reached a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DeliveryStatus {
    /// No handler has seen it, and none will. It may be sent again without harm.
    NotSent,
    /// A handler may have seen it.
    Unknown,
}

impl fmt::Display for DeliveryStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotSent => "no handler received it",
            Self::Unknown => "a handler may have received it",
        })
    }
}

/// The reason why a request, a message or the opening of a stream failed.
/// [`MessageError::delivery`] says whether a handler may have received it.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The connection ended in the meantime. The member died or left, the connection was lost, or
    /// the member broke the protocol.
    #[error("connection closed ({delivery}): {code}: {}", code.help().line())]
    #[non_exhaustive]
    Closed {
        /// Why the connection has ended.
        code: RefusalCode,
        /// States whether a handler may have received it.
        delivery: DeliveryStatus,
    },
    /// The handler failed or panicked.
    #[error("the handler failed: {message}")]
    #[non_exhaustive]
    HandlerFailed {
        /// The handler's text, of at most 1 KiB.
        message: String,
    },
    /// A subject has 1 to 255 bytes. Nothing was sent.
    #[error("subject must be 1 to {SUBJECT_LEN_MAX} bytes, got {len}")]
    #[non_exhaustive]
    InvalidSubject {
        /// The number of bytes of the subject.
        len: usize,
    },
    /// The member has no handler for the subject.
    #[error(
        "the member has no handler for this subject; register one there and keep its \
         `HandlerGuard` alive"
    )]
    NoHandler,
    /// This node has stopped, or is about to.
    #[error("the node has stopped ({delivery}){}{reason}", if reason.is_empty() { "" } else { ": " })]
    #[non_exhaustive]
    NodeStopped {
        /// States whether a handler may have received it.
        delivery: DeliveryStatus,
        /// The reason, with the remedy if there is one. It may be empty while the node leaves.
        reason: String,
    },
    /// No live member has this id.
    #[error("no live member has this id; wait for it with `Node::wait_until`")]
    NotAMember,
    /// The member refuses it, or too many messages for that member already wait here
    /// ([`RefusalCode::Busy`]).
    #[error("refused: {code}: {}", refusal_text(*code))]
    #[non_exhaustive]
    Refused {
        /// Why the message was refused.
        code: RefusalCode,
    },
    /// The handler's reply is longer than a message may be.
    #[error("reply must be at most {max} bytes, got {len}")]
    #[non_exhaustive]
    ReplyTooLarge {
        /// Its length, in bytes.
        len: usize,
        /// The longest message, in bytes.
        max: usize,
    },
    /// The timeout has expired.
    #[error("timed out ({delivery}); use `Messenger::request_with_timeout` to allow more time")]
    #[non_exhaustive]
    TimedOut {
        /// States whether a handler may have received it.
        delivery: DeliveryStatus,
    },
    /// The payload is longer than this node or the member permits. Nothing was sent.
    #[error("message must be at most {max} bytes, got {len}")]
    #[non_exhaustive]
    TooLarge {
        /// Its length, in bytes.
        len: usize,
        /// The longest message, in bytes.
        max: usize,
    },
    /// The member is unreachable at its address.
    #[error("the member is unreachable: {code}: {}", code.help().line())]
    #[non_exhaustive]
    Unreachable {
        /// Why the connection has failed.
        code: RefusalCode,
    },
}

impl MessageError {
    /// Every [`Self::name`], in alphabetical order.
    #[doc(hidden)]
    pub const NAMES: [&'static str; 11] = [
        "Closed",
        "HandlerFailed",
        "InvalidSubject",
        "NoHandler",
        "NodeStopped",
        "NotAMember",
        "Refused",
        "ReplyTooLarge",
        "TimedOut",
        "TooLarge",
        "Unreachable",
    ];

    /// Returns the name of the error, for metrics and logs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Closed { .. } => "Closed",
            Self::HandlerFailed { .. } => "HandlerFailed",
            Self::InvalidSubject { .. } => "InvalidSubject",
            Self::NoHandler => "NoHandler",
            Self::NodeStopped { .. } => "NodeStopped",
            Self::NotAMember => "NotAMember",
            Self::Refused { .. } => "Refused",
            Self::ReplyTooLarge { .. } => "ReplyTooLarge",
            Self::TimedOut { .. } => "TimedOut",
            Self::TooLarge { .. } => "TooLarge",
            Self::Unreachable { .. } => "Unreachable",
        }
    }

    /// Returns whether a handler may have received it.
    #[must_use]
    pub const fn delivery(&self) -> DeliveryStatus {
        match self {
            Self::Closed { delivery, .. }
            | Self::NodeStopped { delivery, .. }
            | Self::TimedOut { delivery } => *delivery,
            Self::HandlerFailed { .. } | Self::ReplyTooLarge { .. } => DeliveryStatus::Unknown,
            Self::InvalidSubject { .. }
            | Self::NoHandler
            | Self::NotAMember
            | Self::Refused { .. }
            | Self::TooLarge { .. }
            | Self::Unreachable { .. } => DeliveryStatus::NotSent,
        }
    }

    /// Converts the peer's failure. Returns `None` for [`RemoteFailure::Cancelled`], because the
    /// peer sends it only for calls that this end has cancelled.
    pub(crate) fn from_failure(failure: RemoteFailure) -> Option<Self> {
        Some(match failure {
            RemoteFailure::HandlerFailed(message) => Self::HandlerFailed { message },
            RemoteFailure::NoHandler => Self::NoHandler,
            RemoteFailure::Refused(code) => Self::Refused { code },
            RemoteFailure::ReplyTooLarge { len, max } => Self::ReplyTooLarge {
                len: len as usize,
                max: max as usize,
            },
            RemoteFailure::TimedOut => Self::TimedOut {
                delivery: DeliveryStatus::Unknown,
            },
            RemoteFailure::Cancelled => return None,
        })
    }

    /// Converts the reason why a connection to a member could not be made.
    pub(crate) const fn from_dial(code: RefusalCode) -> Self {
        match code {
            RefusalCode::HandshakeTimeout | RefusalCode::Unreachable => Self::Unreachable { code },
            code => Self::Refused { code },
        }
    }
}

// Other packages can't construct non-exhaustive variants directly.
#[doc(hidden)]
impl MessageError {
    #[must_use]
    pub const fn closed(code: RefusalCode, delivery: DeliveryStatus) -> Self {
        Self::Closed { code, delivery }
    }

    #[must_use]
    pub const fn handler_failed(message: String) -> Self {
        Self::HandlerFailed { message }
    }

    #[must_use]
    pub const fn invalid_subject(len: usize) -> Self {
        Self::InvalidSubject { len }
    }

    #[must_use]
    pub const fn node_stopped(delivery: DeliveryStatus, reason: String) -> Self {
        Self::NodeStopped { delivery, reason }
    }

    #[must_use]
    pub const fn refused(code: RefusalCode) -> Self {
        Self::Refused { code }
    }

    #[must_use]
    pub const fn reply_too_large(len: usize, max: usize) -> Self {
        Self::ReplyTooLarge { len, max }
    }

    #[must_use]
    pub const fn timed_out(delivery: DeliveryStatus) -> Self {
        Self::TimedOut { delivery }
    }

    #[must_use]
    pub const fn too_large(len: usize, max: usize) -> Self {
        Self::TooLarge { len, max }
    }

    #[must_use]
    pub const fn unreachable(code: RefusalCode) -> Self {
        Self::Unreachable { code }
    }
}

/// Returns the meaning of a refused message, and the remedy.
fn refusal_text(code: RefusalCode) -> String {
    match code {
        // The help for this code is about joins, which the node itself repeats.
        RefusalCode::Busy => {
            "too many messages or connections are pending for this member, so the \
            message was not sent; retry once earlier messages have completed"
                .to_owned()
        }
        code => code.help().line(),
    }
}

/// The reason why a stream can no longer be read or written.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The connection ended before the stream did.
    #[error("connection closed: {}: {}", .0, .0.help().line())]
    Closed(RefusalCode),
    /// This end has finished or reset the stream.
    #[error("the stream is already finished")]
    Finished,
    /// The other end has reset the stream. Its last bytes may be lost.
    #[error("the peer reset the stream (code {0})")]
    Reset(u32),
    /// The other end has stopped reading.
    #[error("the peer stopped reading (code {0})")]
    Stopped(u32),
}

phalanx_time::debug_as_text! { MessageError; StreamError; }

/// The violation of the protocol by the peer. The connection ends with
/// [`RefusalCode::ProtocolViolation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolViolationError {
    /// The peer opened more calls or streams than it may.
    #[error("too many {0}")]
    TooMany(&'static str),
    /// The peer sent a longer message than it may.
    #[error("message must be at most {max} bytes, got {len}")]
    TooLarge {
        /// Its length, in bytes.
        len: u32,
        /// The longest allowed, in bytes.
        max: u32,
    },
    /// The peer sent bytes for which it had no credit.
    #[error("flow control limit exceeded: {0}")]
    Credit(&'static str),
    /// The peer sent a frame that is not allowed in this state.
    #[error("unexpected {0}")]
    Unexpected(&'static str),
    /// The peer sent bytes that are not a valid frame.
    #[error("malformed frame")]
    Malformed(#[from] WireError),
    /// The peer sent a message that cannot be decompressed.
    #[error("message did not decompress to its declared length")]
    Decompress,
}

/// The reason for the end of a message connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseCause {
    /// This end closed it.
    Local,
    /// One end shut the connection down gracefully, and all requests and streams have ended.
    Shutdown,
    /// The peer closed it.
    GoAway,
    /// The connection was lost, or the peer has sent nothing for too long.
    Lost,
    /// The peer broke the protocol.
    Violation(ProtocolViolationError),
}

/// The end of a message connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CloseReason {
    /// The code for callers and for the peer.
    pub code: RefusalCode,
    /// Why the connection has ended.
    pub cause: CloseCause,
}

impl From<ProtocolViolationError> for CloseReason {
    fn from(violation: ProtocolViolationError) -> Self {
        Self {
            code: RefusalCode::ProtocolViolation,
            cause: CloseCause::Violation(violation),
        }
    }
}

impl From<StreamError> for io::Error {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Closed(_) => io::ErrorKind::ConnectionAborted,
            StreamError::Finished | StreamError::Stopped(_) => io::ErrorKind::BrokenPipe,
            StreamError::Reset(_) => io::ErrorKind::ConnectionReset,
        };
        Self::new(kind, error)
    }
}

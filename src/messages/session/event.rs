//! [`SessionEvent`]: the events that a session reports to the program that drives it, with the ids of
//! calls and streams.

use super::compression::EncodedPayload;
use crate::error::MessageError;
use phalanx_time::Timestamp;

macro_rules! ids {
    ($( $(#[doc = $doc:literal])+ $name:ident, )+) => {
        $(
            $(#[doc = $doc])+
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            pub struct $name(pub(super) u64);

            impl $name {
                /// Returns the number. It is the one on the wire, except for a call of this end
                /// that others have overtaken.
                #[must_use]
                pub const fn number(self) -> u64 {
                    self.0
                }
            }
        )+
    };
}

ids! {
    /// A call that this end has begun.
    CallId,
    /// A call that the peer has begun.
    InboundCallId,
    /// A stream of either end.
    StreamId,
}

/// An event for the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionEvent {
    /// A call of this end has ended. There is one such event for each call that was not cancelled.
    CallCompleted {
        /// The id.
        id: CallId,
        /// The reply, or an empty message if a one-way call was taken.
        result: Result<EncodedPayload, MessageError>,
    },
    /// The peer has sent a request or a message, and waits for
    /// [`Session::respond`](super::Session::respond). The payload counts against the peer's credit
    /// until [`Session::release`](super::Session::release).
    CallReceived(CallReceived),
    /// The caller has gone, because the call was cancelled, has timed out, or its connection has
    /// ended. Answer the call all the same. The answer is dropped, and the call's place is free
    /// again.
    CallCancelled(InboundCallId),
    /// A stream that had nothing to read now has bytes, its end, or an error.
    Readable(StreamId),
    /// The peer's settings have arrived.
    SettingsReceived,
    /// A stream that this end opened was accepted or refused. There is one such event for each
    /// stream.
    StreamOpenCompleted {
        /// The id.
        id: StreamId,
        /// After an error, the stream does not exist any more.
        result: Result<(), MessageError>,
    },
    /// The peer opens a stream, and waits for
    /// [`Session::accept_stream`](super::Session::accept_stream) or
    /// [`Session::reject_stream`](super::Session::reject_stream).
    IncomingStream {
        /// The id.
        id: StreamId,
        /// The subject of its handler.
        subject: String,
    },
    /// A stream that accepted no more bytes accepts some, or has failed.
    Writable(StreamId),
}

/// A call of the peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallReceived {
    /// The id.
    pub id: InboundCallId,
    /// The subject of its handler.
    pub subject: String,
    /// True if the caller waits for a reply, and not only until a handler takes the message.
    pub wants_reply: bool,
    /// The time until which the caller waits.
    pub deadline: Timestamp,
    /// The payload.
    pub message: EncodedPayload,
}

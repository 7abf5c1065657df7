//! [`SessionEvent`]: the events that a session reports to its driver, with the ids of calls and
//! streams.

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
    /// A call that this end has started.
    CallId,
    /// A call that the peer has started.
    InboundCallId,
    /// A stream of either end.
    StreamId,
}

/// An event for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionEvent {
    /// A call of this end has ended. There is one such event for each call that was not cancelled.
    CallCompleted {
        /// The call that has ended.
        id: CallId,
        /// The reply, or an empty message if a one-way call was accepted.
        result: Result<EncodedPayload, MessageError>,
    },
    /// The peer has sent a request or a message, and waits for
    /// [`MessageSession::respond`](super::MessageSession::respond). The payload counts against the
    /// peer's credit until [`MessageSession::release`](super::MessageSession::release).
    CallReceived(CallReceived),
    /// A call of the peer was cancelled, has timed out, or has lost its connection. Respond to it
    /// anyway. The response is dropped, and frees the call's slot.
    CallCancelled(InboundCallId),
    /// A stream that had nothing to read now has bytes, its end, or an error.
    Readable(StreamId),
    /// The peer has answered the pings of [`MessageSession::flush`](super::MessageSession::flush).
    Flushed,
    /// Bytes have arrived after [`SessionEvent::Stalled`].
    Resumed,
    /// The peer's settings have arrived.
    SettingsReceived,
    /// A ping has had no response for the stall timeout. New calls should use another connection.
    /// Open calls and streams go on, because the peer may only be paused.
    Stalled,
    /// A stream that this end opened was accepted or refused. There is one such event for each
    /// stream.
    StreamOpenCompleted {
        /// The stream that was accepted or refused.
        id: StreamId,
        /// After an error, the stream does not exist any more.
        result: Result<(), MessageError>,
    },
    /// The peer opens a stream, and waits for
    /// [`MessageSession::accept_stream`](super::MessageSession::accept_stream) or
    /// [`MessageSession::reject_stream`](super::MessageSession::reject_stream).
    IncomingStream {
        /// The stream that the peer opens.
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
    /// The id to which the reply must refer.
    pub id: InboundCallId,
    /// The subject of its handler.
    pub subject: String,
    /// True if the caller waits for a reply, and not only until a handler accepts the message.
    pub wants_reply: bool,
    /// The time until which the caller waits.
    pub deadline: Timestamp,
    /// The payload in the form that it has on the wire.
    pub message: EncodedPayload,
}

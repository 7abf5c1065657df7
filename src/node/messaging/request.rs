//! The input of a handler, and the values that it can return.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::messaging::connection::{self, ByteStream, RemoteFailure};
use phalanx_gossip::member::MemberId;
use phalanx_time::ErrorChain;

/// The authenticated peer of a connection.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedSender {
    pub(crate) id: MemberId,
    /// The SHA-256 of its end-entity certificate, or `None` without TLS.
    pub(crate) certificate: Option<[u8; 32]>,
}

/// A request, or a one-way message, on its way to its handler.
///
/// # Examples
///
/// ```
/// # use phalanx_node as phalanx;
/// # async fn example(messenger: phalanx::Messenger) -> Result<(), Box<dyn std::error::Error>> {
/// let _greet = messenger.handle("greet", async |request: phalanx::Request| {
///     format!("hello, member {}", request.sender())
/// });
/// # Ok(())
/// # }
/// # phalanx_node::doctest::with_node(async |node| example(node.messenger()).await);
/// ```
#[derive(Clone, Debug)]
pub struct Request {
    pub(super) sender: Arc<VerifiedSender>,
    pub(super) subject: String,
    pub(super) payload: Bytes,
    pub(super) wants_reply: bool,
    pub(super) deadline: Instant,
}

impl Request {
    /// Returns the sender, which is authenticated on this connection.
    #[must_use]
    pub fn sender(&self) -> &MemberId {
        &self.sender.id
    }

    /// Returns the SHA-256 of the sender's end-entity certificate, or `None` without TLS.
    #[must_use]
    pub fn sender_certificate(&self) -> Option<&[u8; 32]> {
        self.sender.certificate.as_ref()
    }

    /// Returns the subject.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Returns the payload.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Returns the payload without a copy.
    #[must_use]
    pub fn into_payload(self) -> Bytes {
        self.payload
    }

    /// Returns whether the sender waits for a reply. If not, the handler's reply is dropped.
    #[must_use]
    pub fn wants_reply(&self) -> bool {
        self.wants_reply
    }

    /// Returns how long the sender still waits. The handler of a request is dropped after that.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The reason why a handler fails. The sender gets up to 1 KiB of the text.
///
/// `?` converts all usual errors into this one. These include the errors of the standard library
/// and of other crates, `Box<dyn Error + Send + Sync>`, `anyhow::Error`, `String` and `&str`. The
/// text then has the whole chain of causes, for example
/// `cannot read the order: invalid digit found in string`. An error that cannot go to another
/// thread, such as `Box<dyn Error>`, needs `.map_err(|error| error.to_string())?`.
#[derive(Clone, PartialEq, Eq)]
pub struct HandlerError(String);

impl HandlerError {
    /// Creates an error with this text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self(ErrorChain(&*error.into()).to_string())
    }
}

impl From<HandlerError> for RemoteFailure {
    fn from(HandlerError(text): HandlerError) -> Self {
        Self::HandlerFailed(text)
    }
}

/// The results that a handler may return. These are bytes, text, nothing, or a `Result` of these
/// with a [`HandlerError`].
///
/// Implement it for your own types to return them from handlers.
#[diagnostic::on_unimplemented(
    message = "a handler cannot return `{Self}`",
    label = "this handler returns `{Self}`",
    note = "handlers must return bytes, text, `()`, or a `Result` of one of these with a \
        `HandlerError`",
    note = "inside a handler, `?` converts other errors, so `Ok(…)` needs no type annotation",
    note = "to use a function with a different error type, wrap it: `async |request| \
        Ok(your_function(request).await?)`"
)]
pub trait IntoReply {
    /// Returns the payload of the reply.
    ///
    /// # Errors
    ///
    /// [`HandlerError`] if the handler has failed.
    fn into_reply(self) -> Result<Bytes, HandlerError>;
}

impl<T: IntoReply> IntoReply for Result<T, HandlerError> {
    fn into_reply(self) -> Result<Bytes, HandlerError> {
        self?.into_reply()
    }
}

impl IntoReply for () {
    fn into_reply(self) -> Result<Bytes, HandlerError> {
        Ok(Bytes::new())
    }
}

impl<const LEN: usize> IntoReply for [u8; LEN] {
    fn into_reply(self) -> Result<Bytes, HandlerError> {
        Ok(Bytes::copy_from_slice(&self))
    }
}

impl<const LEN: usize> IntoReply for &'static [u8; LEN] {
    fn into_reply(self) -> Result<Bytes, HandlerError> {
        Ok(Bytes::from_static(self))
    }
}

macro_rules! reply {
    ($($type:ty),*) => {
        $(impl IntoReply for $type {
            fn into_reply(self) -> Result<Bytes, HandlerError> {
                Ok(self.into())
            }
        })*
    };
}

reply!(
    Bytes,
    BytesMut,
    Box<[u8]>,
    String,
    Vec<u8>,
    &'static [u8],
    &'static str
);

/// A stream that another member opens. The handler accepts or refuses it. If the handler drops it,
/// the stream is refused when the handler ends. The member then reads the error of the handler.
pub struct IncomingStream {
    pub(super) sender: Arc<VerifiedSender>,
    subject: String,
    /// The stream until it is accepted or refused, and the sender that returns it if it is dropped.
    offer: Option<(connection::OfferedStream, DroppedStreamSender)>,
}

/// Receives a stream that the handler has dropped.
type DroppedStreamSender = oneshot::Sender<connection::OfferedStream>;

impl IncomingStream {
    /// Returns the stream, and the receiver that gets it back if the handler drops it.
    pub(super) fn new(
        sender: Arc<VerifiedSender>,
        stream: connection::OfferedStream,
    ) -> (Self, oneshot::Receiver<connection::OfferedStream>) {
        let (dropped, unanswered) = oneshot::channel();
        let subject = stream.subject().to_owned();
        let offer = Some((stream, dropped));
        let incoming = Self {
            sender,
            subject,
            offer,
        };
        (incoming, unanswered)
    }

    /// Returns the member that opens the stream. It is authenticated on this connection.
    #[must_use]
    pub fn sender(&self) -> &MemberId {
        &self.sender.id
    }

    /// Returns the SHA-256 of the sender's end-entity certificate, or `None` without TLS.
    #[must_use]
    pub fn sender_certificate(&self) -> Option<&[u8; 32]> {
        self.sender.certificate.as_ref()
    }

    /// Returns the subject.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Accepts the stream. If the other end has gone meanwhile, reading and writing fail.
    #[must_use]
    pub fn accept(mut self) -> ByteStream {
        self.take().accept()
    }

    /// Refuses the stream. The sender reads the reason.
    pub fn refuse(mut self, reason: impl Into<HandlerError>) {
        self.take().refuse(reason.into().into());
    }

    fn take(&mut self) -> connection::OfferedStream {
        let offer = self.offer.take();
        offer.expect("an offer is answered only once").0
    }
}

impl Drop for IncomingStream {
    fn drop(&mut self) {
        if let Some((stream, dropped)) = self.offer.take() {
            // If the handler has already ended, there is no receiver. The stream is then refused
            // because it is dropped.
            let _ = dropped.send(stream);
        }
    }
}

impl fmt::Debug for IncomingStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingStream")
            .field("sender", &self.sender.id)
            .field("subject", &self.subject())
            .finish_non_exhaustive()
    }
}

//! Follows a node's event stream, reconnecting whenever the connection drops.

use std::num::NonZeroUsize;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Uri};
use serde_json::Value;
use sse_core::{MessageEvent, SseDecoder, SseEvent};
use tokio::time::{sleep, timeout};

use super::response::{self, RESPONSE_LEN_MAX};
use super::{ClientError, REQUEST_TIMEOUT, percent_encode, resolve, send, with_timeout};
use crate::term::escape;
use crate::term::output::{OutputFormat, print_stderr};

const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// How many reconnections in a row may be rejected. A few are tolerated because the node and this
/// client don't pick up a new token file at the same moment.
const REJECTIONS_MAX: u32 = 5;
/// How long the stream may stay silent before we reconnect. The server sends heartbeats more often
/// than this.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
const MESSAGE_LEN_MAX: NonZeroUsize = NonZeroUsize::new(RESPONSE_LEN_MAX).unwrap();

pub(crate) struct SseMessage {
    /// `snapshot`, `event` or `lagged`.
    pub(crate) event: String,
    pub(crate) data: Value,
}

/// An event stream client that resumes where it left off.
#[derive(Debug)]
pub(crate) struct SseClient<'a> {
    base: &'a Uri,
    format: OutputFormat,
    body: Option<Incoming>,
    /// The part of the latest chunk that `decoder` hasn't consumed yet.
    unread: Bytes,
    decoder: SseDecoder,
}

impl<'a> SseClient<'a> {
    /// Opens the stream. Messages will be escaped as needed for printing in `format`.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError`] if the initial connection fails, as it isn't retried.
    pub(crate) async fn open(base: &'a Uri, format: OutputFormat) -> Result<Self, ClientError> {
        let mut client = Self {
            base,
            format,
            body: None,
            unread: Bytes::new(),
            decoder: SseDecoder::with_limit(MESSAGE_LEN_MAX),
        };
        client.connect().await?;
        Ok(client)
    }

    /// Returns the next message, reconnecting and resuming the stream if necessary.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError`] if the node keeps rejecting us, or a message is too long.
    pub(crate) async fn next(&mut self) -> Result<SseMessage, ClientError> {
        loop {
            while let Some(decoded) = self.decoder.next(&mut self.unread) {
                let event = decoded.map_err(|_| ClientError {
                    uri: Box::new(self.base.clone()),
                    cause: response::too_long(RESPONSE_LEN_MAX),
                })?;
                if let SseEvent::Message(message) = event
                    && let Some(message) = self.parse(message)
                {
                    return Ok(message);
                }
            }
            let Some(body) = &mut self.body else {
                self.reconnect().await?;
                continue;
            };
            match timeout(IDLE_TIMEOUT, body.frame()).await {
                Ok(Some(Ok(frame))) => self.unread = frame.into_data().unwrap_or_default(),
                _ => {
                    print_stderr(format!("lost connection to {}; reconnecting", self.base));
                    self.body = None;
                    self.decoder.reconnect();
                }
            }
        }
    }

    /// Parses a message's data, skipping the message if it isn't JSON.
    fn parse(&self, message: MessageEvent) -> Option<SseMessage> {
        let mut data = serde_json::from_str(&message.data).ok()?;
        if self.format == OutputFormat::Human {
            escape::strings(&mut data);
        }
        let event = message.event.into_owned();
        Some(SseMessage { event, data })
    }

    async fn reconnect(&mut self) -> Result<(), ClientError> {
        let mut rejections = 0;
        loop {
            sleep(RECONNECT_DELAY).await;
            let Err(error) = self.connect().await else {
                return Ok(());
            };
            rejections = if error.is_permanent() {
                rejections + 1
            } else {
                0
            };
            if rejections == REJECTIONS_MAX {
                return Err(error);
            }
        }
    }

    async fn connect(&mut self) -> Result<(), ClientError> {
        let after = self.decoder.last_event_id().map_or("", |id| id);
        let path = format!("/events?after={}", percent_encode(after));
        let endpoint = resolve(self.base).await?;
        let request = async {
            let response = send(&endpoint, Method::GET, &path, Bytes::new()).await?;
            response::expect_event_stream(&response).map(|()| response)
        };
        let response = with_timeout(self.base, REQUEST_TIMEOUT, request).await?;
        self.body = Some(response.into_body());
        Ok(())
    }
}

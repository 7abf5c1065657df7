//! Follows a node's event stream, reconnecting whenever the connection drops.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Uri};
use tokio::time::{sleep, timeout};

use super::sse_parser::{SseMessage, SseParser};
use super::{ClientError, REQUEST_TIMEOUT, RESPONSE_LEN_MAX, resolve, send, with_timeout};
use crate::term::escape;
use crate::term::output::OutputFormat;

const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// How long the stream may stay silent before we reconnect. The server sends heartbeats more often
/// than this.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// An event stream client that resumes where it left off.
#[derive(Debug)]
pub(crate) struct SseClient<'a> {
    base: &'a Uri,
    format: OutputFormat,
    body: Option<Incoming>,
    parser: SseParser,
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
            parser: SseParser::default(),
        };
        client.connect().await?;
        Ok(client)
    }

    /// Returns the next message, reconnecting and resuming the stream if necessary.
    pub(crate) async fn next(&mut self) -> SseMessage {
        loop {
            if let Some(mut message) = self.parser.messages.pop_front() {
                if self.format == OutputFormat::Human {
                    escape::strings(&mut message.data);
                }
                return message;
            }
            let Some(body) = &mut self.body else {
                sleep(RECONNECT_DELAY).await;
                let _ = self.connect().await;
                continue;
            };
            match timeout(IDLE_TIMEOUT, body.frame()).await {
                Ok(Some(Ok(frame))) if self.parser.partial_len() <= RESPONSE_LEN_MAX => {
                    let data = frame.into_data().unwrap_or_default();
                    self.parser.feed(&data);
                }
                _ => {
                    eprintln!("lost connection to {}; reconnecting", self.base);
                    self.body = None;
                    self.parser.discard_partial();
                }
            }
        }
    }

    async fn connect(&mut self) -> Result<(), ClientError> {
        let after = self.parser.last_id.as_deref().unwrap_or_default();
        let path = format!("/events?after={after}");
        let endpoint = resolve(self.base).await?;
        let request = send(&endpoint, Method::GET, &path, Bytes::new());
        let response = with_timeout(self.base, REQUEST_TIMEOUT, request).await?;
        self.body = Some(response.into_body());
        Ok(())
    }
}

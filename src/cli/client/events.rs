//! [`SseClient`]: reads the events of a node, and reconnects if the connection breaks.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Uri};
use tokio::time::{sleep, timeout};

use super::sse_parser::{SseMessage, SseParser};
use super::{ClientError, REQUEST_TIMEOUT, RESPONSE_LEN_MAX, resolve, send, with_timeout};
use crate::term::escape;
use crate::term::output::OutputFormat;

/// The delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// The idle timeout. The server sends heartbeats at a shorter interval.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// The position of one client in the event stream.
#[derive(Debug)]
pub(crate) struct SseClient<'a> {
    base: &'a Uri,
    format: OutputFormat,
    body: Option<Incoming>,
    parser: SseParser,
}

impl<'a> SseClient<'a> {
    /// Begins to read messages for printing in `format`.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the node does not respond at once.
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

    /// Returns the next message. If the connection breaks, it reconnects and resumes after the last
    /// message.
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

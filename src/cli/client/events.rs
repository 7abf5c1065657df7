//! [`Follower`]: reads the events of a node, and connects again if the connection breaks.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Uri};
use tokio::time::{sleep, timeout};

use super::super::escape;
use super::super::output::Format;
use super::parser::{Message, Parser};
use super::{ANSWER_LEN_MAX, ClientError, PATIENCE, send, within};

/// The pause before it connects again.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest silence of a working stream, because the server sends something more often.
const SILENCE: Duration = Duration::from_secs(45);

/// The state of a reader.
#[derive(Debug)]
pub(in crate::cli) struct Follower<'a> {
    base: &'a Uri,
    format: Format,
    body: Option<Incoming>,
    parser: Parser,
}

impl<'a> Follower<'a> {
    /// Begins to read messages for printing in `format`.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the node does not answer at once.
    pub(in crate::cli) async fn begin(base: &'a Uri, format: Format) -> Result<Self, ClientError> {
        let mut follower = Self {
            base,
            format,
            body: None,
            parser: Parser::default(),
        };
        follower.connect().await?;
        Ok(follower)
    }

    /// Returns the next message. If the connection breaks, it connects again and goes on after the
    /// last message.
    pub(in crate::cli) async fn next(&mut self) -> Message {
        loop {
            if let Some(mut message) = self.parser.messages.pop_front() {
                if self.format == Format::Human {
                    escape::strings(&mut message.data);
                }
                return message;
            }
            let Some(body) = &mut self.body else {
                sleep(PAUSE).await;
                let _ = self.connect().await;
                continue;
            };
            match timeout(SILENCE, body.frame()).await {
                Ok(Some(Ok(frame))) if self.parser.waiting_len() <= ANSWER_LEN_MAX => {
                    let data = frame.into_data().unwrap_or_default();
                    self.parser.feed(&data);
                }
                _ => {
                    eprintln!("the connection to {} is lost; connecting again", self.base);
                    self.body = None;
                    self.parser.cut();
                }
            }
        }
    }

    async fn connect(&mut self) -> Result<(), ClientError> {
        let after = self.parser.last.as_deref().unwrap_or_default();
        let path = format!("/events?after={after}");
        let answer = send(self.base, Method::GET, &path, Bytes::new());
        let response = within(self.base, PATIENCE, answer).await?;
        self.body = Some(response.into_body());
        Ok(())
    }
}

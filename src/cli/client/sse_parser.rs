//! [`SseParser`]: reads the messages of an event stream (HTML standard, section 9.2) from chunks of
//! any length.
//!
//! The fuzz target `event_stream` compiles this file too, so it imports nothing of this package.

use std::collections::VecDeque;

use serde_json::Value;

/// One message of the stream.
#[derive(Debug, PartialEq)]
pub(crate) struct SseMessage {
    /// `snapshot`, `event` or `lagged`.
    pub(crate) event: String,
    /// Its data.
    pub(crate) data: Value,
}

/// Reads messages from the bytes of a stream.
#[derive(Debug, Default)]
pub(crate) struct SseParser {
    /// The beginning of an incomplete message.
    partial: Vec<u8>,
    /// The id of the last message that had one.
    pub(crate) last_id: Option<String>,
    /// The complete messages, in order.
    pub(crate) messages: VecDeque<SseMessage>,
}

impl SseParser {
    /// Reads the next bytes of the stream.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        // The end of a message may begin with the last byte of the previous chunk. The bytes before
        // that one were searched already.
        let mut searched = self.partial.len().saturating_sub(1);
        let mut begin = 0;
        self.partial.extend_from_slice(bytes);
        while let Some(at) = find_end(&self.partial[searched..]) {
            let end = searched + at + END.len();
            let message = String::from_utf8_lossy(&self.partial[begin..end]).into_owned();
            self.handle_message(&message);
            (begin, searched) = (end, end);
        }
        self.partial.drain(..begin);
    }

    /// Drops the incomplete message, because its stream has ended.
    pub(crate) fn discard_partial(&mut self) {
        self.partial = Vec::new();
    }

    /// Returns the number of bytes of the incomplete message.
    pub(crate) const fn partial_len(&self) -> usize {
        self.partial.len()
    }

    fn handle_message(&mut self, message: &str) {
        let mut event = String::new();
        let mut data = String::new();
        for line in message.lines() {
            match line.split_once(": ") {
                Some(("event", value)) => event = value.to_owned(),
                Some(("id", value)) => self.last_id = Some(value.to_owned()),
                Some(("data", value)) => data += value,
                // A comment, which keeps the connection alive.
                _ => {}
            }
        }
        if let Ok(data) = serde_json::from_str(&data) {
            self.messages.push_back(SseMessage { event, data });
        }
    }
}

/// The end of a message.
const END: &[u8] = b"\n\n";

fn find_end(bytes: &[u8]) -> Option<usize> {
    bytes.windows(END.len()).position(|window| window == END)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sse_parser_handles_any_chunk_boundary() {
        let text = "event: snapshot\nid: 7-1\ndata: {\"members\":[]}\n\n:\n\nevent: event\nid: 7-2\ndata: {\"kind\":\"Ready\"}\n\n";
        for cut in 0..text.len() {
            let mut parser = SseParser::default();
            parser.feed(&text.as_bytes()[..cut]);
            parser.feed(&text.as_bytes()[cut..]);
            let read: Vec<_> = parser
                .messages
                .into_iter()
                .map(|message| (message.event, message.data))
                .collect();
            let expected = [
                ("snapshot".to_owned(), json!({ "members": [] })),
                ("event".to_owned(), json!({ "kind": "Ready" })),
            ];
            assert_eq!(read, expected, "cut at {cut}");
            assert_eq!(parser.last_id.as_deref(), Some("7-2"));
        }
    }
}

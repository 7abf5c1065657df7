//! An incremental parser for server-sent events (HTML standard, section 9.2).
//!
//! The `event_stream` fuzz target also compiles this file, so it must not import anything from this
//! crate.

use std::collections::VecDeque;

use serde_json::Value;

#[derive(Debug, PartialEq)]
pub(crate) struct SseMessage {
    /// `snapshot`, `event` or `lagged`.
    pub(crate) event: String,
    pub(crate) data: Value,
}

/// Parses messages from a stream that arrives in chunks of any size.
#[derive(Debug, Default)]
pub(crate) struct SseParser {
    /// The bytes received so far for the next message.
    partial: Vec<u8>,
    /// The most recent message id, used to resume the stream.
    pub(crate) last_id: Option<String>,
    /// Parsed messages waiting to be consumed.
    pub(crate) messages: VecDeque<SseMessage>,
}

impl SseParser {
    /// Parses the next chunk of the stream.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        // Skip the bytes that have already been searched, except for the last one, in case the
        // terminator spans two chunks.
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

    /// Discards any incomplete message, for use after the connection drops.
    pub(crate) fn discard_partial(&mut self) {
        self.partial = Vec::new();
    }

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
                // A keep-alive comment.
                _ => {}
            }
        }
        if let Ok(data) = serde_json::from_str(&data) {
            self.messages.push_back(SseMessage { event, data });
        }
    }
}

/// The blank line that terminates a message.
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
            assert_eq!(read, expected, "input split at byte {cut}");
            assert_eq!(parser.last_id.as_deref(), Some("7-2"));
        }
    }
}

//! The event stream that the command line reads from a management port. hyper reads the HTTP around
//! it, and serde the JSON in it.

// The command line is a program, so its modules cannot be imported.
#[path = "../../src/cli/client/sse_parser.rs"]
mod parser;

use parser::SseParser;

/// Parses an event stream whole and in chunks, and compares the results. The first byte is the
/// chunk length.
pub fn parse(bytes: &[u8]) {
    let Some((chunk_len, stream)) = bytes.split_first() else {
        return;
    };
    let mut whole = SseParser::default();
    whole.feed(stream);
    let mut chunked = SseParser::default();
    for chunk in stream.chunks(usize::from(*chunk_len).max(1)) {
        chunked.feed(chunk);
    }
    assert_eq!(whole.messages, chunked.messages);
    assert_eq!(whole.last_id, chunked.last_id);
    assert_eq!(whole.partial_len(), chunked.partial_len());
    chunked.discard_partial();
    assert_eq!(chunked.partial_len(), 0);
}

/// Returns an event stream with each kind of line.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let stream = "event: snapshot\nid: 7-1\ndata: {\"members\":[{\"id\":\"1\"}]}\n\n:\n\nevent: lagged\nid: 7-2\ndata: {\"count\":\ndata: 3}\n\n";
    vec![[&[7], stream.as_bytes()].concat()]
}

//! Fuzz target for the CLI's event stream parser. The surrounding HTTP is left to hyper, and the
//! JSON payloads to serde.

// The CLI is a binary crate, so its modules have to be included by path.
#[path = "../../src/cli/client/sse_parser.rs"]
mod parser;

use parser::SseParser;

/// Checks that parsing a stream in chunks gives the same result as parsing it whole. The first byte
/// sets the chunk size.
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

/// Returns a seed stream containing every kind of line.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let stream = "event: snapshot\nid: 7-1\ndata: {\"members\":[{\"id\":\"1\"}]}\n\n:\n\nevent: lagged\nid: 7-2\ndata: {\"count\":\ndata: 3}\n\n";
    vec![[&[7], stream.as_bytes()].concat()]
}

//! Responses that are serialized as the client reads them.
//!
//! A list can run to hundreds of megabytes, so building it in advance would cost that much memory
//! for every slow client.

use std::convert::Infallible;
use std::iter::once;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use serde::Serialize;

/// Responds with a JSON array.
pub(super) fn json_array(
    elements: impl Iterator<Item = impl Serialize> + Send + 'static,
) -> Response {
    let json = |element| serde_json::to_string(&element).expect("a view should serialize");
    json_list("[".to_owned(), elements.map(json), "]")
}

/// Responds with `start`, the serialized `elements` separated by commas, and `end`.
pub(super) fn json_list(
    start: String,
    elements: impl Iterator<Item = String> + Send + 'static,
    end: &str,
) -> Response {
    let separated = elements.enumerate().map(|(index, json)| match index {
        0 => json,
        _ => format!(",{json}"),
    });
    let chunks = once(start).chain(separated).chain(once(end.to_owned()));
    let body = Body::from_stream(stream::iter(chunks.map(Ok::<_, Infallible>)));
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

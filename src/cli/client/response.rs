//! Reads successful responses, and checks that they came from a node.
//!
//! Many web servers answer any request with 200, so a status alone proves nothing. A response must
//! either have the expected JSON shape or, if it is empty, carry the headers that nodes always send.

use std::fmt::Display;

use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, X_CONTENT_TYPE_OPTIONS};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::json_array::ArrayReader;
use super::{ClientErrorKind, WRONG_PORT_HELP};
use crate::term::error::ErrorReport;
use crate::term::escape;
use crate::term::output::OutputFormat;

/// The maximum size of a response or event in bytes, enough for over 100,000 members.
pub(super) const RESPONSE_LEN_MAX: usize = 64 << 20;
/// The maximum size of an array that is read element by element. This is enough for 10,000 members
/// with as much metadata as they can have.
const ARRAY_LEN_MAX: usize = 1 << 30;

/// Checks a response that should have no body.
pub(super) async fn expect_empty(mut response: Response<Incoming>) -> Result<(), ClientErrorKind> {
    if next_chunk(&mut response).await?.is_some() {
        return Err(not_a_node(&response));
    }
    expect_node_headers(&response)
}

pub(super) fn expect_event_stream(response: &Response<Incoming>) -> Result<(), ClientErrorKind> {
    let content_type = response.headers().get(CONTENT_TYPE);
    content_type
        .is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"))
        .then_some(())
        .ok_or_else(|| not_a_node(response))
}

/// Decodes a JSON response, escaping its strings unless `format` is JSON.
pub(super) async fn read_json<T: DeserializeOwned>(
    mut response: Response<Incoming>,
    format: OutputFormat,
) -> Result<T, ClientErrorKind> {
    let body = read_bytes(&mut response).await?;
    if body.trim_ascii() == b"[]" {
        expect_node_headers(&response)?;
    }
    decode(&body, format).map_err(|error| unexpected_body(&response, error))
}

/// Decodes a JSON array, passing each unescaped element to `visit` as soon as it arrives.
pub(super) async fn read_elements<T: DeserializeOwned>(
    mut response: Response<Incoming>,
    mut visit: impl FnMut(T),
) -> Result<(), ClientErrorKind> {
    let mut reader = ArrayReader::default();
    let (mut len, mut is_empty) = (0, true);
    while let Some(chunk) = next_chunk(&mut response).await? {
        len += chunk.len();
        if len > ARRAY_LEN_MAX {
            return Err(too_long(ARRAY_LEN_MAX));
        }
        let elements = reader.feed(&chunk);
        for element in elements.map_err(|error| unexpected_body(&response, error))? {
            visit(element);
            is_empty = false;
        }
    }
    if is_empty {
        expect_node_headers(&response)?;
    }
    let finished = reader.finish();
    finished.map_err(|error| unexpected_body(&response, error))
}

pub(super) async fn read_bytes(
    response: &mut Response<Incoming>,
) -> Result<Vec<u8>, ClientErrorKind> {
    let mut body = Vec::new();
    while let Some(chunk) = next_chunk(response).await? {
        if body.len() + chunk.len() > RESPONSE_LEN_MAX {
            return Err(too_long(RESPONSE_LEN_MAX));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

pub(super) fn too_long(len_max: usize) -> ClientErrorKind {
    ClientErrorKind::TooLong(ErrorReport::new(
        format!(
            "the body exceeds this command's limit of {} MiB",
            len_max >> 20
        ),
        "fetch it with another HTTP client, such as curl",
    ))
}

async fn next_chunk(response: &mut Response<Incoming>) -> Result<Option<Bytes>, ClientErrorKind> {
    while let Some(frame) = response.body_mut().frame().await {
        if let Ok(chunk) = frame?.into_data() {
            return Ok(Some(chunk));
        }
    }
    Ok(None)
}

fn decode<T: DeserializeOwned>(body: &[u8], format: OutputFormat) -> serde_json::Result<T> {
    // Check the shape first, since an arbitrary `Value` can be many times larger than its text.
    let unescaped = serde_json::from_slice(body)?;
    if format == OutputFormat::Json {
        return Ok(unescaped);
    }
    drop(unescaped);
    let mut value: Value = serde_json::from_slice(body)?;
    escape::strings(&mut value);
    serde_json::from_value(value)
}

fn expect_node_headers(response: &Response<Incoming>) -> Result<(), ClientErrorKind> {
    let is_node = has_header(response, CACHE_CONTROL, "no-store")
        && has_header(response, X_CONTENT_TYPE_OPTIONS, "nosniff");
    is_node.then_some(()).ok_or_else(|| not_a_node(response))
}

/// Allows the header to be repeated, since a proxy may add its own. The value must match exactly,
/// because web frameworks send `no-store` too, along with other directives.
fn has_header(response: &Response<Incoming>, name: HeaderName, value: &str) -> bool {
    let mut found = response.headers().get_all(name).iter();
    found.any(|found| found == value)
}

fn not_a_node(response: &Response<Incoming>) -> ClientErrorKind {
    let status = response.status();
    let cause = format!("HTTP {status}, but not from a Phalanx node");
    ClientErrorKind::ErrorResponse(status, ErrorReport::new(cause, WRONG_PORT_HELP))
}

fn unexpected_body(response: &Response<Incoming>, error: impl Display) -> ClientErrorKind {
    let cause = format!("unexpected response body ({error})");
    ClientErrorKind::ErrorResponse(response.status(), ErrorReport::new(cause, WRONG_PORT_HELP))
}

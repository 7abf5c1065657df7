//! Sends requests to the management port of a running node.
//!
//! `--admin` or `PHALANX_ADMIN` has its address. `PHALANX_ADMIN_TOKEN` or
//! `PHALANX_ADMIN_TOKEN_FILE` has the token, if the port requires one. `PHALANX_ADMIN_CA` names a
//! PEM file with the CA of its certificate. The default is the CAs of the system.
//!
//! The other end may be hostile, so this module escapes control characters in errors and answers.
//! Only an answer for [`Format::Json`] is unchanged, because it is escaped when it is printed.

mod address;
mod connection;
mod events;
mod parser;

pub(super) use address::address;
pub(super) use events::Follower;
pub(super) use parser::Message;

use std::fmt;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Method, Request, Response, StatusCode, Uri};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::output::{Format, answer};
use super::terminal::Progress;
use super::{Exit, escape};
use phalanx_admin::ErrorView;

/// The longest time for a connection and an answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// The longest time for an answer that needs all members. The node itself waits for a shorter time.
const MEMBERS_PATIENCE: Duration = Duration::from_secs(30);
/// The longest answer, in bytes. It is enough for some hundred thousand members.
const ANSWER_LEN_MAX: usize = 64 << 20;

/// The node to ask, and the form of the answer.
#[derive(Debug, clap::Args)]
pub(super) struct Place {
    /// The management port of the node.
    #[arg(long, value_name = "URL", env = "PHALANX_ADMIN", hide_env_values = true, default_value = "http://127.0.0.1:9600", value_parser = address)]
    pub(super) admin: Uri,
    /// The form of the answer.
    #[arg(long, default_value = "human")]
    pub(super) format: Format,
}

/// The node did not answer, or its answer was an error.
#[derive(Debug, thiserror::Error)]
#[error("{} {uri}: {cause}", if .cause.is_answer() { "answer from" } else { "no answer from" })]
pub(super) struct ClientError {
    uri: Uri,
    cause: Cause,
}

/// The cause, with the remedy.
#[derive(Debug)]
enum Cause {
    /// The node answered with an error.
    Answer(StatusCode, String),
    /// The request is wrong, so it is useless to repeat it.
    Question(String),
    /// There was no answer, or none in HTTP.
    Silence(String),
}

impl Cause {
    const fn is_answer(&self) -> bool {
        matches!(self, Self::Answer(..))
    }
}

impl fmt::Display for Cause {
    /// Indents further lines, so that the other end cannot make them look like our own.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Answer(_, text) | Self::Question(text) | Self::Silence(text)) = self;
        f.write_str(&escape::lines(text, "\n    "))
    }
}

impl From<hyper::Error> for Cause {
    fn from(error: hyper::Error) -> Self {
        Self::Silence(format!(
            "{error}. Is this the management port of a node? Does the address need https:// or http://?"
        ))
    }
}

impl ClientError {
    /// Returns the cause without the address of the node.
    pub(super) fn why(&self) -> String {
        self.cause.to_string()
    }

    /// Returns whether it is useless to repeat the request.
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self.cause,
            Cause::Question(_) | Cause::Answer(StatusCode::UNAUTHORIZED, _)
        )
    }

    /// Returns whether the node answered that it is not ready or not healthy.
    pub(super) fn is_unavailable(&self) -> bool {
        matches!(
            self.cause,
            Cause::Answer(StatusCode::SERVICE_UNAVAILABLE, _)
        )
    }
}

/// Waits for answers, on its own thread.
pub(super) fn block_on<T>(asking: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a thread of its own needs nothing but an event queue");
    let answer = runtime.block_on(asking);
    // A thread may still resolve a name, but the result is not needed.
    runtime.shutdown_background();
    answer
}

/// Runs a command that asks a node, and prints errors.
pub(super) fn run(asking: impl Future<Output = Result<Exit, ClientError>>) -> Exit {
    block_on(asking).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        Exit::CheckFailed
    })
}

/// Prints the answer to a request for `path`.
pub(super) async fn show<T: DeserializeOwned + Serialize>(
    place: &Place,
    path: &str,
    human: impl FnOnce(&T) -> String,
) -> Result<Exit, ClientError> {
    let view = get_for_output(place, path).await?;
    Ok(answer(place.format, &view, human))
}

/// Returns the answer to a request for `path` at the management port `base`. Its texts are
/// escaped.
pub(super) async fn get<T: DeserializeOwned>(base: &Uri, path: &str) -> Result<T, ClientError> {
    ask(base, Method::GET, path, Bytes::new(), Format::Human).await
}

/// Like [`get`], for an answer that is only printed in the format of `place`.
pub(super) async fn get_for_output<T: DeserializeOwned>(
    place: &Place,
    path: &str,
) -> Result<T, ClientError> {
    ask(&place.admin, Method::GET, path, Bytes::new(), place.format).await
}

/// Returns the answer to a command, for printing in the format of `place`.
pub(super) async fn post<T: DeserializeOwned>(place: &Place, path: &str) -> Result<T, ClientError> {
    ask(&place.admin, Method::POST, path, Bytes::new(), place.format).await
}

/// Sends a request that has only a status as its answer. Every status except success is an error.
pub(super) async fn probe(base: &Uri, method: Method, path: &str) -> Result<(), ClientError> {
    let answer = send(base, method, path, Bytes::new());
    within(base, PATIENCE, answer).await.map(drop)
}

/// Sends a request that needs all members, and shows that it waits. If there is a `body`, the
/// request is a POST.
pub(super) async fn ask_all<T: DeserializeOwned>(
    base: &Uri,
    path: &str,
    body: Option<Bytes>,
    format: Format,
) -> Result<T, ClientError> {
    let method = if body.is_some() {
        Method::POST
    } else {
        Method::GET
    };
    let mut progress = Progress::default();
    progress.say(&format!(
        "asking all members, for at most {} s",
        MEMBERS_PATIENCE.as_secs()
    ));
    let answer = fetch(base, method, path, body.unwrap_or_default(), format);
    within(base, MEMBERS_PATIENCE, answer).await
}

/// Returns the answer to a request.
pub(super) async fn ask<T: DeserializeOwned>(
    base: &Uri,
    method: Method,
    path: &str,
    body: Bytes,
    format: Format,
) -> Result<T, ClientError> {
    within(base, PATIENCE, fetch(base, method, path, body, format)).await
}

async fn within<T>(
    base: &Uri,
    patience: Duration,
    answer: impl Future<Output = Result<T, Cause>>,
) -> Result<T, ClientError> {
    let answer = timeout(patience, answer).await;
    let answer =
        answer.unwrap_or_else(|_| Err(Cause::Silence(format!("no answer within {patience:?}"))));
    answer.map_err(|cause| ClientError {
        uri: base.clone(),
        cause,
    })
}

async fn fetch<T: DeserializeOwned>(
    base: &Uri,
    method: Method,
    path: &str,
    body: Bytes,
    format: Format,
) -> Result<T, Cause> {
    let response = send(base, method, path, body).await?;
    let status = response.status();
    let body = read(response).await?;
    decode(&body, format).map_err(|error| {
        let text = format!(
            "the answer is not the expected JSON ({error}). Is this the management port of a node?"
        );
        Cause::Answer(status, text)
    })
}

fn decode<T: DeserializeOwned>(body: &[u8], format: Format) -> serde_json::Result<T> {
    if format == Format::Json {
        return serde_json::from_slice(body);
    }
    let mut value: Value = serde_json::from_slice(body)?;
    escape::strings(&mut value);
    serde_json::from_value(value)
}

/// Sends a request. Returns a successful answer as soon as its head has come.
async fn send(
    base: &Uri,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Response<Incoming>, Cause> {
    let token = connection::token()?;
    let authority = base.authority().map_or("", |authority| authority.as_str());
    let mut request = Request::builder().method(method).uri(path);
    request = request.header(HOST, authority);
    if let Some((_, shown)) = &token {
        request = request.header(AUTHORIZATION, shown);
    }
    let request = request.body(Full::new(body));
    let request = request.map_err(|error| Cause::Question(error.to_string()))?;
    let response = connection::open(base).await?.send_request(request).await?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let said = serde_json::from_slice::<ErrorView>(&read(response).await?);
    let text = match (status, token, said) {
        (StatusCode::UNAUTHORIZED, Some((variable, _)), _) => format!(
            "the token in {variable} is wrong. Set it to the node's management.server.token"
        ),
        (StatusCode::UNAUTHORIZED, None, _) => {
            "the node requires a token. Set PHALANX_ADMIN_TOKEN or PHALANX_ADMIN_TOKEN_FILE to its management.server.token".to_owned()
        }
        (_, _, Ok(view)) => view.error,
        (_, _, Err(_)) => format!("status {status}. Is this the management port of a node?"),
    };
    Err(Cause::Answer(status, text))
}

async fn read(response: Response<Incoming>) -> Result<Bytes, Cause> {
    let body = Limited::new(response.into_body(), ANSWER_LEN_MAX);
    let body = body.collect().await.map_err(|error| {
        Cause::Silence(format!("{error}. Is this the management port of a node?"))
    })?;
    Ok(body.to_bytes())
}

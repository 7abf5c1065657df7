//! Handlers for recent events and for the live stream of server-sent events.
//!
//! ```text
//! event: snapshot    id: 1700000000000-17    data: {"id": …, "members": […]}
//! event: event       id: 1700000000000-18    data: {"id": …, "kind": "MemberSuspected", …}
//! event: lagged                              data: {"count": 3}
//! ```
//!
//! A snapshot is sent first and again after each `lagged`. To resume a stream, a client passes the
//! last event id it saw as `Last-Event-ID` or `after`. If the events after that id are still
//! buffered, the client receives them without a snapshot. Streams close when the node stops or
//! the client's credentials are withdrawn.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::unfold;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::error::ApiError;
use super::json_array::json_list;
use crate::auth::Authorizer;
use crate::context::AdminState;
use crate::event_log::EventBacklog;
use crate::responses::LaggedView;
use crate::tls::ClientCertWatch;

/// How often an idle stream sends a keep-alive comment.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Query parameters for continuing from an earlier response. They are ignored if they can't be
/// parsed.
#[derive(Debug, Default, Deserialize)]
pub(super) struct EventResumeParams {
    /// The id of the last event the client received. The `Last-Event-ID` header, which browsers
    /// send, takes precedence.
    after: Option<String>,
}

/// Responds with a [`RecentEventsView`](crate::RecentEventsView).
pub(super) async fn recent(
    State(context): State<Arc<AdminState>>,
    params: Result<Query<EventResumeParams>, QueryRejection>,
) -> Response {
    let event_log = &context.event_log;
    let Query(params) = params.unwrap_or_default();
    let after = params.after.and_then(|id| event_log.parse_id(&id));
    let after = after.unwrap_or_default();
    // Read this first, or an event that arrives in between would count as delivered.
    let newest = event_log.last();
    let entries = event_log.all_after(after);
    let last = entries.last().map_or(newest, |entry| entry.seq);
    let start = format!(r#"{{"last":"{}","events":["#, event_log.id(last));
    let events = entries.into_iter().map(|entry| entry.json.clone());
    json_list(start, events, "]}")
}

pub(super) async fn stream(
    State(context): State<Arc<AdminState>>,
    Extension(authorizer): Extension<Arc<Authorizer>>,
    certificate: Option<Extension<ClientCertWatch>>,
    headers: HeaderMap,
    params: Result<Query<EventResumeParams>, QueryRejection>,
) -> Result<Response, ApiError> {
    let permit = Arc::clone(&context.streams)
        .try_acquire_owned()
        .map_err(|_| {
            let text = "too many open event streams; retry later";
            ApiError::new(StatusCode::TOO_MANY_REQUESTS, text)
        })?;
    let Query(params) = params.unwrap_or_default();
    let resume_id = headers
        .get("last-event-id")
        .and_then(|id| id.to_str().ok())
        .or(params.after.as_deref())
        .filter(|id| !id.is_empty());
    let mut cursor = EventCursor {
        last_seq: 0,
        pending: VecDeque::new(),
        context: Arc::clone(&context),
        _permit: permit,
    };
    match resume_id.map(|id| context.event_log.parse_id(id)) {
        Some(Some(seq)) => cursor.last_seq = seq,
        Some(None) => cursor.queue_lag_notice(0),
        None => cursor.queue_snapshot(),
    }
    let Extension(certificate) = certificate.unwrap_or_default();
    Ok(cursor.into_response(async move {
        tokio::select! {
            () = authorizer.token_withdrawn(&headers) => {}
            () = certificate.outdated() => {}
        }
    }))
}

/// A client's position in the event stream.
#[derive(Debug)]
struct EventCursor {
    context: Arc<AdminState>,
    /// The sequence number of the last event sent.
    last_seq: u64,
    /// A lag notice or snapshot that must be sent before the next event.
    pending: VecDeque<Event>,
    _permit: OwnedSemaphorePermit,
}

impl EventCursor {
    /// Streams events until the node stops or `withdrawn` completes.
    fn into_response(self, withdrawn: impl Future<Output = ()> + Send + 'static) -> Response {
        let events = unfold(self, async |mut cursor: Self| {
            let event = cursor.next().await?;
            Some((Ok::<_, Infallible>(event), cursor))
        });
        let heartbeat = KeepAlive::new().interval(HEARTBEAT_INTERVAL);
        let body = Sse::new(events.take_until(withdrawn)).keep_alive(heartbeat);
        // By default, nginx would hold events back until its buffer is full.
        ([("x-accel-buffering", "no")], body).into_response()
    }

    /// Returns the next event, or `None` once the node has stopped and every event has been sent.
    async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.pending.pop_front() {
                return Some(event);
            }
            let context = Arc::clone(&self.context);
            match context.event_log.next_after(self.last_seq) {
                EventBacklog::Lagged(count) => self.queue_lag_notice(count),
                EventBacklog::Empty => tokio::select! {
                    biased;
                    () = context.event_log.wait_after(self.last_seq) => {}
                    _ = context.node.stopped() => return None,
                },
                EventBacklog::Next(entry) => {
                    self.last_seq = entry.seq;
                    let id = context.event_log.id(entry.seq);
                    return Some(Event::default().event("event").id(id).data(&entry.json));
                }
            }
        }
    }

    fn queue_lag_notice(&mut self, count: u64) {
        let view = LaggedView { count };
        let json = serde_json::to_string(&view).expect("a count should serialize");
        let event = Event::default().event("lagged").data(json);
        self.pending.push_back(event);
        self.queue_snapshot();
    }

    fn queue_snapshot(&mut self) {
        let (seq, snapshot) = self.context.event_log.snapshot(&self.context.node);
        self.last_seq = seq;
        let json = serde_json::to_string(&snapshot).expect("a snapshot should serialize");
        let event = Event::default()
            .event("snapshot")
            .id(&snapshot.id)
            .data(json);
        self.pending.push_back(event);
    }
}

#[cfg(test)]
mod tests {
    use phalanx_common::Timestamp;
    use phalanx_node::Node;

    use super::*;
    use crate::event_log::EVENTS_MAX;

    /// A cursor with its own copy of the backlog would go on to send the evicted events.
    #[tokio::test]
    async fn stalled_cursor_holds_no_copy_of_backlog() {
        let builder = Node::builder().member_id("0").bind("127.0.0.1:0");
        let node = builder.start().await.unwrap();
        let context = Arc::new(AdminState::new(node, Arc::default()));
        let mut seqs = 1..;
        let mut fill_log = || {
            for seq in seqs.by_ref().take(EVENTS_MAX) {
                let event = phalanx_protocol::Event::Ready;
                context.event_log.push(seq, Timestamp::ZERO, &event);
            }
        };
        let mut cursor = EventCursor {
            context: Arc::clone(&context),
            last_seq: 0,
            pending: VecDeque::new(),
            _permit: Arc::clone(&context.streams).try_acquire_owned().unwrap(),
        };
        for expected in ["event: event", "event: lagged"] {
            fill_log();
            let event = format!("{:?}", cursor.next().await);
            assert!(event.contains(expected), "{event}");
        }
    }
}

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
//! buffered, the client receives them without a snapshot. Streams close when the node stops.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::unfold;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::error::ApiError;
use crate::context::AdminState;
use crate::event_log::EventBacklog;
use crate::responses::{LaggedView, RecentEventsView};

/// How often an idle stream sends a keep-alive comment.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Query parameters for resuming a stream. If they can't be parsed, the stream starts with a
/// snapshot.
#[derive(Debug, Default, Deserialize)]
pub(super) struct EventResumeParams {
    /// The id of the last event the client received. The `Last-Event-ID` header, which browsers
    /// send, takes precedence.
    after: Option<String>,
}

pub(super) async fn recent(State(context): State<Arc<AdminState>>) -> Json<RecentEventsView> {
    let event_log = &context.event_log;
    let entries = event_log.all();
    let last = entries
        .last()
        .map_or_else(|| event_log.last(), |entry| entry.seq);
    Json(RecentEventsView {
        last: event_log.id(last),
        events: entries.iter().map(|entry| entry.view.clone()).collect(),
    })
}

pub(super) async fn stream(
    State(context): State<Arc<AdminState>>,
    headers: HeaderMap,
    params: Result<Query<EventResumeParams>, QueryRejection>,
) -> Result<SseResponse, ApiError> {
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
    Ok(SseResponse(cursor))
}

#[derive(Debug)]
pub(super) struct SseResponse(EventCursor);

/// A client's position in the event stream.
#[derive(Debug)]
struct EventCursor {
    context: Arc<AdminState>,
    /// The sequence number of the last event sent.
    last_seq: u64,
    pending: VecDeque<Event>,
    _permit: OwnedSemaphorePermit,
}

impl EventCursor {
    /// Returns the next event, or `None` once the node has stopped and every event has been sent.
    async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.pending.pop_front() {
                return Some(event);
            }
            let context = Arc::clone(&self.context);
            match context.event_log.after(self.last_seq) {
                EventBacklog::Lagged(count) => self.queue_lag_notice(count),
                EventBacklog::Entries(entries) if entries.is_empty() => tokio::select! {
                    biased;
                    () = context.event_log.wait_after(self.last_seq) => {}
                    _ = context.node.stopped() => return None,
                },
                EventBacklog::Entries(entries) => {
                    for entry in entries {
                        self.last_seq = entry.seq;
                        let event = Event::default()
                            .event("event")
                            .id(context.event_log.id(entry.seq));
                        self.pending.push_back(event.data(&entry.json));
                    }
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

impl IntoResponse for SseResponse {
    fn into_response(self) -> Response {
        let events = unfold(self.0, async |mut cursor: EventCursor| {
            let event = cursor.next().await?;
            Some((Ok::<_, Infallible>(event), cursor))
        });
        let heartbeat = KeepAlive::new().interval(HEARTBEAT_INTERVAL);
        // By default, nginx would hold events back until its buffer is full.
        let headers = [("x-accel-buffering", "no")];
        (headers, Sse::new(events).keep_alive(heartbeat)).into_response()
    }
}

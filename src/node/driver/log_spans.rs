//! [`ConnectionSpans`]: the common fields of all log lines about one connection, and of those about
//! one join.
//!
//! The fields of a connection are `link`, `peer`, `role`, `purpose`, `member` and `correlation`.
//! `role` is `dialer` or `listener`, for this node. `member` is the id that the other end claims.
//! The last three are set as soon as they are known. If a join happens on the connection, its span
//! `join` is within the span of the connection. Its role is `joiner` or `contact`. The dial-back of
//! that join is again within it. Therefore the first connection leads to all lines about a join.
//!
//! The spans have the level debug. The driver also logs unrelated lines while it handles a
//! connection, and an operator would take the peer of the span for the subject of such a line.

use std::net::SocketAddr;

use tracing::Span;
use tracing::field::{Empty, display};

use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::hello::{Hello, LinkPurpose};
use phalanx_protocol::admission::{LinkId, LinkInfo};

/// The spans of one connection, from the dial on.
#[derive(Debug)]
pub(super) struct ConnectionSpans {
    is_dialed: bool,
    connection: Span,
    join: Option<Span>,
    recorded: LinkInfo,
}

impl ConnectionSpans {
    /// Creates the span of a connection whose other end is still unknown. The span of a dial-back
    /// is within the span of its join.
    pub(super) fn new(link: LinkId, peer: SocketAddr, join: Option<&Span>) -> Self {
        let is_dialed = link.is_dialed();
        let role = if is_dialed { "dialer" } else { "listener" };
        let connection = tracing::debug_span!(
            parent: join.and_then(Span::id),
            "connection",
            %link,
            %peer,
            role,
            purpose = Empty,
            member = Empty,
            correlation = Empty,
        );
        Self {
            is_dialed,
            connection,
            join: None,
            recorded: LinkInfo::default(),
        }
    }

    /// Records facts that were unknown before.
    pub(super) fn record(&mut self, info: LinkInfo) {
        let recorded = &mut self.recorded;
        if let (None, Some(purpose)) = (recorded.purpose, info.purpose) {
            recorded.purpose = info.purpose;
            self.connection.record("purpose", purpose.as_str());
            if matches!(purpose, LinkPurpose::Join | LinkPurpose::DryRun(_)) {
                let role = if self.is_dialed { "joiner" } else { "contact" };
                self.join = Some(tracing::debug_span!(parent: &self.connection, "join", role));
            }
        }
        if let (None, Some(id)) = (recorded.correlation, info.correlation) {
            recorded.correlation = info.correlation;
            self.connection.record("correlation", display(id));
        }
        if let (None, Some(id)) = (&recorded.member, info.member) {
            self.connection.record("member", display(&id));
            recorded.member = Some(id);
        }
    }

    /// Records the facts in the other end's hello, before the state machine handles the hello.
    pub(super) fn record_hello(&mut self, hello: &[u8]) {
        let Ok(hello) = Hello::decode(hello) else {
            return;
        };
        self.record(LinkInfo {
            correlation: (!self.is_dialed).then(|| CorrelationId::from_hello(&hello)),
            purpose: Some(hello.purpose),
            member: Some(hello.id),
            join_link: None,
        });
    }

    /// Returns the innermost span.
    pub(super) fn innermost(&self) -> &Span {
        self.join.as_ref().unwrap_or(&self.connection)
    }
}

//! Events.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::MemberView;
use phalanx_gossip::event::Event;
use phalanx_gossip::member::{Generation, Incarnation};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::{Timestamp, UtcDateTime};

/// The last events. There are about a thousand, and apart from them a few hundred refusals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecentEventsView {
    /// The id of the last event. Use it to ask for later ones.
    pub last: String,
    /// The events, oldest first.
    pub events: Vec<EventView>,
}

/// The whole view of the node, at one point in the event stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SnapshotView {
    /// The id of the last event before it.
    pub id: String,
    /// The same as `/members`.
    pub members: Vec<MemberView>,
}

/// The number of lost events, if a reader was too slow or came back too late. A snapshot follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LaggedView {
    /// The number, or 0 if the node has restarted.
    pub count: u64,
}

/// One event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventView {
    /// The id: the start time of the management port, a dash, and the number of the event.
    pub id: String,
    /// The time, in UTC (RFC 3339).
    pub at: String,
    /// The name of the event.
    pub kind: String,
    /// The event as a sentence.
    pub text: String,
    /// The member that it is about.
    pub member: Option<String>,
    /// The member that reported a suspicion or a death.
    pub by: Option<String>,
    /// The address of the member or the peer.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub address: Option<SocketAddr>,
    /// The generation of the member.
    pub generation: Option<u64>,
    /// The incarnation, which a member raises in the same generation.
    pub incarnation: Option<u32>,
    /// The reason for a refusal, or for the end of the node.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub code: Option<RefusalCode>,
    /// The reason why a contact point could not connect back.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub cause: Option<RefusalCode>,
    /// For a refusal: true if this node refused.
    pub by_us: Option<bool>,
    /// For a refusal: the id of the connection in the logs and events of both nodes, in 8
    /// hexadecimal digits.
    pub correlation: Option<String>,
    /// For a leave: the number of members that acknowledged it.
    pub acknowledged: Option<usize>,
    /// For a change of metadata: the keys that were added, changed or removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
}

impl EventView {
    /// Returns whether it is a refusal, which unauthenticated peers can cause.
    pub(crate) fn is_refusal(&self) -> bool {
        ["JoinRefused", "Refused"].contains(&self.kind.as_str())
    }

    pub(crate) fn new(id: String, at: Timestamp, event: &Event, has_tls: bool) -> Self {
        let details = event.details();
        let text = match details.code {
            Some(code) => format!("{}: {code}: {}", details.text, code.local_meaning(has_tls)),
            None => details.text,
        };
        Self {
            id,
            at: UtcDateTime(at).to_string(),
            kind: event.name().to_owned(),
            text,
            member: details.member.map(ToString::to_string),
            by: details.by.map(ToString::to_string),
            address: details.addr.or(details.peer),
            generation: details.generation.map(Generation::get),
            incarnation: details.incarnation.map(Incarnation::get),
            code: details.code,
            cause: details.cause,
            by_us: details.by_us,
            correlation: details.correlation.map(|id| id.to_string()),
            acknowledged: details.acknowledged,
            keys: details.keys.map(<[String]>::to_vec),
        }
    }
}

//! [`Peers`] is the one way in which the parts of a node talk to other members over connections.
//!
//! A part chooses a member, calls [`Peers::request`], and handles the outcome. It has no dial, no
//! stall timer and no table of replies of its own.
//!
//! ```text
//! request ──> waits for a dial ──> sent ──> parts of the reply ──> last part
//!                    │   ▲           │ its connection stalls or ends
//!                    │   └── once ───┘
//!                    └── the dial fails, or the deadline passes ──> PeerEvent::Failed
//! ```
//!
//! Each request has exactly one outcome, which is either the last part of its reply or
//! [`PeerEvent::Failed`]. Before that, [`PeerEvent::Delayed`] may say that the member is slow.
//!
//! | module | owns |
//! |---|---|
//! | `table` | the connections with each member, and its dial |
//! | `requests` | the requests that wait for their outcome |
//! | `liveness` | the rule for stalled connections, and the rule for slow dials |
//! | `messages` | message connections, which the driver takes over |
//! | `monitoring` | the idle connections that show when a process ends |
//! | `refusals` | the number of refusals for each reason |

mod liveness;
mod messages;
mod monitoring;
mod refusals;
mod requests;
mod table;

pub(super) use liveness::Received;
pub use liveness::{RoundTrips, STALL_TIMEOUT, hedge_at};
pub use messages::{ConnectError, MESSAGE_LINKS_MAX};
pub use refusals::{FailedHandshake, RefusalStats};
pub(super) use requests::{PendingRequest, RequestId, RequestOwner};
pub(super) use table::ClosedLink;
pub use table::PeerTable;

use super::context::MembershipContext;
use crate::admission::{LinkId, PeerInfo};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::{Frame, PAGE_LEN_MAX, Reply, Request};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;
use refusals::RefusalCounters;
use requests::Requests;

/// The connections with other members, and the requests to them.
#[derive(Debug, Default)]
pub(super) struct Peers {
    pub(super) table: PeerTable,
    pub(super) requests: Requests,
    pub(super) refusals: RefusalCounters,
}

/// Something that other parts must react to.
#[derive(Debug)]
pub(super) enum PeerEvent {
    /// A connection has ended.
    Closed(ClosedLink),
    /// The connection of a request has stalled, or its dial or its reply is slow. The request goes
    /// on, but its owner may want to ask another member too. This happens at most once for a
    /// request.
    Delayed(PendingRequest),
    /// A request has ended without its whole reply.
    Failed(PendingRequest, RefusalCode),
}

/// The peer has sent a frame that the protocol does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProtocolViolation;

impl Peers {
    /// Sends a request to a member, and dials it if necessary. The reply must begin by `deadline`.
    pub(super) fn request(
        &mut self,
        context: &mut MembershipContext<'_>,
        peer: &MemberId,
        owner: RequestOwner,
        body: Request,
        deadline: Timestamp,
    ) -> RequestId {
        let id = self.requests.insert(peer, owner, body, deadline);
        self.requests.advance(context, &mut self.table, id);
        id
    }

    /// Like [`Peers::request`], but begins on a connection, which must carry frames.
    pub(super) fn request_on(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        owner: RequestOwner,
        body: Request,
    ) -> RequestId {
        let (peer, _) = self.table.peer(link).expect("the caller checked the link");
        let id = self.requests.insert(peer, owner, body, context.deadline());
        self.requests.send(context, &mut self.table, id, link);
        id
    }

    /// Starts to use a connection with a member, first for what has waited for it.
    pub(super) fn handle_opened(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        peer: &PeerInfo,
    ) {
        self.table
            .open_member(context.now, link, &peer.id, peer.generation);
        self.table.finish_dial(context, link, &peer.id);
        self.requests
            .advance_all(context, &mut self.table, |request| request.peer == peer.id);
        self.table.close_surplus(context, &peer.id);
        self.table.check_older_links(context, &peer.id);
    }

    /// Fails the requests that have waited for a dial. Returns false if the failure does not count,
    /// because a later dial may still succeed.
    pub(super) fn handle_dial_failed(
        &mut self,
        link: LinkId,
        peer: &MemberId,
        code: RefusalCode,
    ) -> bool {
        // On a slow path, each dial is hedged before its refusal arrives. This node would then
        // never learn that it must join again.
        let counts = self.table.fail_dial(link, peer) || code == RefusalCode::JoinFirst;
        if counts {
            self.requests.handle_dial_failed(&self.table, peer, code);
        }
        counts
    }

    /// Handles silent connections, slow dials and overdue requests.
    pub(super) fn handle_timeout(&mut self, context: &mut MembershipContext<'_>) {
        self.table.handle_silence(context);
        self.requests.expire(context.now);
        self.requests
            .advance_all(context, &mut self.table, |_| true);
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let silence = self.table.next_timeout();
        silence
            .into_iter()
            .chain(self.requests.next_timeout())
            .min()
    }

    /// Returns the next event.
    pub(super) fn poll(&mut self, context: &mut MembershipContext<'_>) -> Option<PeerEvent> {
        let Some(closed) = self.table.closed.pop_front() else {
            return self.requests.events.pop_front();
        };
        self.requests
            .handle_closed(context, &mut self.table, &closed);
        Some(PeerEvent::Closed(closed))
    }

    /// Returns whether [`Peers::poll`] has no event.
    pub(super) fn is_idle(&self) -> bool {
        self.table.closed.is_empty() && self.requests.events.is_empty()
    }
}

/// The destination of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReplyTo {
    /// The connection on which the request has arrived.
    pub(super) link: LinkId,
    /// The id of the request.
    pub(super) id: u64,
}

impl ReplyTo {
    /// Sends a reply that fits in one frame.
    pub(super) fn send(self, context: &mut MembershipContext<'_>, reply: Reply) {
        let id = self.id;
        context.send(
            self.link,
            Frame::Reply {
                id,
                last: true,
                reply,
            },
        );
    }

    /// Sends a list in as many parts as it needs.
    pub(super) fn send_list<T>(
        self,
        context: &mut MembershipContext<'_>,
        entries: Vec<T>,
        len_of: impl Fn(&T) -> usize,
        part: impl Fn(Vec<T>) -> Reply,
    ) {
        let id = self.id;
        let frame = |entries, last| Frame::Reply {
            id,
            last,
            reply: part(entries),
        };
        for frame in paginate(entries, len_of, frame) {
            context.send(self.link, frame);
        }
    }
}

/// Distributes entries over frames of at most [`PAGE_LEN_MAX`] bytes. There is always a last frame,
/// so that the other end knows when it has all of them.
pub(super) fn paginate<T>(
    entries: Vec<T>,
    len_of: impl Fn(&T) -> usize,
    frame: impl Fn(Vec<T>, bool) -> Frame,
) -> Vec<Frame> {
    let mut pages = Vec::new();
    let mut page = Vec::new();
    let mut len = 0;
    for entry in entries {
        len += len_of(&entry);
        if len > PAGE_LEN_MAX {
            pages.push(std::mem::take(&mut page));
            len = len_of(&entry);
        }
        page.push(entry);
    }
    let last = pages.len();
    pages.push(page);
    let pages = pages.into_iter().enumerate();
    pages
        .map(|(index, page)| frame(page, index == last))
        .collect()
}

#[cfg(test)]
mod tests;

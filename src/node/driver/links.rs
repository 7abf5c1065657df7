//! Links that carry frames. This module opens them, handles their events, sends on them, and closes
//! them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::AbortHandle;

use super::Driver;
use super::spans::Spans;
use crate::quic::may_carry;
use crate::transport::door::Secured;
use crate::transport::link::{self, LinkEvent, LinkHandle, SendError};
use crate::transport::room::Place;
use crate::transport::{Transport, quic};
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::{LinkSecurity, Side};
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::admission::{LinkChange, LinkFacts, LinkId, OpenedLink};
use phalanx_protocol::membership::Membership;
use phalanx_time::Chain;

/// A connection that is being dialled.
pub(super) struct Dial {
    pub(super) addr: SocketAddr,
    pub(super) task: AbortHandle,
    pub(super) spans: Spans,
}

/// One open link.
pub(super) struct Link {
    pub(super) handle: LinkHandle,
    /// The place among the unproven connections, if this connection was accepted.
    place: Option<Arc<Place>>,
    /// The QUIC connection to which this link belongs as a stream.
    pub(super) quic: Option<quic::Connection>,
    /// The SHA-256 of the certificate that this node presented in the TLS handshake.
    pub(super) certificate: Option<[u8; 32]>,
    /// The common fields of its log lines.
    spans: Spans,
}

impl Driver {
    pub(super) fn take_link_event(&mut self, id: LinkId, event: LinkEvent) {
        // A link that this node has closed may still have sent something before its task knew that.
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        if let LinkEvent::Frame(Frame::Hello { hello, .. }) = &event {
            link.spans.heed(hello);
        }
        let span = link.spans.innermost().clone();
        let _within = span.enter();
        match event {
            LinkEvent::Frame(frame) => self.take_frame(id, frame),
            LinkEvent::Closed(error) => {
                tracing::debug!(link = %id, error = %Chain(&error), "a link has ended");
                let change = match error.source.as_ref().map(io::Error::kind) {
                    Some(io::ErrorKind::UnexpectedEof) => LinkChange::Ended,
                    _ => LinkChange::Closed(error.code),
                };
                self.cut(id, change);
            }
        }
    }

    pub(super) fn take_frame(&mut self, id: LinkId, frame: Frame) {
        let name = frame.name();
        let quic = self.links.get(&id).and_then(|link| link.quic.as_ref());
        if let Some(quic) = quic
            && !may_carry(&frame)
        {
            tracing::debug!(link = %id, frame = name, "QUIC carries only messages");
            quic.close(Code::ProtocolViolation);
            return self.cut(id, LinkChange::Closed(Code::ProtocolViolation));
        }
        // The core accepts no other frame unless the other end is proven.
        let proves = matches!(frame, Frame::Ready) || !frame.is_handshake();
        let mut result = Ok(());
        self.feed(|core, now| result = core.handle_frame(now, id, frame));
        match (result, self.links.get_mut(&id)) {
            (Ok(()), Some(link)) if proves => {
                link.handle.lift_limit();
                if let Some(place) = link.place.take() {
                    place.give_back();
                }
            }
            (Ok(()), _) => {}
            (Err(error), _) => {
                tracing::debug!(link = %id, frame = name, error = %Chain(&error), "a frame violates the protocol");
                self.cut(id, LinkChange::Closed(error.code));
            }
        }
    }

    pub(super) fn open(
        &mut self,
        id: LinkId,
        peer: SocketAddr,
        side: Side,
        secured: Secured,
        place: Option<Place>,
        spans: Spans,
    ) {
        let Secured {
            stream,
            channel,
            session,
            quic,
            correlation,
            ..
        } = secured;
        let transport = match quic {
            Some(_) => Transport::Quic,
            None => Transport::Tcp,
        };
        if let Some(session) = &session {
            let is_post_quantum = session.is_post_quantum();
            tracing::debug!(link = %id, %peer, %transport, %session, is_post_quantum, "a connection is secured");
        }
        self.shared.handshakes.succeeded(side, session.as_ref());
        self.shared.sessions.insert(id, peer, session, transport);
        let (handle, task) = link::open(stream, id, self.link_report.clone());
        let place = place.map(Arc::new);
        match place.clone() {
            None => self.tasks.spawn(task),
            // A refused node may still read the refusal, so the connection keeps its place until
            // the task ends.
            Some(place) => {
                let report = self.link_report.clone();
                self.tasks.spawn(async move {
                    if place.hold(task).await.is_none() {
                        let closed = LinkEvent::Closed(Code::Busy.into());
                        let _ = report.send((id, closed)).await;
                    }
                })
            }
        };
        let certificate = match channel {
            LinkSecurity::Tls { our_leaf, .. } => our_leaf,
            LinkSecurity::Plain => None,
        };
        let link = Link {
            handle,
            place,
            quic,
            certificate,
            spans,
        };
        let span = link.spans.innermost().clone();
        let _within = span.enter();
        self.links.insert(id, link);
        let opened = OpenedLink {
            side,
            peer,
            channel,
            correlation,
        };
        let mut facts = LinkFacts::default();
        self.feed(|core, now| {
            core.handle_link(now, id, LinkChange::Opened(opened));
            facts = core.link_facts(id);
        });
        if let Some(link) = self.links.get_mut(&id) {
            link.spans.learn(facts);
        }
    }

    /// Returns the spans of a dial that the core asks for. A dial-back belongs to the join that
    /// caused it.
    pub(super) fn spans_of_dial(&self, core: &Membership, id: LinkId, addr: SocketAddr) -> Spans {
        let facts = core.link_facts(id);
        let join = facts.first.and_then(|first| self.links.get(&first));
        let mut spans = Spans::new(id, addr, join.map(|link| link.spans.innermost()));
        spans.learn(facts);
        spans
    }

    /// Returns the hosts of the contact points that resolve to an address. The list is empty if the
    /// address came from a member.
    pub(super) fn names_of(&self, addr: SocketAddr) -> Vec<String> {
        let leads = |addrs: &Vec<SocketAddr>| addrs.contains(&addr);
        let contacts = self.names.iter().filter(|(_, addrs)| leads(addrs));
        contacts.map(|(contact, _)| contact.host.clone()).collect()
    }

    /// Closes a link, unless the core has already done that, and tells the core the reason.
    pub(super) fn cut(&mut self, id: LinkId, change: LinkChange) {
        if self.forget(id).is_some() {
            self.feed(|core, now| core.handle_link(now, id, change));
        }
    }

    pub(super) fn forget(&mut self, id: LinkId) -> Option<Link> {
        self.shared.sessions.remove(id);
        self.links.remove(&id)
    }

    pub(super) fn send(&mut self, id: LinkId, frame: &Frame) {
        let Some(link) = self.links.get(&id) else {
            return;
        };
        match link.handle.send(frame) {
            Ok(()) => return,
            Err(SendError::Encode(error)) => {
                tracing::warn!(link = %id, %error, "closing a connection, because a frame is too long");
            }
            Err(overflow @ SendError::Overflow) => {
                tracing::warn!(link = %id, %overflow, "closing a connection, because the other end does not read");
                let overflows = &self.shared.counters.overflows;
                overflows.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.overflowed.push(id);
    }
}

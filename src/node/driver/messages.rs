//! Connections for messages. The driver dials them for the pool, takes them over from the core, and
//! tells the core how they end.

use std::sync::Arc;
use std::time::Duration;

use super::Driver;
use crate::messenger::Sender;
use crate::transport::link::GivenUp;
use crate::transport::messages::{Closed, Opened};
use crate::work::Outcome;
use phalanx_gossip::swim::Voice;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::Side;
use phalanx_gossip::wire::refusal::Code;
use phalanx_messages::{Cause, ConnectionId, NodeTask};
use phalanx_protocol::admission::{LinkChange, LinkId, Peer};
use phalanx_protocol::membership::Membership;
use phalanx_time::Chain;

/// The most bytes on the way from a node to itself.
const LOOP_LEN: usize = 256 * 1024;

impl Driver {
    /// Carries out a request of the pool.
    pub(super) fn take_node_task(&mut self, task: NodeTask) {
        match task {
            NodeTask::ConnectLocally(connection) => self.connect_locally(connection),
            NodeTask::Dial(to) => {
                let messaging = Arc::clone(&self.shared.messaging);
                self.feed(|core, now| messaging.pool.feed(|pool, _| pool.dial(now, &to, core)));
            }
            NodeTask::Leave(deadline) => self.feed(|core, now| core.leave(now, deadline)),
        }
    }

    /// Connects the node with itself. This differs from a connection to another member only in the
    /// socket.
    fn connect_locally(&mut self, connection: ConnectionId) {
        let id = self.shared.core().local().id().clone();
        let messaging = &self.shared.messaging;
        let trust = self.shared.trust();
        let leaf = trust.map(|trust| *trust.leaf_sha256().as_bytes());
        let (near, far) = tokio::io::duplex(LOOP_LEN);
        let opened = |io, side| Opened {
            io: Box::new(io),
            early: Vec::new(),
            first: Vec::new(),
            side,
            quic: None,
            budget: None,
        };
        let sender = Sender {
            id,
            certificate: leaf,
        };
        let near = messaging.open(sender.clone(), connection, None, opened(near, Side::Dialer));
        let far = messaging.serve_locally(sender, opened(far, Side::Listener));
        self.tasks.spawn(async { drop(near.await) });
        self.tasks.spawn(async { drop(far.await) });
    }

    /// Takes over a connection after both ends are proven.
    pub(super) fn hand_over(
        &mut self,
        core: &Membership,
        link: LinkId,
        peer: Peer,
        side: Side,
        first: Option<Frame>,
    ) {
        // If there is no link, the connection was cut. The core learns that elsewhere.
        let Some(held) = self.links.remove(&link) else {
            return self.dial_for_messages_failed(link, Code::Unreachable);
        };
        tracing::debug!(%link, member = %peer.id, peer = %peer.addr, "a connection now carries messages");
        let budget = match core.swim().voice(peer.id.as_str()) {
            Some(Voice::Key(key)) => Some(self.budgets.of(key)),
            Some(Voice::Member(_)) => None,
            // The key of a member that is not in the view is unknown, but its certificate is not.
            None => peer.leaf.map(|leaf| self.budgets.of(leaf)),
        };
        let given_up = held.handle.give_up();
        let first = first.map_or_else(Vec::new, |first| {
            first.encode().expect("it is `Ready`, which has no payload")
        });
        let messaging = Arc::clone(&self.shared.messaging);
        let report = self.report.clone();
        let carry = async move {
            let closed = match given_up.await {
                Ok(GivenUp { stream, early }) => {
                    let opened = Opened {
                        io: stream,
                        early,
                        first,
                        side,
                        quic: held.quic,
                        budget,
                    };
                    let id = ConnectionId::Remote(link);
                    let sender = Sender {
                        id: peer.id,
                        certificate: peer.leaf,
                    };
                    Some(messaging.open(sender, id, held.certificate, opened).await)
                }
                Err(_) => {
                    let code = Code::Unreachable;
                    let pool = &messaging.pool;
                    pool.feed(|pool, now| pool.handle_dial_failed(now, link, code));
                    None
                }
            };
            let _ = report.send(Outcome::MessagesEnded(link, closed)).await;
        };
        let task = self.tasks.spawn(carry);
        self.handed_over.insert(link, task);
    }

    /// Closes a connection because the core asks for that.
    pub(super) fn end_messages(&mut self, core: &Membership, link: LinkId) {
        let Some(task) = self.handed_over.remove(&link) else {
            return;
        };
        let pool = &self.shared.messaging.pool;
        if !pool.feed(|pool, _| pool.close(link, core)) {
            task.abort();
            self.dial_for_messages_failed(link, Code::Unreachable);
        }
    }

    /// Notifies callers that wait for a connection that it could not be made.
    pub(super) fn dial_for_messages_failed(&self, link: LinkId, code: Code) {
        let pool = &self.shared.messaging.pool;
        pool.feed(|pool, now| pool.handle_dial_failed(now, link, code));
    }

    /// Tells the core that a connection has ended. `None` means that it was lost before it carried
    /// data.
    pub(super) fn messages_ended(&mut self, link: LinkId, closed: Option<Closed>) {
        self.handed_over.remove(&link);
        self.forget(link);
        let cause = closed.as_ref().map(|closed| closed.ending.cause);
        let source = closed.as_ref().and_then(|closed| closed.source.as_ref());
        let error = source.map(|source| Chain(source).to_string());
        match cause {
            Some(Cause::Violation(violation)) => {
                tracing::warn!(%link, %violation, "a member violates the protocol of messages");
            }
            _ => tracing::debug!(%link, ?cause, error, "a message connection has ended"),
        }
        match closed {
            Some(closed) if !closed.is_loss() => {
                self.feed(|core, now| core.disconnect(now, link));
            }
            lost => {
                let code = lost.map_or(Code::Unreachable, |lost| lost.ending.code);
                self.feed(|core, now| core.handle_link(now, link, LinkChange::Closed(code)));
            }
        }
    }

    /// Leaves when all messages and streams with other members have ended, or after `patience`.
    pub(super) fn leave(&mut self, patience: Duration) {
        if self.shared.messaging.is_used() {
            // Otherwise, other members would give this node work that it refuses.
            self.feed(Membership::retire);
        }
        self.shared.messaging.leave(patience);
    }
}

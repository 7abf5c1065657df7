//! [`ConnectionPool`]: chooses the connection for a message to a member, and keeps the callers that
//! wait for one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::error::{Delivery, MessageError};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::admission::LinkId;
use phalanx_protocol::membership::{ConnectError, Membership};
use phalanx_time::Timestamp;

/// The number of times that a request starts again if its connection was closed before anything was
/// sent.
const RETRIES_MAX: u32 = 2;
/// The most callers that wait for a connection to one member. Further ones are refused as
/// [`Code::Busy`].
const CALLERS_MAX: usize = 4_096;
/// The pause before a member is dialled again after it refused the connection for a temporary
/// reason.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause before a member is dialled again to replace a connection with a former certificate.
const REPLACE_PAUSE: Duration = Duration::from_secs(10);
/// The time that a node has to tell others that it leaves, if its open requests have used all their
/// time.
const FAREWELL_MIN: Duration = Duration::from_millis(500);

/// Chooses for one node the connection for a message to a member.
///
/// ```text
/// application     program around the pool            pool
///   request ────▶ connect ─────────────────────────▶ no connection is open
///                 dial ◀──────────────── Node(Dial)
///                   the core dials, and both ends prove themselves
///                 handle_opened ───────────────────▶
///                 Session::call ◀─────────── Answer
/// ```
///
/// Both ends use a connection, whichever end dialled it. If both dialled at the same time, both
/// prefer the connection that the member with the lower id dialled. The other connection becomes
/// idle, and its session ends it. A connection with a former certificate stays in use until another
/// one replaces it.
///
/// The pool knows only the names of connections. The program around it has their sessions. It may
/// remember the connection for a member, so the pool need not see each message.
#[derive(Debug)]
pub struct ConnectionPool {
    local: MemberId,
    members: BTreeMap<MemberId, MemberConnections>,
    /// The member at the other end of each connection that is open or being opened.
    links: BTreeMap<LinkId, MemberId>,
    /// The number of connections of the node with itself.
    local_made: u64,
    /// The certificate that the node presents now.
    certificate: Presented,
    /// True after the node has decided to begin nothing more.
    is_stopped: bool,
    /// The reason why the node has stopped, for callers.
    reason: String,
    /// The time at which the node leaves, even if there are open calls.
    leaves_by: Option<Timestamp>,
    outputs: VecDeque<PoolOutput>,
}

/// The SHA-256 of a certificate that the node presents. It is `None` without TLS, and on a
/// connection of the node with itself.
pub type Presented = Option<[u8; 32]>;

/// The name of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionId {
    /// A connection of the node with itself, in memory.
    Local(u64),
    /// A connection with another member. It has the core's name.
    Remote(LinkId),
}

/// A caller that waits for a connection. The program around the pool chooses the number, which is
/// different for each waiting caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller {
    /// The time until which the caller waits.
    pub deadline: Timestamp,
    /// The number that distinguishes callers with the same deadline.
    pub number: u64,
}

/// An output for the program that drives the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PoolOutput {
    /// Give a caller its connection, or the reason why there is none.
    Answer {
        /// The caller, which no longer waits.
        caller: Caller,
        /// Check [`Session::is_open`](crate::Session::is_open) before using the connection. If it
        /// is closed, call [`ConnectionPool::handle_unusable`], then [`ConnectionPool::connect`]
        /// again.
        result: Result<ConnectionId, MessageError>,
    },
    /// End a connection with [`Session::close`](crate::Session::close).
    Close(ConnectionId, Code),
    /// End a connection with [`Session::drain`](crate::Session::drain).
    Drain(ConnectionId),
    /// Do something that needs the node itself.
    Node(NodeTask),
}

/// A task that needs the node itself, and not only its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeTask {
    /// Connect the node with itself, and call [`ConnectionPool::handle_opened`] with this name.
    ConnectLocally(ConnectionId),
    /// Call [`ConnectionPool::dial`] for this member.
    Dial(MemberId),
    /// Call [`Membership::leave`] with this deadline.
    Leave(Timestamp),
}

/// The connections to one member.
#[derive(Debug, Default)]
struct MemberConnections {
    open: Vec<Open>,
    dial: Dial,
    callers: BTreeSet<Caller>,
}

#[derive(Debug)]
struct Open {
    id: ConnectionId,
    /// The certificate that the node presented in the handshake.
    certificate: Presented,
    is_usable: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Dial {
    #[default]
    Idle,
    /// The member will be dialled again at this time, if a caller still needs that.
    Paused(Timestamp),
    /// A dial has begun.
    UnderWay,
}

// Called on behalf of callers.
impl ConnectionPool {
    /// Creates the pool of a node that presents the certificate with this SHA-256.
    #[must_use]
    pub fn new(local: MemberId, certificate: Presented) -> Self {
        Self {
            local,
            members: BTreeMap::new(),
            links: BTreeMap::new(),
            local_made: 0,
            certificate,
            is_stopped: false,
            reason: String::new(),
            leaves_by: None,
            outputs: VecDeque::new(),
        }
    }

    /// Asks for a connection to a member. [`PoolOutput::Answer`] follows, not later than the
    /// caller's deadline.
    pub fn connect(&mut self, to: &MemberId, caller: Caller) {
        if self.is_stopped {
            return self.refuse(caller, self.stopped(Delivery::NotSent));
        }
        let prefers_accepted = *to < self.local;
        let held = self.members.entry(to.clone()).or_default();
        if let Some(best) = held.best(prefers_accepted) {
            let result = Ok(best);
            self.outputs
                .push_back(PoolOutput::Answer { caller, result });
        } else if held.callers.len() >= CALLERS_MAX {
            self.refuse(caller, MessageError::Refused { code: Code::Busy });
        } else {
            held.callers.insert(caller);
            self.want_dial(to);
        }
    }

    /// Removes a caller that waits for a connection to a member.
    pub fn give_up(&mut self, to: &MemberId, caller: Caller) {
        if let Some(held) = self.members.get_mut(to) {
            held.callers.remove(&caller);
        }
    }

    /// Decides how to go on after a request has failed on its connection. `Ok` means that the
    /// caller may [`connect`](Self::connect) again, because nothing was sent.
    ///
    /// # Errors
    ///
    /// Returns the result for the caller.
    pub fn judge(&self, error: MessageError, retries: &mut u32) -> Result<(), MessageError> {
        match error {
            MessageError::Closed { delivery, .. } if self.is_stopped => Err(self.stopped(delivery)),
            // This member would also close the next connection.
            MessageError::Closed {
                code: code @ Code::Leaving,
                delivery: Delivery::NotSent,
            } => Err(MessageError::Refused { code }),
            MessageError::Closed {
                delivery: Delivery::NotSent,
                ..
            } if *retries < RETRIES_MAX => {
                *retries += 1;
                Ok(())
            }
            error => Err(error),
        }
    }

    /// Returns how many callers wait for a connection.
    #[must_use]
    pub fn callers(&self) -> usize {
        self.members.values().map(|held| held.callers.len()).sum()
    }
}

// Called by the program around the pool.
impl ConnectionPool {
    /// Makes the core dial a member, as [`NodeTask::Dial`] asks.
    pub fn dial(&mut self, now: Timestamp, to: &MemberId, core: &mut Membership) {
        let dialled = core.connect(now, to);
        self.handle_dialled(now, to, dialled);
    }

    fn handle_dialled(
        &mut self,
        now: Timestamp,
        to: &MemberId,
        dialled: Result<LinkId, ConnectError>,
    ) {
        let refused = |code| MessageError::Refused { code };
        let error = match dialled {
            Ok(link) => {
                self.links.insert(link, to.clone());
                return;
            }
            Err(ConnectError::NotAMember) => MessageError::NotAMember,
            // The node does not take part yet. A node that leaves makes no connections.
            Err(ConnectError::NotRunning) => refused(Code::JoinFirst),
            Err(ConnectError::NeverReached) => MessageError::from_dial(Code::Unreachable),
            Err(ConnectError::TooMany) => refused(Code::Busy),
        };
        self.dial_ended(now, to, &error);
    }

    /// Records that a dial has failed, or that its connection was lost before it carried data.
    pub fn handle_dial_failed(&mut self, now: Timestamp, link: LinkId, code: Code) {
        if let Some(to) = self.links.remove(&link) {
            self.dial_ended(now, &to, &MessageError::from_dial(code));
        }
    }

    /// Begins to use a connection. Its session must already exist. `leaf` is the certificate that
    /// the node presented in the handshake. The node may have got a new one since then.
    pub fn handle_opened(&mut self, to: &MemberId, id: ConnectionId, leaf: Presented) {
        if self.is_stopped {
            return self.outputs.push_back(PoolOutput::Close(id, Code::Leaving));
        }
        let is_dialled = match id {
            ConnectionId::Local(_) => true,
            ConnectionId::Remote(link) => {
                self.links.insert(link, to.clone());
                link.is_dialed()
            }
        };
        let held = self.members.entry(to.clone()).or_default();
        held.open.push(Open {
            id,
            certificate: leaf,
            is_usable: true,
        });
        for caller in std::mem::take(&mut held.callers) {
            let result = Ok(id);
            self.outputs
                .push_back(PoolOutput::Answer { caller, result });
        }
        if is_dialled {
            held.dial = Dial::Idle;
        }
        if held.is_outdated(self.certificate) {
            return self.want_dial(to);
        }
        // The member does not know which certificate is the present one, so it would go on using
        // these connections.
        for open in &mut held.open {
            if open.is_usable && open.is_outdated(self.certificate) {
                open.is_usable = false;
                self.outputs.push_back(PoolOutput::Drain(open.id));
            }
        }
    }

    /// Records that a connection accepts nothing new, so that no caller gets it.
    pub fn handle_unusable(&mut self, to: &MemberId, id: ConnectionId) {
        let held = self.members.get_mut(to);
        let open = held.and_then(|held| held.open.iter_mut().find(|open| open.id == id));
        if let Some(open) = open {
            open.is_usable = false;
        }
    }

    /// Records that a connection has ended.
    pub fn handle_closed(&mut self, id: ConnectionId) {
        let to = match id {
            ConnectionId::Local(_) => Some(self.local.clone()),
            ConnectionId::Remote(link) => self.links.remove(&link),
        };
        if let Some(to) = to {
            if let Some(held) = self.members.get_mut(&to) {
                held.open.retain(|open| open.id != id);
            }
            self.forget_if_unused(&to);
            self.leave_if_drained();
        }
    }

    /// Closes a connection because the core asks for that. Its callers learn what has happened to
    /// the member. Returns `false` if the connection is not open here.
    pub fn close(&mut self, link: LinkId, core: &Membership) -> bool {
        let Some(to) = self.links.get(&link) else {
            return false;
        };
        let id = ConnectionId::Remote(link);
        let held = self.members.get_mut(to);
        let Some(open) = held.and_then(|held| held.open.iter_mut().find(|open| open.id == id))
        else {
            return false;
        };
        open.is_usable = false;
        self.outputs
            .push_back(PoolOutput::Close(id, core.certificates().standing(to)));
        true
    }

    /// Records the certificate that the node presents from now on. If the certificate has changed,
    /// each present connection is replaced, and ends when its requests and streams have ended.
    pub fn show_certificate(&mut self, certificate: [u8; 32]) {
        if self.certificate.replace(certificate) == Some(certificate) {
            return;
        }
        let members = self.members.iter();
        let outdated = members.filter(|(_, held)| held.is_outdated(self.certificate));
        let outdated: Vec<_> = outdated.map(|(to, _)| to.clone()).collect();
        for to in outdated {
            self.want_dial(&to);
        }
    }

    /// Asks the node to leave at the deadline. After [`ConnectionPool::drain`], it asks earlier if
    /// all requests and streams have ended. The earliest deadline counts.
    pub fn leave(&mut self, deadline: Timestamp) {
        let former = self.leaves_by.unwrap_or(deadline);
        self.leaves_by = Some(deadline.min(former));
    }

    /// Begins nothing more, and ends each connection when its requests and streams have ended.
    pub fn drain(&mut self) {
        self.refuse_all();
        let open = self.members.values().flat_map(|held| &held.open);
        self.outputs
            .extend(open.map(|open| PoolOutput::Drain(open.id)));
        self.leave_if_drained();
    }

    /// Begins nothing more, and closes all connections with this code. Callers get the first reason
    /// that is not empty.
    pub fn stop(&mut self, code: Code, reason: String) {
        if self.reason.is_empty() {
            self.reason = reason;
        }
        self.refuse_all();
        self.leaves_by = None;
        let open = self.members.values().flat_map(|held| &held.open);
        let closed = open.map(|open| PoolOutput::Close(open.id, code));
        self.outputs.extend(closed);
    }

    /// Does the work that is due. Callers time out, and members are dialled again.
    pub fn handle_timeout(&mut self, now: Timestamp) {
        let is_due = |held: &MemberConnections| held.next_timeout().is_some_and(|at| at <= now);
        let members = self.members.iter().filter(|(_, held)| is_due(held));
        let due: Vec<_> = members.map(|(to, _)| to.clone()).collect();
        for to in due {
            self.handle_member_timeout(now, &to);
        }
        if self.leaves_by.is_some_and(|deadline| deadline <= now) {
            self.say_goodbye();
        }
    }

    /// Returns the latest time for the next call of [`ConnectionPool::handle_timeout`].
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let members = self
            .members
            .values()
            .filter_map(MemberConnections::next_timeout);
        members.chain(self.leaves_by).min()
    }

    /// Returns the next output. Call it after each input until it returns `None`.
    pub fn poll_output(&mut self) -> Option<PoolOutput> {
        self.outputs.pop_front()
    }
}

impl ConnectionPool {
    /// Dials a member, unless a dial has already begun.
    fn want_dial(&mut self, to: &MemberId) {
        let Some(held) = self.members.get_mut(to) else {
            return;
        };
        if held.dial == Dial::UnderWay {
            return;
        }
        held.dial = Dial::UnderWay;
        let task = if *to == self.local {
            self.local_made += 1;
            NodeTask::ConnectLocally(ConnectionId::Local(self.local_made))
        } else {
            NodeTask::Dial(to.clone())
        };
        self.outputs.push_back(PoolOutput::Node(task));
    }

    /// Handles a failed dial. Callers wait for the next dial if the reason is temporary and they
    /// have enough time.
    fn dial_ended(&mut self, now: Timestamp, to: &MemberId, error: &MessageError) {
        let Some(held) = self.members.get_mut(to) else {
            return;
        };
        let again = now + RETRY_PAUSE;
        let patient = match error {
            MessageError::Refused {
                code: Code::Busy | Code::JoinFirst,
            } => held.take_later(again),
            _ => BTreeSet::new(),
        };
        held.dial = if !patient.is_empty() {
            Dial::Paused(again)
        } else if held.is_outdated(self.certificate) {
            Dial::Paused(now + REPLACE_PAUSE)
        } else {
            Dial::Idle
        };
        for caller in std::mem::replace(&mut held.callers, patient) {
            let result = Err(error.clone());
            self.outputs
                .push_back(PoolOutput::Answer { caller, result });
        }
        self.forget_if_unused(to);
    }

    fn handle_member_timeout(&mut self, now: Timestamp, to: &MemberId) {
        let Some(held) = self.members.get_mut(to) else {
            return;
        };
        let waiting = held.take_later(now);
        for caller in std::mem::replace(&mut held.callers, waiting) {
            let delivery = Delivery::NotSent;
            let result = Err(MessageError::TimedOut { delivery });
            self.outputs
                .push_back(PoolOutput::Answer { caller, result });
        }
        if matches!(held.dial, Dial::Paused(until) if until <= now) {
            held.dial = Dial::Idle;
            if !held.callers.is_empty() || held.is_outdated(self.certificate) {
                self.want_dial(to);
            }
        }
        self.forget_if_unused(to);
    }

    fn refuse(&mut self, caller: Caller, error: MessageError) {
        let result = Err(error);
        self.outputs
            .push_back(PoolOutput::Answer { caller, result });
    }

    fn refuse_all(&mut self) {
        self.is_stopped = true;
        let error = self.stopped(Delivery::NotSent);
        for held in self.members.values_mut() {
            for caller in std::mem::take(&mut held.callers) {
                let result = Err(error.clone());
                self.outputs
                    .push_back(PoolOutput::Answer { caller, result });
            }
        }
    }

    fn forget_if_unused(&mut self, to: &MemberId) {
        if self
            .members
            .get(to)
            .is_some_and(MemberConnections::are_unused)
        {
            self.members.remove(to);
        }
    }

    fn leave_if_drained(&mut self) {
        if self.is_stopped && self.members.values().all(|held| held.open.is_empty()) {
            self.say_goodbye();
        }
    }

    fn say_goodbye(&mut self) {
        if let Some(deadline) = self.leaves_by.take() {
            let task = NodeTask::Leave(deadline + FAREWELL_MIN);
            self.outputs.push_back(PoolOutput::Node(task));
        }
    }

    fn stopped(&self, delivery: Delivery) -> MessageError {
        let reason = self.reason.clone();
        MessageError::NodeStopped { delivery, reason }
    }
}

impl MemberConnections {
    /// Returns the connection that callers should use. The ids of both members decide which end's
    /// dials are preferred, so that both ends choose the same connection.
    fn best(&self, prefers_accepted: bool) -> Option<ConnectionId> {
        let usable = self.open.iter().filter(|open| open.is_usable);
        let rank = |open: &&Open| {
            let is_accepted = matches!(open.id, ConnectionId::Remote(link) if !link.is_dialed());
            (is_accepted != prefers_accepted, open.id)
        };
        usable.min_by_key(rank).map(|open| open.id)
    }

    /// Returns whether all connections in use were made with a former certificate.
    fn is_outdated(&self, present: Presented) -> bool {
        let mut usable = self.open.iter().filter(|open| open.is_usable).peekable();
        usable.peek().is_some() && usable.all(|open| open.is_outdated(present))
    }

    /// Removes and returns the callers whose deadlines are later than `at`.
    fn take_later(&mut self, at: Timestamp) -> BTreeSet<Caller> {
        let last = Caller {
            deadline: at,
            number: u64::MAX,
        };
        self.callers.split_off(&last)
    }

    fn are_unused(&self) -> bool {
        self.open.is_empty() && self.callers.is_empty() && self.dial == Dial::Idle
    }

    fn next_timeout(&self) -> Option<Timestamp> {
        let caller = self.callers.first().map(|caller| caller.deadline);
        let dial = match self.dial {
            Dial::Paused(until) => Some(until),
            Dial::Idle | Dial::UnderWay => None,
        };
        caller.into_iter().chain(dial).min()
    }
}

impl Open {
    /// Returns whether the node presented another certificate than its present one.
    fn is_outdated(&self, present: Presented) -> bool {
        self.certificate.is_some() && self.certificate != present
    }
}

#[cfg(test)]
mod tests;

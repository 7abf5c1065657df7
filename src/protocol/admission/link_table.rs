//! Tracks all of this node's connections.
//!
//! Each entry holds the connection's handshake and its [`LinkOwner`]. Entries are only ever removed
//! by [`LinkTable::close`], which queues a [`ClosedLink`] so that admission can clean up after the
//! owner. That cleanup is an exhaustive `match`, so the compiler will catch any owner that's left
//! out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::action::{AdmissionAction, LinkRefusal};
use super::context::AdmissionContext;
use super::deadlines::DeadlineQueue;
use super::handshake::{HandshakeStep, LinkHandshake};
use super::identities::IdentityCache;
use super::link::{ClosedLink, LinkClosure, LinkId, LinkInfo, LinkOwner, OpenedLink};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::{JoinId, LinkPurpose, SignedIdentity};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// Maximum number of incoming connections that are still unauthenticated or have a join pending.
/// Further peers are told to retry later.
pub const UNAUTHENTICATED_MAX: usize = 1_024;

/// Retry delay for peers over the limit.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Which end of a connection issued a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RefusedBy {
    Us,
    Peer,
}

#[derive(Debug, Default)]
pub(super) struct LinkTable {
    open: BTreeMap<LinkId, LinkEntry>,
    closed: VecDeque<ClosedLink>,
    deadlines: DeadlineQueue<LinkId>,
    dialed: u64,
    /// Nonces from the hellos we've sent on open connections. If one comes back in a peer's hello,
    /// we've dialed ourselves.
    own_nonces: BTreeSet<[u8; 32]>,
}

#[derive(Debug)]
struct LinkEntry {
    addr: SocketAddr,
    /// `None` while still dialing.
    handshake: Option<Box<LinkHandshake>>,
    task: LinkOwner,
    /// Why the driver rejected the peer's certificate.
    rejection: Option<String>,
    /// The correlation id for a dial that failed before our handshake could start.
    failed_correlation: Option<CorrelationId>,
}

/// What to do after processing an input on a connection.
#[derive(Debug)]
pub(super) enum LinkInputOutcome {
    /// Pass a contact point's frame to the joiner.
    FromContact(JoinId, Frame),
    /// Pass an authenticated joiner's frame to the acceptor.
    FromJoiner(Frame),
    /// Decide whether to accept the newly authenticated peer.
    PeerAuthenticated,
    Nothing,
    /// Pass the frame to `Membership`.
    ForParent(Frame),
    /// Verify the identity presented by the peer at this address.
    Verify(IpAddr, SignedIdentity),
}

// Opening and closing.
impl LinkTable {
    /// Dials `addr` on behalf of `task`.
    pub(super) fn dial(
        &mut self,
        context: &mut AdmissionContext<'_>,
        addr: SocketAddr,
        task: LinkOwner,
    ) -> LinkId {
        let purpose = task.purpose().expect("every dial has a purpose");
        let link = LinkId::dialed(self.dialed);
        self.dialed += 1;
        // Drivers should allow one handshake timeout each for TCP and TLS. This deadline is a
        // backstop for drivers that don't enforce those timeouts.
        let handshake_timeout = context.local.options().handshake_timeout;
        let timeout = task
            .timeout(handshake_timeout)
            .unwrap_or(2 * handshake_timeout);
        self.deadlines.set(link, context.now + timeout);
        self.open.insert(link, LinkEntry::new(addr, None, task));
        context.actions.push_back(AdmissionAction::Open {
            link,
            addr,
            purpose,
        });
        link
    }

    /// Sends our hello once a dial has connected.
    pub(super) fn handle_dialed(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        opened: OpenedLink,
        echo: Option<[u8; 32]>,
    ) {
        let Some(entry) = self.open.get_mut(&link) else {
            return context.actions.push_back(AdmissionAction::Close(link));
        };
        // Member and message connections present the identity that matches our TLS certificate. All
        // others present our current identity, since that's the one our record refers to.
        let opened = match entry.task {
            LinkOwner::Member(_) | LinkOwner::Messages(_) => opened,
            _ => opened.without_our_leaf(),
        };
        let purpose = entry.task.purpose().expect("every dial has a purpose");
        let nonce = context.secrets.nonce();
        let hello = context.local.hello(&opened.channel, purpose, nonce, echo);
        let Some(hello) = hello else {
            return self.close(context, link, LinkClosure::Bye(RefusalCode::Busy));
        };
        let mut handshake = LinkHandshake::new(link, opened);
        let frame = handshake.create_hello(context.local, hello);
        entry.handshake = Some(Box::new(handshake));
        let handshake_timeout = context.local.options().handshake_timeout;
        if entry.task.timeout(handshake_timeout).is_none() {
            self.deadlines.set(link, context.now + handshake_timeout);
        }
        self.own_nonces.insert(nonce);
        context.send(link, frame);
    }

    /// Registers an incoming connection and waits for the peer's hello.
    pub(super) fn handle_accepted(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        opened: OpenedLink,
    ) {
        let is_full = self.unauthenticated_count() >= UNAUTHENTICATED_MAX;
        let handshake = Box::new(LinkHandshake::new(link, opened));
        let entry = LinkEntry::new(opened.peer, Some(handshake), LinkOwner::Accepted);
        self.open.insert(link, entry);
        if is_full {
            return self.close(context, link, LinkClosure::busy(BUSY_RETRY_DELAY));
        }
        self.restart_deadline(context, link);
    }

    /// Records details about a dial whose failure is about to be reported.
    pub(super) fn set_failure(
        &mut self,
        link: LinkId,
        rejection: Option<String>,
        correlation: Option<CorrelationId>,
    ) {
        if let Some(entry) = self.open.get_mut(&link) {
            (entry.rejection, entry.failed_correlation) = (rejection, correlation);
        }
    }

    pub(super) fn refuse(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        code: RefusalCode,
    ) {
        let after = Duration::ZERO;
        self.close(context, link, LinkClosure::Refuse { code, after });
    }

    /// Closes a connection if it's still open, notifying the peer and the driver and reporting any
    /// refusal. Its owner is then available from [`LinkTable::next_closed`].
    pub(super) fn close(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        end: LinkClosure,
    ) {
        let Some(entry) = self.open.remove(&link) else {
            return;
        };
        self.deadlines.clear(link);
        let handshake = entry.handshake.as_deref();
        if let Some(ours) = handshake.and_then(LinkHandshake::ours) {
            self.own_nonces.remove(&ours.nonce);
        }
        if handshake.is_some() && entry.task != LinkOwner::HandedOver {
            match end {
                LinkClosure::Bye(_) => context.send(link, Frame::Bye),
                LinkClosure::Refuse { code, after } => {
                    let after_ms = u32::try_from(after.as_millis()).unwrap_or(u32::MAX);
                    context.send(link, Frame::Refused { code, after_ms });
                }
                LinkClosure::Lost(_) | LinkClosure::Refused { .. } => {}
            }
        }
        if !matches!(end, LinkClosure::Lost(_)) {
            context.actions.push_back(AdmissionAction::Close(link));
        }
        let by_us = matches!(end, LinkClosure::Refuse { .. });
        let is_refusal = by_us || matches!(end, LinkClosure::Refused { .. });
        let is_expected = match (end.code(), handshake.and_then(LinkHandshake::purpose)) {
            // It's normal for a node's own address to be among its contact points.
            (RefusalCode::OwnAddress, _) => true,
            // A dry run that uses a running node's settings ends up dialing that node, and so does
            // the contact point's dial-back. When a real join fails this way, the contact point
            // reports the failure instead.
            (RefusalCode::MemberIdInUse, Some(LinkPurpose::DryRun(addr))) => {
                by_us && addr == context.local.options().advertised
            }
            (RefusalCode::NotPending, Some(LinkPurpose::DialBack(_))) => true,
            _ => false,
        };
        if is_refusal && !is_expected {
            let refusal = entry.refusal(link, end.code(), None, by_us);
            context.actions.push_back(AdmissionAction::Refused(refusal));
        }
        self.closed.push_back(ClosedLink {
            link,
            addr: entry.addr,
            correlation: entry.correlation(),
            task: entry.task,
            end,
            rejection: entry.rejection,
        });
    }

    /// Pops the oldest closed connection. The caller must clean up its task.
    pub(super) fn next_closed(&mut self) -> Option<ClosedLink> {
        self.closed.pop_front()
    }

    /// Returns whether any closed connections still need to be cleaned up.
    pub(super) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Closes the connection with the earliest deadline, if it has expired.
    pub(super) fn handle_timeout(&mut self, context: &mut AdmissionContext<'_>) {
        let Some(link) = self.deadlines.pop(context.now) else {
            return;
        };
        let Some(entry) = self.open.get(&link) else {
            return;
        };
        let is_authenticated_dial_back = entry.handshake.as_ref().is_some_and(|handshake| {
            handshake.authenticated().is_some()
                && matches!(handshake.purpose(), Some(LinkPurpose::DialBack(_)))
        });
        let end = match (&entry.handshake, &entry.task) {
            // The dial-back succeeded and only the contact point's `Bye` went missing, so don't
            // treat this as a refusal.
            (Some(_), _) if is_authenticated_dial_back => {
                LinkClosure::Bye(RefusalCode::HandshakeTimeout)
            }
            (Some(_), _) => LinkClosure::Refuse {
                code: RefusalCode::HandshakeTimeout,
                after: Duration::ZERO,
            },
            // Connectivity checks don't distinguish between a slow dial and a slow handshake.
            (None, LinkOwner::Check { .. }) => LinkClosure::Bye(RefusalCode::HandshakeTimeout),
            (None, _) => LinkClosure::Bye(RefusalCode::Unreachable),
        };
        self.close(context, link, end);
    }

    /// Resets a connection's deadline to one handshake timeout from now.
    pub(super) fn restart_deadline(&mut self, context: &AdmissionContext<'_>, link: LinkId) {
        self.set_deadline(
            link,
            context.now + context.local.options().handshake_timeout,
        );
    }

    pub(super) fn set_deadline(&mut self, link: LinkId, at: Timestamp) {
        self.deadlines.set(link, at);
    }

    /// Assigns a connection to a new task and clears its deadline, leaving any timeout up to that
    /// task.
    pub(super) fn set_task(&mut self, link: LinkId, task: LinkOwner) {
        self.deadlines.clear(link);
        self.link_mut(link).task = task;
    }
}

// Handshakes.
impl LinkTable {
    /// Handles an incoming frame. On error, the caller refuses the peer.
    pub(super) fn handle_frame(
        &mut self,
        context: &mut AdmissionContext<'_>,
        cache: &IdentityCache,
        link: LinkId,
        frame: Frame,
    ) -> Result<LinkInputOutcome, RefusalCode> {
        let entry = self.open.get_mut(&link);
        let Some(LinkEntry {
            handshake: Some(handshake),
            task,
            ..
        }) = entry
        else {
            // We've closed the connection, but the peer hasn't noticed yet.
            return Ok(LinkInputOutcome::Nothing);
        };
        let end = match (frame, &*task) {
            (_, LinkOwner::HandedOver) => return Ok(LinkInputOutcome::Nothing),
            (Frame::Refused { code, after_ms }, _) => LinkClosure::Refused {
                code,
                after: Duration::from_millis(after_ms.into()),
            },
            (frame, LinkOwner::Authenticated) => return check_parent_frame(frame),
            (Frame::Bye, _) => LinkClosure::Bye(RefusalCode::Unreachable),
            (frame, _) if handshake.authenticated().is_none() => {
                let now = context.now;
                let local = context.local;
                let own_nonces = &self.own_nonces;
                let step = handshake.handle_frame(now, local, cache, own_nonces, frame)?;
                return Ok(self.advance(context, link, step));
            }
            (frame @ Frame::Unknown { .. }, _) => {
                handshake.count_received(&frame)?;
                return Ok(LinkInputOutcome::Nothing);
            }
            (frame, LinkOwner::JoinAttempt(join, _)) => {
                return Ok(LinkInputOutcome::FromContact(*join, frame));
            }
            (frame, task)
                if task.is_from_non_member()
                    && matches!(
                        handshake.purpose(),
                        Some(LinkPurpose::Join | LinkPurpose::DryRun(_))
                    ) =>
            {
                return Ok(LinkInputOutcome::FromJoiner(frame));
            }
            _ => return Err(RefusalCode::ProtocolViolation),
        };
        self.close(context, link, end);
        Ok(LinkInputOutcome::Nothing)
    }

    /// Resumes a handshake once the peer's identity has been verified. On error, the caller refuses
    /// the peer.
    pub(super) fn handle_verified(
        &mut self,
        context: &mut AdmissionContext<'_>,
        cache: &IdentityCache,
        link: LinkId,
        outcome: Result<(), RefusalCode>,
    ) -> Result<LinkInputOutcome, RefusalCode> {
        let entry = self.open.get_mut(&link);
        let handshake = entry.and_then(|entry| entry.handshake.as_mut());
        let handshake = handshake.filter(|handshake| handshake.awaits_verification());
        let Some(handshake) = handshake else {
            return Ok(LinkInputOutcome::Nothing);
        };
        outcome?;
        let step = handshake.handle_verified(context.now, cache)?;
        Ok(self.advance(context, link, step))
    }

    fn advance(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        step: HandshakeStep,
    ) -> LinkInputOutcome {
        match step {
            HandshakeStep::Reply(frame) => context.send(link, frame),
            HandshakeStep::PeerAuthenticated => return LinkInputOutcome::PeerAuthenticated,
            HandshakeStep::Complete => {
                match self.handshake(link).and_then(LinkHandshake::purpose) {
                    Some(LinkPurpose::Member) => self.hand_to_parent(context, link),
                    Some(LinkPurpose::Messages) => self.hand_over(context, link, None),
                    Some(LinkPurpose::DialBack(_) | LinkPurpose::Join | LinkPurpose::DryRun(_))
                    | None => {}
                }
            }
            HandshakeStep::Verify(signed_identity) => {
                return LinkInputOutcome::Verify(self.link_mut(link).addr.ip(), signed_identity);
            }
        }
        LinkInputOutcome::Nothing
    }

    /// Replies with our own hello, which tells the dialer that we've authenticated it.
    pub(super) fn send_hello(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        echo: Option<[u8; 32]>,
    ) {
        let handshake = self.handshake_mut(link);
        let purpose = handshake.purpose().expect("the dialer has sent its hello");
        let nonce = context.secrets.nonce();
        let channel = handshake.channel();
        let hello = context
            .local
            .hello(channel, purpose, nonce, echo)
            .expect("answering requires an identity");
        let frame = handshake.create_hello(context.local, hello);
        context.send(link, frame);
    }

    /// Tells the listener that we've authenticated it.
    pub(super) fn send_ready(&mut self, context: &mut AdmissionContext<'_>, link: LinkId) {
        let frame = self.handshake_mut(link).create_ready();
        context.send(link, frame);
    }

    /// Completes a dial once `Membership` has authorized the peer.
    pub(super) fn complete_dial(&mut self, context: &mut AdmissionContext<'_>, link: LinkId) {
        if matches!(self.link_mut(link).task, LinkOwner::Messages(_)) {
            let ready = self.handshake_mut(link).create_ready();
            self.hand_over(context, link, Some(ready));
        } else {
            self.send_ready(context, link);
            self.hand_to_parent(context, link);
        }
    }

    /// Hands an authenticated member connection to `Membership`.
    pub(super) fn hand_to_parent(&mut self, context: &mut AdmissionContext<'_>, link: LinkId) {
        self.set_task(link, LinkOwner::Authenticated);
        let handshake = self.handshake_mut(link);
        let authenticated = handshake.authenticated();
        let purpose = handshake.purpose();
        context.actions.push_back(AdmissionAction::Authenticated {
            link: authenticated.expect("the handshake is complete"),
            peer: handshake.peer().expect("the peer is authenticated"),
            side: handshake.side(),
            purpose: purpose.expect("the dialer has sent its hello"),
        });
    }

    /// Hands an authenticated message connection to `Membership`.
    fn hand_over(
        &mut self,
        context: &mut AdmissionContext<'_>,
        link: LinkId,
        first: Option<Frame>,
    ) {
        self.set_task(link, LinkOwner::HandedOver);
        let handshake = self.handshake_mut(link);
        let authenticated = handshake.authenticated();
        context.actions.push_back(AdmissionAction::HandOver {
            link: authenticated.expect("the handshake is complete"),
            peer: handshake.peer().expect("the peer is authenticated"),
            side: handshake.side(),
            first,
        });
    }

    fn link_mut(&mut self, link: LinkId) -> &mut LinkEntry {
        self.open.get_mut(&link).expect("the connection is open")
    }

    fn handshake_mut(&mut self, link: LinkId) -> &mut LinkHandshake {
        let handshake = self.link_mut(link).handshake.as_mut();
        handshake.expect("the connection is open")
    }
}

// Views.
impl LinkTable {
    pub(super) fn ids(&self) -> Vec<LinkId> {
        self.open.keys().copied().collect()
    }

    /// Returns a connection's handshake, or `None` if it's still dialing or has closed.
    pub(super) fn handshake(&self, link: LinkId) -> Option<&LinkHandshake> {
        self.open.get(&link)?.handshake.as_deref()
    }

    pub(super) fn task(&self, link: LinkId) -> Option<&LinkOwner> {
        Some(&self.open.get(&link)?.task)
    }

    pub(super) fn correlation(&self, link: LinkId) -> Option<CorrelationId> {
        self.open.get(&link)?.correlation()
    }

    /// Returns details about a connection for logging, leaving `join_link` for the caller to fill
    /// in.
    pub(super) fn info(&self, link: LinkId) -> LinkInfo {
        let Some(entry) = self.open.get(&link) else {
            return LinkInfo::default();
        };
        let handshake = entry.handshake.as_deref();
        let purpose = entry.task.purpose();
        LinkInfo {
            correlation: entry.correlation(),
            purpose: purpose.or_else(|| handshake.and_then(LinkHandshake::purpose)),
            member: entry.claimed_id(),
            join_link: None,
        }
    }

    /// Describes a refusal on this connection for logging.
    pub(super) fn refusal(
        &self,
        link: LinkId,
        code: RefusalCode,
        cause: Option<RefusalCode>,
        by: RefusedBy,
    ) -> Option<LinkRefusal> {
        let entry = self.open.get(&link)?;
        Some(entry.refusal(link, code, cause, by == RefusedBy::Us))
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.deadlines.next()
    }

    /// Counts the incoming connections that are subject to [`UNAUTHENTICATED_MAX`].
    fn unauthenticated_count(&self) -> usize {
        self.open
            .values()
            .map(|entry| &entry.task)
            .filter(|task| task.is_from_non_member())
            .count()
    }

    #[cfg(test)]
    pub(super) const fn dialed(&self) -> u64 {
        self.dialed
    }

    #[cfg(test)]
    pub(super) fn are_all_handed_over(&self) -> bool {
        self.open
            .values()
            .all(|entry| matches!(entry.task, LinkOwner::HandedOver | LinkOwner::Authenticated))
    }
}

impl LinkEntry {
    const fn new(addr: SocketAddr, handshake: Option<Box<LinkHandshake>>, task: LinkOwner) -> Self {
        Self {
            addr,
            handshake,
            task,
            rejection: None,
            failed_correlation: None,
        }
    }

    fn correlation(&self) -> Option<CorrelationId> {
        let handshake = self.handshake.as_deref();
        handshake
            .and_then(LinkHandshake::correlation)
            .or(self.failed_correlation)
    }

    /// Returns the unauthenticated member id from the peer's hello.
    fn claimed_id(&self) -> Option<MemberId> {
        Some(self.handshake.as_ref()?.theirs()?.id.clone())
    }

    fn refusal(
        &self,
        link: LinkId,
        code: RefusalCode,
        cause: Option<RefusalCode>,
        by_us: bool,
    ) -> LinkRefusal {
        let theirs = self.handshake.as_deref().and_then(LinkHandshake::theirs);
        LinkRefusal {
            link,
            peer: self.addr,
            id: self.claimed_id(),
            generation: theirs.map(|hello| hello.generation),
            purpose: self.handshake.as_deref().and_then(LinkHandshake::purpose),
            code,
            cause,
            by_us,
            correlation: self.correlation(),
        }
    }
}

/// Passes a frame from an authenticated connection on to `Membership`, rejecting handshake and join
/// frames.
fn check_parent_frame(frame: Frame) -> Result<LinkInputOutcome, RefusalCode> {
    match frame {
        Frame::Hello { .. }
        | Frame::Identity(_)
        | Frame::JoinAccept { .. }
        | Frame::JoinDone { .. }
        | Frame::JoinRefused { .. }
        | Frame::JoinRequest { .. }
        | Frame::JoinRetry { .. }
        | Frame::Ready
        | Frame::DryRunJoin { .. }
        | Frame::DryRunResult { .. }
        | Frame::WantIdentity => Err(RefusalCode::ProtocolViolation),
        frame => Ok(LinkInputOutcome::ForParent(frame)),
    }
}

//! Follows a connection through its life, passing each event to the connection's [`LinkOwner`].
//!
//! A connection opens, its peer is authenticated and then authorized, it carries frames, and it
//! closes. If a step returns a [`RefusalCode`], the caller refuses the peer with it.

use std::time::Duration;

use super::Membership;
use crate::failures::Exchange;
use crate::identities::{authorize, refuses_certificate};
use crate::interface::{LinkId, MembershipOutput, OpenedLink};
use crate::join::JoinProgress;
use crate::links::{
    AuthenticatedLink, AuthenticatedPeer, ClosedLink, HandshakeStep, LinkClosure, LinkOwner,
};
use crate::wire::frame::Frame;
use crate::wire::hello::{LinkPurpose, SignedIdentity};
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;

// Opening and receiving.
impl Membership {
    /// Stops treating a dial as silent. If the handshake is slow from here on, one of the two nodes
    /// is probably busy, and more dials would only add to its load.
    pub(crate) fn handle_answered(&mut self, link: LinkId, is_over_tcp: bool) {
        let now = self.context.now;
        self.context.links.record_progress(now, link, is_over_tcp);
        if let Some(addr) = self.outgoing.addr(link) {
            self.discovery.record_answer(self.context.now, addr);
        }
        if let Some(LinkOwner::MemberDial(id) | LinkOwner::MessageDial(id)) =
            self.context.links.owner(link)
        {
            self.failures.clear(id, Exchange::MessageDial);
        }
    }

    /// Starts the handshake on a new connection. The dialer speaks first.
    pub(crate) fn handle_opened(&mut self, link: LinkId, opened: OpenedLink) {
        if !link.is_dialed() {
            return self.context.links_mut().handle_accepted(link, opened);
        }
        self.handle_answered(link, false);
        let context = &mut self.context;
        let Some(purpose) = context.links.owner(link).and_then(LinkOwner::purpose) else {
            // We've given up on the dial in the meantime.
            return context.emit(MembershipOutput::Close(link));
        };
        if !context.local.has_started() {
            return context.close(link, LinkClosure::Cancel(RefusalCode::Busy));
        }
        context.links_mut().handle_dialed(link, opened);
        // A join must present the identity in our record, which no longer fits this connection.
        if matches!(context.links.owner(link), Some(LinkOwner::OutgoingJoin))
            && context.local.has_renewed_since(&opened.channel)
        {
            return self.restart_join(link);
        }
        let echo = self.incoming.dial_back_echo(link);
        context
            .links_mut()
            .send_hello(link, purpose, echo, self.cluster.origin());
    }

    /// Passes a frame to the connection's owner, or to the handshake if that is still running.
    pub(crate) fn route_frame(&mut self, link: LinkId, frame: Frame) -> Result<(), RefusalCode> {
        let Some(owner) = self.context.links.owner(link) else {
            // We've closed the connection, but the peer hasn't noticed yet.
            return Ok(());
        };
        if matches!(owner, LinkOwner::Messages(..)) {
            // The driver has taken over the connection.
            return Ok(());
        }
        if let Frame::Refused { code, after_ms } = frame {
            let after = Duration::from_millis(after_ms.into());
            let end = LinkClosure::Refused { code, after };
            self.context.close(link, end);
            return Ok(());
        }
        if matches!(owner, LinkOwner::Member(_)) {
            return Ok(self.handle_member_frame(link, frame)?);
        }
        if matches!(frame, Frame::Bye) {
            self.context.close(link, LinkClosure::Bye);
            return Ok(());
        }
        if self.is_outdated_join(link) {
            self.restart_join(link);
            return Ok(());
        }
        // Until the peer is a member, unknown frames count towards the handshake's size limit.
        if matches!(frame, Frame::Unknown { .. }) {
            return self.handle_handshake_frame(link, frame);
        }
        let Some(link) = self.context.links.authenticated(link).cloned() else {
            return self.handle_handshake_frame(link, frame);
        };
        match owner {
            LinkOwner::OutgoingJoin => self.as_joiner().handle_frame(&link, frame)?,
            LinkOwner::IncomingJoin => {
                if self.as_contact().handle_frame(&link, frame)? == JoinProgress::Admitted {
                    self.complete_incoming_join(&link);
                }
            }
            _ => return Err(RefusalCode::ProtocolViolation),
        }
        Ok(())
    }

    fn handle_handshake_frame(&mut self, link: LinkId, frame: Frame) -> Result<(), RefusalCode> {
        let mut links = self.context.links_mut();
        let step = links.handle_handshake_frame(self.identities.cache(), link, frame)?;
        self.advance_handshake(link, step)
    }

    /// Records that we've admitted a joiner, and keeps its connection as a member connection.
    fn complete_incoming_join(&mut self, link: &AuthenticatedLink) {
        self.outgoing.record_other_source();
        self.discovery.handle_peer_joined();
        self.open_member_link(link);
    }
}

// Authenticating and authorizing.
impl Membership {
    pub(super) fn advance_handshake(
        &mut self,
        link: LinkId,
        step: HandshakeStep,
    ) -> Result<(), RefusalCode> {
        match step {
            HandshakeStep::Ignore => {}
            HandshakeStep::Reply(frame) => self.context.links_mut().send_handshake(link, frame),
            HandshakeStep::Verify(source, identity) => {
                let cache = self.identities.cache_mut();
                cache.verify_presented(&mut self.context.outbox, link, source, identity);
            }
            // Nodes that start together may be dialed before their own identity is ready. The
            // dialer then waits for `start_generation`.
            HandshakeStep::AuthorizeDialer(_) if !self.context.local.has_started() => {}
            HandshakeStep::AuthorizeDialer(dialer) => self.answer_dialer(link, &dialer)?,
            HandshakeStep::AuthorizeListener(link) => self.answer_listener(&link)?,
            HandshakeStep::Serve(link) => match link.purpose() {
                LinkPurpose::Join => self.context.links.assign_to_join(&link),
                LinkPurpose::Member => self.open_member_link(&link),
                LinkPurpose::Messages => self.open_message_link(&link),
                // Only the contact point's `Bye` is left.
                LinkPurpose::DialBack(_) => {}
            },
        }
        Ok(())
    }

    /// Replies with our hello if the dialer may connect for the purpose that it gave.
    pub(super) fn answer_dialer(
        &mut self,
        link: LinkId,
        dialer: &AuthenticatedPeer,
    ) -> Result<(), RefusalCode> {
        let purpose = dialer.hello().purpose;
        let mut echo = None;
        match purpose {
            LinkPurpose::Join => {}
            LinkPurpose::DialBack(join) => {
                echo = self.as_joiner().answer_dial_back(join, dialer)?
            }
            LinkPurpose::Member => authorize::member(&self.certificates(), dialer.info())?,
            LinkPurpose::Messages => {
                authorize::messages(&self.context, &self.identities, link, dialer.info())?
            }
        }
        let origin = self.cluster.origin();
        self.context
            .links_mut()
            .send_hello(link, purpose, echo, origin);
        Ok(())
    }

    /// Gets on with whatever we dialed a connection for, if the right peer has answered.
    fn answer_listener(&mut self, link: &AuthenticatedLink) -> Result<(), RefusalCode> {
        let Some(owner) = self.context.links.owner(link.id()) else {
            return Ok(());
        };
        let peer = link.peer();
        match owner {
            LinkOwner::OutgoingJoin => self.as_joiner().request_join(link)?,
            LinkOwner::OldAddress { .. } => self.as_contact().handle_old_address(link)?,
            LinkOwner::DialBack(_) => self.as_contact().handle_dial_back(link)?,
            LinkOwner::Check { id, .. }
            | LinkOwner::MemberDial(id)
            | LinkOwner::MessageDial(id)
                if *id != peer.id =>
            {
                return Err(RefusalCode::WrongMember);
            }
            LinkOwner::Check { check, .. } => {
                self.connectivity.handle_checked(*check, None);
                self.context.close(link.id(), LinkClosure::Bye);
            }
            LinkOwner::MemberDial(_) => {
                authorize::listener(&mut self.context, &self.identities, peer)?;
                authorize::member(&self.certificates(), peer)?;
                self.context
                    .links_mut()
                    .send_handshake(link.id(), Frame::Ready);
                self.open_member_link(link);
            }
            LinkOwner::MessageDial(_) => {
                authorize::listener(&mut self.context, &self.identities, peer)?;
                authorize::member(&self.certificates(), peer)?;
                self.open_message_link(link);
            }
            // These owners never dial.
            LinkOwner::Accepted
            | LinkOwner::IncomingJoin
            | LinkOwner::Member(_)
            | LinkOwner::Messages(..) => {}
        }
        Ok(())
    }

    /// Puts a member connection into service and sends everything that was waiting for one.
    pub(crate) fn open_member_link(&mut self, link: &AuthenticatedLink) {
        // From here on, the connection is trusted for as long as the member with its id is, so the
        // peer must be that member. A contact point that left itself out of its view isn't.
        let (certificates, peer) = (self.certificates(), link.peer());
        let is_trusted = certificates.is_member(peer) && certificates.is_still_valid(peer);
        if self.context.is_tls() && !is_trusted {
            return self.context.close(link.id(), LinkClosure::Bye);
        }
        let context = &mut self.context;
        let member = &peer.id;
        context.links.promote_to_member(context.now, link);
        self.quorum.send_voters(context, link.id());
        context.links_mut().finish_dial(link.id(), member);
        context.requests_mut().handle_connected(member);
        context.links_mut().close_surplus(member);
        context.links_mut().check_older_links(member);
    }

    /// Hands a message connection to the driver, unless the peer lost the right to one during the
    /// handshake.
    fn open_message_link(&mut self, link: &AuthenticatedLink) {
        self.failures.clear(&link.peer().id, Exchange::MessageDial);
        match authorize::messages(&self.context, &self.identities, link.id(), link.peer()) {
            Ok(()) => self.context.links_mut().hand_over(link),
            Err(code) => self.context.close(link.id(), LinkClosure::Cancel(code)),
        }
    }
}

// Closing.
impl Membership {
    /// Gives up on the dials, handshakes and joins whose deadlines have passed.
    pub(crate) fn expire_links(&mut self) {
        while let Some(link) = self.context.links.next_expired(self.context.now) {
            match self.context.links.owner(link) {
                Some(LinkOwner::IncomingJoin) => self.as_contact().handle_timeout(link),
                _ => self.context.links_mut().time_out(link),
            }
            // A failed dial-back ends its join, which mustn't then time out as well.
            while let Some(closed) = self.context.links.next_closed() {
                self.handle_closed(closed);
            }
        }
    }

    /// Restarts the joins whose handshakes are out of date, even if their peers stay silent.
    pub(super) fn restart_outdated_joins(&mut self) {
        for link in self.context.links.ids() {
            if self.is_outdated_join(link) {
                self.restart_join(link);
            }
        }
    }

    /// Returns whether `link` carries a join whose handshake is out of date.
    ///
    /// Either we can no longer vouch for the peer, or we've renewed our certificate, in which case
    /// our record and the dial-back would no longer match our hello.
    fn is_outdated_join(&self, link: LinkId) -> bool {
        let (links, local) = (&self.context.links, &self.context.local);
        let Some(LinkOwner::OutgoingJoin | LinkOwner::IncomingJoin) = links.owner(link) else {
            return false;
        };
        let identity = local.signed_identity().map(SignedIdentity::hash);
        let (hello, join) = (links.our_hello(link), links.authenticated(link));
        hello.is_some_and(|hello| hello.identity != identity)
            || join.is_some_and(|join| !self.certificates().is_still_valid(join.peer()))
    }

    /// Makes a join start over, so that a new handshake either verifies the peer again or tells it
    /// exactly why it's refused.
    fn restart_join(&mut self, link: LinkId) {
        let end = if link.is_dialed() {
            LinkClosure::Outdated
        } else {
            LinkClosure::busy(Duration::ZERO)
        };
        self.context.close(link, end);
    }

    /// Cleans up after a closed connection, which may in turn close others.
    pub(super) fn handle_closed(&mut self, closed: ClosedLink) {
        let link = closed.link;
        let code = closed.end.code();
        let context = &mut self.context;
        self.identities.cache_mut().cancel(link);
        self.identities.forget_strangers(context);
        self.identities.check_switched_listener(context, &closed);
        // How a refusal is reported depends on the join that it ends, so this has to come first.
        if closed.is_unexpected {
            let reason = self.outgoing.reason(closed.addr);
            self.discovery
                .handle_refusal(context, closed.refusal.clone(), reason);
        }
        match &closed.owner {
            LinkOwner::Accepted | LinkOwner::Messages(..) => {}
            LinkOwner::OutgoingJoin => self.as_joiner().handle_closed(&closed),
            LinkOwner::IncomingJoin => self.as_contact().handle_closed(link),
            LinkOwner::OldAddress { .. } => self.as_contact().handle_old_address_closed(link, code),
            LinkOwner::DialBack(_) => self.as_contact().handle_dial_back_closed(link, code),
            // This is ignored if the check has already succeeded.
            LinkOwner::Check { check, .. } => self
                .connectivity
                .handle_checked(*check, Some(closed.fault())),
            LinkOwner::MemberDial(id) => {
                if context.requests_mut().handle_dial_failed(link, id, code) {
                    self.handle_dial_failed(id, &closed);
                }
            }
            LinkOwner::MessageDial(id) => {
                context.links_mut().fail_message_dial(link, id, code);
                if let RefusalCode::Unreachable | RefusalCode::HandshakeTimeout = code {
                    self.failures.record(context, id, Exchange::MessageDial);
                }
                self.handle_dial_failed(id, &closed);
            }
            LinkOwner::Member(_) => {
                context.requests_mut().handle_closed(&closed);
                self.connectivity.handle_closed(link);
            }
        }
        if let (Some((id, _)), Some((generation, kind))) = (closed.owner.member(), closed.loss) {
            let swim = &mut self.context.swim;
            swim.handle_link_lost(self.context.now, id.as_str(), generation, kind);
        }
    }

    /// Reacts to a member that doesn't trust our certificate or doesn't recognise us.
    fn handle_dial_failed(&mut self, id: &MemberId, closed: &ClosedLink) {
        match closed.end.code() {
            // We gave up on the dial ourselves, so the code says nothing about the member.
            _ if matches!(closed.end, LinkClosure::Cancel(_)) => {}
            RefusalCode::JoinFirst if self.context.local.is_running() => {
                let steps = self.discovery.rejoin(
                    &self.context,
                    &self.identities,
                    id,
                    closed.addr,
                    |addr| self.outgoing.is_attempting(addr),
                );
                self.dispatch_discovery(steps);
            }
            code if refuses_certificate(code) => {
                self.identities.handle_certificate_refused(self.context.now);
            }
            _ => {}
        }
    }
}

//! Routes inputs and closed connections to [`Admission`]'s components.

use super::Admission;
use super::action::AdmissionAction;
use super::handshake::LinkHandshake;
use super::link::{LinkClosure, LinkId, LinkOwner};
use super::link_table::LinkInputOutcome;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hello::LinkPurpose;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

impl Admission {
    /// Passes an input to the component responsible for it, refusing the peer on error.
    pub(super) fn handle_received(
        &mut self,
        now: Timestamp,
        link: LinkId,
        received: Result<LinkInputOutcome, RefusalCode>,
    ) -> Result<Option<Frame>, RefusalCode> {
        let context = &mut self.state.context(now);
        let links = &mut self.links;
        let result = match received {
            Ok(LinkInputOutcome::FromContact(join, frame)) => {
                self.joiner.handle_frame(context, links, join, frame)
            }
            Ok(LinkInputOutcome::FromJoiner(frame)) => {
                let cache = &self.identities;
                let acceptor = &mut self.acceptor;
                acceptor.handle_frame(context, links, cache, link, frame)
            }
            Ok(LinkInputOutcome::PeerAuthenticated) => {
                self.handle_peer_authenticated(now, link).map(|()| None)
            }
            Ok(LinkInputOutcome::Nothing) => Ok(None),
            Ok(LinkInputOutcome::ForParent(frame)) => Ok(Some(frame)),
            Ok(LinkInputOutcome::Verify(source, identity)) => {
                let identities = &mut self.identities;
                identities.enqueue_from_handshake(link, source, identity);
                identities.start_queued(context.actions);
                Ok(None)
            }
            Err(code) => Err(code),
        };
        if let Err(code) = result {
            self.links.refuse(&mut self.state.context(now), link, code);
        }
        self.handle_closed(now);
        result
    }

    /// Decides whether to accept a peer that has just authenticated.
    ///
    /// Nodes that start together may be dialed before their own identity is ready. The peer is then
    /// left waiting until [`Admission::set_identity`] calls this again.
    fn handle_peer_authenticated(
        &mut self,
        now: Timestamp,
        link: LinkId,
    ) -> Result<(), RefusalCode> {
        if self.state.local.identity().is_none() {
            return Ok(());
        }
        let Some((work, handshake)) = self.awaiting_authorization(link) else {
            return Ok(());
        };
        let (Some(peer), Some(theirs)) = (handshake.peer(), handshake.theirs()) else {
            return Ok(());
        };
        let work = work.clone();
        let theirs = theirs.clone();
        let context = &mut self.state.context(now);
        let links = &mut self.links;
        let purpose = theirs.purpose;
        match work {
            LinkOwner::Accepted => match purpose {
                LinkPurpose::DialBack(join) => {
                    let joiner = &self.joiner;
                    let local = context.local;
                    let echo = joiner.check_dial_back(local, links, join, &peer, &theirs)?;
                    links.send_hello(context, link, echo);
                }
                LinkPurpose::Join | LinkPurpose::DryRun(_) => links.send_hello(context, link, None),
                LinkPurpose::Member | LinkPurpose::Messages => {
                    context.actions.push_back(AdmissionAction::AuthorizeMember {
                        link,
                        peer,
                        purpose,
                    });
                }
            },
            LinkOwner::Check { id, .. } | LinkOwner::Member(id) | LinkOwner::Messages(id)
                if id != peer.id =>
            {
                return Err(RefusalCode::WrongMember);
            }
            LinkOwner::Check { check, .. } => {
                // Both sides are authenticated: we've verified the listener, and the listener only
                // sends its hello after verifying us.
                let fault = None;
                context
                    .actions
                    .push_back(AdmissionAction::Checked { check, fault });
                links.close(context, link, LinkClosure::Bye(RefusalCode::Unreachable));
            }
            LinkOwner::DialBack(join) => {
                let acceptor = &mut self.acceptor;
                let echo = theirs.echo;
                acceptor.handle_dial_back(context, links, link, join, &peer, echo)?;
            }
            LinkOwner::JoinAttempt(..)
            | LinkOwner::Member(_)
            | LinkOwner::Messages(_)
            | LinkOwner::OldAddress(..) => {
                context
                    .actions
                    .push_back(AdmissionAction::AuthorizeListener {
                        link,
                        peer,
                        purpose,
                    });
            }
            // Connections only get these owners after the handshake.
            LinkOwner::HandedOver
            | LinkOwner::JoinRequest(_)
            | LinkOwner::Authenticated
            | LinkOwner::DryRun { .. } => {}
        }
        Ok(())
    }

    /// Cleans up after all closed connections, which may in turn close others.
    pub(super) fn handle_closed(&mut self, now: Timestamp) {
        while let Some(closed) = self.links.next_closed() {
            let link = closed.link;
            self.identities.cancel(link);
            let context = &mut self.state.context(now);
            let acceptor = &mut self.acceptor;
            let links = &mut self.links;
            match closed.task {
                LinkOwner::Accepted | LinkOwner::HandedOver | LinkOwner::Authenticated => {}
                LinkOwner::Check { check, .. } => {
                    // `Membership` ignores this if the check has already succeeded.
                    let fault = Some(closed.fault());
                    context
                        .actions
                        .push_back(AdmissionAction::Checked { check, fault });
                }
                LinkOwner::DialBack(join) => {
                    let cause = closed.end.code();
                    acceptor.handle_dial_back_closed(context, links, link, join, cause);
                }
                LinkOwner::JoinAttempt(join, _) => {
                    self.joiner.handle_closed(context, join, &closed)
                }
                LinkOwner::JoinRequest(join) => acceptor.handle_closed(context, links, join),
                LinkOwner::Member(id) | LinkOwner::Messages(id) => {
                    context.actions.push_back(AdmissionAction::DialFailed {
                        link,
                        id,
                        addr: closed.addr,
                        code: closed.end.code(),
                    });
                }
                LinkOwner::OldAddress(join, _) => {
                    acceptor.handle_old_address_closed(context, links, link, join);
                }
                LinkOwner::DryRun { join, identity } => {
                    acceptor.handle_closed(context, links, join);
                    if let Some(digest) = identity {
                        self.identities.forget(&digest);
                    }
                }
            }
        }
    }

    /// Returns a connection's owner and handshake if its peer is authenticated but not yet
    /// authorized.
    pub(super) fn awaiting_authorization(
        &self,
        link: LinkId,
    ) -> Option<(&LinkOwner, &LinkHandshake)> {
        let handshake = self.links.handshake(link)?;
        let handshake = handshake.awaits_authorization().then_some(handshake)?;
        Some((self.links.task(link)?, handshake))
    }
}

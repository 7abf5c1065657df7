//! Routes frames from other members to the right component.

use std::sync::Arc;

use super::Membership;
use crate::interface::LinkId;
use crate::links::LinkClosure;
use crate::replication::barrier::{self, PropagationBarrier};
use crate::requests::{ProtocolViolation, ReplyTo};
use crate::sync::{self, SyncCorrections};
use crate::wire::frame::{Frame, Reply, Request};
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_gossip::swim::{Channel, GossipBodyError};
use phalanx_gossip::wire::message::GossipBody;
use phalanx_gossip::wire::sync::SyncPageEntry;

impl Membership {
    /// Handles a frame on a member connection.
    pub(crate) fn handle_member_frame(
        &mut self,
        link: LinkId,
        frame: Frame,
    ) -> Result<(), ProtocolViolation> {
        let (peer, generation) = self.context.links.peer(link).ok_or(ProtocolViolation)?;
        let peer = peer.clone();
        // A later generation can replace a tombstone without any event that would close the
        // connection, and a revocation can't reach an identity that this node no longer stores.
        if self.context.is_tls() && !self.identities.trusts(&peer, generation) {
            self.context.close(link, LinkClosure::Bye);
            return Ok(());
        }
        match frame {
            Frame::Reply {
                reply: Reply::Ack { .. },
                ..
            } => self.context.links_mut().record_ack(link),
            _ => self.context.links_mut().record_received(link),
        }
        match frame {
            Frame::Bye => self.context.links_mut().handle_bye(link),
            Frame::Unknown { .. } => {}
            Frame::Request { id, request } => {
                self.handle_request(ReplyTo { link, id }, &peer, generation, request)?;
            }
            Frame::Reply { id, last, reply } => self.handle_reply(link, id, reply, last)?,
            Frame::Page { entries, .. } => self.merge_page(link, &peer, entries)?,
            Frame::Body(body) => {
                let body = GossipBody::decode(&body).map_err(|_| ProtocolViolation)?;
                let result = self.identities.receive_body(
                    &mut self.context,
                    peer.as_str(),
                    generation,
                    Channel::Connection,
                    &body,
                );
                // A sender that's no longer a member isn't violating the protocol. It just hasn't
                // found out yet.
                if matches!(result, Err(GossipBodyError::Malformed(_))) {
                    return Err(ProtocolViolation);
                }
            }
            Frame::Voters(ids) => {
                self.reachability.handle_voters(&ids);
                self.quorum
                    .compare_voters(self.context.now, &peer, generation, ids);
            }
            _ => return Err(ProtocolViolation),
        }
        Ok(())
    }

    fn handle_request(
        &mut self,
        reply_to: ReplyTo,
        from: &MemberId,
        generation: Generation,
        request: Request,
    ) -> Result<(), ProtocolViolation> {
        let context = &mut self.context;
        match request {
            Request::Ping if self.identities.withholds_acks(context, from) => {}
            Request::Ping => {
                context
                    .swim
                    .handle_contact(context.now, from.as_str(), generation);
                let view = context.swim.view().hash();
                context.reply(reply_to, Reply::Ack { view });
            }
            Request::Sync { view, origin } => {
                self.cluster.observe_cluster(context, from, origin, None);
                context
                    .swim
                    .handle_contact(context.now, from.as_str(), generation);
                sync::reply_to_sync(context, reply_to, view);
                for member in self.cluster.members_to_reconcile(context, from, origin) {
                    self.start_sync(&member);
                }
            }
            Request::WantMembers(ids) => sync::reply_with_members(context, reply_to, &ids),
            Request::WantMetadata(wanted) => {
                self.metadata.handle_request(context, reply_to, &wanted)
            }
            Request::CheckPeers => self
                .connectivity
                .handle_check_peers(context, reply_to, from),
            Request::VerifyChain(chain) => {
                let verified = self.identities.of(from).map(Arc::as_ref);
                self.renewal_polls
                    .handle_verify_chain(context, reply_to, verified, chain);
            }
            Request::Barrier {
                generation,
                metadata,
                is_draining,
            } => {
                let update = PropagationBarrier::new(metadata, is_draining);
                let generation = Generation::new(generation);
                let has_update =
                    update.has_arrived(&context.swim, &self.metadata, from, generation);
                let is_confirmed = has_update && !self.incoming.has_accepted();
                barrier::reply(context, reply_to, from, is_confirmed);
            }
            Request::WantIdentities(_) if !context.is_tls() => return Err(ProtocolViolation),
            Request::WantIdentities(digests) => {
                self.identities.handle_request(context, reply_to, &digests);
            }
            Request::Unknown => context.reply(reply_to, Reply::Unsupported),
        }
        Ok(())
    }

    /// Merges a page of another member's view, sending back corrections for stale entries.
    pub(super) fn merge_page(
        &mut self,
        link: LinkId,
        from: &MemberId,
        entries: Vec<SyncPageEntry>,
    ) -> Result<(), ProtocolViolation> {
        let corrections = self
            .identities
            .receive_page(&mut self.context, from, link, entries);
        self.send_corrections(link, corrections.ok_or(ProtocolViolation)?);
        Ok(())
    }

    /// Sends corrections for stale entries in a page. If we're still joining through the peer,
    /// they're held back until we send our own view.
    pub(super) fn send_corrections(&mut self, link: LinkId, entries: Vec<SyncPageEntry>) {
        if let Some(held) = self.outgoing.corrections(link) {
            held.extend(entries);
        } else if self.context.links.peer(link).is_some() && !entries.is_empty() {
            let mut unique = SyncCorrections::default();
            unique.extend(entries);
            sync::send_pages(&mut self.context, link, unique.into_entries());
        }
    }
}

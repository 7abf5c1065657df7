//! Passes each frame between members to the right part.

use std::sync::Arc;

use crate::admission::{FrameError, LinkId};
use crate::crypto::AdvertisedKeys;
use crate::membership::Membership;
use crate::membership::connections::{ConnectionWork, SyncDigestStep, reply_to_sync, send_pages};
use phalanx_gossip::swim::{FallbackProbeOutcome, GossipBodyError, SyncOutcome};
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::message::GossipBody;
use phalanx_gossip::wire::refusal::RefusalCode;

impl Membership {
    /// Handles a frame from an authenticated peer that is not for admission.
    pub(in crate::membership) fn dispatch_frame(
        &mut self,
        link: LinkId,
        frame: Frame,
    ) -> Result<(), FrameError> {
        let name = frame.name();
        let (mut context, parts) = self.split();
        let context = &mut context;
        let connections = &mut parts.connections;
        if frame == Frame::Bye {
            connections.handle_bye(context, link);
            return Ok(());
        }
        if let (Frame::WantIdentities(digests), true) = (&frame, context.is_tls()) {
            // Every authenticated peer may ask for them, including a joiner that this one has
            // accepted.
            parts
                .identities
                .handle_request(context, &parts.local, link, digests);
            return Ok(());
        }
        let Some((peer, generation)) = connections.peer(link) else {
            return Ok(());
        };
        let peer = peer.clone();
        connections.record_frame(context, link, &peer, &frame);
        let is_joining = connections.join(link).is_some();
        let identities = &mut parts.identities;
        let is_valid = match frame {
            Frame::Identities { entries, last } => identities
                .pending
                .receive(context, connections, link, entries, last)
                .is_some(),
            Frame::Page { entries, last } => {
                let local = &parts.local;
                let corrections = identities.receive_page(context, local, &peer, link, entries);
                let is_valid = corrections.is_some();
                connections.reply_to_page(context, link, corrections.unwrap_or_default());
                if connections.receive_page(link, last, context.deadline()) {
                    connections.finish_sync(context, link, SyncOutcome::Done);
                }
                is_valid
            }
            // A contact point sends nothing else before this node has joined.
            _ if is_joining => false,
            Frame::Body(body) => match GossipBody::decode(&body) {
                Ok(body) => {
                    let local = &parts.local;
                    let from = peer.as_str();
                    let result = identities.receive_body(context, local, from, generation, &body);
                    // A sender that is no longer a member violates no rule. It will learn its state
                    // later.
                    !matches!(result, Err(GossipBodyError::Malformed(_)))
                }
                Err(_) => false,
            },
            Frame::Digest { entries, last } => {
                match connections.receive_digest(link, entries, last, context.deadline()) {
                    SyncDigestStep::Complete(theirs) => {
                        let diff = context.swim.view().compare(&theirs);
                        context.send(link, Frame::Want(diff.want));
                        send_pages(context, link, diff.give);
                        true
                    }
                    SyncDigestStep::More => true,
                    SyncDigestStep::Unexpected => false,
                }
            }
            Frame::CheckPeers { request } => {
                parts
                    .connectivity
                    .handle_check_peers(context, connections, link, &peer, request);
                true
            }
            Frame::PeerCheckReport {
                request,
                failure,
                checks,
            } => {
                connections.finish(link, |work| matches!(work, ConnectionWork::PeerCheck(_)));
                let reply = failure.map_or(Ok(checks), Err);
                parts.connectivity.receive(&peer, request, reply);
                true
            }
            Frame::VerifyChain { request, chain } => {
                let verified = identities.of(&peer).map(Arc::as_ref);
                parts.connectivity.handle_verify_chain(
                    context,
                    connections,
                    link,
                    verified,
                    request,
                    chain,
                );
                true
            }
            Frame::Metadata { entries, last } => parts
                .metadata
                .receive(context, connections, link, entries, last)
                .is_some(),
            Frame::MetadataDelta { deltas, last } => parts
                .metadata
                .receive_deltas(context, connections, identities, link, deltas, last)
                .is_some(),
            Frame::Keys(ring) => {
                let keys = &mut parts.keys;
                keys.receive(context, connections, identities, link, &peer, &ring);
                true
            }
            Frame::Probe { probe, .. } => {
                context
                    .swim
                    .handle_contact(context.now, peer.as_str(), generation);
                let view = context.swim.view().hash();
                context.send(link, Frame::ProbeAck { probe, view });
                true
            }
            Frame::ProbeAck { probe, view } => {
                if context.is_live(&peer) {
                    parts.quorum.handle_ack(&peer, probe);
                } else if parts.quorum.is_probe(probe) {
                    // A dead voter responds. In a sync, each end refutes its death.
                    parts.keys.start_sync(context, connections, link);
                }
                let outcome = FallbackProbeOutcome::Acked { view };
                context.swim.handle_fallback(context.now, probe, outcome);
                true
            }
            Frame::Same => {
                connections.finish_sync(context, link, SyncOutcome::Done);
                true
            }
            Frame::Sync {
                key_ids,
                view,
                origin,
            } => {
                parts.joining.cluster.observe_cluster(context, origin, None);
                context
                    .swim
                    .handle_contact(context.now, peer.as_str(), generation);
                if let Some(advertised) = AdvertisedKeys::from_ids(&key_ids) {
                    let keys = &mut parts.keys;
                    keys.handle_advertised(context, connections, peer.as_str(), advertised);
                }
                parts.keys.offer(context, identities, link, &peer, &key_ids);
                reply_to_sync(context, link, view);
                true
            }
            Frame::Voters(ids) => {
                parts.quorum.compare_voters(&peer, generation, ids);
                true
            }
            Frame::WantMetadata(digests) => {
                parts.metadata.handle_request(context, link, &digests);
                true
            }
            Frame::WantMetadataDelta(requests) => {
                parts
                    .metadata
                    .handle_delta_request(context, link, &requests);
                true
            }
            Frame::Want(ids) => {
                let entries = context.swim.view().pages_for(&ids);
                send_pages(context, link, entries);
                true
            }
            _ => false,
        };
        if is_valid {
            return Ok(());
        }
        let code = RefusalCode::ProtocolViolation;
        parts.connections.close(context, link, Some(code));
        Err(FrameError { frame: name, code })
    }
}

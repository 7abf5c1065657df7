//! Polls members by datagram, so that a barrier needn't dial a large cluster.
//!
//! A datagram has no room for the member's whole view, so the reply only lists those that have just
//! joined through it. Members that joined earlier should have reached the poller by now. If the view
//! hashes suggest otherwise, the members that are connected anyway are asked for their full lists.
//!
//! | situation | what happens |
//! |---|---|
//! | the member can't be sent datagrams, or predates these polls | a request over a connection |
//! | no reply | a request if the member is connected, and otherwise two more datagrams first |
//! | it lacks metadata that it should have by now | a request, which fails if TCP is the obstacle |
//! | it confirms with a different view hash | a request, if that needs no dial or nobody is connected |

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::{PropagationBarrier, finish, knows_all, list_entry};
use crate::context::MembershipContext;
use crate::interface::BarrierOutcome;
use crate::replication::metadata::MetadataStore;
use crate::requests::RequestOwner;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::barrier::BarrierMessage;

/// How many datagrams to send a member before dialing it.
const SENDS_MAX: u32 = 3;

/// The driver's question whether an update has reached a member.
#[derive(Debug)]
pub(crate) struct BarrierPoll {
    pub(crate) tag: u64,
    pub(crate) member: MemberId,
    pub(crate) update: PropagationBarrier,
    pub(crate) timeout: Duration,
}

/// The polls that are waiting for a datagram, by nonce.
#[derive(Debug, Default)]
pub(crate) struct DatagramPolls(BTreeMap<u64, SentPoll>);

#[derive(Debug)]
struct SentPoll {
    poll: BarrierPoll,
    sends: u32,
    retry_at: Timestamp,
}

impl DatagramPolls {
    pub(crate) fn start(&mut self, context: &mut MembershipContext, poll: BarrierPoll) {
        let nonce = context.rng.random();
        self.advance(context, nonce, poll, 0);
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut MembershipContext) {
        let now = context.now;
        let due: Vec<_> = self.0.extract_if(.., |_, it| it.retry_at <= now).collect();
        for (nonce, SentPoll { poll, sends, .. }) in due {
            self.advance(context, nonce, poll, sends);
        }
    }

    /// Takes the next step for a poll that has gone unanswered `sends` times.
    fn advance(
        &mut self,
        context: &mut MembershipContext,
        nonce: u64,
        poll: BarrierPoll,
        sends: u32,
    ) {
        let member = context.swim.member(poll.member.as_str());
        let Some(member) = member.filter(|it| it.state().is_live() && context.local.is_running())
        else {
            return poll.fail(context);
        };
        let is_connected = context.links.is_connected(&poll.member);
        if !context.swim.can_announce_to(member) || sends > 0 && is_connected {
            poll.request(context);
        } else if sends < SENDS_MAX {
            let (metadata, is_draining) = poll.update.to_parts();
            let message = BarrierMessage::Poll {
                nonce,
                metadata,
                is_draining,
            };
            context.swim.send_barrier(&poll.member, &message);
            let sent = SentPoll {
                sends: sends + 1,
                retry_at: context.now + poll.timeout / SENDS_MAX,
                poll,
            };
            self.0.insert(nonce, sent);
        } else if context.should_defer_dial(&poll.member) {
            poll.fail(context);
        } else {
            poll.request(context);
        }
    }

    /// Answers a member's poll, or handles its reply to ours. `is_admitting` says whether a joiner
    /// has received our view but isn't a member yet.
    pub(crate) fn handle_message(
        &mut self,
        context: &mut MembershipContext,
        store: &MetadataStore,
        is_admitting: bool,
        from: &MemberId,
        message: BarrierMessage,
    ) {
        match message {
            BarrierMessage::Poll {
                nonce,
                metadata,
                is_draining,
            } => {
                let swim = &context.swim;
                // Without a reply, the member will ask for the full list.
                let Some(joiners) = swim.recent_joiners() else {
                    return;
                };
                let update = PropagationBarrier::new(metadata, is_draining);
                let has_update = (swim.member(from.as_str()))
                    .is_some_and(|it| update.has_arrived(swim, store, from, it.generation()));
                let reply = BarrierMessage::Reply {
                    nonce,
                    is_confirmed: has_update && !is_admitting,
                    has_messages: context.links.message_links(from).next().is_some(),
                    view: swim.view().hash(),
                    joiners: joiners.map(list_entry).collect(),
                };
                context.swim.send_barrier(from, &reply);
            }
            BarrierMessage::Reply {
                nonce,
                is_confirmed,
                has_messages,
                view,
                joiners,
            } => {
                let is_awaited = |_: &u64, sent: &mut SentPoll| sent.poll.member == *from;
                let awaited = self.0.extract_if(nonce..=nonce, is_awaited).next();
                let Some((_, SentPoll { poll, .. })) = awaited else {
                    return;
                };
                let links = &context.links;
                let is_list_cheap = links.is_connected(from) || links.members().next().is_none();
                let (version, _) = poll.update.to_parts();
                if !is_confirmed && version > 0 && store.is_settled(context.now) {
                    poll.request(context);
                } else if !is_confirmed || !knows_all(&context.swim, &joiners) {
                    finish(context, poll.tag, BarrierOutcome::Pending);
                } else if view != context.swim.view().hash() && is_list_cheap {
                    poll.request(context);
                } else {
                    finish(
                        context,
                        poll.tag,
                        BarrierOutcome::Confirmed { has_messages },
                    );
                }
            }
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.0.values().map(|sent| sent.retry_at).min()
    }
}

impl BarrierPoll {
    /// Polls the member over a connection, preceded by the drain that it may have missed.
    fn request(self, context: &mut MembershipContext) {
        if let PropagationBarrier::Draining(_) = self.update {
            let body = context.swim.local_record_body();
            context.links_mut().send_body(&self.member, body);
        }
        let request = self.update.to_request(context.local.generation());
        let (owner, deadline) = (RequestOwner::Barrier(self.tag), context.now + self.timeout);
        context.request(&self.member, owner, request, deadline);
    }

    fn fail(self, context: &mut MembershipContext) {
        let outcome = BarrierOutcome::Failed(RefusalCode::Unreachable);
        finish(context, self.tag, outcome);
    }
}

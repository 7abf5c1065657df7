//! Polls members by datagram, so that a barrier needn't dial a large cluster.
//!
//! A datagram has no room for the member's whole view, so the reply only lists those that have just
//! joined through it. Members that joined earlier should have reached the poller by now. If the view
//! hashes suggest otherwise, one member is asked for its full list.
//!
//! | situation | what happens |
//! |---|---|
//! | the member can't be sent datagrams, or predates these polls | a request over a connection |
//! | no reply | a request if the member is connected, and otherwise two more datagrams first |
//! | it lacks metadata that it should have by now | a request, which fails if TCP is the obstacle |
//! | it confirms with a different view hash | a request, for one member that is connected unless nobody is |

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
use phalanx_gossip::wire::delivery::Delivery;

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

/// The polls that are waiting for a datagram.
#[derive(Debug, Default)]
pub(crate) struct DatagramPolls {
    by_nonce: BTreeMap<u64, SentPoll>,
    /// The member that was last asked for its full list, and until when no other needs to be.
    lister: Option<(MemberId, Timestamp)>,
    /// Whether every poll about a drain was answered without a retry, or `None` before the first.
    is_lossless: Option<bool>,
}

#[derive(Debug)]
struct SentPoll {
    poll: BarrierPoll,
    sends: u32,
    sent_at: Timestamp,
    retry_at: Timestamp,
}

impl DatagramPolls {
    pub(crate) fn start(&mut self, context: &mut MembershipContext, poll: BarrierPoll) {
        let nonce = context.rng.random();
        self.advance(context, nonce, poll, 0);
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut MembershipContext) {
        let now = context.now;
        let due: Vec<_> = self
            .by_nonce
            .extract_if(.., |_, it| it.retry_at <= now)
            .collect();
        for (nonce, SentPoll { poll, sends, .. }) in due {
            self.record_outcome(&poll, false);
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
            context
                .swim
                .send_barrier(context.now, &poll.member, &message);
            let sent = SentPoll {
                sends: sends + 1,
                sent_at: context.now,
                retry_at: poll.retry_at(context),
                poll,
            };
            self.by_nonce.insert(nonce, sent);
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
                context.swim.send_barrier(context.now, from, &reply);
            }
            BarrierMessage::Reply {
                nonce,
                is_confirmed,
                has_messages,
                view,
                joiners,
            } => {
                let is_awaited = |_: &u64, sent: &mut SentPoll| sent.poll.member == *from;
                let awaited = self.by_nonce.extract_if(nonce..=nonce, is_awaited).next();
                let Some((_, SentPoll { poll, sent_at, .. })) = awaited else {
                    return;
                };
                self.record_outcome(&poll, true);
                self.postpone_retries(context, sent_at);
                let (version, _) = poll.update.to_parts();
                if !is_confirmed && version > 0 && store.is_settled(context.now) {
                    poll.request(context);
                } else if !is_confirmed || !knows_all(&context.swim, &joiners) {
                    finish(context, poll.tag, BarrierOutcome::Pending);
                } else if view != context.swim.view().hash() && self.choose_lister(context, &poll) {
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

    /// Gives more time to the polls that went out along with one that has just been answered. If this
    /// node is short of CPU, their replies may be waiting in its socket.
    fn postpone_retries(&mut self, context: &MembershipContext, sent_at: Timestamp) {
        for other in self.by_nonce.values_mut() {
            if sent_at <= other.sent_at + other.poll.timeout {
                other.retry_at = other.poll.retry_at(context);
            }
        }
    }

    /// Returns whether to ask a poll's member for its full list. Once chosen, a member stays the
    /// choice for as long as it is being polled, so the barrier can't finish without a list.
    fn choose_lister(&mut self, context: &MembershipContext, poll: &BarrierPoll) -> bool {
        let links = &context.links;
        let is_chosen = match &self.lister {
            Some((member, until)) if context.now < *until => *member == poll.member,
            _ => links.is_connected(&poll.member) || links.members().next().is_none(),
        };
        if is_chosen {
            self.lister = Some((poll.member.clone(), context.now + poll.timeout * 2));
        }
        is_chosen
    }

    fn record_outcome(&mut self, poll: &BarrierPoll, is_answered: bool) {
        if let PropagationBarrier::Draining(_) = poll.update {
            *self.is_lossless.get_or_insert(true) &= is_answered;
        }
    }

    /// Returns how to send this node's final record. It only does without gossip if the drain has
    /// shown that datagrams reach every member.
    pub(crate) const fn delivery_for_leave(&self) -> Delivery {
        match self.is_lossless {
            Some(true) => Delivery::Announcement,
            _ => Delivery::Gossip,
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.by_nonce.values().map(|sent| sent.retry_at).min()
    }
}

impl BarrierPoll {
    fn retry_at(&self, context: &MembershipContext) -> Timestamp {
        context.now + (self.timeout / SENDS_MAX).max(context.swim.prober().patience())
    }

    /// Polls the member over a connection, preceded by the record that it may have missed.
    fn request(self, context: &mut MembershipContext) {
        let body = context.swim.local_record_body();
        context.links_mut().send_body(&self.member, body);
        let request = self.update.to_request(context.local.generation());
        let (owner, deadline) = (RequestOwner::Barrier(self.tag), context.now + self.timeout);
        context.request(&self.member, owner, request, deadline);
    }

    fn fail(self, context: &mut MembershipContext) {
        let outcome = BarrierOutcome::Failed(RefusalCode::Unreachable);
        finish(context, self.tag, outcome);
    }
}

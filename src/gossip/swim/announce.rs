//! Spreads a change without gossip, by telling every member once.
//!
//! Gossip sends each member about 18 copies of a record, and every copy wakes the member up. While
//! changes are rare, a record therefore spreads like this instead:
//!
//! 1. Its owner, or a joiner's contact point, sends every member an *announcement*. Whoever gets
//!    one doesn't gossip the record.
//! 2. Once a member holds the identity and metadata that the record names, it *offers* the record
//!    to a few connected members, which can fetch those without a handshake.
//! 3. A member that missed the announcement hears of the record through an offer, or in the ack to
//!    its next probe, and gossips it as usual. The announcer also repeats it on its gossip ticks.
//!
//! A [busy](Swim::is_busy) node neither announces nor offers. It gossips, which packs many records
//! into each datagram. So does a node that changes its record at the same moment as another.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::index::MemberIndex;
use super::spread::announcements::CHANGES_MAX;
use super::{Member, Swim, SwimAction};
use crate::member::{Lifecycle, MemberId};
use crate::wire::barrier::{BarrierMessage, JOINERS_MAX};
use crate::wire::delivery::Delivery;
use crate::wire::update::RecordRef;
use phalanx_common::Timestamp;

/// A node waits up to a millisecond for every this many members before announcing its own change.
const MEMBERS_PER_MILLI: usize = 4;

impl Swim {
    /// Acts on how a member's current record arrived, and ignores any other record.
    ///
    /// This happens by itself unless the record had to wait for its identity. `is_new` says whether
    /// this copy was the one that changed the view.
    pub fn handle_delivery(
        &mut self,
        now: Timestamp,
        from: &str,
        record: &RecordRef<'_>,
        is_new: bool,
    ) {
        let (delivery, has_metadata) = (record.delivery, record.metadata.digest.is_some());
        if delivery == Delivery::Gossip && !has_metadata {
            return;
        }
        let members = &self.view.members;
        let Some(index) = members.find_by_encoding(record.id.as_bytes(), record.encoded) else {
            return;
        };
        let member = members.member(index);
        let id = member.id().clone();
        // Otherwise, the queue holds an accusation or a forget request rather than the record.
        let is_undisputed = member.version() == record.version() && !members.is_forgetting(index);
        if has_metadata && let Some(from) = members.id_of(from) {
            let id = id.clone();
            self.context
                .push(SwimAction::MetadataSender { id, from, delivery });
        }
        if !self.is_busy(now) {
            if delivery == Delivery::Announcement && is_undisputed {
                self.dissemination.queue.remove(index);
            }
            if delivery != Delivery::Gossip && is_new {
                self.context.push(SwimAction::Offer(id));
            }
        }
        let announcements = &mut self.dissemination.announcements;
        if delivery == Delivery::Announcement
            && (is_new || !announcements.announced.contains(index))
        {
            let has_collided = announcements.local_due.take().is_some();
            self.remember_announcement(now, index, record.lifecycle);
            if has_collided {
                self.publish(self.context.config.broadcast_updates);
            }
        }
    }

    /// Offers the current records of `ids` to `recipients`, and to the members that have just
    /// joined through this node, since the announcer may not have known them.
    pub fn offer(&mut self, ids: &[MemberId], recipients: &[MemberId]) {
        let members = &self.view.members;
        let index_of = |id: &MemberId| {
            let is_local = id == self.view.local.id();
            let local = is_local.then_some(MemberIndex::LOCAL);
            local.or_else(|| members.find(id.as_str()))
        };
        let offers: Vec<(_, Arc<[u8]>)> = (ids.iter().filter_map(index_of))
            .filter_map(|it| Some((it, Delivery::Offer.mark(self.view.shareable(it)?).into())))
            .collect();
        let recipients = recipients.iter().filter_map(|it| members.find(it.as_str()));
        let joiners = self.dissemination.announcements.joiners.members();
        let mut recipients: Vec<_> = recipients.chain(joiners).collect();
        recipients.retain(|it| members.version(*it).state.is_live());
        recipients.sort_unstable();
        recipients.dedup();
        for to in recipients {
            let others = offers.iter().filter(|(about, _)| *about != to);
            let others: Vec<_> = others.map(|(_, offer)| Arc::clone(offer)).collect();
            self.messages().send_records(to, &others);
        }
    }

    /// Sends a member a barrier's poll or reply in a datagram. A poll also announces this node's
    /// record, and since every member is polled, it replaces an announcement that is still to come.
    pub fn send_barrier(&mut self, now: Timestamp, to: &MemberId, message: &BarrierMessage) {
        if let BarrierMessage::Poll { .. } = message
            && self.dissemination.announcements.local_due.take().is_some()
        {
            self.start_announcement(now, MemberIndex::LOCAL, Vec::new());
        }
        if let Some(to) = self.view.members.find(to.as_str()) {
            self.messages().send_barrier(to, message);
        }
    }

    /// Returns whether a member can be sent announcements and barrier polls without a connection.
    #[must_use]
    pub fn can_announce_to(&self, member: &Member) -> bool {
        member.record().accepts_announcements && self.view.exchanges_datagrams(member)
    }

    /// Returns the live members that have joined through this node in the last few seconds, or
    /// `None` if there were too many to remember.
    #[must_use]
    pub fn recent_joiners(&self) -> Option<impl Iterator<Item = &Member>> {
        let joiners = &self.dissemination.announcements.joiners;
        let members = joiners.members().map(|it| self.view.members.member(it));
        (joiners.len() < JOINERS_MAX).then(|| members.filter(|it| it.state().is_live()))
    }

    /// Spreads a change to this node's own record.
    ///
    /// A shared timer or a configuration push can make every member change at once, before any of
    /// them is busy. Each therefore waits for a random moment, and only the first gets to announce.
    pub(super) fn announce_local_change(&mut self, now: Timestamp) {
        let millis_max = self.view.live_len() / MEMBERS_PER_MILLI;
        let delay = if self.is_busy(now) {
            Duration::ZERO
        } else {
            Duration::from_millis(self.context.rng.random_range(0..=millis_max as u64))
        };
        self.dissemination.announcements.local_due = Some(now + delay);
        self.send_announcements(now);
    }

    /// Announces this node's record or a joiner's, unless this node is busy or no member would get
    /// it. Returns whether it did.
    pub(super) fn announce(&mut self, now: Timestamp, about: MemberIndex) -> bool {
        if self.is_busy(now) {
            return false;
        }
        let others = self.view.members.live().filter(|(to, _)| *to != about);
        let recipients = others.filter(|(_, member)| self.can_announce_to(member));
        let recipients: Vec<_> = recipients.map(|(to, _)| to).collect();
        if recipients.is_empty() {
            return false;
        }
        self.start_announcement(now, about, recipients);
        true
    }

    fn start_announcement(
        &mut self,
        now: Timestamp,
        about: MemberIndex,
        recipients: Vec<MemberIndex>,
    ) {
        let member = self.view.member(about);
        let (id, lifecycle) = (member.id().clone(), member.record().lifecycle);
        let update = Delivery::Announcement.mark(member.encoded()).into();
        let announcements = &mut self.dissemination.announcements;
        announcements.enqueue(recipients.into_iter(), &update);
        // An unmarked copy could overtake the announcement, and have its recipient dial the owner.
        self.dissemination.queue.push(about, update);
        self.send_burst(now);
        self.remember_announcement(now, about, lifecycle);
        self.context.push(SwimAction::Offer(id));
    }

    /// Sends the announcements that are due.
    pub(super) fn send_announcements(&mut self, now: Timestamp) {
        let local_due = &mut self.dissemination.announcements.local_due;
        if local_due.take_if(|at| *at <= now).is_some() && !self.announce(now, MemberIndex::LOCAL) {
            self.publish(self.context.config.broadcast_updates);
        }
        self.send_burst(now);
    }

    fn send_burst(&mut self, now: Timestamp) {
        for (to, update) in self.dissemination.announcements.next_burst(now) {
            self.messages().broadcast(&[to], &update);
        }
    }

    /// Sends a joiner the records that were announced while it was joining. The view that it was
    /// given may be older than those, and nobody is gossiping them.
    pub(super) fn catch_up_joiner(&mut self, now: Timestamp, joiner: MemberIndex) {
        self.dissemination.announcements.expire(now);
        let records: Vec<_> = self.messages().announced_records(joiner).cloned().collect();
        self.messages().send_records(joiner, &records);
        let joiners = &mut self.dissemination.announcements.joiners;
        joiners.push(now, &self.context.config, joiner);
    }

    fn remember_announcement(&mut self, now: Timestamp, about: MemberIndex, lifecycle: Lifecycle) {
        let announced = &mut self.dissemination.announcements.announced;
        // A drain and the leave that follows it amount to one change.
        if lifecycle != Lifecycle::Active {
            announced.retain(|index| index != about);
        }
        announced.push(now, &self.context.config, about);
    }

    /// Returns whether this node is slow, or has so many changes to spread that batching them costs
    /// less than sending each on its own.
    fn is_busy(&mut self, now: Timestamp) -> bool {
        let announcements = &mut self.dissemination.announcements;
        announcements.expire(now);
        let changes = announcements.announced.len() + self.dissemination.queue.len();
        changes >= CHANGES_MAX || self.prober.is_slow()
    }
}

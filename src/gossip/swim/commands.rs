//! The commands that the layers above give to [`Swim`].

use std::sync::Arc;

use super::probe::pings::PingPurpose;
use super::spread::leave::LeaveAnnouncer;
use super::state::untrusted::UntrustedMembers;
use super::{BROADCAST_FANOUT, ForgetError, Swim};
use crate::member::{Lifecycle, MemberId, MemberRecord};
use crate::wire::update::{RecordRef, UpdateRef};
use phalanx_time::Timestamp;

impl Swim {
    /// Admits a member whose address this node has validated. Its record is applied and spread like
    /// any new record.
    pub fn admit(&mut self, now: Timestamp, record: &RecordRef<'_>) {
        let is_new = self.apply(now, &UpdateRef::Record(record.clone()));
        // The view may have a newer record, whose address is not validated.
        if let Some(index) = self.view.members.find(record.id)
            && self.view.members.member(index).record().addr == record.addr
        {
            self.updates(now).set_validated(index);
            self.probes(now).enroll(index);
            // The member has just responded, so its record is not from before a suspension.
            if is_new && self.view.stale.contains(index) {
                self.view.stale.remove(index);
                self.dissemination.queue.push(index, record.encoded.into());
            }
        }
        if is_new {
            // If several members spread the record from the beginning, nodes that join at the same
            // time know each other sooner.
            let targets = if self.context.config.broadcast_updates {
                self.order.broadcast_targets(&mut self.context.rng)
            } else {
                self.order.sample(&mut self.context.rng, BROADCAST_FANOUT)
            };
            self.messages().broadcast(&targets, record.encoded);
        }
        self.finish(now);
    }

    /// Announces a change of this node's own record. If the generation is unchanged, this raises
    /// the incarnation and ignores the one in `record`. If the generation is higher, it takes the
    /// record as it is. If the generation is lower, it ignores the record.
    pub fn set_local(&mut self, now: Timestamp, record: MemberRecord) {
        // Each leave waits until all members know that this node is draining, and have its last
        // metadata. Gossip can miss a member, and the next sync may come too late.
        let is_urgent = record.lifecycle == Lifecycle::Draining;
        if self.view.local.update(now, &mut self.context, record) {
            self.publish(is_urgent || self.context.config.broadcast_updates);
        }
        self.finish(now);
    }

    /// Sets the SHA-256 of the public key in a member's certificate. Pass `None` if it is this
    /// node's own key. Members with the same key form one key group, because the holder of the key
    /// may have created them as Sybil members. They share one slot in the probe order, and count as
    /// one member in random choices and limits.
    pub fn set_key(&mut self, id: &str, key: Option<[u8; 32]>) {
        if let Some(index) = self.view.members.find(id) {
            self.order.set_key(&mut self.context.rng, index, key);
        }
    }

    /// Announces that this node leaves. [`LeaveFinished`](super::SwimAction::LeaveFinished)
    /// follows. From now on, this node does not probe, suspect or refute. It still sends acks and
    /// forwards updates.
    pub fn leave(&mut self, now: Timestamp) {
        if self.view.local.has_left() {
            return;
        }
        let mut to = self.order.broadcast_targets(&mut self.context.rng);
        to.extend(self.prober.unvalidated.members().take(BROADCAST_FANOUT));
        self.prober.stop();
        self.view.suspicions.clear();
        self.dissemination.clear_remote_accusations();
        self.view.local.leave(now);
        self.publish(false);
        // The others get the record once too, because gossip fails if most members leave together.
        let live = self.view.members.live();
        let others = live.filter(|(index, member)| member.is_validated() && !to.contains(index));
        let others: Vec<_> = others.map(|(index, _)| index).collect();
        let record = Arc::clone(self.local().encoded());
        self.messages().broadcast(&others, &record);
        self.leave = LeaveAnnouncer::new(now, &to);
        self.advance_leave(now);
        self.finish(now);
    }

    /// Drops the tombstone of a member that is dead or has left, after this node has requested the
    /// others to do the same. They wait until the member has been gone for
    /// [`SwimConfig::id_reservation_time`](super::SwimConfig::id_reservation_time).
    ///
    /// # Errors
    ///
    /// [`ForgetError`] if the member is live or unknown.
    pub fn forget(&mut self, now: Timestamp, id: &str) -> Result<(), ForgetError> {
        let changed = self.updates(now).request_forget(id)?;
        self.handle_change(now, Some(changed));
        self.finish(now);
        Ok(())
    }

    /// Drops old updates about other members from the queue. Call this after a contact point has
    /// sent its whole view, because the contact point spreads these updates itself. Updates about
    /// members that started in the last seconds stay, unless the queue is long.
    pub fn drop_old_updates(&mut self, now: Timestamp) {
        self.dissemination.drop_old(now, &self.view.members);
    }

    /// Stores the record of a member that other nodes trust and this node does not. Pass `None`
    /// after a change of the trusted certificates, to forget all such members.
    pub fn update_untrusted(&mut self, record: Option<MemberRecord>) {
        let Some(record) = record else {
            self.view.untrusted = UntrustedMembers::default();
            return;
        };
        let index = self.view.members.find(record.id.as_str());
        let current = index.map(|index| self.view.members.version(index));
        self.view.untrusted.update(record, current);
    }

    /// Removes a live member that this node no longer trusts. It does not notify the other members,
    /// because they may still trust the member.
    pub fn distrust(&mut self, now: Timestamp, id: &str) {
        let changed = self.updates(now).distrust(id);
        if self.handle_change(now, changed) {
            self.finish(now);
        }
    }

    /// Pings a voter by datagram. Its ack has no effect on failure detection, and only causes
    /// [`VoterAcked`](super::SwimAction::VoterAcked). A dead voter also gets its accusation, so
    /// that it can refute. Does nothing if one of the two has no UDP socket, or if the address is
    /// not validated.
    pub fn ping_voter(&mut self, now: Timestamp, id: &MemberId) {
        let members = &self.view.members;
        let is_pinged = |index: &_| {
            let member = members.member(*index);
            member.is_validated() && member.record().udp && self.local().record().udp
        };
        if let Some(index) = members.find(id.as_str()).filter(is_pinged) {
            let nonce = self.probes(now).nonce(index, PingPurpose::Voter);
            self.messages().ping_without_updates(index, nonce);
        }
    }

    /// Marks a member as [flapping](super::Member::is_flapping), or removes the mark. Returns
    /// whether that is a change. The mark has no effect on failure detection.
    pub fn set_flapping(&mut self, id: &MemberId, flapping: bool) -> bool {
        let index = self.view.members.find(id.as_str());
        index.is_some_and(|index| self.view.members.set_flapping(index, flapping))
    }
}

//! The questions that several rules ask about a snapshot.

use std::collections::BTreeSet;

use crate::api::snapshot::NodeSnapshot;
use phalanx_gossip::member::{MemberId, MemberState, Role};
use phalanx_gossip::swim::Member;

impl NodeSnapshot {
    /// Returns whether another member could renew its certificate without this node finding out.
    /// The new chain can only be fetched over a connection.
    #[must_use]
    pub fn may_miss_renewal_of(&self, id: &MemberId) -> bool {
        id != self.local().id()
            && (self.is_expired || self.unreachable.is_some() || self.refused_by.contains_key(id))
    }

    pub(super) fn count(&self, filter: impl Fn(&Member) -> bool) -> usize {
        self.members.iter().filter(|member| filter(member)).count()
    }

    pub(super) fn ids(&self, filter: impl Fn(&Member) -> bool) -> Vec<MemberId> {
        let members = self.members.iter().filter(|member| filter(member));
        members.map(|member| member.id().clone()).collect()
    }

    /// Returns the voters in `state`, where `None` stands for voters that this node doesn't know.
    pub(super) fn voters_in(&self, state: Option<MemberState>) -> Vec<MemberId> {
        let voters = self.voters.iter().filter(|(_, it)| *it == state);
        voters.map(|(id, _)| id.clone()).collect()
    }

    /// Returns whether a member should be running, and so is worth reporting if it isn't.
    pub(super) fn expects(&self, id: &MemberId) -> bool {
        !self.lost_gateways.contains(id)
    }

    /// Returns `members` without those whose certificates have expired. This node refuses their
    /// connections itself, so the network isn't to blame for any failures.
    pub(super) fn without_expired(&self, members: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
        let mut members = members.clone();
        for (id, validity) in &self.validities {
            if self.wall_time > validity.not_after {
                members.remove(id);
            }
        }
        members
    }

    /// Returns how many members this node is cut off from but no longer lists.
    pub(super) fn missing_without_tombstone(&self) -> usize {
        self.unreachable.as_ref().map_or(0, |unreachable| {
            let listed = self.count(|it| unreachable.contains(it.id()));
            unreachable.len() - listed
        })
    }

    /// Returns how many of the expected brokers have left or are unknown.
    pub(super) fn absent_brokers(&self) -> usize {
        let present = self.count(|it| it.role() == Role::Broker && it.state() != MemberState::Left);
        self.cluster_size.saturating_sub(present)
    }
}

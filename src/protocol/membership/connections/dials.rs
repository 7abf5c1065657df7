//! [`PendingDials`] has the members that are being dialed, and the jobs that wait for each
//! connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::jobs::PendingPeerRequest;
use super::liveness::STALL_TIMEOUT;
use crate::admission::{AmplificationLimit, LinkId};
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::MemberId;
use phalanx_time::Timestamp;

/// The maximum number of jobs that wait for one connection. Further ones are dropped, like lost
/// datagrams.
const JOBS_MAX: usize = 16;

/// The running dials to members.
#[derive(Debug, Default)]
pub(in crate::membership) struct PendingDials {
    /// The dials for jobs, at most one for each member.
    for_jobs: BTreeMap<MemberId, MemberDial>,
    for_messages: BTreeMap<LinkId, MemberId>,
    /// The members at whose address a node with the same id and another key has responded.
    address_reused: BTreeSet<MemberId>,
    /// Limits dials to unvalidated addresses.
    unvalidated_limit: AmplificationLimit<SocketAddr>,
}

#[derive(Debug)]
struct MemberDial {
    link: LinkId,
    jobs: Vec<PendingPeerRequest>,
    /// When a quorum probe first waited for it.
    voter_probe_at: Option<Timestamp>,
}

impl PendingDials {
    /// Returns the address of a member if this node may dial it now. Dials to an unvalidated member
    /// are rate-limited, because it may be a Sybil member at the address of a third party.
    pub(in crate::membership) fn reserve_dial(
        &mut self,
        context: &MembershipContext<'_>,
        id: &MemberId,
    ) -> Option<SocketAddr> {
        let member = context.swim.member(id.as_str())?;
        let addr = member.record().addr;
        let may_dial =
            member.is_validated() || self.unvalidated_limit.try_acquire(context.now, addr);
        may_dial.then_some(addr)
    }

    /// Records a dial to a member, and the jobs that wait for the connection.
    pub(super) fn start(&mut self, id: &MemberId, link: LinkId, jobs: Vec<PendingPeerRequest>) {
        let dial = MemberDial {
            link,
            jobs,
            voter_probe_at: None,
        };
        self.for_jobs.insert(id.clone(), dial);
    }

    /// Records that a quorum probe waits for the dial to a member.
    pub(super) fn record_voter_probe(&mut self, now: Timestamp, id: &MemberId) {
        if let Some(dial) = self.for_jobs.get_mut(id) {
            dial.voter_probe_at.get_or_insert(now);
        }
    }

    /// Stops tracking a dial for which quorum probes have waited too long, and returns its jobs.
    /// The dial itself continues, because the network may only be slow.
    pub(super) fn take_if_slow(
        &mut self,
        now: Timestamp,
        id: &MemberId,
    ) -> Option<Vec<PendingPeerRequest>> {
        let since = self.for_jobs.get(id)?.voter_probe_at?;
        if now < since + STALL_TIMEOUT {
            return None;
        }
        self.for_jobs.remove(id).map(|dial| dial.jobs)
    }

    /// Returns whether a member is being dialed for a purpose other than messages.
    pub(super) fn is_dialed(&self, id: &MemberId) -> bool {
        self.for_jobs.contains_key(id)
    }

    /// Queues a job on a running dial. Returns the job if there is no dial.
    pub(super) fn enqueue(
        &mut self,
        id: &MemberId,
        job: PendingPeerRequest,
    ) -> Result<(), PendingPeerRequest> {
        let Some(dial) = self.for_jobs.get_mut(id) else {
            return Err(job);
        };
        // Requests are never dropped, because a fetcher waits for them. There is at most one of
        // each kind.
        let has_capacity = dial.jobs.len() < JOBS_MAX || job.is_fetch();
        if has_capacity && !dial.jobs.contains(&job) {
            dial.jobs.push(job);
        }
        Ok(())
    }

    /// Records that there is a connection to a member. Returns the jobs that have waited for it.
    pub(super) fn succeed(&mut self, id: &MemberId) -> Vec<PendingPeerRequest> {
        self.address_reused.remove(id);
        let dial = self.for_jobs.remove(id);
        dial.map(|dial| dial.jobs).unwrap_or_default()
    }

    /// Removes a failed dial. Returns its member and the jobs queued on it.
    pub(super) fn fail(&mut self, link: LinkId) -> Option<(MemberId, Vec<PendingPeerRequest>)> {
        let id = self
            .for_jobs
            .iter()
            .find(|(_, dial)| dial.link == link)?
            .0
            .clone();
        let dial = self.for_jobs.remove(&id).expect("just found");
        Some((id, dial.jobs))
    }

    /// Records a dial to a member for messages.
    pub(in crate::membership) fn start_for_messages(&mut self, id: &MemberId, link: LinkId) {
        self.for_messages.insert(link, id.clone());
    }

    /// Ends a dial for messages. Returns whether there was one.
    pub(in crate::membership) fn finish_for_messages(&mut self, link: LinkId) -> bool {
        self.for_messages.remove(&link).is_some()
    }

    /// Returns the member that is being dialed for messages with this connection.
    pub(in crate::membership) fn for_messages(&self, link: LinkId) -> Option<&MemberId> {
        self.for_messages.get(&link)
    }

    /// Counts the dials to a member for messages.
    pub(super) fn for_messages_len(&self, id: &MemberId) -> usize {
        self.for_messages
            .values()
            .filter(|member| *member == id)
            .count()
    }

    /// Records that a node with this member's id and another key has responded at its address.
    pub(in crate::membership) fn mark_address_reused(&mut self, id: MemberId) {
        self.address_reused.insert(id);
    }

    /// Returns whether a node with another key accepted the last connection to this member.
    pub(in crate::membership) fn is_address_reused(&self, id: &MemberId) -> bool {
        self.address_reused.contains(id)
    }

    /// Removes a member.
    pub(in crate::membership) fn forget(&mut self, id: &MemberId) {
        self.address_reused.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_dial_returns_work_queued_for_peer() {
        let id = MemberId::new("a").unwrap();
        let mut dials = PendingDials::default();
        dials.start(&id, LinkId::dialed(0), vec![PendingPeerRequest::Probe(1)]);
        for probe in 2..100 {
            dials
                .enqueue(&id, PendingPeerRequest::Probe(probe))
                .unwrap();
        }
        let (failed, jobs) = dials.fail(LinkId::dialed(0)).unwrap();
        assert_eq!((failed, jobs.len()), (id, JOBS_MAX));
        assert_eq!(dials.fail(LinkId::dialed(0)), None);
    }
}

//! Probes members that this node considers alive but a peer considers dead.
//!
//! A node never adopts a peer's verdict. If the node missed the gossip about a death, typically
//! during a partition, it would consider the member alive until the member's next regular probe,
//! which could be minutes away.
//!
//! A port check would be quicker but unsafe: after a partition, most tombstones belong to healthy
//! members, and a firewall rejecting the check would make them look dead.
//!
//! Tested by `reconnected_member_learns_of_death_during_its_partition`.

use crate::swim::probe::in_flight::ProbeCause;
use crate::swim::probe::prober::ProbeHandler;
use crate::swim::state::index::MemberIndex;

/// Tombstones stop triggering probes once this many probes are in flight. A sync after a partition
/// can deliver hundreds of tombstones, and any genuine deaths will come up again in the next sync.
pub(crate) const TOMBSTONE_PROBES_MAX: usize = 32;

impl ProbeHandler<'_> {
    pub(crate) fn verify_tombstone(&mut self, target: MemberIndex) {
        let probes = &self.prober.probes;
        if probes.len() < TOMBSTONE_PROBES_MAX
            && !probes.is_probing(target)
            && !self.sender.view.local.has_left()
        {
            self.probe(target, ProbeCause::Tombstone);
        }
    }
}

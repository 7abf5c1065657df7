//! Keeps track of the contact points' DNS lookups and their results.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tokio::task::AbortHandle;

use phalanx_protocol::ContactPoint;

#[derive(Default)]
pub(super) struct ContactLookups {
    /// Lookups in progress, at most one per contact point.
    pending: BTreeMap<ContactPoint, AbortHandle>,
    /// What each contact point most recently resolved to.
    resolved: BTreeMap<ContactPoint, Vec<SocketAddr>>,
}

impl ContactLookups {
    /// Calls `spawn` unless the contact point is already being looked up. Each lookup occupies a
    /// thread, so repeated requests share the pending answer.
    pub(super) fn start(
        &mut self,
        contact: ContactPoint,
        spawn: impl FnOnce(&ContactPoint) -> AbortHandle,
    ) {
        self.pending.entry(contact).or_insert_with_key(spawn);
    }

    pub(super) fn finish(&mut self, contact: &ContactPoint, addrs: Vec<SocketAddr>) {
        self.pending.remove(contact);
        self.resolved.insert(contact.clone(), addrs);
    }

    pub(super) fn abort_all(&self) {
        self.pending.values().for_each(AbortHandle::abort);
    }

    pub(super) const fn resolved(&self) -> &BTreeMap<ContactPoint, Vec<SocketAddr>> {
        &self.resolved
    }

    /// Returns the host names of the contact points that resolved to `addr`. The list is empty if
    /// the address was learned from a member.
    pub(super) fn host_names(&self, addr: SocketAddr) -> Vec<String> {
        self.resolved
            .iter()
            .filter(|(_, addrs)| addrs.contains(&addr))
            .map(|(contact, _)| contact.host.clone())
            .collect()
    }
}

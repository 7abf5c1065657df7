//! [`HostTable`]: all nodes, their addresses and their member ids. A [`SimHost`] is the part of a
//! node that outlives its processes.

use std::net::SocketAddr;
use std::ops::{Index, IndexMut};
use std::time::Duration;

use foldhash::HashMap;

use super::clock::{ClockChange, ClockSelection, NodeClocks};
use super::process::{ServiceTime, SimProcess};
use super::tls::HostCredentials;
use crate::model::nodes::NodeId;
use crate::model::rng::derive_seed;
use phalanx_gossip::event::Event;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::crypto::RngSeed;
use phalanx_protocol::membership::{ContactPoint, Membership, MembershipOptions, SharedInterners};
use phalanx_time::Timestamp;
use phalanx_trust::TlsContext;

/// The table of all nodes.
#[derive(Debug)]
pub(crate) struct HostTable {
    hosts: Vec<SimHost>,
    addresses: AddressTable,
    ids: HashMap<Box<str>, NodeId>,
    /// The data that the state machines of one run share to save memory.
    interned: SharedInterners,
}

impl HostTable {
    pub(crate) fn new() -> Self {
        Self {
            hosts: Vec::new(),
            addresses: AddressTable::default(),
            ids: HashMap::default(),
            interned: SharedInterners::default(),
        }
    }

    /// Adds a host at the address that its member advertises.
    ///
    /// # Panics
    ///
    /// If the member id or the address is taken, or only one of `trust` and
    /// [`MembershipOptions::certificate`] is given.
    pub(crate) fn add(
        &mut self,
        options: MembershipOptions,
        trust: Option<TlsContext>,
        contacts: Vec<ContactPoint>,
        start: Timestamp,
        service_time: Duration,
    ) -> NodeId {
        let local = &options.local;
        let node = NodeId(u32::try_from(self.hosts.len()).expect("too many nodes"));
        assert_tls_is_consistent(&options, trust.as_ref());
        let owner = self.node_at(local.advertised);
        assert!(owner.is_none(), "{} is in use", local.advertised);
        self.addresses.assign(local.advertised, node);
        let taken = self.ids.insert(local.id.as_str().into(), node).is_some();
        assert!(!taken, "member {} already exists", local.id);
        self.hosts.push(SimHost {
            clocks: NodeClocks::new(start),
            is_reachable: true,
            listens_until: Timestamp::ZERO,
            options,
            credentials: trust.map(|trust| HostCredentials::new(trust, &self.interned)),
            contacts,
            service_time: ServiceTime::new(service_time),
            starts: 0,
            events: None,
            process: None,
        });
        node
    }

    /// Starts a process on a host. Returns how many processes the host has started.
    ///
    /// # Panics
    ///
    /// If a process is running.
    pub(crate) fn start(&mut self, node: NodeId, now: Timestamp, seed: u64) -> u32 {
        let host = &mut self.hosts[node.index()];
        assert!(host.process.is_none(), "{} is running", host.name());
        host.starts += 1;
        let name = format!("life {} of {}", host.starts, host.name());
        let seed = RngSeed::new(derive_seed(seed, &name));
        let wall = host.clocks.wall(now);
        let mut membership = Membership::new(wall, host.options.clone(), seed);
        membership.share(self.interned.clone());
        membership.join(wall, &host.contacts);
        let at_start = host.clocks.at_start(now);
        host.process = Some(SimProcess::new(
            membership,
            at_start,
            host.credentials.clone(),
        ));
        host.starts
    }

    /// Moves a host to another address. A node that had this address loses it.
    pub(crate) fn move_to(&mut self, node: NodeId, addr: SocketAddr) {
        let old = self[node].addr();
        self.addresses.release(old, node);
        self.addresses.assign(addr, node);
        self[node].options.local.advertised = addr;
    }

    /// Gives other settings to a host without a process. Its address stays.
    ///
    /// # Panics
    ///
    /// If a process is running, the member id differs, or only one of `trust` and
    /// [`MembershipOptions::certificate`] is given.
    pub(crate) fn configure(
        &mut self,
        node: NodeId,
        options: MembershipOptions,
        trust: Option<TlsContext>,
    ) {
        let host = &mut self.hosts[node.index()];
        assert!(host.process.is_none(), "{} is running", host.name());
        assert_eq!(options.local.id, host.options.local.id, "id changed");
        assert_tls_is_consistent(&options, trust.as_ref());
        let advertised = host.addr();
        host.options = options;
        host.options.local.advertised = advertised;
        host.credentials = trust.map(|trust| HostCredentials::new(trust, &self.interned));
    }

    /// Gives other credentials to a host. Its next process will use them.
    ///
    /// # Panics
    ///
    /// If the node has no TLS.
    pub(crate) fn set_trust(&mut self, node: NodeId, trust: TlsContext) {
        let host = &mut self.hosts[node.index()];
        assert!(host.credentials.is_some(), "{} has TLS off", host.name());
        host.options.certificate = Some((&trust).into());
        let credentials = HostCredentials::new(trust, &self.interned);
        host.credentials = Some(credentials);
    }
}

impl HostTable {
    pub(crate) const fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Returns all nodes, in the order in which they were added.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..self.hosts.len()).filter_map(|index| u32::try_from(index).ok().map(NodeId))
    }

    pub(crate) fn process(&self, node: NodeId) -> Option<&SimProcess> {
        self[node].process.as_ref()
    }

    pub(crate) fn process_mut(&mut self, node: NodeId) -> Option<&mut SimProcess> {
        self[node].process.as_mut()
    }

    /// Returns the node with this member id.
    pub(crate) fn find(&self, id: &str) -> Option<NodeId> {
        self.ids.get(id).copied()
    }

    /// Returns the node that currently has an address.
    pub(crate) fn node_at(&self, addr: SocketAddr) -> Option<NodeId> {
        self.addresses.owner(addr)
    }

    /// Returns all nodes that have or had an address.
    pub(crate) fn nodes_ever_at(&self, addr: SocketAddr) -> impl Iterator<Item = NodeId> {
        self.addresses.all_owners(addr)
    }

    /// Returns whether the settings of two nodes allow them to be members of one cluster.
    pub(crate) fn are_compatible(&self, one: NodeId, other: NodeId) -> bool {
        let one = &self[one];
        let other = &self[other];
        one.options.cluster == other.options.cluster
            && one.credentials.is_some() == other.credentials.is_some()
    }

    /// Returns whether two nodes have the same contact points, or one is a contact point of the
    /// other.
    pub(crate) fn share_contact_points(&self, one: NodeId, other: NodeId) -> bool {
        let one = &self[one];
        let other = &self[other];
        let leads = |from: &SimHost, to: &SimHost| from.contacts.contains(&to.addr().into());
        one.contacts == other.contacts || leads(one, other) || leads(other, one)
    }
}

impl Index<NodeId> for HostTable {
    type Output = SimHost;

    fn index(&self, node: NodeId) -> &SimHost {
        &self.hosts[node.index()]
    }
}

impl IndexMut<NodeId> for HostTable {
    fn index_mut(&mut self, node: NodeId) -> &mut SimHost {
        &mut self.hosts[node.index()]
    }
}

fn assert_tls_is_consistent(options: &MembershipOptions, trust: Option<&TlsContext>) {
    let is_consistent = options.certificate.is_some() == trust.is_some();
    assert!(
        is_consistent,
        "{}: TLS needs both a certificate and a TLS context",
        options.local.id
    );
}

/// One node: the data that outlive its processes, and the running process.
#[derive(Debug)]
pub(crate) struct SimHost {
    options: MembershipOptions,
    /// The credentials for its next process.
    credentials: Option<HostCredentials>,
    contacts: Vec<ContactPoint>,
    /// The time that its processes need for each message.
    pub(crate) service_time: ServiceTime,
    /// The number of processes that it has started.
    pub(crate) starts: u32,
    pub(crate) clocks: NodeClocks,
    /// False after the host has vanished. Otherwise its kernel responds even without a process.
    pub(crate) is_reachable: bool,
    /// When the kernel closes the listener of the last process that has ended.
    pub(crate) listens_until: Timestamp,
    /// The events that its processes have reported to applications, if a test records them.
    events: Option<Vec<(Timestamp, Event)>>,
    process: Option<SimProcess>,
}

impl SimHost {
    /// Ends the process. Returns it, if one was running.
    pub(crate) const fn end_process(&mut self) -> Option<SimProcess> {
        self.process.take()
    }

    /// Records an event that a process reports to applications.
    pub(crate) fn record_event(&mut self, now: Timestamp, event: Event) {
        if let Some(events) = &mut self.events {
            events.push((now, event));
        }
    }

    /// Returns the events that applications have received since the last call. The first call
    /// starts the recording.
    pub(crate) fn take_events(&mut self) -> Vec<(Timestamp, Event)> {
        self.events.replace(Vec::new()).unwrap_or_default()
    }

    /// Changes the clocks. The timer of the process must be set again, because it follows the
    /// clocks.
    pub(crate) fn change_clocks(
        &mut self,
        now: Timestamp,
        clocks: ClockSelection,
        change: ClockChange,
    ) {
        self.clocks.change(now, clocks, change);
        if let Some(process) = &mut self.process {
            process.timer = None;
        }
    }

    /// Returns when the process must be woken next, unless a timer that is already set comes early
    /// enough.
    pub(crate) fn set_timer(&mut self, now: Timestamp) -> Option<Timestamp> {
        let process = self.process.as_mut()?;
        let at = self
            .clocks
            .network_time_at(process.at_start, process.wakeup?)?
            .max(now);
        process.set_timer(at).then_some(at)
    }

    /// Makes the process begin with the next waiting message, if it can. Returns when it is done.
    pub(crate) fn begin_next(&mut self, now: Timestamp) -> Option<Timestamp> {
        let service_time = self.service_time;
        self.process.as_mut()?.inputs.begin_next(now, service_time)
    }
}

impl SimHost {
    pub(crate) const fn addr(&self) -> SocketAddr {
        self.options.local.advertised
    }

    pub(crate) const fn id(&self) -> &MemberId {
        &self.options.local.id
    }

    fn name(&self) -> &str {
        self.id().as_str()
    }

    pub(crate) const fn options(&self) -> &MembershipOptions {
        &self.options
    }

    /// Returns the credentials of the process, or those of the next one if none is running.
    pub(crate) const fn credentials(&self) -> Option<&HostCredentials> {
        match &self.process {
            Some(process) => process.credentials.as_ref(),
            None => self.credentials.as_ref(),
        }
    }

    pub(crate) const fn is_tls(&self) -> bool {
        self.credentials().is_some()
    }

    pub(crate) const fn trust(&self) -> &TlsContext {
        let credentials = self.credentials();
        credentials.expect("only used with TLS enabled").trust()
    }

    /// Returns whether the node requests client certificates.
    pub(crate) fn requests_client_certificate(&self) -> bool {
        self.credentials()
            .is_some_and(HostCredentials::requests_client_certificate)
    }

    /// Returns the time that the wall clock shows.
    pub(crate) fn wall_clock(&self, now: Timestamp) -> Timestamp {
        self.clocks.wall(now)
    }

    /// Returns the time of the process, or the wall clock if none is running.
    pub(crate) fn time(&self, now: Timestamp) -> Timestamp {
        match &self.process {
            Some(process) => self.clocks.process_time(process.at_start, now),
            None => self.clocks.wall(now),
        }
    }
}

/// Every address that a node has or had.
#[derive(Debug, Default)]
struct AddressTable(HashMap<SocketAddr, AddressOwners>);

#[derive(Debug, Default)]
struct AddressOwners {
    current: Option<NodeId>,
    previous: Vec<NodeId>,
}

impl AddressTable {
    /// Assigns an address to a node. The previous owner loses it.
    fn assign(&mut self, addr: SocketAddr, node: NodeId) {
        let address = self.0.entry(addr).or_default();
        address.previous.extend(address.current.replace(node));
    }

    /// Releases an address, if the node still has it.
    fn release(&mut self, addr: SocketAddr, node: NodeId) {
        if let Some(address) = self.0.get_mut(&addr)
            && address.current == Some(node)
        {
            address.previous.extend(address.current.take());
        }
    }

    fn owner(&self, addr: SocketAddr) -> Option<NodeId> {
        self.0.get(&addr).and_then(|address| address.current)
    }

    fn all_owners(&self, addr: SocketAddr) -> impl Iterator<Item = NodeId> {
        let address = self.0.get(&addr).into_iter();
        address.flat_map(|address| {
            address
                .current
                .into_iter()
                .chain(address.previous.iter().copied())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reassigned_address_remembers_its_previous_owners() {
        let a = NodeId(0);
        let b = NodeId(1);
        let addr = |host| SocketAddr::from(([10, 0, 0, host], 1));
        let mut addrs = AddressTable::default();
        addrs.assign(addr(1), a);
        addrs.assign(addr(2), b);
        addrs.assign(addr(1), b);
        assert_eq!(addrs.owner(addr(1)), Some(b));
        addrs.release(addr(1), a);
        assert_eq!(addrs.owner(addr(1)), Some(b));
        addrs.release(addr(2), b);
        assert_eq!(addrs.owner(addr(2)), None);
        assert_eq!(addrs.all_owners(addr(1)).collect::<Vec<_>>(), [b, a]);
        assert_eq!(addrs.all_owners(addr(2)).collect::<Vec<_>>(), [b]);
        assert_eq!(addrs.all_owners(addr(3)).count(), 0);
    }
}

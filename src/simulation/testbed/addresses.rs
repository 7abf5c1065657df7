//! The testbed's controls for addresses, routes and DNS.

#[cfg(test)]
use std::net::IpAddr;
use std::time::Duration;

use super::Testbed;
use crate::model::dns::DnsLag;

impl Testbed {
    /// Defines a DNS name that lists every running node, as a headless Service does.
    ///
    /// The name lists a node `add_after` it has started, and drops it `remove_after` it has stopped
    /// or crashed. Partitions and pauses don't affect it. From now on, builders returned by
    /// [`Testbed::node`](Self::node) have this name as their only contact point.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
    /// # use std::time::Duration;
    /// phalanx::simulation::for_each_seed([1], async |network| {
    ///     network.define_dns_name("workers", Duration::from_secs(5), Duration::from_secs(30));
    ///     let one = network.node("1").contact_points_complete(true).start().await?;
    ///     let _two = network.node("2").contact_points_complete(true).start().await?;
    ///     one.wait_until(|live| live.len() == 2).await?;
    ///     Ok(())
    /// });
    /// ```
    pub fn define_dns_name(&self, name: &str, add_after: Duration, remove_after: Duration) {
        let lag = DnsLag {
            add_after,
            remove_after,
        };
        self.network.lock().addresses.fleet_name = Some((name.to_owned(), lag));
    }
}

/// Address and DNS faults. Naming an unknown member creates its host.
#[cfg(test)]
impl Testbed {
    /// Adds or restores an address on a host, resuming any stalled connections.
    pub(crate) fn add_address(&self, id: &str, ip: IpAddr) {
        let node = self.host(id);
        let mut net = self.network.lock();
        let ips = &mut net.addresses.hosts[node.index()];
        ips.push(ip);
        ips.sort_unstable();
        net.record_host_event(node, &format!("gets the address {ip}"));
        net.resume_connections(crate::model::tcp::RetransmitMode::AfterBackoff);
    }

    /// Removes an address from a host, stalling the connections that use it.
    pub(crate) fn remove_address(&self, id: &str, ip: IpAddr) {
        let node = self.host(id);
        let mut net = self.network.lock();
        net.addresses.hosts[node.index()].retain(|own| *own != ip);
        net.record_host_event(node, &format!("loses the address {ip}"));
    }

    /// Removes a host's route to its first network, which stalls its connections. If the host is
    /// also on a second network, it keeps its default route on that network.
    pub(crate) fn remove_route(&self, id: &str) {
        let node = self.host(id);
        let mut net = self.network.lock();
        net.addresses.unrouted.insert(node);
        net.record_host_event(node, "loses its route");
    }

    /// Undoes [`Self::remove_route`].
    pub(crate) fn restore_route(&self, id: &str) {
        let node = self.host(id);
        let mut net = self.network.lock();
        net.addresses.unrouted.remove(&node);
        net.record_host_event(node, "regains its route");
        net.resume_connections(crate::model::tcp::RetransmitMode::AfterBackoff);
    }

    /// Forwards all ports on `ip` to a host, replacing any previous forwarding to that host.
    pub(crate) fn forward(&self, ip: IpAddr, id: &str, has_hairpin: bool) {
        let node = self.host(id);
        let mut net = self.network.lock();
        net.addresses.forwards.retain(|_, (to, _)| *to != node);
        net.addresses.forwards.insert(ip, (node, has_hairpin));
        net.record_host_event(node, &format!("is behind {ip}"));
    }

    /// Overrides the DNS answer for `name`, or for every name if it is `*`.
    ///
    /// An empty list makes the name fail to resolve, and `None` removes the override.
    pub(crate) fn set_dns(&self, name: &str, answer: Option<&[IpAddr]>) {
        match answer {
            Some(ips) => tracing::info!("DNS answers {ips:?} for {name}"),
            None => tracing::info!("DNS is right again for {name}"),
        }
        let records = &mut self.network.lock().addresses.records;
        match answer {
            Some(ips) => records.insert(name.to_owned(), ips.to_vec()),
            None => records.remove(name),
        };
    }

    /// Delays every lookup of `name`.
    pub(crate) fn delay_dns(&self, name: &str, delay: Duration) {
        let delays = &mut self.network.lock().addresses.lookup_delays;
        delays.insert(name.to_owned(), delay);
    }

    /// Returns whether packets that `from` sends to `ip` would reach `to`.
    pub(crate) fn leads_to(&self, from: &str, ip: IpAddr, to: &str) -> bool {
        let (from, to) = (self.id_of(from), self.id_of(to));
        let route = self.network.lock().route(from, ip);
        route.is_some_and(|(_, host)| host == to)
    }
}

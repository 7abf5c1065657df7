//! [`AddressWatcher`]: finds the address to advertise, and follows it as DNS and the network
//! interfaces change.
//!
//! The first answer is often wrong. DNS may not know the name of a new pod yet, or may still have
//! its previous address, and an interface may come up after the node. The node starts anyway, with
//! [`AddressStatus::Unverified`], and gets the right address later.
//!
//! A name with the address of another machine is either stale or forwards to this machine. The
//! previous address of a pod is in the same network as its present one. In that case, the node
//! advertises its own address until it knows more, so that no member stores a dead one.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::tasks::TaskResult;
use crate::config::NodeConfig;
use crate::error::{ConfigField, ConfigFieldError, StartError};
use crate::runtime::clock::NodeClock;
use crate::telemetry::isolation::DNS_GRACE_PERIOD;
use crate::transport::advertise;
use crate::transport::tcp::ClusterListener;
use phalanx_protocol::membership::{AddressStatus, ContactPoint};
use phalanx_time::Timestamp;

/// The interval between checks while the address is unverified.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between checks otherwise.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of all connections to the node's own advertised address.
const SELF_DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of these connections that must arrive. A TCP probe can look like one of them.
const SELF_DIALS: usize = 3;

/// See the [module documentation](self).
pub(crate) struct AddressWatcher {
    clock: NodeClock,
    bound: IpAddr,
    /// The host to bind, if it is a name.
    bind_name: Option<String>,
    /// The configured host to advertise. Without one, the address is detected.
    host: Option<String>,
    contacts: Vec<ContactPoint>,
    addr: SocketAddr,
    status: AddressStatus,
    /// True if `addr` is from the preferred source: `host`, or else the route to a contact point.
    is_preferred: bool,
    /// The time since which `host` has only addresses of other machines.
    foreign_since: Option<Timestamp>,
    /// The address of another machine that `host` has, as long as it is unverified.
    unverified: Option<IpAddr>,
    /// The error of the last lookup of `host`.
    resolve_error: Option<io::Error>,
    /// Changes whenever the listener gets a connection without data, such as a self-dial.
    empty_connections: watch::Sender<()>,
}

impl AddressWatcher {
    /// Finds the first address of a node that listens on `bound`.
    pub(crate) async fn new(
        config: &NodeConfig,
        listener: &ClusterListener,
        bound: SocketAddr,
        clock: NodeClock,
    ) -> Result<Self, StartError> {
        let port = config.advertised_port.unwrap_or_else(|| bound.port());
        let mut watcher = Self {
            clock,
            bound: bound.ip(),
            bind_name: Some(config.bind_host.clone()).filter(|host| is_name(host)),
            host: config.advertised_host.clone(),
            contacts: config.contact_points.clone(),
            addr: SocketAddr::new(bound.ip(), port),
            status: AddressStatus::Unverified,
            is_preferred: false,
            foreign_since: None,
            unverified: None,
            resolve_error: None,
            empty_connections: watch::Sender::new(()),
        };
        let ips = watcher.resolve_host().await;
        if let Some(&ip) = ips.first() {
            if !watcher.accepts(ip) {
                let bound = bound.ip();
                let mismatch = ConfigFieldError::AddressFamilyMismatch { ip, bound };
                return Err(ConfigField::AdvertisedHost.invalid()(mismatch));
            }
            watcher.apply_resolved(&ips, false);
            // No task accepts connections yet. A peer that dials in this moment tries again.
            let arrivals = watcher.empty_connections();
            let accept = async {
                while listener.accept().await.is_ok() {
                    arrivals.send_replace(());
                }
            };
            tokio::select! {
                biased;
                () = watcher.verify_forwarding() => {}
                () = accept => {}
            }
        } else if let Some(warning) = watcher.detect().await {
            tracing::warn!(advertised = %watcher.addr.ip(), "{warning}");
        }
        Ok(watcher)
    }

    pub(crate) const fn addr(&self) -> SocketAddr {
        self.addr
    }

    pub(crate) const fn status(&self) -> AddressStatus {
        self.status
    }

    /// Returns the sender with which the listener reports each connection without data.
    pub(crate) fn empty_connections(&self) -> watch::Sender<()> {
        self.empty_connections.clone()
    }

    /// Fails if the last lookup of the advertised host has failed.
    pub(crate) fn take_resolve_error(&mut self) -> Result<(), StartError> {
        match self.host.clone().zip(self.resolve_error.take()) {
            Some((host, source)) => Err(StartError::Resolve {
                field: ConfigField::AdvertisedHost,
                host,
                source,
            }),
            None => Ok(()),
        }
    }

    /// Reports each change of the address. Returns if nothing can change any more.
    /// `is_accepted` tells whether a contact point has accepted the present address.
    pub(crate) async fn run(
        mut self,
        is_accepted: impl Fn() -> bool,
        results: mpsc::Sender<TaskResult>,
    ) {
        let is_dynamic = match &self.host {
            Some(host) => is_name(host),
            None => self.bound.is_unspecified(),
        };
        if !is_dynamic && self.bind_name.is_none() {
            return;
        }
        let mut was_verified = true;
        let mut warn_at = None;
        loop {
            let doubt = self.doubt();
            if let Some(doubt) = &doubt {
                if was_verified {
                    tracing::info!("the advertised address is not verified yet: {doubt}");
                    warn_at = Some(self.clock.now() + DNS_GRACE_PERIOD);
                } else if warn_at.take_if(|at| *at <= self.clock.now()).is_some() {
                    tracing::warn!(
                        "the advertised address is still not verified: {doubt}. Check advertisedHost, the DNS and the network interfaces"
                    );
                }
            }
            was_verified = doubt.is_none();
            sleep(match self.status {
                AddressStatus::Unverified => RETRY_INTERVAL,
                AddressStatus::Known | AddressStatus::Forwarded => CHECK_INTERVAL,
            })
            .await;
            if let Some(ip) = self.new_bind_ip().await {
                let _ = results.send(TaskResult::BindAddrChanged(ip)).await;
                return;
            }
            let before = (self.addr, self.status);
            self.check(is_accepted()).await;
            if self.addr != before.0 {
                tracing::info!(addr = %self.addr, previous = %before.0, "new advertised address");
            }
            if (self.addr, self.status) != before {
                let changed = TaskResult::AddressChanged(self.addr, self.status);
                let _ = results.send(changed).await;
            }
        }
    }

    /// Looks for a better address.
    async fn check(&mut self, is_accepted: bool) {
        let ips = self.resolve_host().await;
        if ips.first().is_some_and(|ip| self.accepts(*ip)) {
            self.apply_resolved(&ips, is_accepted);
            return self.verify_forwarding().await;
        }
        let is_settled = match self.status {
            AddressStatus::Known => self.is_preferred && self.is_local(self.addr.ip()),
            AddressStatus::Forwarded => true,
            AddressStatus::Unverified => false,
        };
        if !is_settled {
            self.detect().await;
        }
    }

    /// Returns the addresses of the advertised host. Those of the listener's family come first.
    async fn resolve_host(&mut self) -> Vec<IpAddr> {
        let Some(host) = &self.host else {
            return Vec::new();
        };
        let resolved = self.clock.runtime.resolve(host, self.addr.port()).await;
        let mut ips: Vec<_> = resolved.iter().flatten().map(SocketAddr::ip).collect();
        ips.sort_by_key(|ip| ip.is_ipv4() != self.bound.is_ipv4());
        self.resolve_error = resolved.err();
        ips
    }

    /// Chooses among the addresses of the advertised host. The listener accepts the first one.
    fn apply_resolved(&mut self, ips: &[IpAddr], is_accepted: bool) {
        self.unverified = None;
        let current = self.addr.ip();
        let is_literal = self.host.as_deref().is_some_and(|host| !is_name(host));
        // The current address comes first, so that the order of the answer does not matter.
        let kept = Some(current).filter(|ip| self.is_preferred && ips.contains(ip));
        let mut candidates = kept.iter().chain(ips).copied();
        let local = candidates.find(|ip| self.accepts(*ip) && (is_literal || self.is_local(*ip)));
        let (ip, status) = if let Some(ip) = local {
            self.foreign_since = None;
            (ip, AddressStatus::Known)
        } else {
            let now = self.clock.now();
            let is_lasting = now >= *self.foreign_since.get_or_insert(now) + DNS_GRACE_PERIOD;
            let foreign = kept.unwrap_or(ips[0]);
            // DNS may have a previous address for any time, so an address that works stays.
            let works = (self.is_preferred || is_accepted) && self.is_local(current);
            if works && (!is_lasting || is_same_network(current, foreign)) {
                self.unverified = Some(foreign);
                return;
            }
            let was_forwarded = kept.is_some() && self.status == AddressStatus::Forwarded;
            if is_lasting || was_forwarded {
                (foreign, AddressStatus::Forwarded)
            } else {
                self.unverified = Some(foreign);
                let own = self.own_ip_near(foreign);
                (own.unwrap_or(foreign), AddressStatus::Unverified)
            }
        };
        self.addr.set_ip(ip);
        self.status = status;
        self.is_preferred = ips.contains(&ip);
    }

    /// Returns the address of this node, if it is in the same network as `other`.
    fn own_ip_near(&self, other: IpAddr) -> Option<IpAddr> {
        let own = if self.bound.is_unspecified() {
            self.clock.runtime.source_ip(other)?
        } else {
            self.bound
        };
        is_same_network(own, other).then_some(own)
    }

    /// Takes the address from routes and interfaces. Returns a warning if it is loopback.
    async fn detect(&mut self) -> Option<String> {
        let detected = advertise::detect(&*self.clock.runtime, self.bound, &self.contacts).await;
        let current = self.addr.ip();
        let is_usable = !current.is_unspecified() && !current.is_loopback() && self.has_ip(current);
        // The lost address of an interface may return, and loopback would not be better.
        let is_worse = detected.ip.is_loopback() && !current.is_unspecified();
        if detected.is_routed || !(is_usable || is_worse) {
            self.addr.set_ip(detected.ip);
            self.is_preferred = detected.is_routed && self.host.is_none();
        }
        let is_unreachable = detected.is_unreachable && self.addr.ip().is_loopback();
        let is_lost = !self.is_local(self.addr.ip());
        self.status = if self.host.is_some() || is_unreachable || is_lost {
            AddressStatus::Unverified
        } else {
            AddressStatus::Known
        };
        detected.warning.filter(|_| self.host.is_none())
    }

    /// Returns the new address of the bound name, if the name has moved to another address of this
    /// machine.
    async fn new_bind_ip(&self) -> Option<IpAddr> {
        let name = self.bind_name.as_ref()?;
        let addrs = self.clock.runtime.resolve(name, 0).await.ok()?;
        let mut ips = addrs.iter().map(SocketAddr::ip);
        let has_moved = ips.clone().all(|ip| ip != self.bound);
        ips.find(|ip| has_moved && self.has_ip(*ip))
    }

    /// Takes the unverified address if connections to it arrive at this node. A port forward
    /// usually works from the inside too. A previous address is dead, or belongs to another pod.
    async fn verify_forwarding(&mut self) {
        let Some(ip) = self.unverified else {
            return;
        };
        let addr = SocketAddr::new(ip, self.addr.port());
        let self_dials = async {
            for _ in 0..SELF_DIALS {
                let mut arrivals = self.empty_connections.subscribe();
                drop(self.clock.runtime.connect(addr, self.bound).await.ok()?);
                arrivals.changed().await.ok()?;
            }
            Some(())
        };
        if timeout(SELF_DIAL_TIMEOUT, self_dials).await == Ok(Some(())) {
            self.addr = addr;
            self.status = AddressStatus::Forwarded;
            self.is_preferred = true;
        }
    }

    /// Returns why the address is unverified, or `None` if it is not.
    fn doubt(&self) -> Option<String> {
        let ip = self.unverified.unwrap_or_else(|| self.addr.ip());
        (self.status == AddressStatus::Unverified).then(|| {
            match (&self.host, &self.resolve_error) {
                (Some(host), Some(error)) => format!("`{host}` has no address ({error})"),
                (Some(host), None) => {
                    format!("`{host}` has the address {ip}, which does not belong to this machine")
                }
                (None, _) => "the node has found no address except loopback".to_owned(),
            }
        })
    }

    /// Returns whether the listener accepts connections of this address family.
    fn accepts(&self, ip: IpAddr) -> bool {
        self.bound.is_ipv4() == ip.is_ipv4() || self.bound == Ipv6Addr::UNSPECIFIED
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        ip == self.bound || self.has_ip(ip)
    }

    fn has_ip(&self, ip: IpAddr) -> bool {
        self.clock.runtime.is_local_ip(ip).unwrap_or(false)
    }
}

/// Returns whether two addresses have the same prefix, with the size of a large pod network.
const fn is_same_network(one: IpAddr, other: IpAddr) -> bool {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => {
            (one.to_bits() ^ other.to_bits()).leading_zeros() >= 14
        }
        (IpAddr::V6(one), IpAddr::V6(other)) => {
            (one.to_bits() ^ other.to_bits()).leading_zeros() >= 48
        }
        _ => false,
    }
}

fn is_name(host: &str) -> bool {
    host.parse::<IpAddr>().is_err()
}

/// These tests use the resolver and a socket of the operating system.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::tcp;
    use phalanx_gossip::member::MemberId;

    /// This address is reserved for documentation, so no machine has it.
    const FOREIGN: &str = "203.0.113.1";

    async fn watcher(host: &str, bound: &str) -> AddressWatcher {
        let mut config = NodeConfig::new(MemberId::new("0").unwrap());
        config.advertised_host = Some(host.to_owned());
        let clock = NodeClock::start(config.runtime());
        let any_port = "127.0.0.1:0".parse().unwrap();
        let (listener, _) = tcp::bind(any_port, false, &*clock.runtime).unwrap();
        let watcher = AddressWatcher::new(&config, &listener, bound.parse().unwrap(), clock).await;
        watcher.unwrap()
    }

    #[tokio::test]
    async fn resolve_prefers_requested_address_family() {
        let addr = watcher("localhost", "0.0.0.0:7").await.addr();
        assert_eq!(addr, "127.0.0.1:7".parse().unwrap());
        let addr = watcher("::1", "[::]:7").await.addr();
        assert_eq!(addr, "[::1]:7".parse().unwrap());
    }

    #[tokio::test]
    async fn foreign_ip_address_needs_no_verification() {
        let watcher = watcher(FOREIGN, "0.0.0.0:7").await;
        assert_eq!(watcher.status(), AddressStatus::Known);
    }

    #[tokio::test]
    async fn foreign_answer_counts_after_grace_period() {
        let mut watcher = watcher("localhost", "0.0.0.0:7").await;
        tokio::time::pause();
        let local = watcher.addr().ip();
        let foreign = FOREIGN.parse().unwrap();
        for (answer, expected) in [
            (&[foreign, local][..], (local, AddressStatus::Known)),
            (&[foreign], (local, AddressStatus::Known)),
            (&[foreign], (foreign, AddressStatus::Forwarded)),
            (&[local], (local, AddressStatus::Known)),
        ] {
            watcher.apply_resolved(answer, false);
            assert_eq!((watcher.addr().ip(), watcher.status()), expected);
            sleep(DNS_GRACE_PERIOD).await;
        }
    }

    #[tokio::test]
    async fn accepted_address_outlasts_stale_answer() {
        let [own, stale] = ["203.0.113.2", FOREIGN].map(|ip| ip.parse::<IpAddr>().unwrap());
        for (is_accepted, expected) in [(true, own), (false, stale)] {
            let mut watcher = watcher("localhost", "203.0.113.2:7").await;
            tokio::time::pause();
            watcher.is_preferred = false;
            watcher.apply_resolved(&[stale], false);
            assert_eq!(watcher.addr().ip(), own);
            sleep(DNS_GRACE_PERIOD).await;
            watcher.apply_resolved(&[stale], is_accepted);
            assert_eq!(watcher.addr().ip(), expected);
            tokio::time::resume();
        }
    }
}

//! The address on which a node listens, and the one that it advertises.
//!
//! Others must be able to reach the advertised address, so a wildcard is never advertised. The node
//! takes the first of these:
//!
//! 1. the host that is configured for it, or the host that is bound, if it is not a wildcard;
//! 2. the address from which packets to a contact point leave, because the contact point dials it;
//! 3. the address that this machine's name resolves to, or that packets to the internet leave from;
//! 4. the address of the network interfaces, if they have only one;
//! 5. loopback, with a warning that names the setting if other machines are involved.
//!
//! Loopback addresses never count in steps 2 to 4. Debian, for example, lets the machine's name
//! resolve to `127.0.1.1`. IPv6 link-local addresses never count either, because they mean
//! something else on each machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

use phalanx_protocol::membership::ContactPoint;

/// The timeout for resolving a name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Addresses that are reserved for documentation (RFC 5737, RFC 3849). They are routed like any
/// other address, but no host has them.
const ROUTE_PROBE_ADDRS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns all addresses of `host`, which is a name or an address, with `port`. Each call resolves
/// the name again. The list is never empty.
///
/// # Errors
///
/// The error of the resolver, or `TimedOut` after five seconds.
pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let addrs: Vec<_> = timeout(RESOLVE_TIMEOUT, lookup_host((host, port)))
        .await
        .map_err(|_| io::ErrorKind::TimedOut)??
        .collect();
    if addrs.is_empty() {
        Err(io::Error::new(
            io::ErrorKind::NotFound,
            "the name has no address",
        ))
    } else {
        Ok(addrs)
    }
}

/// The result of [`detect`].
#[derive(Debug)]
pub(crate) struct DetectedAddr {
    pub(crate) ip: IpAddr,
    /// True if packets to a contact point leave from this address.
    pub(crate) is_routed: bool,
    /// True if `ip` is loopback, although the contact points may be on other machines.
    pub(crate) is_unreachable: bool,
    /// The reason why `ip` is loopback, if a setting can change that.
    pub(crate) warning: Option<String>,
}

/// Returns the address to advertise for a socket that is bound to `bound`, if none is configured.
pub(crate) async fn detect(bound: IpAddr, contacts: &[ContactPoint]) -> DetectedAddr {
    let found = |ip, is_routed| DetectedAddr {
        ip,
        is_routed,
        is_unreachable: false,
        warning: None,
    };
    if !bound.is_unspecified() {
        return found(bound, true);
    }
    let (resolved, hostname_addrs) = tokio::join!(resolve_all(contacts), machine_addrs());
    let towards_contacts = resolved.iter().copied().filter_map(source_addr_for);
    if let Some(ip) = choose(bound, towards_contacts) {
        return found(ip, true);
    }
    let probe_addrs = ROUTE_PROBE_ADDRS.map(|ip| SocketAddr::new(ip, 9));
    // The name of the machine may still have an address that the machine has lost.
    let local_candidates = hostname_addrs
        .into_iter()
        .filter(|ip| is_local_ip(*ip))
        .chain(probe_addrs.into_iter().filter_map(source_addr_for));
    if let Some(ip) = choose(bound, local_candidates) {
        return found(ip, false);
    }
    let all: Vec<_> = interface_addrs().collect();
    let own = usable_addrs(bound, all.iter().copied());
    if let Some(ip) = unambiguous_addr(&own) {
        return found(ip, false);
    }
    let warning = if !own.is_empty() {
        Some(format!(
            "other machines cannot reach this node, because it has several addresses and does not know which one they can reach. Set advertisedHost to one of {own:?}"
        ))
    } else if !usable_addrs(Ipv6Addr::UNSPECIFIED.into(), all.into_iter()).is_empty() {
        Some(format!(
            "other machines cannot reach this node, because this machine has only IPv6 addresses, but the node listens on {bound}, which is only for IPv4. Set host to `::`"
        ))
    } else {
        None
    };
    let has_local_contact = resolved.iter().any(|addr| addr.ip().is_loopback());
    DetectedAddr {
        ip: match bound {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        },
        is_routed: false,
        is_unreachable: !contacts.is_empty() && !has_local_contact,
        warning,
    }
}

/// Returns whether an address belongs to this machine. Only such an address can be bound.
pub(crate) fn is_local_ip(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns the usable addresses, each once, IPv4 first, because a dual-stack socket listens on
/// both.
fn usable_addrs(bound: IpAddr, candidates: impl Iterator<Item = IpAddr>) -> Vec<IpAddr> {
    let is_link_local = |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let mut usable = Vec::new();
    for ip in candidates.map(|ip| ip.to_canonical()) {
        let is_usable = !ip.is_loopback() && !ip.is_unspecified() && !is_link_local(&ip);
        if is_usable && (bound.is_ipv6() || ip.is_ipv4()) && !usable.contains(&ip) {
            usable.push(ip);
        }
    }
    usable.sort_by_key(IpAddr::is_ipv6);
    usable
}

fn choose(bound: IpAddr, candidates: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    usable_addrs(bound, candidates).first().copied()
}

/// Returns the first of the usable addresses if no other one is of its family.
fn unambiguous_addr(usable: &[IpAddr]) -> Option<IpAddr> {
    let first = usable.first()?;
    let of_family = usable.iter().filter(|ip| ip.is_ipv4() == first.is_ipv4());
    (of_family.count() == 1).then_some(*first)
}

/// Returns the addresses of all contact points that can be resolved now, in the order of the
/// contact points.
async fn resolve_all(contacts: &[ContactPoint]) -> Vec<SocketAddr> {
    let mut lookups = JoinSet::new();
    for (index, contact) in contacts.iter().cloned().enumerate() {
        lookups.spawn(async move { (index, resolve(&contact.host, contact.port).await) });
    }
    let mut resolved = lookups.join_all().await;
    resolved.sort_by_key(|(index, _)| *index);
    resolved
        .into_iter()
        .filter_map(|(_, addrs)| addrs.ok())
        .flatten()
        .collect()
}

/// Returns the address from which packets to `target` leave. Connecting a datagram socket looks up
/// the route and sends nothing.
pub(crate) fn source_addr_for(target: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the addresses of all network interfaces that are up.
fn interface_addrs() -> impl Iterator<Item = IpAddr> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot list the network interfaces");
        Vec::new()
    });
    interfaces
        .into_iter()
        .filter(if_addrs::Interface::is_oper_up)
        .map(|interface| interface.ip())
}

/// Returns the addresses that this machine's name resolves to.
async fn machine_addrs() -> Vec<IpAddr> {
    let Some(name) = machine_name() else {
        return Vec::new();
    };
    let addrs = resolve(&name, 0).await.unwrap_or_default();
    addrs.into_iter().map(|addr| addr.ip()).collect()
}

/// Returns the name of this machine.
fn machine_name() -> Option<String> {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let untrimmed = kernel.or_else(|| std::env::var("HOSTNAME").ok())?;
    let name = untrimmed.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// The detection asks the operating system for its routes, on the real clock.
#[cfg(test)]
mod tests {
    use super::*;

    fn ips(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn wildcard_bind_advertises_routable_address() {
        for (bound, candidates, expected) in [
            ("0.0.0.0", &["10.0.0.7"][..], Some("10.0.0.7")),
            ("0.0.0.0", &["127.0.1.1", "10.0.0.7"], Some("10.0.0.7")),
            ("0.0.0.0", &["fd77::7", "10.0.0.7"], Some("10.0.0.7")),
            ("0.0.0.0", &["fd77::7"], None),
            ("0.0.0.0", &[], None),
            ("::", &["fd77::7"], Some("fd77::7")),
            ("::", &["fe80::7", "fd77::7"], Some("fd77::7")),
            ("::", &["fd77::7", "10.0.0.7"], Some("10.0.0.7")),
            ("::", &["::ffff:10.0.0.7"], Some("10.0.0.7")),
            ("::", &["::1", "0.0.0.0"], None),
        ] {
            let chosen = choose(bound.parse().unwrap(), ips(candidates).into_iter());
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(chosen, expected, "{bound} with {candidates:?}");
        }
    }

    #[test]
    fn interface_address_is_advertised_only_if_unambiguous() {
        for (own, expected) in [
            (&["10.0.0.7"][..], Some("10.0.0.7")),
            (&["10.0.0.7", "fd77::7", "fd77::8"], Some("10.0.0.7")),
            (&["fd77::7"], Some("fd77::7")),
            (&["10.0.0.7", "172.17.0.1"], None),
            (&[], None),
        ] {
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(unambiguous_addr(&ips(own)), expected, "{own:?}");
        }
    }

    #[tokio::test]
    async fn specific_bind_address_is_advertised() {
        let bound = "127.0.0.9".parse().unwrap();
        assert_eq!(detect(bound, &[]).await.ip, bound);
        let any = Ipv4Addr::UNSPECIFIED.into();
        assert!(!detect(any, &[]).await.ip.is_unspecified());
    }
}

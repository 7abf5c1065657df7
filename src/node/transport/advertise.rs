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

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use futures_util::future::join_all;

use crate::runtime::traits::NodeRuntime;
use phalanx_protocol::membership::ContactPoint;

/// Addresses that are reserved for documentation (RFC 5737, RFC 3849). They are routed like any
/// other address, but no host has them.
const ROUTE_PROBE_ADDRS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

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
pub(crate) async fn detect(
    runtime: &dyn NodeRuntime,
    bound: IpAddr,
    contacts: &[ContactPoint],
) -> DetectedAddr {
    let found = |ip, is_routed| DetectedAddr {
        ip,
        is_routed,
        is_unreachable: false,
        warning: None,
    };
    if !bound.is_unspecified() {
        return found(bound, true);
    }
    let (resolved, hostname_addrs) =
        tokio::join!(biased; resolve_all(runtime, contacts), machine_addrs(runtime));
    let towards_contacts = resolved.iter().filter_map(|it| runtime.source_ip(it.ip()));
    if let Some(ip) = choose(bound, towards_contacts) {
        return found(ip, true);
    }
    // The name of the machine may still have an address that the machine has lost.
    let local_candidates = hostname_addrs
        .into_iter()
        .filter(|ip| runtime.is_local_ip(*ip).unwrap_or(false))
        .chain(
            ROUTE_PROBE_ADDRS
                .into_iter()
                .filter_map(|ip| runtime.source_ip(ip)),
        );
    if let Some(ip) = choose(bound, local_candidates) {
        return found(ip, false);
    }
    let all = runtime.interface_ips();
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
async fn resolve_all(runtime: &dyn NodeRuntime, contacts: &[ContactPoint]) -> Vec<SocketAddr> {
    let lookups = contacts.iter().map(|it| runtime.resolve(&it.host, it.port));
    let resolved = join_all(lookups).await;
    resolved.into_iter().flatten().flatten().collect()
}

/// Returns the addresses that this machine's name resolves to.
async fn machine_addrs(runtime: &dyn NodeRuntime) -> Vec<IpAddr> {
    let Some(name) = runtime.host_name() else {
        return Vec::new();
    };
    let addrs = runtime.resolve(&name, 0).await.unwrap_or_default();
    addrs.into_iter().map(|addr| addr.ip()).collect()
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
        let system = crate::transport::tcp::SocketOptions::default();
        assert_eq!(detect(&system, bound, &[]).await.ip, bound);
        let any = Ipv4Addr::UNSPECIFIED.into();
        assert!(!detect(&system, any, &[]).await.ip.is_unspecified());
    }
}

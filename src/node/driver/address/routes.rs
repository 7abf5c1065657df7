//! Finds addresses to advertise from the host's routes and interfaces.
//!
//! Throughout this module, `bound` is the address the node listens on. Loopback addresses are never
//! candidates, and neither are IPv6 link-local addresses, which mean something different on every
//! machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::rule::{NETWORK, shares_prefix};
use crate::runtime::traits::NodeRuntime;

/// Addresses reserved for documentation (RFC 5737, RFC 3849). They are routed like any other
/// address but never assigned to a host, which makes them useful for finding the default route.
const ROUTE_PROBE_ADDRS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the source addresses this host would use to reach `targets`.
pub(super) fn towards(runtime: &dyn NodeRuntime, bound: IpAddr, targets: &[IpAddr]) -> Vec<IpAddr> {
    let sources = targets.iter().filter_map(|target| match bound {
        _ if bound.is_unspecified() => source(runtime, *target),
        _ => is_local(runtime, bound).then_some(bound),
    });
    usable_addrs(bound, sources)
}

/// Returns whether `ip` is still assigned to this host and can be advertised by a node listening on
/// `bound`.
pub(super) fn is_available(runtime: &dyn NodeRuntime, bound: IpAddr, ip: IpAddr) -> bool {
    let is_listening = bound.is_unspecified() || bound == ip;
    is_listening && is_local(runtime, ip) && !usable_addrs(bound, [ip].into_iter()).is_empty()
}

/// Returns the source address for reaching `target`.
///
/// A local target may be a virtual IP that later moves to another host, so for a local target this
/// prefers the route to a neighbouring address.
fn source(runtime: &dyn NodeRuntime, target: IpAddr) -> Option<IpAddr> {
    if is_local(runtime, target) {
        neighbour_source(runtime, target).or_else(|| is_up(runtime, target).then_some(target))
    } else {
        runtime.source_ip(target)
    }
}

/// Returns whether a local address is on an interface that is up. In IPVS mode, kube-proxy gives
/// every host each Service's address, on an interface that stays down.
fn is_up(runtime: &dyn NodeRuntime, ip: IpAddr) -> bool {
    let up = runtime.interface_ips();
    // Some sandboxes hide the interfaces.
    up.is_empty() || up.contains(&ip.to_canonical())
}

/// Returns the source address for reaching `target`'s neighbours, provided it is on the same
/// network.
fn neighbour_source(runtime: &dyn NodeRuntime, target: IpAddr) -> Option<IpAddr> {
    // Try several, since any one neighbour could be a broadcast address or also belong to this
    // host.
    let neighbours = [1_u8, 2, 3].map(|bits| match target {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() ^ u32::from(bits)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() ^ u128::from(bits)).into(),
    });
    let mut others = neighbours.into_iter().filter(|ip| !is_local(runtime, *ip));
    let source = others.find_map(|ip| runtime.source_ip(ip));
    source.filter(|ip| shares_prefix(*ip, target, NETWORK))
}

/// Returns a fallback address, trying the machine's host name, then the default route, and finally
/// its only interface.
pub(super) async fn default_ip(runtime: &dyn NodeRuntime, bound: IpAddr) -> Option<IpAddr> {
    let named = match runtime.host_name() {
        Some(name) => runtime.resolve(&name, 0).await.unwrap_or_default(),
        None => Vec::new(),
    };
    // The host name may still resolve to an address that the machine no longer has.
    let named = named
        .iter()
        .map(|addr| addr.ip())
        .filter(|ip| is_local(runtime, *ip));
    let routed = ROUTE_PROBE_ADDRS
        .into_iter()
        .filter_map(|ip| runtime.source_ip(ip));
    let first = usable_addrs(bound, named.chain(routed)).first().copied();
    first.or_else(|| unambiguous_addr(&usable_addrs(bound, runtime.interface_ips().into_iter())))
}

/// Explains why only a loopback address was found, if changing a setting would help.
pub(super) fn advice(runtime: &dyn NodeRuntime, bound: IpAddr) -> Option<String> {
    let all = runtime.interface_ips();
    let own = usable_addrs(bound, all.iter().copied());
    if !own.is_empty() {
        Some(format!(
            "other machines cannot reach this node because it has several addresses and cannot \
             tell which to advertise; set advertisedHost to one of {own:?}"
        ))
    } else if !usable_addrs(Ipv6Addr::UNSPECIFIED.into(), all.into_iter()).is_empty() {
        Some(format!(
            "other machines cannot reach this node: the machine has only IPv6 addresses, but the \
             node listens on the IPv4 address {bound}. Set host to `::`"
        ))
    } else {
        None
    }
}

fn is_local(runtime: &dyn NodeRuntime, ip: IpAddr) -> bool {
    runtime.is_local_ip(ip).unwrap_or(false)
}

/// Filters and deduplicates `candidates`. A dual-stack socket can use either family, so IPv4
/// addresses are sorted first.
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

/// Returns the first usable address if it is the only one in its family.
fn unambiguous_addr(usable: &[IpAddr]) -> Option<IpAddr> {
    let first = usable.first()?;
    let of_family = usable.iter().filter(|ip| ip.is_ipv4() == first.is_ipv4());
    (of_family.count() == 1).then_some(*first)
}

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
            let chosen = usable_addrs(bound.parse().unwrap(), ips(candidates).into_iter());
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(
                chosen.first().copied(),
                expected,
                "bound to {bound} with {candidates:?}"
            );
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
}

//! The rules for picking the advertised address, written as a pure function.
//!
//! [`choose`] applies the first rule that matches the given [`Facts`]. The rules correspond to the
//! variants of [`Rule`], and are documented under "The advertised address" in
//! `docs/reference/configuration.md`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use phalanx_protocol::AddressStatus::{self, Known, Likely, Unverified};

/// IPv4 and IPv6 prefix lengths for a large pod network.
pub(super) const NETWORK: (u32, u32) = (14, 48);
/// IPv4 and IPv6 prefix lengths for a typical subnet.
const SUBNET: (u32, u32) = (24, 64);

/// The inputs to [`choose`]. Every address here is in a family that the listener accepts.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) bound: IpAddr,
    /// The configured address to advertise, if it is an IP address rather than a name.
    pub(super) literal: Option<IpAddr>,
    /// What the advertised name resolves to, or `None` if no name is configured.
    pub(super) answers: Option<Vec<IpAddr>>,
    /// The addresses that are assigned to this host, out of the bound address, the DNS answers and
    /// the current address.
    pub(super) local: Vec<IpAddr>,
    /// Non-local addresses through which the node has successfully dialed itself.
    pub(super) forwarded: Vec<IpAddr>,
    /// The source addresses this host uses to reach the cluster, best first. Once a contact point
    /// has responded, this is only the address it was dialed from, provided the host still has it.
    /// Relying on a successful dial keeps a route that leads nowhere from displacing the address.
    pub(super) routes: Vec<IpAddr>,
    /// The source address for reaching the first DNS answer.
    pub(super) answer_route: Option<IpAddr>,
    pub(super) peers: Peers,
    /// The outcome of the previous check.
    pub(super) current: Option<Choice>,
    /// The most recent local address that was chosen because the name resolved to it.
    pub(super) local_answer: Option<IpAddr>,
    /// Whether datagrams have arrived from members since the previous check. Members only send
    /// datagrams to the advertised address, so their arrival shows that the address works.
    pub(super) has_datagrams: bool,
    /// Whether a contact point has accepted the current address and other members are live.
    pub(super) is_accepted: bool,
    /// The most recent address that a contact point failed to dial back.
    pub(super) refused: Option<IpAddr>,
    /// Whether DNS caches may still hold answers from before the node started.
    pub(super) is_starting: bool,
}

/// Where the other members and contact points are located.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peers {
    /// They are all on loopback, or there aren't any.
    Loopback,
    /// At least one has a non-loopback address.
    Remote,
    /// None of the contact points has resolved yet.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) ip: IpAddr,
    pub(crate) status: AddressStatus,
    pub(crate) rule: Rule,
}

/// The rules, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Literal,
    Kept,
    Name,
    Guess,
    Route,
    /// None of the rules applied.
    Nothing,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Literal => "1-configured",
            Self::Kept => "2-working",
            Self::Name => "3-name",
            Self::Guess => "4-guess",
            Self::Route => "5-route",
            Self::Nothing => "none",
        })
    }
}

pub(super) fn choose(facts: &Facts) -> Choice {
    let named = facts.verified_answer();
    let (ip, status, rule) = if let Some(ip) = facts.literal {
        (ip, Known, Rule::Literal)
    } else if let Some(ip) = facts.working_address(named.is_some()) {
        (ip, facts.status_of(ip), Rule::Kept)
    } else if let Some(ip) = named {
        (ip, facts.status_of(ip), Rule::Name)
    } else if let Some((ip, status)) = facts.guess() {
        (ip, status, Rule::Guess)
    } else if let Some(ip) = facts.routed_address() {
        (ip, facts.status_of_route(ip), Rule::Route)
    } else {
        // Keep a lost address, since it may come back and loopback would be no better.
        let ip = facts.current_ip().unwrap_or_else(|| match facts.bound {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            bound => bound,
        });
        let is_enough = ip.is_loopback() && facts.peers == Peers::Loopback && !facts.has_name();
        (
            ip,
            if is_enough { Known } else { Unverified },
            Rule::Nothing,
        )
    };
    let status = if facts.has_lost_bound() {
        Unverified
    } else {
        status
    };
    Choice { ip, status, rule }
}

impl Facts {
    /// Returns the current address if it should be kept. `has_answer` says whether the name
    /// resolves to an address that leads to this node.
    fn working_address(&self, has_answer: bool) -> Option<IpAddr> {
        let current = self.current.filter(|it| self.is_usable(it.ip))?;
        let ip = current.ip;
        let was_kept = current.rule == Rule::Kept;
        let stays = if self.current_forward().is_some() {
            // The host isn't told when a port forward disappears, so an earlier acceptance proves
            // nothing.
            self.has_datagrams || !has_answer && self.forwarded.contains(&ip)
        } else if !self.local.contains(&ip) {
            false
        } else if self.local_answer == Some(ip) {
            self.has_datagrams || self.is_accepted || !has_answer
        } else if has_answer {
            // An address taken from a route is only a stand-in until the name resolves.
            false
        } else {
            self.is_on_route(ip) && (self.has_datagrams || self.is_accepted || was_kept)
        };
        stays.then_some(ip)
    }

    /// Returns a DNS answer that is known to lead to this node.
    fn verified_answer(&self) -> Option<IpAddr> {
        let among = |ips: &[IpAddr]| self.best(self.usable_answers().filter(|ip| ips.contains(ip)));
        among(&[self.bound])
            .or_else(|| among(&self.local))
            .or_else(|| among(&self.forwarded))
    }

    /// Returns a non-local DNS answer that might be a port forward.
    fn guess(&self) -> Option<(IpAddr, AddressStatus)> {
        if self.local_answer.is_some_and(|ip| !ip.is_loopback()) {
            return None;
        }
        let previous = self.current_forward();
        // A failed lookup doesn't invalidate the previous answer.
        let ip = self
            .best(self.usable_answers())
            .or_else(|| previous.map(|it| it.ip))?;
        let is_refused = self.refused == Some(ip);
        let was_trusted = previous.is_some_and(|it| (it.ip, it.status) == (ip, Likely));
        let is_trusted = !is_refused && (was_trusted || !self.is_starting);
        // An answer within the host's own network is more likely to be the pod's previous address.
        // If a contact point refuses one of the two candidates, try the other.
        let near = self.near_answer();
        if near.is_some() && near != self.refused && !is_trusted {
            return None;
        }
        Some((ip, if is_trusted { Likely } else { Unverified }))
    }

    /// Returns the local address that this host uses to reach other nodes.
    fn routed_address(&self) -> Option<IpAddr> {
        self.near_answer()
            .or_else(|| self.best(self.routes.iter().copied()))
            .or_else(|| self.current_local())
            .or_else(|| {
                Some(self.bound).filter(|ip| self.local.contains(ip) && self.is_usable(*ip))
            })
    }
}

// Which slow lookups could still change the choice.
impl Facts {
    /// Returns the addresses to dial in order to find out whether they are forwarded to this node.
    pub(super) fn forwards_to_test(&self) -> Vec<IpAddr> {
        let current = self.current_forward().map(|it| it.ip);
        let current_works = current.is_some() && self.has_datagrams;
        if current_works || self.local_answer_count() > 0 {
            return Vec::new();
        }
        let answer = self.usable_answers().next();
        let mut ips: Vec<_> = current.into_iter().chain(answer).collect();
        ips.dedup();
        ips
    }

    /// Returns whether the choice depends on where the contact points are.
    pub(super) fn needs_contacts(&self) -> bool {
        let choice = choose(self);
        if choice.ip.is_loopback() {
            // A remote contact point would rule out loopback, unless it was configured.
            return choice.rule != Rule::Literal;
        }
        let depends_on_route = match choice.rule {
            Rule::Literal | Rule::Kept | Rule::Guess => false,
            Rule::Name => self.local_answer_count() > 1,
            Rule::Route | Rule::Nothing => true,
        };
        depends_on_route && self.routes.is_empty() && self.bound.is_unspecified()
    }

    /// Returns whether the host's default address is the only candidate left.
    pub(super) fn needs_default_ip(&self) -> bool {
        choose(self).rule == Rule::Nothing && self.bound.is_unspecified()
    }

    fn local_answer_count(&self) -> usize {
        self.usable_answers()
            .filter(|ip| self.local.contains(ip))
            .count()
    }
}

impl Facts {
    /// Returns whether the node is bound to a specific address that the host no longer has.
    pub(super) fn has_lost_bound(&self) -> bool {
        !self.bound.is_unspecified() && !self.local.contains(&self.bound)
    }

    /// Returns whether there is a name worth waiting for.
    ///
    /// A name that only resolves to unusable addresses is ignored. Debian, for example, maps the
    /// machine's host name to `127.0.1.1`.
    pub(super) fn has_name(&self) -> bool {
        let is_empty = self.answers.as_ref().is_some_and(Vec::is_empty);
        is_empty || self.usable_answers().next().is_some()
    }

    fn usable_answers(&self) -> impl Iterator<Item = IpAddr> {
        let answers = self.answers.iter().flatten().copied();
        answers.filter(|ip| self.is_usable(*ip))
    }

    /// Returns the current choice if it is a non-local address that came from the name.
    fn current_forward(&self) -> Option<Choice> {
        let is_forward = |it: &Choice| match it.rule {
            Rule::Guess => true,
            Rule::Kept | Rule::Name => it.status == Likely,
            Rule::Literal | Rule::Route | Rule::Nothing => false,
        };
        self.current
            .filter(|it| is_forward(it) && !self.local.contains(&it.ip))
    }

    /// Returns the current address if it is local but not loopback.
    fn current_local(&self) -> Option<IpAddr> {
        self.current_ip()
            .filter(|ip| self.local.contains(ip) && !ip.is_loopback())
    }

    fn current_ip(&self) -> Option<IpAddr> {
        self.current.map(|it| it.ip)
    }

    /// Returns this host's address on the same network as the first DNS answer.
    fn near_answer(&self) -> Option<IpAddr> {
        let answer = self.usable_answers().next()?;
        self.answer_route
            .filter(|ip| shares_prefix(*ip, answer, NETWORK))
    }

    /// Picks the best candidate, preferring those on a route to the cluster. Ties go to the current
    /// address, so the order of DNS answers doesn't matter.
    fn best(&self, candidates: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
        candidates.min_by_key(|ip| (!self.routes.contains(ip), Some(*ip) != self.current_ip()))
    }

    /// Returns whether `ip` is in a subnet from which the host reaches the cluster, or there are no
    /// routes at all.
    fn is_on_route(&self, ip: IpAddr) -> bool {
        let is_near = |source: &IpAddr| shares_prefix(*source, ip, SUBNET);
        self.routes.is_empty() || self.routes.iter().any(is_near)
    }

    fn is_usable(&self, ip: IpAddr) -> bool {
        let listens_on_loopback = self.bound.is_unspecified() || self.bound.is_loopback();
        !ip.is_loopback() || listens_on_loopback && self.peers != Peers::Remote
    }

    /// Decides how far to trust an address that was taken from a route.
    ///
    /// The address is unverified if the advertised name resolves to a different one. A name that
    /// doesn't resolve must not count against the address, since service discovery often publishes
    /// a name only once its node is ready.
    ///
    /// If a `Known` address is refused permanently, the node stops. An address is therefore only
    /// `Known` if we aren't waiting for a name to resolve. It must also be the bound address, or
    /// have been chosen again after a refusal.
    fn status_of_route(&self, ip: IpAddr) -> AddressStatus {
        if self.usable_answers().next().is_some() {
            Unverified
        } else if !self.has_name() && (self.refused == Some(ip) || ip == self.bound) {
            Known
        } else {
            Likely
        }
    }

    fn status_of(&self, ip: IpAddr) -> AddressStatus {
        if self.local.contains(&ip) {
            Known
        } else {
            Likely
        }
    }
}

/// Returns whether two addresses share a prefix of `v4` or `v6` bits, depending on their family.
pub(super) const fn shares_prefix(one: IpAddr, other: IpAddr, (v4, v6): (u32, u32)) -> bool {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => {
            (one.to_bits() ^ other.to_bits()).leading_zeros() >= v4
        }
        (IpAddr::V6(one), IpAddr::V6(other)) => {
            (one.to_bits() ^ other.to_bits()).leading_zeros() >= v6
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::Rule::{Guess, Kept, Literal, Name, Nothing, Route};
    use super::*;

    const fn v4(a: u8, b: u8, c: u8, d: u8) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(a, b, c, d))
    }

    // Addresses assigned to the host.
    const OWN: IpAddr = v4(10, 0, 0, 1);
    const SECOND: IpAddr = v4(10, 0, 0, 100);
    const PUBLIC: IpAddr = v4(198, 51, 100, 1);
    const LOOPBACK: IpAddr = v4(127, 0, 0, 1);
    const DEBIAN: IpAddr = v4(127, 0, 1, 1);
    // Addresses that belong elsewhere.
    const STALE: IpAddr = v4(10, 1, 0, 9);
    const FAR: IpAddr = v4(203, 0, 113, 1);
    const INGRESS: IpAddr = v4(203, 0, 113, 7);

    /// A deviation from the base case: a newly started node with default settings and a contact
    /// point next to `OWN`.
    #[derive(Clone, Copy, Debug)]
    enum Given {
        Accepted,
        Answers(&'static [IpAddr]),
        Bound(IpAddr),
        Configured(IpAddr),
        Current(IpAddr, AddressStatus, Rule),
        Datagrams,
        Hairpin(IpAddr),
        Late,
        Lost(IpAddr),
        /// The current address is local and came from the name.
        Named(IpAddr),
        /// The host has no routes.
        Offline,
        Others(Peers),
        Refused(IpAddr),
        Routes(&'static [IpAddr]),
    }
    use Given::*;

    fn facts(given: &[Given]) -> Facts {
        let mut facts = Facts {
            bound: Ipv4Addr::UNSPECIFIED.into(),
            literal: None,
            answers: None,
            local: vec![OWN, SECOND, PUBLIC, LOOPBACK, DEBIAN],
            forwarded: Vec::new(),
            routes: vec![OWN],
            answer_route: Some(OWN),
            peers: Peers::Remote,
            current: None,
            local_answer: None,
            has_datagrams: false,
            is_accepted: false,
            refused: None,
            is_starting: true,
        };
        for given in given {
            match *given {
                Accepted => facts.is_accepted = true,
                Answers(ips) => facts.answers = Some(ips.to_vec()),
                Bound(ip) => facts.bound = ip,
                Configured(ip) => facts.literal = Some(ip),
                Current(ip, status, rule) => facts.current = Some(Choice { ip, status, rule }),
                Datagrams => facts.has_datagrams = true,
                Hairpin(ip) => facts.forwarded.push(ip),
                Late => facts.is_starting = false,
                Lost(ip) => facts.local.retain(|it| *it != ip),
                Named(ip) => {
                    let (status, rule) = (Known, Name);
                    facts.current = Some(Choice { ip, status, rule });
                    facts.local_answer = Some(ip);
                }
                Offline => {
                    facts.routes.clear();
                    facts.answer_route = None;
                }
                Others(peers) => facts.peers = peers,
                Refused(ip) => facts.refused = Some(ip),
                Routes(routes) => facts.routes = routes.to_vec(),
            }
        }
        facts
    }

    fn assert_rows(rows: &[(&[Given], IpAddr, AddressStatus, Rule)]) {
        for &(given, ip, status, rule) in rows {
            let expected = Choice { ip, status, rule };
            assert_eq!(choose(&facts(given)), expected, "{given:?}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn literal_address_needs_no_verification() {
        assert_rows(&[
            (&[Configured(FAR)], FAR, Known, Literal),
            (&[Configured(LOOPBACK), Bound(LOOPBACK)], LOOPBACK, Known, Literal),
            (&[Configured(OWN), Bound(OWN), Lost(OWN)], OWN, Unverified, Literal),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn dns_answer_never_replaces_working_address() {
        const ROUTED: Given = Current(OWN, Unverified, Route);
        const FORWARD: Given = Current(FAR, Likely, Kept);
        assert_rows(&[
            (&[Named(OWN), Answers(&[INGRESS]), Late], OWN, Known, Kept),
            (&[Named(OWN), Answers(&[]), Late], OWN, Known, Kept),
            (&[Named(OWN), Answers(&[LOOPBACK])], OWN, Known, Kept),
            (&[Named(OWN), Answers(&[PUBLIC]), Datagrams], OWN, Known, Kept),
            (&[Named(OWN), Answers(&[FAR]), Hairpin(FAR), Accepted], OWN, Known, Kept),
            (&[ROUTED, Answers(&[STALE]), Accepted, Late], OWN, Known, Kept),
            (&[Current(OWN, Known, Kept), Answers(&[INGRESS]), Late], OWN, Known, Kept),
            (&[ROUTED, Routes(&[PUBLIC, OWN]), Datagrams], OWN, Known, Kept),
            (&[ROUTED, Routes(&[PUBLIC, OWN])], OWN, Likely, Route),
            (&[FORWARD, Answers(&[INGRESS]), Datagrams], FAR, Likely, Kept),
            (&[FORWARD, Answers(&[INGRESS]), Hairpin(FAR)], FAR, Likely, Kept),
            (&[FORWARD, Answers(&[])], FAR, Likely, Guess),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn hostname_is_advertised_if_it_reaches_node() {
        const ROUTED: Given = Current(OWN, Known, Kept);
        assert_rows(&[
            (&[Answers(&[FAR, PUBLIC])], PUBLIC, Known, Name),
            (&[Answers(&[PUBLIC, OWN])], OWN, Known, Name),
            (&[Answers(&[OWN, PUBLIC]), Bound(PUBLIC)], PUBLIC, Known, Name),
            (&[Answers(&[SECOND, PUBLIC]), Named(PUBLIC)], PUBLIC, Known, Name),
            (&[Answers(&[STALE]), Hairpin(STALE)], STALE, Likely, Name),
            (&[Answers(&[PUBLIC]), Named(OWN)], PUBLIC, Known, Name),
            (&[Answers(&[PUBLIC]), ROUTED, Accepted], PUBLIC, Known, Name),
            (&[Answers(&[FAR]), Hairpin(FAR), ROUTED, Accepted], FAR, Likely, Name),
            (&[Answers(&[OWN]), Current(FAR, Likely, Guess), Accepted], OWN, Known, Name),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn loopback_is_advertised_only_to_loopback_peers() {
        assert_rows(&[
            (&[Answers(&[DEBIAN]), Others(Peers::Loopback)], DEBIAN, Known, Name),
            (&[Answers(&[DEBIAN])], OWN, Likely, Route),
            (&[Answers(&[DEBIAN, PUBLIC])], PUBLIC, Known, Name),
            (&[Answers(&[DEBIAN]), Named(DEBIAN), Datagrams], OWN, Likely, Route),
            (&[Answers(&[DEBIAN]), Bound(OWN), Others(Peers::Unknown)], OWN, Known, Route),
            (&[Answers(&[DEBIAN]), Bound(DEBIAN), Offline], DEBIAN, Unverified, Nothing),
            (&[Bound(DEBIAN), Offline, Others(Peers::Loopback)], DEBIAN, Known, Route),
            (&[Offline, Others(Peers::Loopback)], LOOPBACK, Known, Nothing),
            (&[Offline, Others(Peers::Unknown)], LOOPBACK, Unverified, Nothing),
            (&[Offline], LOOPBACK, Unverified, Nothing),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn nonlocal_dns_answer_is_only_a_guess() {
        const FORWARD: Given = Current(FAR, Likely, Kept);
        assert_rows(&[
            (&[Answers(&[FAR])], FAR, Unverified, Guess),
            (&[Answers(&[FAR]), Late], FAR, Likely, Guess),
            (&[Answers(&[FAR]), Late, Refused(FAR)], FAR, Unverified, Guess),
            (&[Answers(&[INGRESS, FAR]), FORWARD], FAR, Likely, Guess),
            (&[Answers(&[INGRESS]), FORWARD, Accepted], INGRESS, Unverified, Guess),
            (&[Answers(&[STALE])], OWN, Unverified, Route),
            (&[Answers(&[STALE]), Refused(OWN)], STALE, Unverified, Guess),
            (&[Answers(&[STALE]), Late], STALE, Likely, Guess),
            (&[Answers(&[STALE]), Late, Refused(STALE)], OWN, Unverified, Route),
            (&[Answers(&[FAR]), Named(PUBLIC), Lost(PUBLIC), Late], OWN, Unverified, Route),
            (&[Answers(&[OWN]), Named(OWN), Lost(OWN), Offline, Late], OWN, Unverified, Nothing),
        ]);
    }

    #[test]
    #[rustfmt::skip]
    fn routes_choose_address_without_hostname() {
        const AT_OWN: Given = Current(OWN, Known, Kept);
        const AT_PUBLIC: Given = Current(PUBLIC, Known, Kept);
        assert_rows(&[
            (&[], OWN, Likely, Route),
            (&[Refused(OWN)], OWN, Known, Route),
            (&[Current(OWN, Likely, Route), Lost(OWN), Offline], OWN, Unverified, Nothing),
            (&[Answers(&[])], OWN, Likely, Route),
            (&[Answers(&[]), Refused(OWN)], OWN, Likely, Route),
            (&[Answers(&[]), Bound(OWN)], OWN, Likely, Route),
            (&[Offline, AT_OWN], OWN, Known, Kept),
            (&[Offline, Current(OWN, Likely, Route)], OWN, Likely, Route),
            (&[AT_PUBLIC], OWN, Likely, Route),
            (&[AT_PUBLIC, Accepted], OWN, Likely, Route),
            (&[AT_PUBLIC, Datagrams], OWN, Likely, Route),
            (&[Current(PUBLIC, Likely, Route), Datagrams], OWN, Likely, Route),
            (&[AT_PUBLIC, Routes(&[OWN, PUBLIC])], PUBLIC, Known, Kept),
            (&[AT_OWN, Routes(&[SECOND])], OWN, Known, Kept),
            (&[AT_OWN, Lost(OWN), Routes(&[SECOND]), Datagrams], SECOND, Likely, Route),
            (&[AT_OWN, Lost(OWN), Offline, Datagrams], OWN, Unverified, Nothing),
        ]);
    }
}

//! [`AddressFaults`]: wrong and late DNS answers, hosts that lose, regain or add an address, and
//! briefly lost routes.
//!
//! They have a random generator of their own, and run beside the faults of the chaos test. So the
//! seed repeats them, but shrinking does not remove them.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::faults::{Window, overlaps};
use super::history::Life;
use super::setup::pick;
use super::{CHAOS_DURATION, name, secs};
use crate::model::rng::SimRng;
use crate::{NodeId, Testbed};

/// One of this many seeds has these faults. Their runs are long, because DNS caches are.
const SEED_PERIOD: u64 = 6;
/// The number of times a route is lost, in another one of [`SEED_PERIOD`] seeds.
const LOST_ROUTES: u32 = 3;
/// The maximum time for which a route is lost.
const LOST_ROUTE_DURATION_MAX: Duration = secs(4);
/// The longest lengths of faults. The last one outlasts the time for which a node distrusts DNS.
const DURATIONS_MAX: [Duration; 3] = [secs(5), secs(20), secs(100)];
/// The time in which a node notices that its address is right again, and joins there.
const REJOIN_TIME: Duration = secs(10);
/// The address of a wildcard record. It is in a network that no host has.
const INGRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 7));

/// The hosts with two networks, and the faults of a seed. Most seeds have neither.
#[derive(Debug, Default)]
pub(super) struct AddressFaults {
    /// The hosts that also have a public address, with the default route.
    pub(super) public: Vec<NodeId>,
    pub(super) faults: Vec<(Window, NodeId, Kind)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The host gets a further address in the network of the cluster, and loses it again.
    ExtraAddress,
    /// The host loses its address in the network of the cluster, and regains it.
    LostAddress,
    /// The host keeps its address, but loses the route into the network of the cluster.
    LostRoute,
    /// The member's name has no address.
    MissingAnswer,
    /// The member's name has an unused address in the network of the cluster.
    StaleAnswer,
    /// All names have the address [`INGRESS`].
    WildcardAnswer,
}

impl AddressFaults {
    pub(super) fn draw(seed: u64, members: u32, has_names: bool) -> Self {
        match seed % SEED_PERIOD {
            1 => Self::draw_changes(seed, members, has_names),
            4 => Self::draw_lost_routes(seed, members),
            _ => Self::default(),
        }
    }

    fn draw_lost_routes(seed: u64, members: u32) -> Self {
        let rng = &mut SimRng::new(seed, "routes");
        let public = NodeId::first(members)
            .filter(|_| rng.below(3) > 0)
            .collect();
        // Each fault gets its own slot, so that those of one host never overlap.
        let slot = CHAOS_DURATION / LOST_ROUTES;
        let faults = (0..LOST_ROUTES).map(|index| {
            let start = slot * index + rng.up_to(slot / 2);
            let end = start + secs(1) + rng.up_to(LOST_ROUTE_DURATION_MAX - secs(1));
            let node = NodeId(rng.below(members as usize) as u32);
            (start..=end, node, Kind::LostRoute)
        });
        let faults = faults.collect();
        Self { public, faults }
    }

    fn draw_changes(seed: u64, members: u32, has_names: bool) -> Self {
        let mut drawn = Self::default();
        let rng = &mut SimRng::new(seed, "addresses");
        let kinds = [
            Kind::ExtraAddress,
            Kind::LostAddress,
            Kind::MissingAnswer,
            Kind::StaleAnswer,
            Kind::WildcardAnswer,
        ];
        let kinds = if has_names { &kinds } else { &kinds[..2] };
        drawn.public = NodeId::first(members)
            .filter(|_| rng.below(2) == 0)
            .collect();
        for &kind in kinds {
            if rng.below(3) > 0 {
                // A third of the faults begin before the nodes start.
                let start = rng.up_to(CHAOS_DURATION).saturating_sub(CHAOS_DURATION / 3);
                let max = pick(rng, &DURATIONS_MAX);
                let end = start + max / 2 + rng.up_to(max / 2);
                let node = NodeId(rng.below(members as usize) as u32);
                drawn.faults.push((start..=end, node, kind));
            }
        }
        drawn
    }

    /// Returns whether the seed has none of these faults.
    pub(super) const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the time at which the last fault ends.
    pub(super) fn healed_at(&self) -> Duration {
        let ends = self.faults.iter().map(|(window, ..)| *window.end());
        ends.max().unwrap_or_default()
    }

    /// Returns the times in which a member may be unreachable. A wrong answer excuses only the
    /// nodes that must choose an address while it lasts, because it must not harm the others.
    pub(super) fn outages(&self, lives: &[Life]) -> Vec<(Window, NodeId)> {
        let mut outages = Vec::new();
        for (window, node, kind) in &self.faults {
            let end = *window.end() + REJOIN_TIME;
            match kind {
                Kind::LostAddress => outages.push((*window.start()..=end, *node)),
                Kind::LostRoute => {
                    // Until it has met a member, a node can only go by the remaining route.
                    let is_new = |life: &Life| {
                        let mut views = life.views.iter();
                        life.id.member == *node
                            && overlaps(&(life.started_at..=life.ended_at), window)
                            && !views.any(|(at, view)| at < window.start() && view.len() > 1)
                    };
                    let may_move = self.public.contains(node) && lives.iter().any(is_new);
                    let end = if may_move { end } else { *window.end() };
                    outages.push((*window.start()..=end, *node));
                }
                Kind::WildcardAnswer => {
                    for (choice, member) in self.choices(lives).filter(|it| overlaps(&it.0, window))
                    {
                        // The node keeps the wrong address until its own name has the right one.
                        let own = self.faults.iter().filter(|it| it.1 == member);
                        let own = own
                            .filter(|it| matches!(it.2, Kind::MissingAnswer | Kind::StaleAnswer));
                        let own = own.filter(|(window, ..)| *window.start() <= end);
                        let ends = own.map(|(window, ..)| *window.end() + REJOIN_TIME);
                        let start = *choice.start().max(window.start());
                        outages.push((start..=ends.fold(end, Duration::max), member));
                    }
                }
                Kind::ExtraAddress => {
                    // A node that moved to this address keeps it while it works, so its removal
                    // is another lost address.
                    let has_moved = self.faults.iter().any(|(lost, host, kind)| {
                        (host, *kind) == (node, Kind::LostAddress) && overlaps(lost, window)
                    });
                    outages.extend(has_moved.then_some((*window.end()..=end, *node)));
                }
                Kind::MissingAnswer | Kind::StaleAnswer => {}
            }
        }
        outages
    }

    /// Returns the times in which a node chooses an address because it has none that works. That
    /// is at its start, and after its host has lost its address, or the one that replaced it.
    fn choices(&self, lives: &[Life]) -> impl Iterator<Item = (Window, NodeId)> {
        let starts = lives
            .iter()
            .map(|life| (life.started_at..=life.started_at, life.id.member));
        let lost = self.faults.iter().filter(|it| it.2 == Kind::LostAddress);
        starts.chain(lost.map(|(window, node, _)| {
            let extra = self
                .faults
                .iter()
                .filter(|it| it.1 == *node && it.2 == Kind::ExtraAddress);
            let ends = extra
                .filter(|it| overlaps(&it.0, window))
                .map(|it| *it.0.end());
            let end = ends.fold(*window.end(), Duration::max) + REJOIN_TIME;
            (*window.start()..=end, *node)
        }))
    }

    /// Sets up the hosts, and returns after the last fault.
    pub(super) async fn run(&self, network: &Testbed, members: u32) {
        for node in NodeId::first(members).filter(|_| !self.is_empty()) {
            // The hosts must be created in the order of their numbers.
            drop(network.node(name(node)));
            if self.public.contains(&node) {
                network.add_address(&name(node), ip([198, 51, 100], node));
            }
        }
        let faults = self.faults.iter().map(async |(window, node, kind)| {
            for (at, is_active) in [(window.start(), true), (window.end(), false)] {
                if *at > network.elapsed() {
                    sleep(*at - network.elapsed()).await;
                }
                kind.set(network, *node, is_active);
            }
        });
        join_all(faults).await;
    }
}

impl Kind {
    /// Begins or ends a fault.
    fn set(self, network: &Testbed, node: NodeId, is_active: bool) {
        let id = &name(node);
        let answer = |name: &str, ips: &[IpAddr]| network.set_dns(name, is_active.then_some(ips));
        match (self, is_active) {
            (Self::ExtraAddress, true) => network.add_address(id, ip([10, 0, 2], node)),
            (Self::ExtraAddress, false) => network.remove_address(id, ip([10, 0, 2], node)),
            (Self::LostAddress, true) => network.remove_address(id, ip([10, 0, 0], node)),
            (Self::LostAddress, false) => network.add_address(id, ip([10, 0, 0], node)),
            (Self::LostRoute, true) => network.remove_route(id),
            (Self::LostRoute, false) => network.restore_route(id),
            (Self::MissingAnswer, _) => answer(id, &[]),
            (Self::StaleAnswer, _) => answer(id, &[ip([10, 0, 3], node)]),
            (Self::WildcardAnswer, _) => answer("*", &[INGRESS]),
        }
    }
}

/// Returns the address of a host in a subnet.
fn ip([a, b, c]: [u8; 3], node: NodeId) -> IpAddr {
    IpAddr::from([a, b, c, node.0 as u8 + 1])
}

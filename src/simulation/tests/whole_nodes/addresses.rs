//! Address faults: wrong or late DNS answers, hosts that gain or lose an address, and routes that
//! briefly disappear.
//!
//! These run alongside the chaos faults and use their own random number generator, so they are
//! reproducible from the seed but aren't removed by shrinking.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::faults::{Window, overlaps};
use super::history::{History, Life};
use super::setup::pick;
use super::{CHAOS_DURATION, name, secs};
use crate::model::rng::SimRng;
use crate::tests::refused_merge_time_max;
use crate::{NodeId, Testbed};

/// DNS and address faults are injected in one out of this many seeds. Those runs are slow because
/// they have to outlast DNS caches.
const SEED_PERIOD: u64 = 6;
/// How many times a route is lost during a run. Routes are lost in one out of every [`SEED_PERIOD`]
/// seeds, and never in the same run as the other address faults.
const LOST_ROUTES: u32 = 3;
const LOST_ROUTE_DURATION_MAX: Duration = secs(4);
/// Upper bounds for a fault's duration. The last bound exceeds the time for which a node distrusts
/// DNS.
const DURATIONS_MAX: [Duration; 3] = [secs(5), secs(20), secs(100)];
/// How long a node takes to notice that its address works again and rejoin with it.
const REJOIN_TIME: Duration = secs(14);
/// The wildcard record's target, which is outside every host's networks.
const INGRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 7));

/// A seed's dual-homed hosts and address faults. Most seeds have neither.
#[derive(Debug, Default)]
pub(super) struct AddressFaults {
    /// Hosts with an additional public address, which carries the default route.
    pub(super) public: Vec<NodeId>,
    pub(super) faults: Vec<(Window, NodeId, Kind)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The host temporarily gains a second address on the cluster network.
    ExtraAddress,
    /// The host temporarily loses its address on the cluster network.
    LostAddress,
    /// The host keeps its address but loses its route to the cluster network.
    LostRoute,
    /// The member's name doesn't resolve.
    MissingAnswer,
    /// The member's name resolves to an unused address on the cluster network.
    StaleAnswer,
    /// Every name resolves to [`INGRESS`].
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
        // Give each fault its own time slot so that they never overlap on one host.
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

    pub(super) const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns `true` if a fault may have made some node change its address during `window`.
    pub(super) fn may_move_nodes(&self, window: &Window) -> bool {
        let mut spans = self.faults.iter().map(|(span, ..)| span);
        spans.any(|span| overlaps(&(*span.start()..=*span.end() + REJOIN_TIME), window))
    }

    /// Returns the period in which a merge may be refused, since a broker that starts during a
    /// fault can form its own cluster and then move. Only the first refusal counts, so a lasting one
    /// still fails.
    pub(super) fn refused_merge(&self, history: &History, members: u32) -> Option<Window> {
        let at = history.first_overlap?;
        self.may_move_nodes(&(at..=at))
            .then_some(at..=at + refused_merge_time_max(members))
    }

    /// Returns when the last fault ends.
    pub(super) fn healed_at(&self) -> Duration {
        let ends = self.faults.iter().map(|(window, ..)| *window.end());
        ends.max().unwrap_or_default()
    }

    /// Returns the periods during which each member is allowed to be unreachable.
    ///
    /// * A lost address counts until [`REJOIN_TIME`] after it returns, and losing a temporary
    ///   replacement counts as another outage of that length.
    /// * A lost route only gets the extra time on a dual-homed host whose node hadn't met a member.
    /// * A wildcard DNS answer only excuses nodes that pick an address while it is being served,
    ///   until [`REJOIN_TIME`] after their name resolves correctly. Other wrong answers excuse nobody.
    pub(super) fn outages(&self, lives: &[Life]) -> Vec<(Window, NodeId)> {
        let mut outages = Vec::new();
        for (window, node, kind) in &self.faults {
            let end = *window.end() + REJOIN_TIME;
            match kind {
                Kind::LostAddress => outages.push((*window.start()..=end, *node)),
                Kind::LostRoute => {
                    // Until a node has met a member, it can only choose its address from the
                    // remaining route.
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
                        // The node keeps the wrong address until its own name resolves correctly.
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
                    // If the node moved to this extra address, it keeps the address for as long as
                    // it works. Removing the extra address then counts as losing an address again.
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

    /// Returns the periods during which a node has no working address and must pick one. This
    /// happens at startup, and after the node's host loses either its original address or the
    /// replacement.
    fn choices(&self, lives: &[Life]) -> impl Iterator<Item = (Window, NodeId)> {
        let starts = lives
            .iter()
            .map(|life| (life.configured_at..=life.started_at, life.id.member));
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

    /// Sets up the hosts and applies the faults, returning when the last one ends.
    pub(super) async fn run(&self, network: &Testbed, members: u32) {
        for node in NodeId::first(members).filter(|_| !self.is_empty()) {
            // Hosts must be created in numerical order.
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
    /// Turns the fault on or off.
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

/// Returns the host's address in the given subnet.
fn ip([a, b, c]: [u8; 3], node: NodeId) -> IpAddr {
    IpAddr::from([a, b, c, node.0 as u8 + 1])
}

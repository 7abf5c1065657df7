//! Remembers what the contact points list, once the operator has declared that list complete.
//!
//! Nothing inside a fleet can tell lost hosts from a partition, or a restarted minority from a small
//! fleet. A name that lists every member can. If it lists this node's side and nobody else, there is
//! no other side, and if most of its addresses are live members, no other side is larger.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::context::MembershipContext;
use crate::interface::ContactPoint;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;

/// How long the contact points must list only a cut-off node's side. This has to outlast DNS caches.
const AGREEMENT_TIME: Duration = Duration::from_secs(120);
/// The maximum time that one lookup accounts for, which is twice the usual interval.
const LOOKUP_SPAN_MAX: Duration = Duration::from_secs(10);

/// The answers for each contact point. This is empty unless the contact points are complete.
#[derive(Debug, Default)]
pub(super) struct Listing(BTreeMap<ContactPoint, Answers>);

/// What one contact point has resolved to.
///
/// Durations only count the time that successful lookups account for, so that neither a DNS outage
/// nor a pause is taken as evidence.
#[derive(Debug, Default)]
struct Answers {
    latest: BTreeSet<SocketAddr>,
    /// The addresses listed within the [`AGREEMENT_TIME`], and for how long each has been omitted.
    /// A large name may only return a sample, so no single answer is enough.
    recent: BTreeMap<SocketAddr, Duration>,
    answered_at: Timestamp,
    /// For how long the answers have found this node cut off.
    cut_off_for: Duration,
}

impl Listing {
    /// Replaces the contact points, keeping the answers for those that remain.
    pub(super) fn set_contacts(&mut self, contacts: &[ContactPoint]) {
        let mut previous = std::mem::take(&mut self.0);
        for point in contacts {
            let answers = || previous.remove(point).unwrap_or_default();
            self.0.entry(point.clone()).or_insert_with(answers);
        }
    }

    /// Records a lookup, which has no addresses if it failed.
    pub(super) fn record(
        &mut self,
        context: &MembershipContext,
        point: &ContactPoint,
        addrs: &[SocketAddr],
        is_cut_off: bool,
    ) {
        let Some(answers) = self.0.get_mut(point).filter(|_| !addrs.is_empty()) else {
            return;
        };
        // A dual-stack name lists every member twice.
        let is_ipv4 = context.options.local.advertised.is_ipv4();
        let addrs = addrs.iter().filter(|addr| addr.is_ipv4() == is_ipv4);
        answers.latest = addrs.copied().collect();

        let elapsed = context.now.saturating_since(answers.answered_at);
        let span = elapsed.min(LOOKUP_SPAN_MAX);
        answers.answered_at = context.now;
        answers.recent.retain(|_, omitted_for| {
            *omitted_for += span;
            *omitted_for < AGREEMENT_TIME
        });
        let listed = answers.latest.iter().map(|addr| (*addr, Duration::ZERO));
        answers.recent.extend(listed);
        if is_cut_off {
            answers.cut_off_for += span;
        }
    }

    /// Restarts the [`AGREEMENT_TIME`], since a name may lag behind the events that cut a node off.
    pub(super) fn restart_agreement(&mut self) {
        for answers in self.0.values_mut() {
            answers.cut_off_for = Duration::ZERO;
        }
    }

    /// Returns what is listed but isn't a live member, unless most of the addresses are. A contact
    /// point that has yet to resolve could list any number of members, so it is always awaited.
    pub(super) fn awaited(&self, context: &MembershipContext) -> Vec<ContactPoint> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let own = context.options.local.advertised;
        let live: BTreeSet<_> = context.live().map(Member::addr).chain([own]).collect();
        let (present, absent): (Vec<SocketAddr>, _) = self
            .latest()
            .into_iter()
            .partition(|addr| live.contains(addr));
        let mut awaited: Vec<_> = self.unresolved().collect();
        if absent.len() >= present.len() {
            awaited.extend(absent.into_iter().map(ContactPoint::from));
        }
        awaited
    }

    /// Returns whether the contact points have listed every member that isn't `silent` for the
    /// [`AGREEMENT_TIME`], and nobody else.
    pub(super) fn lists_only_own_side(
        &self,
        context: &MembershipContext,
        silent: &BTreeSet<MemberId>,
    ) -> bool {
        let has_waited = |answers: &Answers| answers.cut_off_for >= AGREEMENT_TIME;
        if self.0.is_empty() || !self.0.values().all(has_waited) {
            return false;
        }
        let listed = self.0.values().flat_map(|answers| answers.recent.keys());
        own_side(context, silent) == listed.copied().collect()
    }

    /// Returns what keeps a cut-off node waiting: the contact points that have yet to resolve, and
    /// the listed addresses that aren't on its side.
    pub(super) fn beyond_own_side(
        &self,
        context: &MembershipContext,
        silent: &BTreeSet<MemberId>,
    ) -> Vec<ContactPoint> {
        let (listed, side) = (self.latest(), own_side(context, silent));
        let others = listed.difference(&side).copied().map(ContactPoint::from);
        self.unresolved().chain(others).collect()
    }

    fn latest(&self) -> BTreeSet<SocketAddr> {
        self.0.values().flat_map(|it| &it.latest).copied().collect()
    }

    fn unresolved(&self) -> impl Iterator<Item = ContactPoint> {
        let unresolved = self.0.iter().filter(|(_, it)| it.latest.is_empty());
        unresolved.map(|(point, _)| point.clone())
    }
}

/// Returns the addresses of this node and of the alive members that aren't `silent`.
fn own_side(context: &MembershipContext, silent: &BTreeSet<MemberId>) -> BTreeSet<SocketAddr> {
    let answers = |it: &&Member| it.state() == MemberState::Alive && !silent.contains(it.id());
    let others = context.live().filter(answers).map(Member::addr);
    others.chain([context.options.local.advertised]).collect()
}

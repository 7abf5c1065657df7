//! Remembers where the contact points last resolved to, and chooses which address to redial.
//!
//! Addresses take turns, least recently tried first. A contact point is resolved again before each
//! attempt, in case it has moved, and an address is skipped while a live member advertises it.
//!
//! An *alias*, such as a virtual IP, leads to a live member under another address. It could start
//! leading to another cluster at any time, so we keep checking it, but with a backoff of up to a
//! minute. All aliases share that backoff, since a dual-stack name has one for every member.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::refusal_backoffs::RefusalBackoffs;
use crate::context::MembershipContext;
use crate::interface::ContactPoint;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;

/// Maximum interval between checks of aliases.
const ALIAS_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The last successful resolution of each contact point.
#[derive(Debug)]
pub(super) struct ContactAddresses {
    contacts: BTreeMap<ContactPoint, ResolvedContact>,
    /// When we last found a new alias.
    alias_found_at: Timestamp,
    /// When an alias may next be checked.
    alias_due_at: Timestamp,
}

#[derive(Debug, Default)]
struct ResolvedContact {
    addrs: Vec<ContactAddress>,
    /// Whether to try one of the addresses as soon as the next lookup returns.
    is_due: bool,
}

#[derive(Clone, Debug)]
struct ContactAddress {
    addr: SocketAddr,
    tried_at: Timestamp,
    /// The member that last answered here although it advertises another address.
    leads_to: Option<MemberId>,
}

impl ContactAddresses {
    pub(super) const fn new(now: Timestamp) -> Self {
        Self {
            contacts: BTreeMap::new(),
            alias_found_at: now,
            alias_due_at: now,
        }
    }

    /// Picks the contact point to try next. The caller must resolve it, and then call
    /// [`Self::take_due`] for the address.
    pub(super) fn choose(
        &mut self,
        context: &MembershipContext,
        backoffs: &RefusalBackoffs,
    ) -> Option<ContactPoint> {
        let tried_at = |contact| Some(self.next_address(context, backoffs, contact)?.tried_at);
        let (point, _) = self
            .contacts
            .iter()
            .filter_map(|(point, contact)| Some((point, tried_at(contact)?)))
            .min_by_key(|(_, tried_at)| *tried_at)?;
        let point = point.clone();
        self.contacts.get_mut(&point)?.is_due = true;
        Some(point)
    }

    /// Replaces a contact point's addresses after a successful lookup, keeping what we know about
    /// those that remain.
    pub(super) fn update(&mut self, point: &ContactPoint, addrs: &[SocketAddr]) {
        let resolved = self.contacts.entry(point.clone()).or_default();
        let previous = resolved.addrs.drain(..).map(|it| (it.addr, it));
        let mut previous: BTreeMap<_, _> = previous.collect();
        let keep = |addr| {
            let known = previous.remove(&addr);
            known.unwrap_or_else(|| ContactAddress::new(addr))
        };
        resolved.addrs = addrs.iter().copied().map(keep).collect();
    }

    /// Returns the address to try, if `point` was [chosen](Self::choose) and hasn't been tried
    /// since.
    pub(super) fn take_due(
        &mut self,
        context: &MembershipContext,
        backoffs: &RefusalBackoffs,
        point: &ContactPoint,
    ) -> Option<SocketAddr> {
        let contact = self.contacts.get(point).filter(|it| it.is_due)?;
        let addr = self.next_address(context, backoffs, contact)?.addr;
        self.contacts.get_mut(point)?.is_due = false;
        self.record_attempt(context.now, addr);
        Some(addr)
    }

    /// Notes that `addr` is being dialed, so that other addresses get their turn first.
    pub(super) fn record_attempt(&mut self, now: Timestamp, addr: SocketAddr) {
        let addrs = self.contacts.values_mut().flat_map(|it| &mut it.addrs);
        for contact in addrs.filter(|it| it.addr == addr) {
            contact.tried_at = now;
        }
    }

    /// Records that a contact point's address has led to a live member that advertises another.
    pub(super) fn record_alias(
        &mut self,
        context: &MembershipContext,
        addr: SocketAddr,
        member: &MemberId,
    ) {
        let now = context.now;
        let addrs = self.contacts.values_mut().flat_map(|it| &mut it.addrs);
        for contact in addrs.filter(|it| it.addr == addr) {
            if !contact.is_alias(context) {
                self.alias_found_at = now;
            }
            contact.leads_to = Some(member.clone());
        }
        let backoff = now.saturating_since(self.alias_found_at);
        self.alias_due_at = now + backoff.min(ALIAS_BACKOFF_MAX);
    }

    /// Forgets contact points that aren't in `points`, since their addresses may be reassigned to
    /// another cluster.
    pub(super) fn retain(&mut self, points: &[ContactPoint]) {
        self.contacts.retain(|point, _| points.contains(point));
    }

    /// Returns the contact point that last resolved to `addr`.
    pub(super) fn point_at(&self, addr: SocketAddr) -> Option<&ContactPoint> {
        let has_addr = |resolved: &ResolvedContact| resolved.addrs.iter().any(|it| it.addr == addr);
        let mut contacts = self.contacts.iter();
        Some(contacts.find(|(_, resolved)| has_addr(resolved))?.0)
    }

    /// Returns a contact point's least recently tried address, skipping our own address, live
    /// members' addresses and any address that we're backing off from.
    fn next_address<'a>(
        &self,
        context: &MembershipContext,
        backoffs: &RefusalBackoffs,
        contact: &'a ResolvedContact,
    ) -> Option<&'a ContactAddress> {
        let is_skipped = |it: &ContactAddress| {
            it.addr == context.options.local.advertised
                || context.is_member_address(it.addr)
                || backoffs.is_backing_off(context.now, it.addr)
                || (it.is_alias(context) && context.now < self.alias_due_at)
        };
        let addrs = contact.addrs.iter().filter(|it| !is_skipped(it));
        addrs.min_by_key(|it| it.tried_at)
    }
}

impl ContactAddress {
    const fn new(addr: SocketAddr) -> Self {
        Self {
            addr,
            tried_at: Timestamp::ZERO,
            leads_to: None,
        }
    }

    /// Returns whether the address last led to a member that is still live. A lone node doesn't
    /// count itself, since a load balancer may pick another node next time.
    fn is_alias(&self, context: &MembershipContext) -> bool {
        let is_own = |id| id == &context.options.local.id && !context.is_alone();
        let member = self.leads_to.as_ref();
        member.is_some_and(|id| is_own(id) || context.is_live(id))
    }
}

//! [`PartitionHealer`] dials the contact points and the last addresses of dead members forever,
//! because they may be on the other side of a partition.
//!
//! If a partition lasts longer than the tombstones, no view contains the other side any more. But
//! [`DeadMemberAddresses`] still has addresses from there, because its entries do not expire.
//!
//! Every 5 s ± 50 %, the node tries to join through two addresses:
//!
//! * The first is the address of a contact point that was not tried for the longest time. The
//!   contact point is resolved first, because its name may have another address now.
//! * The second is the last address of a dead member. The node chooses the member with the longest
//!   time since the last attempt, relative to the time since its death. So recent deaths are tried
//!   often, and older ones less and less often.
//!
//! If an address refuses this node permanently, the node backs off. The backoff is as long as the
//! time since the first refusal, but at most ten minutes. So neither end fills its log.
//!
//! A killed process often restarts immediately, at the same address or at that of a contact point.
//! For this reason, about three members try both addresses within the first seconds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;

use super::origin::LostMember;
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::{ContactPoint, MemberId};
use phalanx_time::Timestamp;

/// The mean time between two attempts.
const HEAL_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of last addresses of dead members that a node stores.
pub const ADDRESS_BOOK_LEN_MAX: usize = 64;
/// The maximum number of addresses of the latest deaths. The others are a random sample of all
/// earlier ones.
const LATEST_MAX: usize = ADDRESS_BOOK_LEN_MAX / 2;
/// The maximum backoff for an address that refuses this node permanently.
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(600);
/// The maximum backoff for a contact point with the other TLS mode.
pub(super) const TLS_MISMATCH_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The maximum number of addresses with a backoff.
const BACKOFF_ENTRIES_MAX: usize = 2 * ADDRESS_BOOK_LEN_MAX;
/// The average number of members that redial a dead member in the first seconds.
const EARLY_DIALERS: usize = 3;
/// The times of the first and the last of these attempts after the death. There are five attempts,
/// each after twice the time of the one before.
const EARLY_FIRST: Duration = Duration::from_millis(250);
const EARLY_LAST: Duration = Duration::from_secs(4);

/// See the [module documentation](self).
#[derive(Debug)]
pub(super) struct PartitionHealer {
    address_book: DeadMemberAddresses,
    next_at: Timestamp,
    /// The latest addresses of each contact point that was ever resolved.
    contacts: BTreeMap<ContactPoint, ResolvedContact>,
    /// The addresses that have refused this node permanently.
    backoffs: BTreeMap<SocketAddr, AddressBackoff>,
}

/// The backoff of an address.
#[derive(Debug)]
struct AddressBackoff {
    /// When it first refused this node.
    since: Timestamp,
    until: Timestamp,
    refusals: u32,
}

/// The addresses of a contact point.
#[derive(Debug, Default)]
struct ResolvedContact {
    /// The addresses, each with the time of the last attempt.
    addrs: Vec<(SocketAddr, Timestamp)>,
    /// True if one of them must be tried as soon as the contact point is resolved.
    is_due: bool,
}

impl ResolvedContact {
    /// Returns the least recently tried address. Skips this node's own address, those of live
    /// members and those with a backoff.
    fn next(
        &self,
        context: &MembershipContext<'_>,
        backoffs: &BTreeMap<SocketAddr, AddressBackoff>,
    ) -> Option<(SocketAddr, Timestamp)> {
        let own = context.options.local.advertised;
        let addrs = self.addrs.iter().copied();
        let is_backing_off = |addr| {
            backoffs
                .get(&addr)
                .is_some_and(|backoff| backoff.until > context.now)
        };
        addrs
            .filter(|(addr, _)| {
                *addr != own && !context.is_member_address(*addr) && !is_backing_off(*addr)
            })
            .min_by_key(|(_, tried_at)| *tried_at)
    }
}

/// An address at which to join, after a contact point was resolved for that.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RejoinTarget {
    /// The contact point has this address now.
    Contact(SocketAddr),
    /// The name cannot be resolved now, and the contact point had this address before.
    PreviousContact(SocketAddr),
}

impl PartitionHealer {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            address_book: DeadMemberAddresses::default(),
            next_at: now + HEAL_INTERVAL,
            contacts: BTreeMap::new(),
            backoffs: BTreeMap::new(),
        }
    }

    pub(super) const fn address_book(&mut self) -> &mut DeadMemberAddresses {
        &mut self.address_book
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        self.address_book
            .deaths
            .iter()
            .filter_map(DeadMember::next_early)
            .fold(self.next_at, Timestamp::min)
    }

    /// Handles the addresses of a contact point. There are none if it could not be resolved. If it
    /// was resolved for an attempt, returns the address to try.
    pub(super) fn handle_resolved(
        &mut self,
        context: &MembershipContext<'_>,
        point: &ContactPoint,
        addrs: &[SocketAddr],
    ) -> Option<RejoinTarget> {
        let resolved = self.contacts.entry(point.clone()).or_default();
        let target = match addrs {
            [] => RejoinTarget::PreviousContact,
            _ => {
                let previous: BTreeMap<_, _> = resolved.addrs.drain(..).collect();
                let tried_at = |addr| previous.get(addr).copied().unwrap_or_default();
                resolved.addrs = addrs.iter().map(|addr| (*addr, tried_at(addr))).collect();
                RejoinTarget::Contact
            }
        };
        let (addr, _) = resolved
            .next(context, &self.backoffs)
            .filter(|_| resolved.is_due)?;
        resolved.is_due = false;
        self.record_attempt(context.now, addr);
        Some(target(addr))
    }

    /// Forgets all other contact points, because another cluster may get their addresses.
    pub(super) fn retain_contacts(&mut self, points: &[ContactPoint]) {
        self.contacts.retain(|point, _| points.contains(point));
    }

    /// Returns the contact point that had this address when it was last resolved.
    pub(super) fn contact_at(&self, addr: SocketAddr) -> Option<&ContactPoint> {
        let has_addr =
            |resolved: &ResolvedContact| resolved.addrs.iter().any(|(other, _)| *other == addr);
        let mut contacts = self.contacts.iter();
        Some(contacts.find(|(_, resolved)| has_addr(resolved))?.0)
    }

    /// Returns whether another attempt is due. If so, sets the time of the next one.
    pub(super) fn is_due(&mut self, now: Timestamp, rng: &mut Pcg64) -> bool {
        let is_due = self.next_at <= now;
        if is_due {
            self.next_at = now + HEAL_INTERVAL * rng.random_range(50..=150) / 100;
        }
        is_due
    }

    /// Returns the contact point to resolve now, to try one of its addresses.
    pub(super) fn choose_contact(
        &mut self,
        context: &MembershipContext<'_>,
    ) -> Option<ContactPoint> {
        let (_, (point, resolved)) = self
            .contacts
            .iter_mut()
            .filter_map(|entry| Some((entry.1.next(context, &self.backoffs)?.1, entry)))
            .min_by_key(|(tried_at, _)| *tried_at)?;
        resolved.is_due = true;
        Some(point.clone())
    }

    /// Returns the dead member to try now, and its address.
    pub(super) fn choose_dead(&mut self, now: Timestamp) -> Option<(SocketAddr, LostMember)> {
        // If several have waited equally long relative to their age, this returns the latest death.
        let deaths = self.address_book.deaths.iter();
        let is_backing_off = |addr| {
            self.backoffs
                .get(addr)
                .is_some_and(|backoff| backoff.until > now)
        };
        let death = deaths
            .filter(|death| !is_backing_off(&death.addr))
            .max_by_key(|death| death.overdue(now))?;
        let chosen = (death.addr, death.member.clone());
        self.record_attempt(now, chosen.0);
        Some(chosen)
    }

    /// Returns the members that died in the last seconds and must be tried now, with their
    /// addresses.
    pub(super) fn choose_early(&mut self, now: Timestamp) -> Vec<(SocketAddr, LostMember)> {
        let is_due = |death: &&mut DeadMember| death.next_early().is_some_and(|at| at <= now);
        self.address_book
            .deaths
            .iter_mut()
            .filter(is_due)
            .map(|death| {
                death.tried_at = now;
                death.skip_early(now);
                (death.addr, death.member.clone())
            })
            .collect()
    }

    /// Backs off from an address for at most `max`, because it has refused this node permanently.
    /// Returns whether this was the first refusal.
    pub(super) fn back_off(&mut self, now: Timestamp, addr: SocketAddr, max: Duration) -> bool {
        if self.backoffs.len() >= BACKOFF_ENTRIES_MAX && !self.backoffs.contains_key(&addr) {
            self.backoffs.pop_first();
        }
        let backoff = self.backoffs.entry(addr).or_insert(AddressBackoff {
            since: now,
            until: now,
            refusals: 0,
        });
        backoff.until = now + now.saturating_since(backoff.since).min(max);
        backoff.refusals += 1;
        backoff.refusals == 1
    }

    /// Returns whether an address has refused this node permanently more than once.
    pub(super) fn refuses_again(&self, addr: SocketAddr) -> bool {
        self.backoffs
            .get(&addr)
            .is_some_and(|backoff| backoff.refusals > 1)
    }

    /// Clears the backoff of an address, or of all addresses if `addr` is `None`.
    pub(super) fn clear_backoff(&mut self, addr: Option<SocketAddr>) {
        self.backoffs
            .retain(|other, _| addr.is_some_and(|addr| addr != *other));
    }

    fn record_attempt(&mut self, now: Timestamp, addr: SocketAddr) {
        let contacts = self
            .contacts
            .values_mut()
            .flat_map(|resolved| &mut resolved.addrs)
            .map(|(addr, tried_at)| (*addr, tried_at));
        let deaths = self
            .address_book
            .deaths
            .iter_mut()
            .map(|death| (death.addr, &mut death.tried_at));
        for (_, tried_at) in contacts.chain(deaths).filter(|(other, _)| *other == addr) {
            *tried_at = now;
        }
    }
}

/// The last known addresses of dead members. It has the latest deaths, and a random sample of all
/// earlier ones. So after any partition, some node very probably has an address on the other side,
/// even if many members have died before or since.
#[derive(Debug, Default)]
pub(super) struct DeadMemberAddresses {
    /// The dead members, in the order of their deaths.
    deaths: Vec<DeadMember>,
    /// The number of earlier deaths since the book was last empty. Each of them is in the book with
    /// the same probability (reservoir sampling, Vitter 1985, algorithm R).
    sampled: u64,
}

#[derive(Debug)]
struct DeadMember {
    member: LostMember,
    addr: SocketAddr,
    at: Timestamp,
    /// The time of the last attempt, or of the death if there was none.
    tried_at: Timestamp,
    /// The time from the death to the next early attempt. `None` if this node makes no more early
    /// attempts.
    early: Option<Duration>,
}

impl DeadMember {
    fn next_early(&self) -> Option<Timestamp> {
        self.early.map(|after| self.at + after)
    }

    /// Continues with the first early attempt that is not due yet.
    fn skip_early(&mut self, now: Timestamp) {
        while self.next_early().is_some_and(|at| at <= now) {
            let doubled = self.early.map(|after| after * 2);
            self.early = doubled.filter(|after| *after <= EARLY_LAST);
        }
    }

    /// Returns the time since the last attempt, in percent of the time since the death.
    fn overdue(&self, now: Timestamp) -> u128 {
        let age = now.saturating_since(self.at) + Duration::from_secs(1);
        100 * now.saturating_since(self.tried_at).as_millis() / age.as_millis()
    }
}

impl DeadMemberAddresses {
    /// Adds a dead member. `live` is the number of live members.
    pub(super) fn insert(
        &mut self,
        now: Timestamp,
        member: LostMember,
        addr: SocketAddr,
        live: usize,
        rng: &mut Pcg64,
    ) {
        self.remove(&member.id, addr);
        if self.deaths.is_empty() {
            self.sampled = 0;
        }
        let dials_early = rng.random_range(0..live.max(1)) < EARLY_DIALERS;
        self.deaths.push(DeadMember {
            member,
            addr,
            at: now,
            tried_at: now,
            early: dials_early.then_some(EARLY_FIRST),
        });
        if self.deaths.len() > ADDRESS_BOOK_LEN_MAX {
            self.drop_one(rng);
        }
    }

    /// Moves the oldest of the latest deaths to the sample of the earlier ones, and drops a random
    /// one of these.
    fn drop_one(&mut self, rng: &mut Pcg64) {
        let earlier = self.deaths.len() - LATEST_MAX - 1;
        self.sampled = self.sampled.max(earlier as u64) + 1;
        let index = usize::try_from(rng.random_range(0..self.sampled));
        let index = index.map_or(earlier, |index| index.min(earlier));
        self.deaths.remove(index);
    }

    /// Removes a member that is back or has left. Also removes the address, because a live member
    /// has it now.
    pub(super) fn remove(&mut self, id: &MemberId, addr: SocketAddr) {
        self.deaths
            .retain(|death| death.member.id != *id && death.addr != addr);
    }

    /// Removes an address, because it belongs to another cluster. Returns the member that had it.
    pub(super) fn remove_addr(&mut self, addr: SocketAddr) -> Option<MemberId> {
        let index = self.deaths.iter().position(|death| death.addr == addr)?;
        Some(self.deaths.remove(index).member.id)
    }

    /// Removes a member that should not be redialed.
    pub(super) fn forget(&mut self, id: &MemberId) {
        let Self { deaths, sampled: _ } = self;
        deaths.retain(|death| death.member.id != *id);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_000);

    fn id(n: u16) -> MemberId {
        MemberId::new(&n.to_string()).unwrap()
    }

    fn lost_member(n: u16) -> LostMember {
        LostMember {
            id: id(n),
            key: None,
        }
    }

    fn addr(n: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], n))
    }

    /// Which dead members get early attempts.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum EarlyDials {
        All,
        None,
    }

    /// Lets the members 1 to `count` die, one each second.
    fn after_deaths(count: u16, early_dials: EarlyDials) -> (PartitionHealer, Timestamp) {
        let mut rng = Pcg64::seed_from_u64(7);
        let mut healer = PartitionHealer::new(NOW);
        let live = match early_dials {
            EarlyDials::All => 1,
            EarlyDials::None => usize::MAX,
        };
        for n in 1..=count {
            let now = NOW + Duration::from_secs(n.into());
            healer
                .address_book
                .insert(now, lost_member(n), addr(n), live, &mut rng);
        }
        (healer, NOW + Duration::from_secs(count.into()))
    }

    fn ports(healer: &PartitionHealer) -> Vec<u16> {
        healer
            .address_book
            .deaths
            .iter()
            .map(|death| death.addr.port())
            .collect()
    }

    #[test]
    fn dead_address_list_keeps_newest_and_samples_older() {
        let (healer, _) = after_deaths(1_000, EarlyDials::None);
        let ports = ports(&healer);
        assert_eq!(ports.len(), ADDRESS_BOOK_LEN_MAX);
        assert!(ports.is_sorted(), "{ports:?}");
        let (earlier, latest) = ports.split_at(ADDRESS_BOOK_LEN_MAX - LATEST_MAX);
        assert!(latest.iter().copied().eq(969..=1_000), "{latest:?}");
        let late = earlier.iter().filter(|port| **port > 484).count();
        assert!((8..=24).contains(&late), "{late} of 32 from the later half");
    }

    #[test]
    fn dead_address_is_removable_by_id_or_address() {
        let (mut healer, now) = after_deaths(3, EarlyDials::None);
        healer.address_book.remove(&id(1), addr(9));
        healer.address_book.remove(&id(9), addr(2));
        assert_eq!(ports(&healer), [3]);
        let mut rng = Pcg64::seed_from_u64(7);
        healer
            .address_book
            .insert(now, lost_member(3), addr(4), 9, &mut rng);
        assert_eq!(ports(&healer), [4]);
    }

    #[test]
    fn recently_dead_members_are_redialed_more_often() {
        let (mut healer, old) = after_deaths(50, EarlyDials::None);
        let mut now = old + Duration::from_secs(1_000);
        let mut rng = Pcg64::seed_from_u64(7);
        healer
            .address_book
            .insert(now, lost_member(99), addr(99), 9, &mut rng);
        let mut tries = Vec::new();
        for _ in 0..100 {
            now += HEAL_INTERVAL;
            tries.extend(healer.choose_dead(now).map(|(addr, _)| addr.port()));
        }
        let recent = tries.iter().filter(|port| **port == 99).count();
        assert!(recent >= 5, "{recent} of 100: {tries:?}");
        for port in 1..=50 {
            assert!(tries.contains(&port), "{port} was never tried: {tries:?}");
        }
    }

    #[test]
    fn dead_member_gets_five_early_redials() {
        let (mut healer, died) = after_deaths(1, EarlyDials::All);
        healer.next_at = died + Duration::from_secs(60);
        let mut tries = Vec::new();
        while healer.next_timeout() < healer.next_at {
            let now = healer.next_timeout();
            assert_eq!(healer.choose_early(now), [(addr(1), lost_member(1))]);
            tries.push(now.saturating_since(died).as_millis());
        }
        assert_eq!(tries, [250, 500, 1_000, 2_000, 4_000]);
    }

    #[test]
    fn about_three_members_redial_dead_member_early() {
        let mut rng = Pcg64::seed_from_u64(7);
        let dialers = (0..1_000)
            .filter(|_| {
                let mut healer = PartitionHealer::new(NOW);
                healer
                    .address_book
                    .insert(NOW, lost_member(1), addr(1), 100, &mut rng);
                healer.next_timeout() < NOW + HEAL_INTERVAL
            })
            .count();
        assert!((20..=40).contains(&dialers), "{dialers} of 1,000");
    }
}

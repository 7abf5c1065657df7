//! Remembers dead members' addresses, and chooses which of them to redial.
//!
//! If a partition outlasts the tombstones, each side disappears from the other's view. The
//! [`AddressBook`] still knows where to look, since its entries never expire. Each round of healing
//! takes up to three addresses from it:
//!
//! * The silent member that has gone longest without an attempt, relative to how long it has been
//!   dead. This way, recent deaths are retried often and older ones less and less.
//! * A member whose process has exited, chosen the same way. It may restart without contact points,
//!   but mustn't take turns from the silent members, which may be running across a partition.
//! * On the smaller side of a partition, the member that fell silent last. Too few nodes are
//!   dialing there to get through many lost hosts in time, and old deaths look just like a long
//!   partition.
//!
//! Killed processes often restart right away, so about three members also make *early* attempts in
//! the first few seconds after a death.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand_pcg::Pcg64;

use super::table::AddressTable;
use crate::cluster::LostMember;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::DeathCause;

/// Maximum number of dead members' addresses that a node remembers for partition healing.
pub const ADDRESS_BOOK_LEN_MAX: usize = 64;
/// Number of slots reserved for the most recent deaths. The rest hold a random sample of earlier
/// deaths.
const LATEST_MAX: usize = ADDRESS_BOOK_LEN_MAX / 2;
/// Average number of members that redial a dead member in the first few seconds.
const EARLY_DIALERS: usize = 3;
/// The first early redial is made `EARLY_FIRST` after the death. That delay doubles for each
/// further redial until it reaches `EARLY_LAST`, giving five attempts in total.
const EARLY_FIRST: Duration = Duration::from_millis(250);
const EARLY_LAST: Duration = Duration::from_secs(4);

/// The last known addresses of dead members.
///
/// We keep the most recent deaths plus a random sample of earlier ones. No matter how many members
/// die before or after a partition, some node will then very likely still have an address on the
/// other side.
#[derive(Debug, Default)]
pub(super) struct AddressBook {
    /// Oldest first.
    deaths: Vec<DeadMember>,
    /// How many deaths have been candidates for the sample since the list was last empty. Each is
    /// equally likely to be kept (reservoir sampling, Vitter 1985, Algorithm R).
    sampled: u64,
}

#[derive(Debug)]
struct DeadMember {
    member: LostMember,
    addr: SocketAddr,
    cause: DeathCause,
    at: Timestamp,
    /// How long after the death to make the next early attempt, or `None` if we won't make any
    /// more.
    early: Option<Duration>,
}

impl AddressBook {
    /// Adds a dead member. `live` is the number of live members, which determines our chance of
    /// being an early dialer.
    pub(super) fn insert(
        &mut self,
        now: Timestamp,
        member: LostMember,
        addr: SocketAddr,
        cause: DeathCause,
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
            cause,
            at: now,
            early: dials_early.then_some(EARLY_FIRST),
        });
        if self.deaths.len() > ADDRESS_BOOK_LEN_MAX {
            self.drop_one(rng);
        }
    }

    /// Removes a member that has come back or left, along with any other entry for its address.
    pub(super) fn remove(&mut self, id: &MemberId, addr: SocketAddr) {
        self.deaths
            .retain(|death| death.member.id != *id && death.addr != addr);
    }

    /// Removes an address that now belongs to another node, returning the member that used to have
    /// it.
    pub(super) fn remove_addr(&mut self, addr: SocketAddr) -> Option<MemberId> {
        let index = self.deaths.iter().position(|death| death.addr == addr)?;
        Some(self.deaths.remove(index).member.id)
    }

    pub(super) fn forget(&mut self, id: &MemberId) {
        self.deaths.retain(|death| death.member.id != *id);
    }

    /// Picks the dead members to try in this round. `live` is the number of live members.
    pub(super) fn choose(
        &self,
        now: Timestamp,
        live: usize,
        table: &AddressTable,
        is_attempting: impl Fn(SocketAddr) -> bool,
    ) -> Vec<(SocketAddr, LostMember)> {
        let deaths = self.deaths.iter();
        let (exited, silent): (Vec<_>, Vec<_>) = deaths
            .filter(|death| !table.is_backing_off(now, death.addr))
            .partition(|death| death.cause == DeathCause::ProcessExited);
        let latest = silent.iter().rfind(|death| !is_attempting(death.addr));
        let latest = latest.filter(|_| silent.len() >= live);
        // `max_by_key` returns the last maximum, so ties go to the most recent death.
        let overdue =
            [&silent, &exited].map(|it| it.iter().max_by_key(|death| death.overdue(now, table)));
        let chosen = latest.into_iter().chain(overdue.into_iter().flatten());
        let mut chosen: Vec<_> = chosen.map(|it| (it.addr, it.member.clone())).collect();
        chosen.dedup();
        chosen
    }

    /// Returns the recently dead members that are due for an early redial.
    pub(super) fn choose_early(&mut self, now: Timestamp) -> Vec<(SocketAddr, LostMember)> {
        let is_due = |death: &&mut DeadMember| death.next_early().is_some_and(|at| at <= now);
        self.deaths
            .iter_mut()
            .filter(is_due)
            .map(|death| {
                death.skip_early(now);
                (death.addr, death.member.clone())
            })
            .collect()
    }

    pub(super) fn addrs(&self) -> impl Iterator<Item = SocketAddr> {
        self.deaths.iter().map(|death| death.addr)
    }

    /// Returns when the next early redial is due.
    pub(super) fn next_early(&self) -> Option<Timestamp> {
        self.deaths.iter().filter_map(DeadMember::next_early).min()
    }

    /// Makes room by moving the oldest recent death into the sample, and evicting an exited member
    /// from there or else a random entry.
    fn drop_one(&mut self, rng: &mut Pcg64) {
        let earlier = self.deaths.len() - LATEST_MAX - 1;
        let mut sample = self.deaths[..=earlier].iter();
        if let Some(index) = sample.position(|death| death.cause == DeathCause::ProcessExited) {
            self.deaths.remove(index);
            return;
        }
        self.sampled = self.sampled.max(earlier as u64) + 1;
        let index = usize::try_from(rng.random_range(0..self.sampled));
        let index = index.map_or(earlier, |index| index.min(earlier));
        self.deaths.remove(index);
    }
}

impl DeadMember {
    fn next_early(&self) -> Option<Timestamp> {
        self.early.map(|after| self.at + after)
    }

    /// Skips ahead to the first early attempt that is still in the future.
    fn skip_early(&mut self, now: Timestamp) {
        while self.next_early().is_some_and(|at| at <= now) {
            let doubled = self.early.map(|after| after * 2);
            self.early = doubled.filter(|after| *after <= EARLY_LAST);
        }
    }

    /// Returns the time since the last attempt as a percentage of the time since the death.
    fn overdue(&self, now: Timestamp, table: &AddressTable) -> u128 {
        let tried_at = table.tried_at(self.addr).max(self.at);
        let age = now.saturating_since(self.at) + Duration::from_secs(1);
        100 * now.saturating_since(tried_at).as_millis() / age.as_millis()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_000);
    const ROUND: Duration = Duration::from_secs(5);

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

    /// Kills members 1 to `count` at one-second intervals.
    fn after_deaths(count: u16, early_dials: EarlyDials) -> (AddressBook, Timestamp) {
        let mut rng = Pcg64::seed_from_u64(7);
        let mut book = AddressBook::default();
        let live = match early_dials {
            EarlyDials::All => 1,
            EarlyDials::None => usize::MAX,
        };
        for n in 1..=count {
            let now = NOW + Duration::from_secs(n.into());
            book.insert(
                now,
                lost_member(n),
                addr(n),
                DeathCause::Unresponsive,
                live,
                &mut rng,
            );
        }
        (book, NOW + Duration::from_secs(count.into()))
    }

    fn ports(book: &AddressBook) -> Vec<u16> {
        book.deaths.iter().map(|death| death.addr.port()).collect()
    }

    #[test]
    fn dead_address_list_keeps_newest_and_samples_older() {
        let (book, _) = after_deaths(1_000, EarlyDials::None);
        let ports = ports(&book);
        assert_eq!(ports.len(), ADDRESS_BOOK_LEN_MAX);
        assert!(ports.is_sorted(), "the ports should be in order: {ports:?}");
        let (earlier, latest) = ports.split_at(ADDRESS_BOOK_LEN_MAX - LATEST_MAX);
        assert!(
            latest.iter().copied().eq(969..=1_000),
            "the newest addresses should be kept: {latest:?}"
        );
        let late = earlier.iter().filter(|port| **port > 484).count();
        assert!(
            (8..=24).contains(&late),
            "about half of the 32 samples should be from the later half, got {late}"
        );
    }

    #[test]
    fn dead_address_is_removable_by_id_or_address() {
        let (mut book, now) = after_deaths(3, EarlyDials::None);
        book.remove(&id(1), addr(9));
        book.remove(&id(9), addr(2));
        assert_eq!(ports(&book), [3]);
        let mut rng = Pcg64::seed_from_u64(7);
        book.insert(
            now,
            lost_member(3),
            addr(4),
            DeathCause::Unresponsive,
            9,
            &mut rng,
        );
        assert_eq!(ports(&book), [4]);
    }

    #[test]
    fn recently_dead_members_are_redialed_more_often() {
        let (mut book, old) = after_deaths(50, EarlyDials::None);
        let mut now = old + Duration::from_secs(1_000);
        let mut rng = Pcg64::seed_from_u64(7);
        book.insert(
            now,
            lost_member(99),
            addr(99),
            DeathCause::Unresponsive,
            9,
            &mut rng,
        );
        let mut table = AddressTable::default();
        let mut tries = Vec::new();
        for _ in 0..100 {
            now += ROUND;
            for (addr, _) in book.choose(now, 100, &table, |_| false) {
                table.row_mut(addr).tried_at = now;
                tries.push(addr.port());
            }
        }
        let recent = tries.iter().filter(|port| **port == 99).count();
        assert!(
            recent >= 5,
            "the latest death should get at least 5 of 100 dials, got {recent}: {tries:?}"
        );
        for port in 1..=50 {
            assert!(
                tries.contains(&port),
                "port {port} should be dialed: {tries:?}"
            );
        }
    }

    #[test]
    fn exited_members_take_neither_turns_nor_room() {
        let (mut book, mut now) = after_deaths(1, EarlyDials::None);
        let mut rng = Pcg64::seed_from_u64(7);
        for n in 2..1_000 {
            let cause = DeathCause::ProcessExited;
            book.insert(now, lost_member(n), addr(n), cause, 9, &mut rng);
        }
        for _ in 0..10 {
            now += ROUND;
            let chosen = book.choose(now, 9, &AddressTable::default(), |_| false);
            assert_eq!(chosen.len(), 2, "an exited member should be dialed too");
            assert_eq!(chosen[0].0, addr(1));
        }
    }

    #[test]
    fn smaller_side_also_dials_latest_silent_member() {
        for (live, expected) in [(2, vec![addr(9), addr(1)]), (11, vec![addr(1)])] {
            let (book, now) = after_deaths(10, EarlyDials::None);
            let chosen = book.choose(now, live, &AddressTable::default(), |to| to == addr(10));
            let (chosen, _): (Vec<_>, Vec<_>) = chosen.into_iter().unzip();
            assert_eq!(chosen, expected, "{live} live members");
        }
    }

    #[test]
    fn dead_member_gets_five_early_redials() {
        let (mut book, died) = after_deaths(1, EarlyDials::All);
        let mut tries = Vec::new();
        while let Some(now) = book.next_early() {
            assert_eq!(book.choose_early(now), [(addr(1), lost_member(1))]);
            tries.push(now.saturating_since(died).as_millis());
        }
        assert_eq!(tries, [250, 500, 1_000, 2_000, 4_000]);
    }

    #[test]
    fn about_three_members_redial_dead_member_early() {
        let mut rng = Pcg64::seed_from_u64(7);
        let dialers = (0..1_000)
            .filter(|_| {
                let mut book = AddressBook::default();
                book.insert(
                    NOW,
                    lost_member(1),
                    addr(1),
                    DeathCause::Unresponsive,
                    100,
                    &mut rng,
                );
                book.next_early().is_some()
            })
            .count();
        assert!(
            (20..=40).contains(&dialers),
            "about 30 of 1,000 members should redial early, got {dialers}"
        );
    }
}

//! Everything that this node has learned by dialing an address, in one row per address.
//!
//! Addresses come from the [contact points](super::contacts) and the
//! [address book](super::address_book). An address can be in both, and its row is shared, so a dial
//! or a refusal counts no matter who asked for the dial. Rows are created on demand and expire by
//! themselves, and a missing row is the same as a blank one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::outcome::ContactOutcome;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;

/// How long a row outlives its last use. A name that returns a sample of a large fleet may list the
/// address again at any moment, and that mustn't reset its backoff.
const RETENTION: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct AddressTable {
    rows: BTreeMap<SocketAddr, Row>,
}

#[derive(Debug, Default)]
pub(super) struct Row {
    /// When we last dialed the address.
    pub(super) tried_at: Timestamp,
    /// The member that last answered here although it advertises another address.
    pub(super) leads_to: Option<MemberId>,
    /// Whether another cluster answers here although a live member advertises the address.
    pub(super) is_taken: bool,
    pub(super) refusals: Option<Refusals>,
    pub(super) schedule: Schedule,
}

/// A streak of permanent refusals, which keeps partition healing away from an address so that
/// neither side's log fills up.
#[derive(Debug)]
pub(super) struct Refusals {
    since: Timestamp,
    until: Timestamp,
    is_repeated: bool,
}

/// When to dial an address while bootstrapping, and how the last dial went.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// How many contact points list the address.
    pub(super) listings: u32,
    /// When a lookup last returned the address.
    pub(super) listed_at: Timestamp,
    pub(super) due_at: Timestamp,
    /// The exponent of the backoff after a failure.
    pub(super) failures: u8,
    /// The exponent of the shorter backoff that applies while the contact point is busy.
    pub(super) busy_streak: u8,
    pub(super) outcome: Option<ContactOutcome>,
    /// Whether the current round has tried or skipped the address.
    pub(super) is_tried: bool,
}

impl AddressTable {
    pub(super) fn row_mut(&mut self, addr: SocketAddr) -> &mut Row {
        self.rows.entry(addr).or_default()
    }

    /// Like [`Self::row_mut`], but doesn't create the row.
    pub(super) fn get_mut(&mut self, addr: SocketAddr) -> Option<&mut Row> {
        self.rows.get_mut(&addr)
    }

    pub(super) fn rows_mut(&mut self) -> impl Iterator<Item = &mut Row> {
        self.rows.values_mut()
    }

    /// Drops the rows that have gone unused for the [`RETENTION`] time. A row that has been dialed
    /// stays for as long as the address `has_source`, since it decides whose turn is next.
    pub(super) fn expire(&mut self, now: Timestamp, has_source: impl Fn(SocketAddr, &Row) -> bool) {
        self.rows.retain(|addr, row| {
            let backoff_end = row.refusals.as_ref().map_or(row.tried_at, |it| it.until);
            let used_at = row.tried_at.max(backoff_end).max(row.schedule.listed_at);
            now < used_at + RETENTION
                || row.schedule.listings > 0
                || (row.tried_at != Timestamp::ZERO && has_source(*addr, row))
        });
    }

    pub(super) fn get(&self, addr: SocketAddr) -> Option<&Row> {
        self.rows.get(&addr)
    }

    /// Returns the addresses that the contact points list, which is none unless bootstrapping.
    pub(super) fn listed(&self) -> impl Iterator<Item = (SocketAddr, &Schedule)> {
        let schedules = self.rows.iter().map(|(addr, row)| (*addr, &row.schedule));
        schedules.filter(|(_, schedule)| schedule.listings > 0)
    }

    pub(super) fn is_listed(&self, addr: SocketAddr) -> bool {
        self.get(addr).is_some_and(|row| row.schedule.listings > 0)
    }

    pub(super) fn outcome(&self, addr: SocketAddr) -> Option<&ContactOutcome> {
        self.get(addr)?.schedule.outcome.as_ref()
    }

    pub(super) fn tried_at(&self, addr: SocketAddr) -> Timestamp {
        self.get(addr).map_or(Timestamp::ZERO, |row| row.tried_at)
    }

    pub(super) fn is_taken(&self, addr: SocketAddr) -> bool {
        self.get(addr).is_some_and(|row| row.is_taken)
    }

    pub(super) fn is_backing_off(&self, now: Timestamp, addr: SocketAddr) -> bool {
        self.refusals(addr).is_some_and(|it| it.until > now)
    }

    /// Returns whether an address has permanently refused us more than once.
    pub(super) fn refuses_again(&self, addr: SocketAddr) -> bool {
        self.refusals(addr).is_some_and(|it| it.is_repeated)
    }

    fn refusals(&self, addr: SocketAddr) -> Option<&Refusals> {
        self.get(addr)?.refusals.as_ref()
    }
}

impl Row {
    /// Backs off after a permanent refusal, for as long as the streak has lasted but at most `max`.
    pub(super) fn back_off(&mut self, now: Timestamp, max: Duration) {
        let since = self.refusals.as_ref().map_or(now, |it| it.since);
        self.refusals = Some(Refusals {
            since,
            until: now + now.saturating_since(since).min(max),
            is_repeated: self.refusals.is_some(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_000);

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[test]
    fn unused_rows_expire() {
        let mut table = AddressTable::default();
        let [dialed, with_source, refusing, listed, never_dialed] = [1, 2, 3, 4, 5].map(addr);
        table.row_mut(dialed).tried_at = NOW;
        table.row_mut(with_source).tried_at = NOW;
        table.row_mut(refusing).back_off(Timestamp::ZERO, RETENTION);
        table.row_mut(refusing).back_off(NOW, RETENTION);
        table.row_mut(listed).schedule.listings = 1;
        table.row_mut(never_dialed).schedule.listed_at = NOW;
        for (periods, expected) in [
            (
                0,
                &[dialed, with_source, refusing, listed, never_dialed][..],
            ),
            (1, &[with_source, refusing, listed]),
            (2, &[with_source, listed]),
        ] {
            let has_source = |addr, _: &Row| addr == with_source || addr == never_dialed;
            table.expire(NOW + RETENTION * periods, has_source);
            assert!(table.rows.keys().eq(expected), "{table:?}");
        }
    }
}

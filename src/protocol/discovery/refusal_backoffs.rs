//! Backs off from addresses that refuse us permanently, to avoid filling the logs on either side.
//!
//! A backoff equals the time since the address first refused us, up to a limit.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use phalanx_common::Timestamp;

/// Maximum backoff for an address that refuses us permanently.
pub(super) const BACKOFF_MAX: Duration = Duration::from_mins(10);
/// Maximum backoff for a contact point that disagrees with us about TLS.
pub(super) const TLS_MISMATCH_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Maximum number of addresses to track, which leaves room for a full address book and as many
/// contact points.
const ENTRIES_MAX: usize = 128;

/// The addresses that have refused us permanently.
#[derive(Debug, Default)]
pub(super) struct RefusalBackoffs {
    by_addr: BTreeMap<SocketAddr, Backoff>,
}

#[derive(Debug)]
struct Backoff {
    /// When the address first refused us.
    since: Timestamp,
    until: Timestamp,
    refusals: u32,
}

impl RefusalBackoffs {
    /// Backs off from an address for up to `max` after a permanent refusal.
    pub(super) fn back_off(&mut self, now: Timestamp, addr: SocketAddr, max: Duration) {
        if self.by_addr.len() >= ENTRIES_MAX && !self.by_addr.contains_key(&addr) {
            self.by_addr.pop_first();
        }
        let backoff = self.by_addr.entry(addr).or_insert(Backoff {
            since: now,
            until: now,
            refusals: 0,
        });
        backoff.until = now + now.saturating_since(backoff.since).min(max);
        backoff.refusals += 1;
    }

    pub(super) fn remove(&mut self, addr: SocketAddr) {
        self.by_addr.remove(&addr);
    }

    pub(super) fn clear(&mut self) {
        self.by_addr.clear();
    }

    pub(super) fn is_backing_off(&self, now: Timestamp, addr: SocketAddr) -> bool {
        let backoff = self.by_addr.get(&addr);
        backoff.is_some_and(|backoff| backoff.until > now)
    }

    /// Returns whether an address has permanently refused us more than once.
    pub(super) fn refuses_again(&self, addr: SocketAddr) -> bool {
        self.by_addr
            .get(&addr)
            .is_some_and(|backoff| backoff.refusals > 1)
    }
}

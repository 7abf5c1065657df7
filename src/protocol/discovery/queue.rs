//! Orders addresses by when they are due, so that picking the next one needs no scan.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use phalanx_common::Timestamp;

/// A due time, and a random rank to break ties. Nodes with the same contact points would otherwise
/// all dial the same one.
type Turn = (Timestamp, u32);

/// The addresses that are waiting to be dialed, each at most once.
#[derive(Debug)]
pub(super) struct DialQueue {
    by_turn: BTreeSet<(Turn, SocketAddr)>,
    by_addr: BTreeMap<SocketAddr, Turn>,
    rng: Pcg64,
}

impl DialQueue {
    pub(super) fn new(rng: &mut Pcg64) -> Self {
        Self {
            by_turn: BTreeSet::new(),
            by_addr: BTreeMap::new(),
            rng: Pcg64::from_rng(rng),
        }
    }

    /// Queues an address, or moves it if it's queued already.
    pub(super) fn insert(&mut self, addr: SocketAddr, due_at: Timestamp) {
        self.remove(addr);
        let turn = (due_at, self.rng.random());
        self.by_turn.insert((turn, addr));
        self.by_addr.insert(addr, turn);
    }

    pub(super) fn remove(&mut self, addr: SocketAddr) {
        if let Some(turn) = self.by_addr.remove(&addr) {
            self.by_turn.remove(&(turn, addr));
        }
    }

    /// Returns the address that is due first, and its due time.
    pub(super) fn first(&self) -> Option<(SocketAddr, Timestamp)> {
        let ((due_at, _), addr) = self.by_turn.first()?;
        Some((*addr, *due_at))
    }
}

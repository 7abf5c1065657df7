//! The workload shared by both sides.

use std::net::SocketAddr;

use rand::SeedableRng;
use rand::seq::index::sample;
use rand_pcg::Pcg64;

/// The maximum datagram size for both sides, in bytes.
pub(crate) const DATAGRAM_LEN_MAX: usize = 1_400;

/// The number of distinct datagrams in a workload.
pub(crate) const BATCH: usize = 64;

/// A cluster size, and the members that each datagram reports on.
pub(crate) struct GossipWorkload {
    /// The number of members besides the measured node, which is member 0.
    pub(crate) members: usize,
    /// For each datagram, a random selection of members to report on.
    pub(crate) subjects: Vec<Vec<usize>>,
}

impl GossipWorkload {
    /// How many members each gossip tick sends to, matching Zeebe's default `gossipFanout`.
    pub(crate) const FAN_OUT: usize = 2;

    /// Plans datagrams containing `updates` updates each. Member 1 is the sender and never a
    /// subject.
    pub(crate) fn new(members: usize, updates: usize) -> Self {
        let mut rng = Pcg64::seed_from_u64(2);
        let mut draw = || {
            sample(&mut rng, members - 1, updates)
                .iter()
                .map(|at| at + 2)
                .collect()
        };
        let subjects = (0..BATCH).map(|_| draw()).collect();
        Self { members, subjects }
    }

    /// Cycles through the datagrams, giving each a higher incarnation than the previous datagram.
    /// Incarnations start at `first`.
    pub(crate) fn new_updates(&self, first: u16) -> impl Iterator<Item = (&[usize], u16)> {
        self.subjects.iter().map(Vec::as_slice).cycle().zip(first..)
    }
}

pub(crate) fn addr(number: usize) -> SocketAddr {
    let [.., b, c, d] = number.to_be_bytes();
    SocketAddr::from(([10, b, c, d], 26_502))
}

//! The work that both sides do.

use std::net::SocketAddr;

use rand::SeedableRng;
use rand::seq::index::sample;
use rand_pcg::Pcg64;

/// The longest datagram of either side, in bytes.
pub(crate) const DATAGRAM_LEN_MAX: usize = 1_400;

/// The number of different datagrams.
pub(crate) const BATCH: usize = 64;

/// The members of a cluster, and the members that each datagram is about.
pub(crate) struct GossipWorkload {
    /// The number of other members. The measured side has number 0.
    pub(crate) members: usize,
    /// The members in each of several datagrams, drawn at random.
    pub(crate) subjects: Vec<Vec<usize>>,
}

impl GossipWorkload {
    /// The number of members to which one gossip tick sends. This is the default of Zeebe's
    /// `gossipFanout`.
    pub(crate) const FAN_OUT: usize = 2;

    /// Creates datagrams with `updates` updates each. Member 1 sends them, and no update is about
    /// it.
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

    /// Returns one datagram after the other. Each has a higher incarnation than all before it, and
    /// the first one has `first`.
    pub(crate) fn new_updates(&self, first: u16) -> impl Iterator<Item = (&[usize], u16)> {
        self.subjects.iter().map(Vec::as_slice).cycle().zip(first..)
    }
}

/// Returns a member's address.
pub(crate) fn addr(number: usize) -> SocketAddr {
    let [.., b, c, d] = number.to_be_bytes();
    SocketAddr::from(([10, b, c, d], 26_502))
}

//! Rendezvous hashing, which orders member ids for a key.
//!
//! Applications store data according to this order, so it must never change.
//! `docs/reference/key-ranking.md` specifies it.

use std::cmp::Reverse;

use phalanx_gossip::member::MemberId;

/// An id's weight for some key, followed by the tie-breaker. The highest rank comes first.
pub(crate) type Rank<'a> = (u64, Reverse<&'a MemberId>);

/// Ranks an id for a hashed key.
#[inline]
pub(crate) const fn rank(id: &MemberId, id_hash: u64, key: u64) -> Rank<'_> {
    (weight(id_hash, key), Reverse(id))
}

/// Returns the `count` candidates with the highest ranks, in descending order.
pub(crate) fn highest<'a, T: Copy>(
    candidates: impl Iterator<Item = (Rank<'a>, T)>,
    count: usize,
) -> Vec<T> {
    let mut ranked: Vec<_> = candidates.collect();
    if count < ranked.len() {
        ranked.select_nth_unstable_by_key(count, |(rank, _)| Reverse(*rank));
        ranked.truncate(count);
    }
    ranked.sort_unstable_by_key(|(rank, _)| Reverse(*rank));
    ranked.iter().map(|(_, candidate)| *candidate).collect()
}

/// Mixes a hashed id and key with the SplitMix64 finalizer.
#[inline]
pub(crate) const fn weight(id: u64, key: u64) -> u64 {
    let mut x = id ^ key;
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

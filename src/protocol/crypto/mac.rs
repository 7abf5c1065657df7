//! The MAC tag of a datagram is the first 128 bits of HMAC-SHA-256 with a gossip key (RFC 2104 §5).
//! [`SequenceCounter`] numbers the datagrams.
//!
//! The tag covers the pair secret of sender and recipient, followed by all bytes of the datagram
//! before the tag. All members know the gossip key, but only these two know the pair secret. So no
//! member can send a datagram in the name of another one.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;

use super::keyring::{GossipKey, Keyring};
use super::pair_key::PairwiseSecret;
use phalanx_gossip::wire::datagram::{KeyId, TAG_LEN};

/// The reason why a tag is wrong. Drop and count such a datagram, and never answer it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MacError {
    /// The tag does not fit the bytes and the key.
    #[error("wrong tag under gossip key {:016x}", key.0)]
    Mismatch {
        /// The key that the datagram names.
        key: KeyId,
    },
    /// This node does not have the key yet, or has dropped it.
    #[error("unknown gossip key {:016x}", key.0)]
    UnknownKey {
        /// The key that the datagram names.
        key: KeyId,
    },
}

impl Keyring {
    /// Returns the tag over `covered` for the other member of a pair, with the
    /// [active](Keyring::active) key.
    #[must_use]
    pub fn tag(&self, pair: &PairwiseSecret, covered: &[u8]) -> [u8; TAG_LEN] {
        tag(self.active_key(), pair, covered)
    }

    /// Checks a tag in constant time. `key` is the key that the datagram names.
    ///
    /// # Errors
    ///
    /// [`MacError`] if the tag is wrong. Then drop the datagram.
    pub fn verify(
        &self,
        key: KeyId,
        pair: &PairwiseSecret,
        covered: &[u8],
        found: &[u8; TAG_LEN],
    ) -> Result<(), MacError> {
        let gossip_key = self.key(key).ok_or(MacError::UnknownKey { key })?;
        let expected = tag(gossip_key, pair, covered);
        verify_slices_are_equal(&expected, found).map_err(|_| MacError::Mismatch { key })
    }
}

/// Numbers the datagrams of one generation, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SequenceCounter(u64);

impl SequenceCounter {
    /// Returns the number for the next datagram.
    pub const fn advance(&mut self) -> u64 {
        self.0 = self.0.saturating_add(1);
        self.0
    }
}

fn tag(key: &GossipKey, pair: &PairwiseSecret, covered: &[u8]) -> [u8; TAG_LEN] {
    let mut context = hmac::Context::with_key(key.mac());
    context.update(pair.bytes());
    context.update(covered);
    let tag = context.sign();
    *tag.as_ref()
        .first_chunk()
        .expect("HMAC-SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::crypto::{GossipKeyPair, RngSeed, SecretGenerator};
    use phalanx_time::Timestamp;

    fn keyring(seed: u8) -> Keyring {
        let key = SecretGenerator::new(RngSeed::new([seed; 32])).gossip_key();
        Keyring::new(Timestamp::ZERO, key, Duration::from_secs(30))
    }

    #[test]
    fn datagram_mac_fails_for_other_key_peer_or_payload() {
        let ring = keyring(1);
        let [one, two, three] = [1, 2, 3].map(|seed| GossipKeyPair::from_seed(&[seed; 32]));
        let pair = one.agree(&two.agreement()).unwrap();
        let tag = ring.tag(&pair, b"datagram");
        let key = ring.active();
        assert_eq!(ring.verify(key, &pair, b"datagram", &tag), Ok(()));
        assert_eq!(
            ring.verify(key, &pair, b"datagran", &tag),
            Err(MacError::Mismatch { key })
        );
        let by_a_third = ring.tag(&three.agree(&two.agreement()).unwrap(), b"datagram");
        assert_eq!(
            ring.verify(key, &pair, b"datagram", &by_a_third),
            Err(MacError::Mismatch { key }),
            "a third member has the gossip key too"
        );
        for at in 0..TAG_LEN {
            let mut other = tag;
            other[at] ^= 1;
            assert_eq!(
                ring.verify(key, &pair, b"datagram", &other),
                Err(MacError::Mismatch { key })
            );
        }
        let other_ring = keyring(2);
        assert_eq!(
            other_ring.verify(key, &pair, b"datagram", &tag),
            Err(MacError::UnknownKey { key })
        );
    }

    #[test]
    fn sequence_numbers_start_at_one() {
        let mut sequence = SequenceCounter::default();
        assert_eq!([sequence.advance(), sequence.advance()], [1, 2]);
    }
}

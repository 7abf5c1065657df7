//! [`PairwiseSecret`] is a secret that only two members share. It proves which of them has sent a
//! datagram, and that the target of a probe has acked to a relay.

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use zeroize::Zeroizing;

use phalanx_gossip::wire::message::{ACK_MAC_LEN, AckMac};

/// The secret of a pair. See [`GossipKeyPair::agree`](super::GossipKeyPair::agree).
#[derive(Clone, PartialEq, Eq)]
pub struct PairwiseSecret(Zeroizing<[u8; 32]>);

impl PairwiseSecret {
    pub(super) const fn new(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &*self.0
    }

    /// Returns the MAC of an ack. It proves to the other member of the pair that `by` has received
    /// a probe. It is the first 16 bytes of HMAC-SHA-256 over `Phalanx answer v1`, the probe's
    /// sequence number (8 bytes, big endian) and the id of `by`. Without the id, a MAC of one
    /// member would also be valid for the other.
    #[must_use]
    pub fn ack_mac(&self, by: &str, probe: u64) -> AckMac {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.bytes());
        let mut context = hmac::Context::with_key(&key);
        context.update(b"Phalanx answer v1");
        context.update(&probe.to_be_bytes());
        context.update(by.as_bytes());
        let tag = context.sign();
        *tag.as_ref()
            .first_chunk::<ACK_MAC_LEN>()
            .expect("HMAC-SHA-256 has 32 bytes")
    }

    /// Checks in constant time that the MAC proves that `by` has received the probe.
    #[must_use]
    pub fn verify_ack_mac(&self, by: &str, probe: u64, mac: &AckMac) -> bool {
        verify_slices_are_equal(&self.ack_mac(by, probe), mac).is_ok()
    }
}

impl fmt::Debug for PairwiseSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PairwiseSecret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_mac_fails_for_other_secret_probe_or_sender() {
        let [one, other] = [1, 2].map(|byte| PairwiseSecret::new(Zeroizing::new([byte; 32])));
        let mac = one.ack_mac("a", 7);
        assert!(one.verify_ack_mac("a", 7, &mac));
        assert!(!one.verify_ack_mac("a", 8, &mac));
        assert!(!one.verify_ack_mac("b", 7, &mac), "it would prove itself");
        assert!(!other.verify_ack_mac("a", 7, &mac));
        assert_eq!(format!("{one:?}"), "PairwiseSecret(..)");
    }
}

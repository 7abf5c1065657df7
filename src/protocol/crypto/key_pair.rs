//! The keys a node uses to prove its identity.
//!
//! Each generation gets a fresh [`GossipKeyPair`], whose private keys never leave memory. It's
//! really two key pairs: an Ed25519 pair for signatures that any node can verify, and an X25519
//! pair (RFC 7748) for agreeing on a separate secret with each member. That secret is computed once
//! and then used to authenticate datagrams, which is about a hundred times faster than signing
//! them.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::agreement::{self, PrivateKey, X25519};
use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use zeroize::Zeroizing;

use super::mac::PairwiseSecret;
use phalanx_gossip::wire::update::SIGNATURE_LEN;

/// An Ed25519 signing key and an X25519 agreement key.
///
/// Cloning is cheap, as clones share the private keys. aws-lc zeroizes them when the last clone is
/// dropped.
#[derive(Clone)]
pub struct GossipKeyPair {
    signing_key: Arc<Ed25519KeyPair>,
    public: [u8; 32],
    agreement_key: Arc<PrivateKey>,
    agreement: [u8; 32],
}

impl GossipKeyPair {
    /// Creates a key pair from an Ed25519 seed, which is also used to derive the agreement key.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        let pair =
            Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are an Ed25519 key");
        let public = pair.public_key().as_ref();
        let agreement_key = agreement_seed(seed);
        let agreement_key = PrivateKey::from_private_key(&X25519, &*agreement_key)
            .expect("any 32 bytes are an X25519 key");
        let agreement = agreement_key
            .compute_public_key()
            .expect("every X25519 key has a public half");
        Self {
            public: public
                .try_into()
                .expect("an Ed25519 public key has 32 bytes"),
            signing_key: Arc::new(pair),
            agreement: agreement
                .as_ref()
                .try_into()
                .expect("an X25519 public key has 32 bytes"),
            agreement_key: Arc::new(agreement_key),
        }
    }

    /// Returns the public Ed25519 key, as published in the node's identity.
    #[must_use]
    pub const fn public(&self) -> [u8; 32] {
        self.public
    }

    /// Returns the public X25519 key, as published in the node's identity.
    #[must_use]
    pub const fn agreement(&self) -> [u8; 32] {
        self.agreement
    }

    /// Derives the secret shared with the owner of the X25519 key `theirs`.
    ///
    /// Returns `None` if `theirs` is a low-order point, which would let anyone compute the secret
    /// (RFC 7748 §6.1).
    #[must_use]
    pub fn agree(&self, theirs: &[u8; 32]) -> Option<PairwiseSecret> {
        let peer = agreement::UnparsedPublicKey::new(&X25519, theirs);
        let derive = |shared: &[u8]| Ok(PairwiseSecret::derive(shared, [&self.agreement, theirs]));
        agreement::agree(&self.agreement_key, peer, (), derive).ok()
    }

    /// Signs `statement` with the Ed25519 key.
    #[must_use]
    pub fn sign(&self, statement: &[u8]) -> [u8; SIGNATURE_LEN] {
        let signature = self.signing_key.sign(statement);
        signature
            .as_ref()
            .try_into()
            .expect("an Ed25519 signature has 64 bytes")
    }
}

impl fmt::Debug for GossipKeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKeyPair(..)")
    }
}

/// Derives the private X25519 key from the Ed25519 seed.
fn agreement_seed(seed: &[u8; 32]) -> Zeroizing<[u8; 32]> {
    let mut context = Context::new(&SHA256);
    context.update(b"Phalanx agreement key v1");
    context.update(seed);
    let hash = context.finish();
    Zeroizing::new(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// Returns whether `signature` is a valid Ed25519 signature of `statement` for the key `public`.
#[must_use]
pub fn verify(public: &[u8; 32], statement: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, public)
        .verify(statement, signature)
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_rfc_8032_vector() {
        // TEST 1 from RFC 8032 §7.1, which signs an empty message.
        let seed = hex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
        let public = hex("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a");
        let signature: [u8; 64] = hex(
            "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e065224901555fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b",
        );
        let pair = GossipKeyPair::from_seed(&seed);
        assert_eq!(pair.public(), public);
        assert_eq!(pair.sign(b""), signature);
        assert!(verify(&public, b"", &signature));
    }

    #[test]
    fn verify_rejects_wrong_message_key_or_signature() {
        let pair = GossipKeyPair::from_seed(&[1; 32]);
        let signature = pair.sign(b"statement");
        assert!(verify(&pair.public(), b"statement", &signature));
        assert!(!verify(&pair.public(), b"statemend", &signature));
        assert!(!verify(
            &GossipKeyPair::from_seed(&[2; 32]).public(),
            b"statement",
            &signature
        ));
        assert!(!verify(&pair.public(), b"statement", &signature[..63]));
        assert!(!verify(&pair.public(), b"statement", b""));
        assert!(
            !verify(&[0xff; 32], b"statement", &signature),
            "an invalid public key should be rejected"
        );
    }

    #[test]
    fn key_agreement_yields_secret_unique_to_pair() {
        let [one, two, three] = [1, 2, 3].map(|seed| GossipKeyPair::from_seed(&[seed; 32]));
        let secret = one.agree(&two.agreement()).unwrap();
        assert_eq!(two.agree(&one.agreement()).unwrap(), secret);
        assert_ne!(three.agree(&one.agreement()).unwrap(), secret);
        assert_ne!(three.agree(&two.agreement()).unwrap(), secret);
        assert_eq!(
            one.agree(&[0; 32]),
            None,
            "a low-order point should be rejected"
        );
    }

    fn hex<const N: usize>(digits: &str) -> [u8; N] {
        std::array::from_fn(|i| u8::from_str_radix(&digits[2 * i..2 * i + 2], 16).unwrap())
    }
}

//! Gossip keys, which authenticate datagrams and members, and the other secrets of a node.
//!
//! | module | owns |
//! |---|---|
//! | `secrets` | [`RngSeed`] and [`SecretGenerator`], which derive all secrets and random seeds from 32 bytes |
//! | `key_pair` | [`GossipKeyPair`], which proves the identity of a member for one generation |
//! | `pair_key` | [`PairwiseSecret`], a secret that only two members share |
//! | `keyring` | [`Keyring`], the gossip keys of the cluster |
//! | `mac` | the tag of one datagram, and [`SequenceCounter`] |
//! | `replay` | [`ReplayWindows`], which drops datagrams that arrive again |
//! | `join_token` | [`JoinToken`], the second factor of a join |
//!
//! `wire` owns the layout of datagrams. `admission` decides which node gets the keys, and
//! `membership` spreads new ones.
//!
//! Sources: RFC 2104 (HMAC), RFC 7748 (X25519), RFC 8032 (Ed25519), `docs/reference/protocol.md`.

mod join_token;
mod key_pair;
mod keyring;
mod mac;
mod pair_key;
mod replay;
mod secrets;
#[cfg(test)]
mod test_vectors;

pub use join_token::{JoinToken, TOKEN_LEN_MAX, TOKEN_LEN_MIN, TokenError};
pub use key_pair::{GossipKeyPair, verify};
pub use keyring::{AdvertisedKeys, EPOCH_JUMP_MAX, GossipKey, Keyring, SUPERSEDED_MAX};
pub use mac::{MacError, SequenceCounter};
pub use pair_key::PairwiseSecret;
pub use replay::{REPLAY_WINDOW_LEN, ReplayWindows};
pub use secrets::{RngSeed, SecretGenerator};

//! Gossip keys, which authenticate datagrams and members, and the other secrets of a node.
//!
//! | module | owns |
//! |---|---|
//! | `secrets` | [`Seed`] and [`SecretGenerator`], which derive all secrets and random seeds from 32 bytes |
//! | `identity` | [`GossipKeyPair`], which proves the identity of a member for one generation |
//! | `pair` | [`PairSecret`], a secret that only two members share |
//! | `keyring` | [`Keyring`], the gossip keys of the cluster |
//! | `tag` | the tag of one datagram, and [`SequenceCounter`] |
//! | `replay` | [`ReplayWindows`], which drops datagrams that arrive again |
//! | `token` | [`JoinToken`], the second factor of a join |
//!
//! `wire` owns the layout of datagrams. `admission` decides which node gets the keys, and
//! `membership` spreads new ones.
//!
//! Sources: RFC 2104 (HMAC), RFC 7748 (X25519), RFC 8032 (Ed25519), `docs/PROTOCOL.md`.

mod identity;
mod keyring;
mod pair;
mod replay;
mod secrets;
mod tag;
mod token;
#[cfg(test)]
mod vectors;

pub use identity::{GossipKeyPair, verify};
pub use keyring::{AdvertisedKeys, EPOCH_JUMP_MAX, GossipKey, Keyring, SUPERSEDED_MAX};
pub use pair::PairSecret;
pub use replay::{REPLAY_WINDOW_LEN, ReplayWindows};
pub use secrets::{SecretGenerator, Seed};
pub use tag::{MacError, SequenceCounter};
pub use token::{JoinToken, TOKEN_LEN_MAX, TOKEN_LEN_MIN, TokenError};

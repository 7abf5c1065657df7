//! Keys for authenticating members and their datagrams, along with a node's other secrets.
//!
//! | module | contents |
//! |---|---|
//! | `secrets` | [`RngSeed`] and [`SecretGenerator`], which derive all secrets and random seeds from 32 bytes |
//! | `key_pair` | [`GossipKeyPair`], which proves a member's identity for one generation |
//! | `mac` | [`PairwiseSecret`], which authenticates datagrams between two members, and [`SequenceCounter`] |
//! | `replay` | [`ReplayWindows`], which detects replayed datagrams |
//! | `token` | [`Token`], a shared secret such as the join token |
//!
//! The datagram format itself is defined in `phalanx_gossip::wire`.
//!
//! See RFC 2104 (HMAC), RFC 5869 (HKDF), RFC 7748 (X25519), RFC 8032 (Ed25519) and
//! `docs/reference/protocol.md`.

mod key_pair;
mod mac;
mod replay;
mod secrets;
#[cfg(test)]
mod test_vectors;
mod token;

pub use key_pair::{GossipKeyPair, verify};
pub use mac::{PairwiseSecret, SequenceCounter};
pub use replay::{REPLAY_WINDOW_LEN, ReplayWindows};
pub use secrets::{RngSeed, SecretGenerator};
pub use token::{TOKEN_LEN_MAX, TOKEN_LEN_MIN, Token, TokenError};

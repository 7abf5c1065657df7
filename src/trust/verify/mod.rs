//! Verification of a peer's certificate chain: path building, trust anchors, revocation and the
//! rules for member ids.

pub(crate) mod anchor_origin;
pub(crate) mod error;
pub(crate) mod identity;
pub(crate) mod path;
pub(crate) mod revocation;
pub(crate) mod signature_cache;
pub(crate) mod truststore;
pub(crate) mod verified_peer;

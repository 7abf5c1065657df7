//! Peer certificate verification: trust anchors, path validation, revocation and identity rules.

pub(crate) mod anchor_origin;
pub(crate) mod ca;
pub(crate) mod constraints;
mod diagnosis;
pub(crate) mod error;
mod exceptions;
pub(crate) mod identity;
mod issuers;
pub(crate) mod path;
pub(crate) mod revocation;
pub(crate) mod signature_cache;
pub(crate) mod truststore;
pub(crate) mod verified_peer;
pub(crate) mod withdrawal;

//! Signed identities, in which a node signs claims about itself with its certificate's private key.
//!
//! The claims are opaque bytes here; admission decodes and validates them. The signed message is:
//!
//! | length | bytes |
//! |---|---|
//! | 64 | 0x20, repeated |
//! | 23 | `Phalanx introduction v1` |
//! | 1 | 0x00 |
//! | 32 | SHA-256 of the fields |
//!
//! This follows the layout of TLS handshake signatures (RFC 8446 §4.4.3) with a different context
//! string, so neither kind of signature can be passed off as the other.

use std::time::Duration;

use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use thiserror::Error;

use crate::store::node_credentials::NodeCredentials;
use crate::verify::error::VerifyError;
use crate::verify::identity::PeerClaims;
use crate::verify::path::{VerifiedLeaf, verify};
use crate::verify::truststore::Truststore;
use crate::verify::verified_peer::VerifiedPeer;
use crate::x509::certificate::sha256;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{TLS13_SCHEMES, verify_message};
use phalanx_common::Timestamp;

/// A signature over a node's identity claims, made with its certificate's private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentitySignature {
    /// The TLS `SignatureScheme` (RFC 8446 §4.2.3), which must be valid for TLS 1.3 handshakes.
    pub scheme: u16,
    /// The signature, encoded as in TLS.
    pub bytes: Vec<u8>,
}

/// Error returned when signing with the node's private key fails.
///
/// Nothing has been sent. If the key is held outside the process, retrying may help.
#[derive(Debug, Error)]
#[error("failed to sign with the private key")]
pub struct SignError(#[source] Option<rustls::Error>);

/// Proof that a signed identity's certificate chain and signature have both been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedIdentitySignature {
    fields_sha256: [u8; 32],
    peer: VerifiedPeer,
    is_id_bound: bool,
}

impl VerifiedIdentitySignature {
    /// Returns the SHA-256 hash of the verified fields. Check it before trusting any decoded
    /// fields.
    #[must_use]
    pub const fn fields_sha256(&self) -> &[u8; 32] {
        &self.fields_sha256
    }

    /// Returns whether `fields` are the bytes that were verified.
    #[must_use]
    pub fn covers(&self, fields: &[u8]) -> bool {
        sha256(fields) == self.fields_sha256
    }

    /// Returns whether a `{memberId}` identity rule ties the certificate to the claimed member id.
    #[must_use]
    pub const fn is_id_bound(&self) -> bool {
        self.is_id_bound
    }

    /// Returns the details of the verified certificate.
    #[must_use]
    pub const fn peer(&self) -> &VerifiedPeer {
        &self.peer
    }
}

pub(crate) fn sign(
    credentials: &NodeCredentials,
    fields: &[u8],
) -> Result<IdentitySignature, SignError> {
    let signer = credentials
        .key()
        .choose_scheme(&TLS13_SCHEMES)
        .ok_or(SignError(None))?;
    let bytes = signer
        .sign(&signed_message(fields))
        .map_err(|error| SignError(Some(error)))?;
    Ok(IdentitySignature {
        scheme: signer.scheme().into(),
        bytes,
    })
}

/// Verifies the chain in the server role, then checks the signature against the leaf's key.
pub(crate) fn verify_signed(
    truststore: &Truststore,
    fields: &[u8],
    signature: &IdentitySignature,
    chain: &[CertificateDer<'_>],
    claims: &PeerClaims<'_>,
    now: Timestamp,
) -> Result<VerifiedIdentitySignature, VerifyError> {
    let verify_at = |time| verify(truststore, chain, PeerRole::Server, claims, time);
    let VerifiedLeaf { leaf, mut peer } = verify_at(now)?;
    let scheme = SignatureScheme::from(signature.scheme);
    let message = signed_message(fields);
    let parts: [&[u8]; 4] = [
        leaf.spki(),
        &message,
        &signature.bytes,
        &signature.scheme.to_be_bytes(),
    ];
    truststore.verify_once(&parts, || {
        let is_valid = verify_message(leaf.spki(), scheme, &message, &signature.bytes);
        is_valid
            .then_some(())
            .ok_or_else(|| VerifyError::BadIdentitySignature {
                subject: leaf.subject().to_string(),
            })
    })?;
    // The verdict stands until its path expires, so it has to cover any renewed CA that isn't valid
    // yet but will have taken over by then.
    while peer.path_not_after() < peer.not_after()
        && let Ok(later) = verify_at(peer.path_not_after() + Duration::from_secs(1))
    {
        peer.extend_to(&later.peer);
    }
    let rules = truststore.identity();
    let is_bound = |id| rules.binds_id(peer.names(), id);
    Ok(VerifiedIdentitySignature {
        fields_sha256: sha256(fields),
        is_id_bound: claims.member_id.is_some_and(is_bound),
        peer,
    })
}

fn signed_message(fields: &[u8]) -> Vec<u8> {
    [&[0x20; 64][..], CONTEXT, &[0], &sha256(fields)].concat()
}

const CONTEXT: &[u8] = b"Phalanx introduction v1";

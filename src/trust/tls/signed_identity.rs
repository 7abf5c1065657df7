//! Signed identities: the claims of a node about itself, signed with the key of its certificate.
//!
//! This module sees only the bytes of the fields. Admission decodes and checks them. The signature
//! covers
//!
//! | length | bytes |
//! |---|---|
//! | 64 | 0x20 each |
//! | 23 | `Phalanx introduction v1` |
//! | 1 | 0x00 |
//! | 32 | SHA-256 of the fields |
//!
//! This is the structure of handshake signatures in RFC 8446 §4.4.3, but with another context.
//! Therefore neither kind of signature can be used as the other.

use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use thiserror::Error;

use crate::store::credentials::NodeCredentials;
use crate::verify::error::VerifyError;
use crate::verify::identity::PeerClaims;
use crate::verify::path::{VerifiedLeaf, verify};
use crate::verify::truststore::Truststore;
use crate::verify::verified_peer::VerifiedPeer;
use crate::x509::certificate::sha256;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{TLS13_SCHEMES, verify_message};
use phalanx_time::Timestamp;

/// The signature over a node's identity claims, made with the key of its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentitySignature {
    /// The SignatureScheme of TLS (RFC 8446 §4.2.3). TLS 1.3 must allow it for handshakes.
    pub scheme: u16,
    /// The signature, encoded as in TLS.
    pub bytes: Vec<u8>,
}

/// The node's own key could not sign. Nothing was sent. If the key is outside the process, another
/// attempt may help.
#[derive(Debug, Error)]
#[error("failed to sign with the private key")]
pub struct SignError(#[source] Option<rustls::Error>);

/// Proof that a signed identity was verified. This includes its certificates and its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedIdentitySignature {
    fields_sha256: [u8; 32],
    peer: VerifiedPeer,
    is_id_bound: bool,
}

impl VerifiedIdentitySignature {
    /// Returns the SHA-256 of the verified fields. A reader of the fields must check it.
    #[must_use]
    pub const fn fields_sha256(&self) -> &[u8; 32] {
        &self.fields_sha256
    }

    /// Returns whether these fields were verified.
    #[must_use]
    pub fn covers(&self, fields: &[u8]) -> bool {
        sha256(fields) == self.fields_sha256
    }

    /// Returns whether an identity rule with `{memberId}` allows the certificate for this member
    /// id.
    #[must_use]
    pub const fn is_id_bound(&self) -> bool {
        self.is_id_bound
    }

    /// Returns the verified certificate.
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

/// Verifies the certificates as those of a server, and then the signature with the key of the first
/// one.
pub(crate) fn verify_signed(
    truststore: &Truststore,
    fields: &[u8],
    signature: &IdentitySignature,
    chain: &[CertificateDer<'_>],
    claims: &PeerClaims<'_>,
    now: Timestamp,
) -> Result<VerifiedIdentitySignature, VerifyError> {
    let VerifiedLeaf { leaf, peer } = verify(truststore, chain, PeerRole::Server, claims, now)?;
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
    let rules = truststore.identity();
    let is_bound = |id| rules.binds_id(peer.names(), id);
    Ok(VerifiedIdentitySignature {
        fields_sha256: sha256(fields),
        is_id_bound: claims.member_id.is_some_and(is_bound),
        peer,
    })
}

/// Returns the bytes that are signed.
fn signed_message(fields: &[u8]) -> Vec<u8> {
    [&[0x20; 64][..], CONTEXT, &[0], &sha256(fields)].concat()
}

const CONTEXT: &[u8] = b"Phalanx introduction v1";

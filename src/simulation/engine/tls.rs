//! [`HostCredentials`], with which a node proves who it is, and [`TlsFlights`], the sizes of a TLS
//! handshake.
//!
//! The record layer is modelled and does not run. A handshake takes the round trips of TLS 1.3 (RFC
//! 8446 §2) and the bytes below, and both nodes then have the same exporter value. Certificates are
//! real, and [`TlsContext`] verifies their chains.
//!
//! The sizes are those of rustls with the settings of this project: hybrid key exchange
//! X25519MLKEM768, AES-256-GCM with SHA-384, ALPN, no tickets. `tests/it/tls/handshake_sizes.rs`
//! compares them with real handshakes.
//!
//! | flight | from | messages | bytes |
//! |---|---|---|---|
//! | 1 | dialer | ClientHello | 1,444 |
//! | 2 | listener | ServerHello, EncryptedExtensions, Certificate, CertificateVerify, Finished | 1,333 + 5 and its length for each certificate + the signature |
//! | 3 | dialer | Finished | 80, and the same for its certificates if they are requested |

use rustls::pki_types::CertificateDer;

use phalanx_gossip::wire::hello::{IdentityClaims, SignedIdentity};
use phalanx_node::security::rotation::CertRotation;
use phalanx_protocol::membership::SharedInterners;
use phalanx_trust::{ClientAuth, TlsContext};

/// The certificates, the key and the truststore of a node.
#[derive(Clone, Debug)]
pub(crate) struct HostCredentials {
    rotation: CertRotation,
    leaf: [u8; 32],
    flights: TlsFlights,
}

impl HostCredentials {
    pub(crate) fn new(trust: TlsContext, interned: &SharedInterners) -> Self {
        trust.set_signature_cache(interned.signatures().clone());
        Self {
            leaf: *trust.leaf_sha256().as_bytes(),
            flights: TlsFlights::of(&trust),
            rotation: CertRotation::new(trust),
        }
    }

    pub(crate) const fn trust(&self) -> &TlsContext {
        self.rotation.current()
    }

    pub(crate) const fn cert_rotation(&mut self) -> &mut CertRotation {
        &mut self.rotation
    }

    /// Selects the certificate that this identity names, so that the node presents it.
    pub(crate) fn present(&mut self, identity: &SignedIdentity) {
        let fields = IdentityClaims::decode(&identity.claims);
        let leaf = fields.expect("encoded by our own code").leaf;
        if self.rotation.present(&leaf) {
            self.leaf = leaf;
            self.flights = TlsFlights::of(self.rotation.current());
        }
    }

    /// Returns the hash of the node's own certificate.
    pub(crate) const fn leaf(&self) -> [u8; 32] {
        self.leaf
    }

    pub(crate) const fn flights(&self) -> TlsFlights {
        self.flights
    }

    /// Returns whether the node requests client certificates.
    pub(crate) fn requests_client_certificate(&self) -> bool {
        self.trust().client_auth() != ClientAuth::None
    }

    /// Signs the claims of an identity.
    pub(crate) fn sign(&mut self, claims: Vec<u8>) -> SignedIdentity {
        let signer = self.rotation.signer(&claims);
        let signature = signer.sign_identity(&claims).expect("signing cannot fail");
        let chain = signer.chain().iter();
        SignedIdentity {
            claims,
            chain: chain.map(|certificate| certificate.to_vec()).collect(),
            scheme: signature.scheme,
            signature: signature.bytes,
        }
    }
}

/// The size of each flight of a handshake in bytes, with TLS records, but without TCP and IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsFlights {
    /// The dialer's first flight.
    pub client_hello: usize,
    /// The listener's only flight.
    pub server: usize,
    /// The dialer's last flight, without a certificate.
    pub client_finished: usize,
    /// The bytes that a certificate adds to the dialer's last flight, if the listener requests one.
    pub client_certificate: usize,
}

impl TlsFlights {
    /// Returns the flights of a node with these credentials.
    ///
    /// # Panics
    ///
    /// If the key cannot sign.
    #[must_use]
    pub fn of(trust: &TlsContext) -> Self {
        let proof = proof_len(trust);
        Self {
            client_hello: CLIENT_HELLO_LEN,
            server: SERVER_HELLO_LEN + SERVER_FINISHED_LEN + proof,
            client_finished: CLIENT_FINISHED_LEN,
            client_certificate: proof,
        }
    }
}

/// Returns the bytes that TLS records add to a payload. Each 16 KiB need a header and a tag (RFC
/// 8446 §5.2).
pub(crate) const fn records_len(len: usize) -> usize {
    len.div_ceil(RECORD_LEN_MAX) * RECORD_OVERHEAD
}

/// Returns the length of the messages Certificate and CertificateVerify.
fn proof_len(trust: &TlsContext) -> usize {
    let entry = |certificate: &CertificateDer<'_>| 3 + certificate.len() + 2;
    let entries: usize = trust.chain().iter().map(entry).sum();
    CERTIFICATE_LEN + entries + CERTIFICATE_VERIFY_LEN + signature_len(trust)
}

/// Returns the length of a signature. ECDSA's signatures differ in length, so the longest possible
/// length counts.
fn signature_len(trust: &TlsContext) -> usize {
    let signature = trust.sign_identity(&[]).expect("signing cannot fail");
    match signature.scheme {
        0x0403 => 72,
        0x0503 => 104,
        0x0603 => 139,
        _ => signature.bytes.len(),
    }
}

const RECORD_LEN_MAX: usize = 16 * 1024;
/// A header, the inner content type and a tag.
const RECORD_OVERHEAD: usize = 5 + 1 + 16;
const CLIENT_HELLO_LEN: usize = 1_444;
/// ServerHello with its key share, and the record that older middleboxes expect (RFC 8446 appendix
/// D.4).
const SERVER_HELLO_LEN: usize = 1_215 + 6;
/// EncryptedExtensions with the application protocol, and Finished, in one record.
const SERVER_FINISHED_LEN: usize = RECORD_OVERHEAD + 22 + 52;
/// The message Certificate without entries.
const CERTIFICATE_LEN: usize = 4 + 1 + 3;
/// The message CertificateVerify without the signature.
const CERTIFICATE_VERIFY_LEN: usize = 4 + 2 + 2;
/// The message Finished, and the record for older middleboxes.
const CLIENT_FINISHED_LEN: usize = 6 + RECORD_OVERHEAD + 52;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_overhead_is_added_per_record() {
        for (len, expected) in [(0, 0), (1, 22), (16_384, 22), (16_385, 44), (65_536, 88)] {
            assert_eq!(records_len(len), expected, "{len} bytes");
        }
    }
}

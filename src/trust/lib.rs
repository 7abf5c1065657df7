//! The certificates that a node trusts, and those with which it proves who it is.
//!
//! [`TlsContext`] has a node's certificates, private key and trusted certificates. They are loaded and
//! checked together, and never change after that. `TlsContext` creates the configurations of rustls,
//! with the verifiers of this package. It also verifies the certificates of other nodes, and signs
//! and verifies introductions.
//!
//! The package opens no sockets and resolves no names. It does not notice that files have changed,
//! because `phalanx-node` does that. It does not read the contents of introductions, because
//! `phalanx-protocol` does that.
//!
//! # Why the verifier is ours
//!
//! The certificate file of a node has the node's certificate first and then its chain. Every
//! certificate in it is trusted, as in Zeebe. rustls cannot do this for two reasons. It refuses
//! some certificates of Zeebe's users, which have version 1, are shared and self-signed, or are in
//! `TRUSTED CERTIFICATE` blocks. It would also let every node's own certificate sign others. The
//! rules here use webpki only to check signatures. `docs/SECURITY.md` lists each difference from
//! webpki, with its test. No option switches verification off.
//!
//! # Where to start
//!
//! | module | owns |
//! |---|---|
//! | `store::options`, `load::error`, `load::input`, `x509::pem`, `load::key`, `load::decrypt`, `load::format` | the way from files and settings to certificates and a key; each error names the file and its format |
//! | `store::credentials`, `verify::truststore`, `store::system_roots` | the node's own certificate, and the trusted ones |
//! | `verify::revocation` | the public keys whose certificates are refused |
//! | `x509::certificate`, `x509::distinguished_name`, `x509::names`, `x509::der` | the facts of one certificate |
//! | `verify::path`, `x509::name_constraints`, `verify::identity` | the two decisions: whether a path leads to a trusted certificate, and which member may use the certificate |
//! | `store::previous_anchors` | the trusted certificates of former files, while certificates change |
//! | `tls::config` | the configurations of rustls, which ask `verify` |
//! | `tls::signed_identity`, `x509::signature`, `verify::signature_cache` | signed introductions, and signatures that need no second check |
//! | `store::candidate_chain`, `issue`, `issue::dev`, `inspect`, `store::ca_key_scan`, `tls::client_auth` | certificates that are not in use yet, and functions for the command line |
//! | `verify::verified_peer`, `verify::error`, `store::warning`, `x509::fingerprint`, `load::secret` | small types that the API returns or takes |
//!
//! Begin with `verify::path`, which is a pure function of truststore, certificates, role and time.
//!
//! # Invariants
//!
//! * Only this package can create a [`VerifiedPeer`] or a [`VerifiedIdentitySignature`]. Code that skips
//!   the check does not compile.
//! * There is only TLS 1.3, without resumption and without early data.
//! * For each decision, a peer can cause at most 64 checks of signatures.
//!
//! Run the tests with `cargo test -p phalanx-trust --all-features`. They also compare the verifier
//! with webpki on thousands of generated chains.
//!
//! The sources are RFC 5280 (paths), RFC 8446 §4.4 (handshakes) and RFC 7468 (PEM).

mod context;
#[cfg(feature = "issue")]
mod inspect;
#[cfg(feature = "issue")]
pub mod issue;
mod load;
mod store;
#[cfg(test)]
mod tests;
mod tls;
mod verify;
mod x509;

pub use context::TlsContext;
pub use context::previous_anchors::PreviousAnchor;
#[cfg(feature = "issue")]
pub use inspect::{CertFileInspection, CertificateInfo};
#[cfg(feature = "issue")]
pub use issue::dev::{DevCertificates, DevNodeFiles, write_shared};
pub use load::error::{CertLoadError, CertLoadErrorKind, CertSource};
pub use load::format::is_inline_pem_or_der;
pub use load::input::{certificates_from_pem, read_certificates};
pub use load::secret::Secret;
#[cfg(feature = "issue")]
pub use store::ca_key_scan::{ExposedCaKey, find_exposed_ca_keys};
pub use store::candidate_chain::CandidateChain;
pub use store::options::{
    ClientAuth, InlinePem, KeyPermissionPolicy, KeyStore, Passphrase, TlsConfig, TlsPem,
};
pub use store::system_roots::SystemRoots;
pub use store::warning::TlsWarning;
#[cfg(feature = "issue")]
pub use tls::client_auth::{ClientHandshakeFailure, client_verifier};
pub use tls::config::{ALPN, ALPN_QUIC};
pub use tls::signed_identity::{IdentitySignature, SignError, VerifiedIdentitySignature};
pub use verify::error::{NotCaReason, VerifyError};
pub use verify::identity::{
    HostnameVerification, IdentityRuleError, IdentityRuleKind, PeerClaims, PeerIdentityConfig,
};
pub use verify::signature_cache::SignatureCache;
pub use verify::truststore::AnchorOrigin;
pub use verify::verified_peer::{MatchedAnchor, PeerVerdict, VerifiedPeer};
pub use x509::certificate::{CertificateError, DEV_ORGANIZATION};
pub use x509::fingerprint::Fingerprint;
pub use x509::peer_role::PeerRole;
pub use x509::pem::PemError;
#[cfg(any(test, feature = "issue"))]
pub use x509::pem::certificates_to_pem;
pub use x509::signature::fill_random;

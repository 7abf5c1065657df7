//! The certificates that a node trusts, and those with which it authenticates itself.
//!
//! [`TlsContext`] has a node's certificates, private key and trusted certificates. They are loaded
//! and checked together, and never change after that. `TlsContext` creates the configurations of
//! rustls, with the verifiers of this package. It also verifies the certificates of other nodes,
//! and signs and verifies identities.
//!
//! The package opens no sockets and resolves no names. It does not notice that files have changed,
//! because `phalanx-node` does that. It does not read the contents of signed identities, because
//! `phalanx-protocol` does that.
//!
//! # How certificates are verified
//!
//! webpki validates certificate paths, and a refused certificate fails the TLS handshake. As in
//! Zeebe, a node's chain file doubles as its truststore, so this package decides which of the listed
//! certificates may act as CAs. It also accepts two forms that Zeebe's guides produce and webpki
//! refuses, both confined to `verify::exceptions`. No option turns verification off.
//!
//! # Where to start
//!
//! | module | owns |
//! |---|---|
//! | `x509` | parsing of PEM, DER, certificates and names; signature checks |
//! | `load` | reading of files, inline text and private keys; errors that name the file and its format |
//! | `verify` | the truststore, path validation, revocation, and the rules for member ids |
//! | `store` | the configuration, the node's own credentials, system roots and warnings |
//! | `tls` | the rustls configurations and verifiers, and signed identities |
//! | `context` | [`TlsContext`], which combines these, and certificate rotation |
//! | `issue`, `inspect` | creation and inspection of certificates, for the command line |
//!
//! Begin with `verify::path`, which is a pure function of truststore, certificates, role and time.
//!
//! # Invariants
//!
//! * Only this package can create a [`VerifiedPeer`] or a [`VerifiedIdentitySignature`]. Code that
//!   skips the check does not compile.
//! * There is only TLS 1.3, without resumption and without early data.
//! * webpki never sees more than five intermediates, which bounds the cost of a hostile chain.
//!
//! Run the tests with `cargo test -p phalanx-trust --all-features`.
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
pub use tls::verdict::{CertRefusal, PeerVerdict};
pub use verify::anchor_origin::AnchorOrigin;
pub use verify::error::{NotCaReason, VerifyError};
pub use verify::identity::{
    HostnameVerification, IdentityRuleError, IdentityRuleKind, PeerClaims, PeerIdentityConfig,
};
pub use verify::signature_cache::SignatureCache;
pub use verify::verified_peer::{MatchedAnchor, VerifiedPeer};
pub use x509::certificate::{CertificateError, DEV_ORGANIZATION};
pub use x509::fingerprint::Fingerprint;
pub use x509::peer_role::PeerRole;
pub use x509::pem::PemError;
#[cfg(any(test, feature = "issue"))]
pub use x509::pem::certificates_to_pem;

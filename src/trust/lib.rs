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

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::SecureRandom;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};
use rustls::{ClientConfig, ServerConfig};

#[cfg(feature = "issue")]
pub use inspect::{CertFileInspection, CertificateInfo};
#[cfg(feature = "issue")]
pub use issue::dev::{DevCertificates, DevNodeFiles, write_shared};
pub use load::error::{CertLoadError, CertLoadErrorKind, CertSource};
pub use load::format::is_inline_pem_or_der;
pub use load::secret::Secret;
#[cfg(feature = "issue")]
pub use store::ca_key_scan::{ExposedCaKey, find_exposed_ca_keys};
pub use store::candidate_chain::CandidateChain;
pub use store::options::{
    ClientAuth, InlinePem, KeyPermissionPolicy, KeyStore, Passphrase, TlsConfig, TlsPem,
};
pub use store::previous_anchors::PreviousAnchor;
pub use store::system_roots::SystemRoots;
pub use store::warning::TlsWarning;
#[cfg(feature = "issue")]
pub use tls::client_auth::{ClientHandshakeFailure, client_verifier};
pub use tls::config::{ALPN, ALPN_QUIC};
pub use tls::signed_identity::{IdentitySignature, SignError, VerifiedIdentitySignature};
pub use verify::error::{NotCaReason, PeerRole, VerifyError};
pub use verify::identity::{
    HostnameVerification, IdentityRuleError, IdentityRuleKind, PeerClaims, PeerIdentityConfig,
};
pub use verify::signature_cache::SignatureCache;
pub use verify::truststore::AnchorOrigin;
pub use verify::verified_peer::{MatchedAnchor, PeerVerdict, VerifiedPeer};
pub use x509::certificate::{CertificateError, DEV_ORGANIZATION};
pub use x509::fingerprint::Fingerprint;
pub use x509::pem::PemError;
#[cfg(any(test, feature = "issue"))]
pub use x509::pem::certificates_to_pem;
pub use x509::signature::fill_random;

use load::error::CertInput;
use store::credentials::NodeCredentials;
use store::system_roots::SystemRootsSelector;
use tls::config::{PeerVerifier, TlsTransport};
use verify::identity::IdentityRules;
use verify::revocation::RevokedKeys;
use verify::truststore::Truststore;
use x509::certificate::ParsedCertificate;
use x509::names::{CertNames, server_name};

use phalanx_time::Timestamp;

/// A node's credentials and truststore, which were checked together. Clones are cheap, and a value
/// never changes.
///
/// If the trust changes, there is a new `TlsContext` with new configurations. Existing connections keep
/// the old one.
#[derive(Clone)]
pub struct TlsContext {
    inner: Arc<TlsContextInner>,
}

#[derive(Clone)]
struct TlsContextInner {
    credentials: NodeCredentials,
    truststore: Arc<Truststore>,
    client_auth: ClientAuth,
    requires_post_quantum: bool,
    /// The clock with which handshakes check the dates of certificates.
    clock: Arc<dyn TimeProvider>,
    /// The randomness of handshakes, except for keys. `None` means that of the cryptography
    /// library.
    random: Option<&'static dyn SecureRandom>,
}

impl TlsContext {
    /// Reads the files. Checks that key and certificate belong together, and that other nodes would
    /// accept the certificate `now`. Also returns warnings for the operator.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] for the first input that is missing, cannot be read, has wrong contents, has
    /// expired, or contradicts another one.
    pub fn load(
        options: &TlsConfig,
        now: Timestamp,
    ) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let trusted = options
            .trusted_certificates
            .as_ref()
            .map(|file| CertInput::read(CertSource::TrustedCertificates, file));
        let (chain, key) = options.credentials()?;
        let revoked = options
            .revoked_certificates
            .as_ref()
            .map(|file| CertInput::read(CertSource::RevokedCertificates, file));
        let inputs = CertInputs {
            chain,
            key,
            trusted: trusted.transpose()?,
            revoked: revoked.transpose()?,
        };
        let (context, mut warnings) = Self::new(&inputs, options, now)?;
        let public_cas = options
            .system_roots
            .public_ca_warning(&context.inner.truststore);
        warnings.extend(public_cas);
        Ok((context, warnings))
    }

    /// Like [`TlsContext::load`], but from bytes. System roots are not used.
    ///
    /// # Errors
    ///
    /// Like [`TlsContext::load`], but without a file name.
    pub fn from_pem(
        pem: &TlsPem<'_>,
        now: Timestamp,
    ) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let trusted = pem.trusted_certificates;
        let inputs = CertInputs {
            chain: CertInput::from_bytes(CertSource::CertificateChain, pem.certificate_chain),
            key: CertInput::from_bytes(CertSource::PrivateKey, pem.private_key),
            trusted: trusted
                .map(|bytes| CertInput::from_bytes(CertSource::TrustedCertificates, bytes)),
            revoked: None,
        };
        let options = TlsConfig {
            system_roots: SystemRoots::Off,
            identity: pem.identity.clone(),
            client_auth: pem.client_auth,
            require_post_quantum: pem.require_post_quantum,
            passphrase: pem.passphrase.map(|text| Passphrase::Literal(text.into())),
            ..TlsConfig::default()
        };
        Self::new(&inputs, &options, now)
    }

    fn new(
        inputs: &CertInputs,
        options: &TlsConfig,
        now: Timestamp,
    ) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let identity = IdentityRules::new(&options.identity).map_err(|(kind, rule, cause)| {
            let problem = CertLoadErrorKind::BadRule { rule, cause };
            CertLoadError::new(CertSource::PeerIdentity(kind), problem)
        })?;
        let passphrase = options.passphrase()?;
        let read = NodeCredentials::read(&inputs.chain, &inputs.key, passphrase.as_ref(), now)?;
        let (credentials, chain) = read;
        if options.client_auth != ClientAuth::None {
            let cause = verify::path::check_end_entity(credentials.leaf(), PeerRole::Client, now);
            cause.map_err(|cause| inputs.chain.error(CertLoadErrorKind::Unusable(cause)))?;
        }
        let trusted = inputs
            .trusted
            .as_ref()
            .map(CertInput::certificates)
            .transpose()?;
        let mut warnings = Vec::new();
        warnings.extend(options.check_key_permissions(&inputs.key)?);
        let contact_hosts: Vec<_> = options
            .contact_hosts
            .iter()
            .filter_map(|host| server_name(host))
            .collect();
        let listed: Vec<_> = chain.iter().chain(trusted.iter().flatten()).collect();
        let roots = SystemRootsSelector {
            option: &options.system_roots,
            listed: &listed,
            is_restricted: !contact_hosts.is_empty() || !identity.is_empty(),
        }
        .load(&mut warnings)?;
        warnings.extend(store::warning::rule_warnings(&identity));
        let mut truststore = Truststore::new(identity, contact_hosts);
        truststore.add(chain, AnchorOrigin::ChainFile);
        truststore.add(
            trusted.unwrap_or_default(),
            AnchorOrigin::TrustedCertificates,
        );
        truststore.add(roots, AnchorOrigin::SystemRoots);
        if let Some(input) = &inputs.revoked {
            let (revocations, revocation_warnings) = RevokedKeys::read(input)?;
            truststore.set_revocations(revocations);
            warnings.extend(revocation_warnings);
        }
        warnings.extend(store::warning::own_issuer_warnings(
            &credentials,
            &truststore,
            now,
        ));
        warnings.extend(store::warning::development_warning(&truststore));
        warnings.extend(store::warning::expiry_warnings(
            &credentials,
            &truststore,
            now,
        ));
        let inner = Arc::new(TlsContextInner {
            credentials,
            truststore: Arc::new(truststore),
            client_auth: options.client_auth,
            requires_post_quantum: options.require_post_quantum,
            clock: Arc::new(DefaultTimeProvider),
            random: None,
        });
        let context = Self { inner };
        let own = context.check_not_revoked().err();
        warnings.extend(own.map(TlsWarning::Revoked));
        Ok((context, warnings))
    }

    /// Returns the same trust, but with this clock for the dates of certificates in handshakes. If
    /// `random` is given, handshakes take their random bytes from it.
    #[must_use]
    pub fn with_runtime(
        &self,
        clock: Arc<dyn TimeProvider>,
        random: Option<&'static dyn SecureRandom>,
    ) -> Self {
        Self {
            inner: Arc::new(TlsContextInner {
                clock,
                random,
                ..TlsContextInner::clone(&self.inner)
            }),
        }
    }

    /// Returns the time with which handshakes check the dates of certificates.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        let now = self.inner.clock.current_time();
        Timestamp::from_secs(now.map_or(0, |now| now.as_secs()))
    }

    /// Checks that neither the node's own certificate nor a CA on its path is revoked.
    ///
    /// # Errors
    ///
    /// [`VerifyError::Revoked`] if one is revoked. Every node with the same revocation file refuses
    /// this node.
    pub fn check_not_revoked(&self) -> Result<(), VerifyError> {
        self.inner.truststore.check_revocation(self.chain())
    }

    /// Returns whether these files revoke the certificates that `other` presents.
    #[must_use]
    pub fn revokes(&self, other: &Self) -> bool {
        let truststore = &self.inner.truststore;
        truststore.check_revocation(other.chain()).is_err()
    }

    /// Shares the memory of valid signatures with other nodes of this process. Only the first call
    /// has an effect.
    pub fn set_signature_cache(&self, cache: SignatureCache) {
        self.inner.truststore.set_signature_cache(cache);
    }

    /// Returns the SHA-256 of the node's own certificate.
    #[must_use]
    pub fn leaf_sha256(&self) -> Fingerprint {
        Fingerprint::of(self.inner.credentials.leaf().der())
    }

    /// Returns the SHA-256 of the node's public key.
    #[must_use]
    pub fn key_sha256(&self) -> Fingerprint {
        Fingerprint::of(self.inner.credentials.leaf().spki())
    }

    /// Returns the subject of the node's own certificate, for people.
    #[must_use]
    pub fn subject(&self) -> String {
        self.inner.credentials.leaf().subject().to_string()
    }

    /// Returns the name of the CA that peers need to trust this node. It has signed the last
    /// certificate that the node sends.
    #[must_use]
    pub fn required_ca(&self) -> String {
        let presented: Vec<_> = self
            .chain()
            .iter()
            .flat_map(|der| ParsedCertificate::from_der(der))
            .collect();
        let above = presented.iter().find(|certificate| {
            let mut others = presented[1..].iter();
            !others.any(|other| other.subject() == certificate.issuer())
        });
        let top = above.unwrap_or_else(|| self.inner.credentials.leaf());
        top.issuer().to_string()
    }

    /// Returns the first second at which the node's own certificate is valid.
    #[must_use]
    pub fn not_before(&self) -> Timestamp {
        self.inner.credentials.leaf().validity().not_before
    }

    /// Returns the last second at which the node's own certificate is valid.
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        self.inner.credentials.leaf().validity().not_after
    }

    /// Returns the certificates that the node presents. Its own is the first. The others are the
    /// CAs above it in the chain file, except self-signed ones.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        self.inner.credentials.chain()
    }

    /// Returns whether this node, as a listener, asks clients for a certificate.
    #[must_use]
    pub fn client_auth(&self) -> ClientAuth {
        self.inner.client_auth
    }

    /// Returns whether connections need a post-quantum key exchange.
    #[must_use]
    pub fn requires_post_quantum(&self) -> bool {
        self.inner.requires_post_quantum
    }

    /// Returns the number of trusted certificates from all sources.
    #[must_use]
    pub fn anchor_count(&self) -> usize {
        self.inner.truststore.anchors().len()
    }

    /// Returns the TLS 1.3 configuration for one accepted connection. It presents [`TlsContext::chain`],
    /// and asks for a client certificate according to [`TlsConfig::client_auth`]. Check the
    /// verdict as soon as the handshake is complete, because a refused certificate does not stop
    /// the handshake.
    #[must_use]
    pub fn server_config(&self) -> (Arc<ServerConfig>, PeerVerdict) {
        self.server_config_for(TlsTransport::Tcp)
    }

    /// Like [`TlsContext::server_config`], but for a QUIC connection. It uses [`ALPN_QUIC`], one key
    /// exchange and one cipher suite.
    #[must_use]
    pub fn quic_server_config(&self) -> (Arc<ServerConfig>, PeerVerdict) {
        self.server_config_for(TlsTransport::Quic)
    }

    fn server_config_for(&self, transport: TlsTransport) -> (Arc<ServerConfig>, PeerVerdict) {
        let (verifier, verdict) = self.verifier(&[]);
        let client_verifier: Option<Arc<dyn ClientCertVerifier>> = match self.inner.client_auth {
            ClientAuth::None => None,
            _ => Some(Arc::new(verifier)),
        };
        let provider = transport.provider(self.inner.random);
        let mut config = tls::config::server_config(
            &self.inner.credentials,
            client_verifier,
            transport,
            provider,
        );
        config.time_provider = Arc::clone(&self.inner.clock);
        (Arc::new(config), verdict)
    }

    /// Returns the identity rules that a certificate matches if this member uses it, each with its
    /// setting. The list is empty if the certificate cannot be read.
    #[must_use]
    pub fn matching_rules(&self, certificate: &[u8], member_id: &str) -> Vec<String> {
        let names = CertNames::of(&CertificateDer::from(certificate.to_vec()));
        self.inner.truststore.identity().matching(&names, member_id)
    }

    /// Returns the TLS 1.3 configuration for one dialled connection. It verifies the server, and
    /// presents [`TlsContext::chain`] if the server asks for it. You can pass any server name to rustls,
    /// because it is neither sent nor checked. `hosts` are the names that resolve to the address.
    /// If host names are verified, the certificate must have one of them. If the list is empty, the
    /// server's introduction has its host. Check the verdict as soon as the handshake is complete,
    /// because a refused certificate does not stop the handshake.
    #[must_use]
    pub fn client_config(&self, hosts: &[String]) -> (Arc<ClientConfig>, PeerVerdict) {
        self.client_config_for(hosts, TlsTransport::Tcp)
    }

    /// Like [`TlsContext::client_config`], but for a QUIC connection. It uses [`ALPN_QUIC`], one key exchange
    /// and one cipher suite.
    #[must_use]
    pub fn quic_client_config(&self, hosts: &[String]) -> (Arc<ClientConfig>, PeerVerdict) {
        self.client_config_for(hosts, TlsTransport::Quic)
    }

    fn client_config_for(
        &self,
        hosts: &[String],
        transport: TlsTransport,
    ) -> (Arc<ClientConfig>, PeerVerdict) {
        let (verifier, verdict) = self.verifier(hosts);
        let provider = transport.provider(self.inner.random);
        let mut config =
            tls::config::client_config(&self.inner.credentials, verifier, transport, provider);
        config.time_provider = Arc::clone(&self.inner.clock);
        (Arc::new(config), verdict)
    }

    fn verifier(&self, hosts: &[String]) -> (PeerVerifier, PeerVerdict) {
        let verdict = PeerVerdict::default();
        let verifier = PeerVerifier {
            truststore: Arc::clone(&self.inner.truststore),
            hosts: hosts.to_owned(),
            verdict: verdict.clone(),
            is_required: self.inner.client_auth == ClientAuth::Required,
        };
        (verifier, verdict)
    }

    /// Verifies the certificates that a peer has presented, as far as this is possible before its
    /// introduction. The peer's own certificate must be the first.
    ///
    /// # Errors
    ///
    /// [`VerifyError`] with the most helpful failure. The peer must be refused.
    pub fn verify_peer(
        &self,
        chain: &[CertificateDer<'_>],
        role: PeerRole,
        now: Timestamp,
    ) -> Result<VerifiedPeer, VerifyError> {
        self.verify_claims(chain, role, &PeerClaims::default(), now)
    }

    /// Like [`TlsContext::verify_peer`], but also checks the peer's statements about itself, which are
    /// known after its introduction.
    ///
    /// # Errors
    ///
    /// As [`TlsContext::verify_peer`].
    pub fn verify_claims(
        &self,
        chain: &[CertificateDer<'_>],
        role: PeerRole,
        claims: &PeerClaims<'_>,
        now: Timestamp,
    ) -> Result<VerifiedPeer, VerifyError> {
        let verified = verify::path::verify(&self.inner.truststore, chain, role, claims, now);
        verified.map(|verified| verified.peer)
    }

    /// Checks this node's own certificate like a node with the same identity rules, if this node
    /// makes this claim.
    ///
    /// # Errors
    ///
    /// [`VerifyError`] if such a node would refuse it.
    pub fn authorize_self(&self, claims: &PeerClaims<'_>) -> Result<(), VerifyError> {
        let leaf = self.inner.credentials.leaf();
        let subject = leaf.subject().to_string();
        let names = CertNames::of(leaf.der());
        let rules = self.inner.truststore.identity();
        rules.authorize(&subject, &names, claims)
    }

    /// Reads a chain file that might replace the present one. Its private key is not needed.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if it is not a chain file, or if every peer would refuse its first certificate
    /// `now`.
    pub fn candidate(&self, pem: &[u8], now: Timestamp) -> Result<CandidateChain, CertLoadError> {
        CandidateChain::new(&self.inner.truststore, pem, now)
    }

    /// Signs the encoded fields of an introduction with the certificate's key.
    ///
    /// # Errors
    ///
    /// [`SignError`] if the key cannot sign.
    pub fn sign_identity(&self, fields: &[u8]) -> Result<IdentitySignature, SignError> {
        tls::signed_identity::sign(&self.inner.credentials, fields)
    }

    /// Verifies an introduction. First its certificates are verified as those of a server that may
    /// make this claim, and then its signature.
    ///
    /// # Errors
    ///
    /// [`VerifyError`]. The introduction must be refused.
    pub fn verify_identity(
        &self,
        fields: &[u8],
        chain: &[CertificateDer<'_>],
        signature: &IdentitySignature,
        claims: &PeerClaims<'_>,
        now: Timestamp,
    ) -> Result<VerifiedIdentitySignature, VerifyError> {
        let statement = (fields, signature);
        tls::signed_identity::verify_signed(&self.inner.truststore, statement, chain, claims, now)
    }
}

impl fmt::Debug for TlsContext {
    /// Prints the subject, but nothing of the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust")
            .field("leaf", self.inner.credentials.leaf())
            .field("anchors", &self.anchor_count())
            .finish_non_exhaustive()
    }
}

/// The inputs that are loaded together.
struct CertInputs {
    chain: CertInput,
    key: CertInput,
    trusted: Option<CertInput>,
    revoked: Option<CertInput>,
}

/// Reads the certificates of a file in their order. There must be at least one.
///
/// # Errors
///
/// [`CertLoadError`] with the name of the file.
pub fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    let input = CertInput::read(CertSource::Certificates, file)?;
    ders_of(&input)
}

/// Reads the certificates of a PEM text in their order. There must be at least one.
///
/// # Errors
///
/// [`CertLoadError`] if there is no certificate, or if one cannot be read.
pub fn certificates_from_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    ders_of(&CertInput::from_bytes(CertSource::Certificates, pem))
}

fn ders_of(input: &CertInput) -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    let certificates = input.certificates()?;
    Ok(certificates.iter().map(|one| one.der().clone()).collect())
}

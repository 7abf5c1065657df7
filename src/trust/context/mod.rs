//! [`TlsContext`]: a node's credentials and truststore, and the operations that need them.

pub(crate) mod previous_anchors;

use std::fmt;
use std::sync::{Arc, OnceLock};

use rustls::crypto::SecureRandom;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};
use rustls::{ClientConfig, ServerConfig};

use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::store::candidate_chain::CandidateChain;
use crate::store::credentials::NodeCredentials;
use crate::store::lint;
use crate::store::options::{ClientAuth, Passphrase, TlsConfig, TlsPem};
use crate::store::system_roots::{SystemRoots, SystemRootsSelector};
use crate::store::warning::TlsWarning;
use crate::tls::config::{self, PeerVerifier, TlsTransport};
use crate::tls::signed_identity::{self, IdentitySignature, SignError, VerifiedIdentitySignature};
use crate::tls::verdict::{self, CertRefusal, PeerVerdict};
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use crate::verify::identity::{IdentityRules, PeerClaims};
use crate::verify::path;
use crate::verify::revocation::RevokedKeys;
use crate::verify::signature_cache::SignatureCache;
use crate::verify::truststore::Truststore;
use crate::verify::verified_peer::VerifiedPeer;
use crate::x509::certificate::{ParsedCertificate, ValidityPeriod};
use crate::x509::fingerprint::Fingerprint;
use crate::x509::names::{CertNames, server_name};
use crate::x509::peer_role::PeerRole;
use phalanx_time::Timestamp;

/// A node's credentials and truststore, which were checked together. Clones are cheap, and a value
/// never changes.
///
/// A reload creates a new `TlsContext` with new configurations. Existing connections keep the old
/// one.
#[derive(Clone)]
pub struct TlsContext {
    inner: Arc<TlsContextInner>,
}

#[derive(Clone)]
struct TlsContextInner {
    credentials: NodeCredentials,
    truststore: Arc<Truststore>,
    /// The validity of each certificate on the node's own path. It is computed on first use.
    own_path: OnceLock<Vec<ValidityPeriod>>,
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
    /// [`CertLoadError`] for the first input that is missing, cannot be read, has wrong contents,
    /// has expired, or contradicts another one.
    pub fn load(
        options: &TlsConfig,
        now: Timestamp,
    ) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let trusted = options
            .trusted_certificates
            .as_ref()
            .map(|file| LoadedPem::read(CertSource::TrustedCertificates, file));
        let (chain, key) = options.credentials()?;
        let revoked = options
            .revoked_certificates
            .as_ref()
            .map(|file| LoadedPem::read(CertSource::RevokedCertificates, file));
        let inputs = LoadedPems {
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
        let inputs = LoadedPems {
            chain: LoadedPem::from_bytes(CertSource::CertificateChain, pem.certificate_chain),
            key: LoadedPem::from_bytes(CertSource::PrivateKey, pem.private_key),
            trusted: trusted
                .map(|bytes| LoadedPem::from_bytes(CertSource::TrustedCertificates, bytes)),
            revoked: None,
        };
        let options = TlsConfig {
            system_roots: SystemRoots::Off,
            peer_identity: pem.identity.clone(),
            client_auth: pem.client_auth,
            require_post_quantum: pem.require_post_quantum,
            passphrase: pem.passphrase.map(|text| Passphrase::Literal(text.into())),
            ..TlsConfig::default()
        };
        Self::new(&inputs, &options, now)
    }

    fn new(
        inputs: &LoadedPems,
        options: &TlsConfig,
        now: Timestamp,
    ) -> Result<(Self, Vec<TlsWarning>), CertLoadError> {
        let identity =
            IdentityRules::new(&options.peer_identity).map_err(|(kind, rule, cause)| {
                let problem = CertLoadErrorKind::BadRule { rule, cause };
                CertLoadError::new(CertSource::PeerIdentity(kind), problem)
            })?;
        let passphrase = options.passphrase()?;
        let read = NodeCredentials::read(&inputs.chain, &inputs.key, passphrase.as_ref(), now)?;
        let (credentials, chain) = read;
        if options.client_auth != ClientAuth::None {
            let cause = path::check_end_entity(credentials.leaf(), PeerRole::Client, now);
            cause.map_err(|cause| inputs.chain.error(CertLoadErrorKind::Unusable(cause)))?;
        }
        let trusted = inputs
            .trusted
            .as_ref()
            .map(LoadedPem::certificates)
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
        warnings.extend(lint::rule_warnings(&identity));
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
        lint::check_supported(&truststore, credentials.leaf(), now)
            .map_err(|cause| inputs.chain.error(CertLoadErrorKind::Unusable(cause)))?;
        warnings.extend(lint::own_issuer_warnings(&credentials, &truststore, now));
        warnings.extend(lint::development_warning(&truststore));
        warnings.extend(lint::expiry_warnings(&credentials, &truststore, now));
        let inner = Arc::new(TlsContextInner {
            credentials,
            truststore: Arc::new(truststore),
            own_path: OnceLock::new(),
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

    /// Returns the same context, but with this clock for the dates of certificates in handshakes.
    /// If `random` is given, handshakes take their random bytes from it.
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

    /// Shares a signature cache with other nodes of this process. Only the first call has an
    /// effect.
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

    /// Returns the subject of the node's own certificate, for display.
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

    /// Returns when the node's own path expires. This is the earliest end of its certificate and of
    /// the CAs above it, as far as they are known here.
    #[must_use]
    pub fn path_not_after(&self) -> Timestamp {
        let ends = self.own_path().map(|validity| validity.not_after);
        ends.min().unwrap_or_default()
    }

    /// Returns the time by which a certificate on the node's own path should be renewed. That is
    /// when a quarter of its lifetime is left, but at most 30 days. All warnings about expiry use
    /// this time.
    #[must_use]
    pub fn renew_by(&self) -> Timestamp {
        let times = self.own_path().map(ValidityPeriod::renew_by);
        times.min().unwrap_or_default()
    }

    /// Returns whether nodes with the same CAs refuse this one, because its CA has expired.
    #[must_use]
    pub fn has_expired_issuer(&self, now: Timestamp) -> bool {
        let leaf = self.inner.credentials.leaf();
        now > self.path_not_after()
            && matches!(
                path::check_issuer(&self.inner.truststore, leaf, now),
                Err(VerifyError::Expired { .. })
            )
    }

    fn own_path(&self) -> impl Iterator<Item = ValidityPeriod> {
        let inner = &*self.inner;
        let periods = inner.own_path.get_or_init(|| {
            let path = lint::own_path(&inner.credentials, &inner.truststore);
            path.iter().map(ParsedCertificate::validity).collect()
        });
        periods.iter().copied()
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

    #[cfg(test)]
    pub(crate) fn truststore(&self) -> &Truststore {
        &self.inner.truststore
    }

    /// Returns the number of trusted certificates from all sources.
    #[must_use]
    pub fn anchor_count(&self) -> usize {
        self.inner.truststore.anchors().len()
    }

    /// Returns the TLS 1.3 configuration for one accepted connection. It presents
    /// [`TlsContext::chain`], and asks for a client certificate according to
    /// [`TlsConfig::client_auth`]. A refused certificate fails the handshake, and the verdict
    /// then gives the reason.
    #[must_use]
    pub fn server_config(&self) -> (Arc<ServerConfig>, PeerVerdict) {
        self.server_config_for(TlsTransport::Tcp)
    }

    /// Like [`TlsContext::server_config`], but for a QUIC connection. It uses
    /// [`ALPN_QUIC`](crate::ALPN_QUIC), one key exchange and one cipher suite.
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
        let mut config = config::server_config(
            &self.inner.credentials,
            client_verifier,
            transport,
            provider,
        );
        config.time_provider = Arc::clone(&self.inner.clock);
        (Arc::new(config), verdict)
    }

    /// Returns TLS 1.3 settings for connections that are not between nodes. The server sends
    /// [`TlsContext::chain`], and `clients` verifies the certificates of clients, if it is set.
    #[cfg(feature = "issue")]
    pub fn https_server_config(
        &self,
        protocol: &[u8],
        clients: Option<Arc<dyn ClientCertVerifier>>,
    ) -> Arc<ServerConfig> {
        let clients = clients.map(|inner| -> Arc<dyn ClientCertVerifier> {
            let truststore = Arc::clone(&self.inner.truststore);
            Arc::new(crate::tls::client_auth::RevocationVerifier { inner, truststore })
        });
        let transport = TlsTransport::Tcp;
        let provider = TlsTransport::Tcp.provider(None);
        let mut config =
            config::server_config(&self.inner.credentials, clients, transport, provider);
        config.alpn_protocols = vec![protocol.to_vec()];
        Arc::new(config)
    }

    /// Returns the identity rules that a certificate matches if this member uses it, each with its
    /// setting. The list is empty if the certificate cannot be read.
    #[must_use]
    pub fn matching_rules(&self, certificate: &[u8], member_id: &str) -> Vec<String> {
        let names = CertNames::of(&CertificateDer::from(certificate.to_vec()));
        self.inner.truststore.identity().matching(&names, member_id)
    }

    /// Returns the TLS 1.3 configuration for one dialed connection. It verifies the server, and
    /// presents [`TlsContext::chain`] if the server asks for it. You can pass any server name to
    /// rustls, because it is neither sent nor checked. `hosts` are the names that resolve to the
    /// address. If host names are verified, the certificate must have one of them. If the list is
    /// empty, the server's signed identity has its host. A refused certificate fails the
    /// handshake, and the verdict then gives the reason.
    #[must_use]
    pub fn client_config(&self, hosts: &[String]) -> (Arc<ClientConfig>, PeerVerdict) {
        self.client_config_for(hosts, TlsTransport::Tcp)
    }

    /// Like [`TlsContext::client_config`], but for a QUIC connection. It uses
    /// [`ALPN_QUIC`](crate::ALPN_QUIC), one key exchange and one cipher suite.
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
            config::client_config(&self.inner.credentials, verifier, transport, provider);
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
    /// signed identity. The peer's own certificate must be the first.
    ///
    /// # Errors
    ///
    /// [`VerifyError`] with the reason. The peer must be refused.
    pub fn verify_peer(
        &self,
        chain: &[CertificateDer<'_>],
        role: PeerRole,
        now: Timestamp,
    ) -> Result<VerifiedPeer, VerifyError> {
        self.verify_claims(chain, role, &PeerClaims::default(), now)
    }

    /// Verifies a peer's [`TlsContext::tls_chain`] exactly as a handshake would, for simulations.
    ///
    /// # Errors
    ///
    /// [`CertRefusal`] if the handshake would fail.
    pub fn verify_tls_chain(
        &self,
        chain: &[CertificateDer<'_>],
        role: PeerRole,
        now: Timestamp,
    ) -> Result<VerifiedPeer, CertRefusal> {
        verdict::verify_tls_chain(&self.inner.truststore, chain, role, &[], now)
    }

    /// Like [`TlsContext::verify_peer`], but also checks the peer's claims, which are known after
    /// its signed identity.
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
        let verified = path::verify(&self.inner.truststore, chain, role, claims, now);
        verified.map(|verified| verified.peer)
    }

    /// Checks this node's own certificate like a node with the same identity rules, if this node
    /// makes these claims.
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

    /// Reads a chain file that might replace the current one. Its private key is not needed.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if it is not a chain file, or if every peer would refuse its first
    /// certificate `now`.
    pub fn candidate(&self, pem: &[u8], now: Timestamp) -> Result<CandidateChain, CertLoadError> {
        CandidateChain::new(&self.inner.truststore, pem, now)
    }

    /// Signs the encoded identity claims with the certificate's key.
    ///
    /// # Errors
    ///
    /// [`SignError`] if the key cannot sign.
    pub fn sign_identity(&self, fields: &[u8]) -> Result<IdentitySignature, SignError> {
        signed_identity::sign(&self.inner.credentials, fields)
    }

    /// Verifies a signed identity. First its certificates are verified as those of a server that
    /// may make these claims, and then its signature.
    ///
    /// # Errors
    ///
    /// [`VerifyError`]. The signed identity must be refused.
    pub fn verify_identity(
        &self,
        fields: &[u8],
        chain: &[CertificateDer<'_>],
        signature: &IdentitySignature,
        claims: &PeerClaims<'_>,
        now: Timestamp,
    ) -> Result<VerifiedIdentitySignature, VerifyError> {
        signed_identity::verify_signed(
            &self.inner.truststore,
            fields,
            signature,
            chain,
            claims,
            now,
        )
    }
}

impl fmt::Debug for TlsContext {
    /// Prints the subject, but nothing of the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsContext")
            .field("leaf", self.inner.credentials.leaf())
            .field("anchors", &self.anchor_count())
            .finish_non_exhaustive()
    }
}

/// The inputs that are loaded together.
struct LoadedPems {
    chain: LoadedPem,
    key: LoadedPem,
    trusted: Option<LoadedPem>,
    revoked: Option<LoadedPem>,
}

//! Loads the management port's certificate and reloads it when its files change.
//!
//! The files are read and validated in the same way as the cluster's, but this certificate is
//! otherwise unrelated and isn't trusted by other nodes.

use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use phalanx_common::WithRemedy;
use phalanx_config::{AdminTlsConfig, ClientCertConfig};
use phalanx_node::{AdminHandle, ReloadTarget, wall_clock};
use phalanx_trust::{CertLoadError, CertificateInfo, SystemRoots, TlsContext, TlsInputs};

/// How often the files are checked for changes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The current server certificate, and what is needed to reload it.
#[derive(Debug)]
pub(super) struct AdminCertificate {
    inputs: TlsInputs,
    clients: Option<ClientCertConfig>,
    files_hash: [u8; 32],
    /// The certificate's DNS names, IP addresses and common name.
    pub(super) hosts: Vec<String>,
    current: watch::Sender<Arc<ServerConfig>>,
}

impl AdminCertificate {
    /// Loads the certificate from its files, adding any non-fatal problems to `warnings`.
    ///
    /// # Errors
    ///
    /// Returns [`CertLoadError`] in the same cases as for the cluster's certificate.
    pub(super) fn load(
        tls: &AdminTlsConfig,
        warnings: &mut Vec<String>,
    ) -> Result<Self, CertLoadError> {
        let mut inputs = TlsInputs::new(tls.credentials.clone());
        inputs.config.revoked_certificates = tls.revoked_certificates.clone();
        inputs.config.system_roots = SystemRoots::Off;
        let now = wall_clock();
        let clients = tls.clients.clone();
        watched_files(&inputs, clients.as_ref()).check_no_pipes()?;
        let (trust, found) = TlsContext::load(&inputs, now)?;
        let server_config = build_server_config(&trust, clients.as_ref())?;
        for warning in found.iter().filter(|warning| !warning.is_about_peers()) {
            warnings.push(format!("management port: {warning}"));
        }
        let info = trust
            .chain()
            .first()
            .and_then(|leaf| CertificateInfo::of(leaf));
        Ok(Self {
            hosts: info.map(host_names).unwrap_or_default(),
            files_hash: hash_files(&inputs, clients.as_ref()),
            current: watch::Sender::new(server_config),
            inputs,
            clients,
        })
    }

    /// Subscribes to the TLS configuration to use for new connections.
    pub(super) fn current(&self) -> watch::Receiver<Arc<ServerConfig>> {
        self.current.subscribe()
    }

    /// Polls the files and reloads them when they change. If they are invalid, logs the error and
    /// keeps the old certificate.
    pub(super) async fn watch(mut self, node: AdminHandle<'_>) {
        let mut last_failure = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let inputs = self.inputs.clone();
            let clients = self.clients.clone();
            // A stalled disk must not delay health checks.
            let hashed = spawn_blocking(move || hash_files(&inputs, clients.as_ref())).await;
            let Some(files_hash) = hashed
                .ok()
                .filter(|files_hash| self.files_hash != *files_hash)
            else {
                node.record_reload(ReloadTarget::ManagementCertificate, Ok(()));
                continue;
            };
            let loaded = TlsContext::load(&self.inputs, wall_clock()).and_then(|(trust, _)| {
                Ok((build_server_config(&trust, self.clients.as_ref())?, trust))
            });
            let result = loaded.as_ref().map(drop).map_err(|error| error as _);
            node.record_reload(ReloadTarget::ManagementCertificate, result);
            match loaded {
                Ok((server_config, trust)) => {
                    self.files_hash = files_hash;
                    last_failure = None;
                    self.current.send_replace(server_config);
                    tracing::info!(subject = %trust.subject(), "reloaded the management port \
                        certificate");
                }
                Err(error) => {
                    let error = WithRemedy(&error).to_string();
                    // Invalid files can become valid without changing, so they are retried on every
                    // poll. Log the error once per edit, which may have been a revocation.
                    let failure = Some((files_hash, error.clone()));
                    if failure != last_failure {
                        tracing::error!(%error, "failed to reload the management port certificate; \
                            keeping the current one and ignoring any new revocations");
                    }
                    last_failure = failure;
                }
            }
        }
    }
}

/// Returns the names that clients may use to reach the server. The common name is included because
/// some clients rely on it.
fn host_names(info: CertificateInfo) -> Vec<String> {
    let mut names = info.hosts;
    names.extend(info.common_name);
    names
}

/// Builds a TLS 1.3 configuration for HTTPS, with session resumption disabled.
fn build_server_config(
    trust: &TlsContext,
    clients: Option<&ClientCertConfig>,
) -> Result<Arc<ServerConfig>, CertLoadError> {
    let verifier = clients
        .map(|clients| trust.https_client_verifier(&clients.authorities, clients.is_required));
    Ok(trust.https_server_config(b"http/1.1", verifier.transpose()?))
}

/// Hashes the files' contents to detect changes.
fn hash_files(inputs: &TlsInputs, clients: Option<&ClientCertConfig>) -> [u8; 32] {
    watched_files(inputs, clients).contents_sha256()
}

/// Returns the files to watch, which include the client CA file.
fn watched_files(inputs: &TlsInputs, clients: Option<&ClientCertConfig>) -> TlsInputs {
    let mut watched = inputs.clone();
    watched.config.trusted_certificates = clients.map(|clients| clients.authorities.clone());
    watched
}

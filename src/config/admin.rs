//! Configuration types for the management port.

use std::net::IpAddr;
use std::path::PathBuf;

use crate::schema::{SettingKey, table};
use phalanx_node::TokenSource;
use phalanx_trust::Credentials;

/// Configuration for the management port.
///
/// Use [`AdminConfig::load`] to follow the operator's settings. [`AdminConfig::default`] ignores
/// them, including any token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminConfig {
    /// The host name or IP address to listen on, without brackets.
    pub address: String,
    /// The port to listen on, or 0 to pick a free port. `None` leaves only the metrics port open.
    pub port: Option<u16>,
    /// A separate port for `/metrics` and health checks, so that scrapers don't need access to the
    /// rest of the API.
    pub metrics: Option<MetricsPort>,
    /// The bearer token that clients must present, if any.
    pub token: Option<TokenSource>,
    /// Whether metrics can be read without the token.
    pub metrics_public: bool,
    /// Enables TLS 1.3 for all connections. `None` serves plain HTTP.
    pub tls: Option<AdminTlsConfig>,
}

impl AdminConfig {
    /// Returns whether client CAs are configured. If they are, clients need a certificate or the
    /// token to read metrics, whatever address the port listens on. Public metrics are exempt.
    #[doc(hidden)]
    #[must_use]
    pub fn has_client_ca(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.clients.is_some())
    }

    /// Returns the setting, if any, that must be configured before the management port may listen
    /// on `ip`. Loopback addresses are always allowed.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_auth(&self, ip: IpAddr) -> Option<&'static SettingKey> {
        let is_protected = self.token.is_some() || ip.to_canonical().is_loopback();
        (!is_protected).then(|| table::ADMIN_TOKEN.only_key())
    }

    /// Returns the setting, if any, that must be configured before the metrics port may listen on
    /// `ip`. Metrics must either be public or be protected by a token or client certificates.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_metrics_auth(&self, ip: IpAddr) -> Option<&'static SettingKey> {
        let is_open = !self.metrics_public && !self.has_client_ca();
        self.missing_auth(ip)
            .filter(|_| is_open)
            .map(|_| table::METRICS_PUBLIC.only_key())
    }
}

impl Default for AdminConfig {
    /// Listens on loopback port 9600, with no token.
    fn default() -> Self {
        Self {
            address: "127.0.0.1".to_owned(),
            port: Some(9_600),
            metrics: None,
            token: None,
            metrics_public: false,
            tls: None,
        }
    }
}

/// A separate port that serves only metrics and health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetricsPort {
    /// The host name or IP address to listen on, without brackets.
    pub address: String,
    /// The port to listen on, or 0 to pick a free port.
    pub port: u16,
}

impl MetricsPort {
    /// Listens on the given host name or IP address, and port.
    #[must_use]
    pub fn new(address: impl Into<String>, port: u16) -> Self {
        Self {
            address: address.into(),
            port,
        }
    }
}

/// TLS configuration for the management port. The files aren't opened until the server is bound.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminTlsConfig {
    /// The server's certificate and private key.
    pub credentials: Credentials,
    /// An optional revocation file, listing the client keys to refuse. If the node uses the same
    /// path, the port shares the node's list.
    pub revoked_certificates: Option<PathBuf>,
    /// Lets clients read metrics by presenting a certificate instead of the token. If `None`,
    /// client certificates aren't requested.
    pub clients: Option<ClientCertConfig>,
}

impl AdminTlsConfig {
    /// Serves the given certificate, without requesting one from clients.
    #[must_use]
    pub const fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            revoked_certificates: None,
            clients: None,
        }
    }
}

/// Client certificate authentication for the management port. The CA file isn't opened until the
/// server is bound.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientCertConfig {
    /// A PEM file containing the CAs that issue client certificates.
    pub authorities: PathBuf,
    /// Whether to reject clients that don't present a certificate.
    pub is_required: bool,
}

impl ClientCertConfig {
    /// Requires every client to present a certificate issued by a CA in the given PEM file.
    #[must_use]
    pub fn new(authorities: impl Into<PathBuf>) -> Self {
        Self {
            authorities: authorities.into(),
            is_required: true,
        }
    }
}

//! [`AdminConfig`]: the configuration of the management port.

use std::net::IpAddr;
use std::path::PathBuf;

use phalanx_node::JoinTokenSource;
use phalanx_trust::TlsConfig;

/// The management port.
///
/// Build it with `..AdminConfig::default()`, because later versions add fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminConfig {
    /// The host name or IP address on which it listens, without brackets.
    pub address: String,
    /// The port, or 0 for a free one. `None` if there is only the metrics port.
    pub port: Option<u16>,
    /// Another port for `/metrics` only. With it, machines that read metrics need not reach the
    /// rest.
    pub metrics: Option<MetricsPort>,
    /// The token that requests must have, if there is one.
    pub token: Option<JoinTokenSource>,
    /// True if metrics need no token.
    pub metrics_public: bool,
    /// TLS 1.3 for every connection, or `None` for plain HTTP.
    pub tls: Option<AdminTlsConfig>,
}

impl AdminConfig {
    /// Returns whether there are CAs for client certificates. Then metrics need a certificate or
    /// the token on every address, unless they are public.
    #[doc(hidden)]
    #[must_use]
    pub fn has_client_ca(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.clients.is_some())
    }

    /// Returns the setting that is missing before the management port may use `ip`, or `None`.
    /// Loopback needs nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_auth(&self, ip: IpAddr) -> Option<&'static str> {
        let is_protected = self.token.is_some() || ip.to_canonical().is_loopback();
        (!is_protected).then_some("management.server.token")
    }

    /// Returns the setting that is missing before the metrics port may use `ip`, or `None`. Metrics
    /// need a token or a certificate, unless they are public.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_metrics_auth(&self, ip: IpAddr) -> Option<&'static str> {
        let is_open = !self.metrics_public && !self.has_client_ca();
        self.missing_auth(ip)
            .filter(|_| is_open)
            .map(|_| "management.server.metricsPublic")
    }
}

impl Default for AdminConfig {
    /// Returns port 9600 on loopback, without a token.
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

/// A separate port that serves only metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsPort {
    /// The host name or IP address on which it listens, without brackets.
    pub address: String,
    /// The port, or 0 for a free one.
    pub port: u16,
}

/// The certificate of the management port. No file has been opened yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminTlsConfig {
    /// The paths of the certificate and its key.
    pub trust: TlsConfig,
    /// The clients that can read metrics with a certificate instead of the token. Without this, no
    /// client is asked for a certificate.
    pub clients: Option<ClientCertConfig>,
}

/// The certificates of clients of the management port. No file has been opened yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertConfig {
    /// The PEM file with their CAs.
    pub authorities: PathBuf,
    /// True if every client needs a certificate.
    pub is_required: bool,
}

//! Connects to a management port and loads the token for it.

use std::env;
use std::error::Error;
use std::io;
use std::iter::successors;
use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::Full;
use hyper::Uri;
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::http::uri::Scheme;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::version::TLS13;
use rustls::{AlertDescription, CertificateError, ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::{ClientError, ClientErrorKind, WRONG_PORT_HELP};
use crate::term::error::ErrorReport;
use crate::term::output::one_line;
use phalanx_node::TokenSource;
use phalanx_node::runtime::system::SystemTcpStream;
use phalanx_protocol::crypto::Token;
use phalanx_trust::{ServerVerifier, read_system_roots};

const TOKEN_VAR: &str = "PHALANX_ADMIN_TOKEN";
const TOKEN_FILE_VAR: &str = "PHALANX_ADMIN_TOKEN_FILE";
pub(super) const CA_VAR: &str = "PHALANX_ADMIN_CA";

/// A management port whose host has been resolved.
pub(super) struct Endpoint<'a> {
    pub(super) base: &'a Uri,
    host: &'a str,
    addrs: Vec<SocketAddr>,
}

/// Resolves a management port's host name.
///
/// Call this before starting a request's timeout. Otherwise, the timeout could expire before the
/// system resolver tries its next name server.
pub(super) async fn resolve(base: &Uri) -> Result<Endpoint<'_>, ClientError> {
    let host = base.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_https = base.scheme() == Some(&Scheme::HTTPS);
    let port = base.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    let addrs = lookup_host((host, port))
        .await
        .map_err(|error| ClientError {
            uri: Box::new(base.clone()),
            cause: ClientErrorKind::Unresolved(ErrorReport::new(
                error.to_string(),
                "check the host name in --admin",
            )),
        })?;
    let addrs = addrs.collect();
    Ok(Endpoint { base, host, addrs })
}

/// An HTTP connection, which stays open until it is dropped or the server closes it.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Full<Bytes>>,
    pub(super) local: SocketAddr,
    pub(super) remote: SocketAddr,
}

/// Connects to a management port, using TLS for `https` URLs.
pub(super) async fn open(endpoint: &Endpoint<'_>) -> Result<Connection, ClientErrorKind> {
    let Endpoint {
        base,
        host,
        ref addrs,
    } = *endpoint;
    let config = (base.scheme() == Some(&Scheme::HTTPS))
        .then(tls_config)
        .transpose()?;
    let connected = TcpStream::connect(&addrs[..]).await;
    let connected = connected.and_then(|it| Ok((it.local_addr()?, it.peer_addr()?, it)));
    let (local, remote, stream) = connected.map_err(|error| {
        let help = "check that the node is running and that this is its management port \
            (MANAGEMENT_SERVER_PORT), which by default only listens on loopback \
            (MANAGEMENT_SERVER_ADDRESS)";
        ClientErrorKind::NoResponse(ErrorReport::new(error.to_string(), help))
    })?;
    let connection = |sender| Connection {
        sender,
        local,
        remote,
    };
    let stream = SystemTcpStream::from(stream);
    let Some(config) = config else {
        return http_handshake(stream).await.map(connection);
    };
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| ClientErrorKind::InvalidRequest(error.to_string().into()))?;
    let secured = TlsConnector::from(config).connect(name, stream).await;
    let secured = secured.map_err(|error| {
        let help = tls_help(&error);
        ClientErrorKind::NoResponse(ErrorReport::new(error.to_string(), help))
    })?;
    http_handshake(secured).await.map(connection)
}

/// Suggests a remedy for a failed TLS handshake.
fn tls_help(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    let Some(rustls::Error::InvalidCertificate(cause)) = cause else {
        return format!("{WRONG_PORT_HELP} and that it serves https with TLS 1.3");
    };
    match cause {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "renew the management port's certificate (management.server.ssl), which the node will \
             reload, or correct this machine's clock"
                .to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "check the clocks on this machine and on the certificate's issuer".to_owned()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "use a host name from the port's certificate in --admin, or reissue the certificate \
             with this host in its subjectAltName"
                .to_owned()
        }
        // The signature errors occur if a different CA has the issuer's name.
        CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            choose_ca_help()
        }
        _ => {
            "reissue management.server.ssl.certificate, for example with `phalanx certs node`. It \
              must be X.509 version 3, have CA:FALSE and a subjectAltName, and allow serverAuth"
                .to_owned()
        }
    }
}

fn choose_ca_help() -> String {
    format!("point {CA_VAR} at the CA that signed the port's certificate")
}

/// Returns whether a request failed for lack of a client certificate. In TLS 1.3, the client only
/// finds out after its side of the handshake is complete.
pub(super) fn needs_client_certificate(error: &hyper::Error) -> bool {
    let alert = rustls::Error::AlertReceived(AlertDescription::CertificateRequired);
    successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref())
        .any(|cause| cause.downcast_ref() == Some(&alert))
}

async fn http_handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Full<Bytes>>, ClientErrorKind> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Returns the `Authorization` header for the configured token, if any, and the name of the
/// variable it came from.
pub(super) fn token() -> Result<Option<(&'static str, HeaderValue)>, ClientErrorKind> {
    let (variable, token) = match (env::var(TOKEN_VAR), env::var_os(TOKEN_FILE_VAR)) {
        // An unusable value is sent as an empty token, since the node may not need one.
        (Ok(text), _) => (TOKEN_VAR, Token::new(&Zeroizing::new(text)).ok()),
        (Err(_), Some(file)) => {
            let token = TokenSource::File(file.into()).read().map_err(|error| {
                ClientErrorKind::InvalidRequest(ErrorReport::new(
                    format!("{TOKEN_FILE_VAR}: {}", one_line(&error)),
                    "point it at a readable file that contains the node's management token",
                ))
            })?;
            (TOKEN_FILE_VAR, Some(token))
        }
        (Err(_), None) => return Ok(None),
    };
    let secret = token.iter().flat_map(Token::expose).next();
    let value = [b"Bearer ", secret.unwrap_or_default()].concat();
    let mut header = HeaderValue::from_bytes(&value).expect("tokens are printable ASCII");
    header.set_sensitive(true);
    Ok(Some((variable, header)))
}

/// Builds a client configuration that trusts the CAs in `PHALANX_ADMIN_CA`, or the system CAs if
/// that is unset.
fn tls_config() -> Result<Arc<ClientConfig>, ClientErrorKind> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider should support TLS 1.3");
    let builder = if let Some(file) = env::var_os(CA_VAR) {
        let verifier = ServerVerifier::load(file.as_ref()).map_err(|error| {
            ClientErrorKind::InvalidRequest(ErrorReport {
                help: error.remedy(),
                ..format!("{CA_VAR}: {}", one_line(&error)).into()
            })
        })?;
        builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
    } else {
        let certificates = read_system_roots().map_err(|error| {
            ClientErrorKind::InvalidRequest(ErrorReport::new(one_line(&error), choose_ca_help()))
        })?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        builder.with_root_certificates(roots)
    };
    Ok(Arc::new(builder.with_no_client_auth()))
}

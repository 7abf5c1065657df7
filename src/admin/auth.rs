//! Access control for the management port.
//!
//! | path | who may access it |
//! |---|---|
//! | `/startup`, `/ready`, `/connected`, `/health` | anyone, since the response is just a status code |
//! | `/` | anyone, since the page contains no data and prompts for the token |
//! | `/metrics` | clients with the token or a certificate issued by `management.server.ssl.trustCertificate`; if `management.server.metricsPublic` is set, anyone |
//! | everything else | clients with the token |
//!
//! Access is denied by default. The exception is a server on loopback with no token configured,
//! which accepts anonymous clients. Even then, metrics require a client certificate if
//! `management.server.ssl.trustCertificate` is set, and on Linux only root and the node's own user
//! may change the node or read metadata values.
//!
//! Loopback alone isn't enough protection, because any web page open in a local browser can send
//! requests to it. The server therefore rejects cross-origin requests. It also rejects unknown host
//! names, which stops a page from pointing its own name at our address (DNS rebinding). The
//! accepted hosts are any IP address, `localhost`, the configured name and the names in the
//! server's certificate.
//!
//! Requests with a valid token skip both checks, since a hostile page wouldn't know the token. This
//! lets services and ingresses use any host name. A client certificate only skips the checks for
//! metrics, because browsers present certificates automatically.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use phalanx_config::AdminConfig;
use phalanx_protocol::crypto::Token;
use phalanx_trust::ClientHandshakeFailure;
use tokio::sync::{Mutex, watch};
use tokio::task::yield_now;

use crate::client_user::{AcceptedSocket, ClientUser};

/// Health probe paths, which never require credentials.
pub const PROBE_PATHS: [&str; 4] = ["/startup", "/ready", "/connected", "/health"];
/// Marks a refusal that root wouldn't have received, and holds the refused socket's address. A
/// client that recognises its own address knows that no proxy or tunnel hides its user.
pub const REFUSED_SOCKET: HeaderName = HeaderName::from_static("phalanx-refused-socket");
const CERT_CHECK_PATH: &str = "/certificates/check";
const DASHBOARD_PATH: &str = "/";
/// The paths whose responses contain metadata values. A node's settings include its own.
const PRIVATE_PATHS: [&str; 2] = ["/config", "/metadata"];
pub(super) const METRICS_PATH: &str = "/metrics";

/// Authorizes requests by token, client certificate, `Host` and `Origin`.
#[derive(Debug)]
pub(super) struct Authorizer {
    token: watch::Sender<Option<Token>>,
    policy: AccessPolicy,
    hosts: BTreeSet<String>,
    scheme: &'static str,
    /// Held by the request whose turn it is to have its user looked up.
    lookup_turn: Mutex<()>,
}

/// Which requests are allowed without a token or certificate. The default allows none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AccessPolicy {
    /// Anyone may read metrics, using any host name.
    metrics_public: bool,
    /// Metrics need no credentials, but `Host` and `Origin` are validated.
    anonymous_metrics: bool,
    /// Other paths need no credentials, but `Host` and `Origin` are validated.
    anonymous_api: bool,
}

impl AccessPolicy {
    /// Derives the policy from the addresses that the management and metrics ports listen on.
    ///
    /// The client's address is deliberately ignored, because a proxy may connect from loopback.
    pub(super) fn new(
        config: &AdminConfig,
        api_addr: Option<SocketAddr>,
        metrics_addr: Option<SocketAddr>,
    ) -> Self {
        let is_loopback = |addr: SocketAddr| addr.ip().to_canonical().is_loopback();
        let anonymous_api = config.token.is_none() && api_addr.is_none_or(is_loopback);
        Self {
            metrics_public: config.metrics_public,
            anonymous_metrics: anonymous_api
                && !config.has_client_ca()
                && metrics_addr.is_none_or(is_loopback),
            anonymous_api,
        }
    }
}

/// What we know about a client from its connection.
#[derive(Clone, Debug, Default)]
pub(super) struct HttpClientInfo {
    /// Whether the client presented a certificate issued by a CA in
    /// `management.server.ssl.trustCertificate`.
    pub(super) has_certificate: bool,
    pub(super) addr: Option<IpAddr>,
    pub(super) socket: Option<AcceptedSocket>,
}

impl HttpClientInfo {
    /// Returns the [`REFUSED_SOCKET`] header, if the client was denied for being the wrong user.
    pub(super) fn refused_socket(&self, denied: DenyReason) -> Option<(HeaderName, HeaderValue)> {
        let socket = self.socket.as_ref()?;
        let addr = socket.client().to_string().parse().ok()?;
        (denied == DenyReason::ForeignUser).then_some((REFUSED_SOCKET, addr))
    }
}

/// Why a request was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DenyReason {
    /// The request names an unknown host.
    ForeignHost,
    /// The request came from a page on another origin.
    ForeignOrigin,
    /// Another local user tried to change the node or read metadata values.
    ForeignUser,
    /// The request lacks a valid token or, for metrics, a client certificate.
    NoToken,
    /// The request needs a privileged user, and its user couldn't be determined.
    UnknownUser,
}

impl Authorizer {
    /// Creates an authorizer that accepts the names in `hosts`, as well as `localhost` and any IP
    /// address.
    pub(super) fn new(
        token: Option<Token>,
        policy: AccessPolicy,
        hosts: impl IntoIterator<Item = String>,
        is_tls: bool,
    ) -> Self {
        let own = ["localhost".to_owned()];
        let hosts = own.into_iter().chain(hosts);
        Self {
            token: watch::Sender::new(token),
            policy,
            hosts: hosts.map(|host| host.to_ascii_lowercase()).collect(),
            scheme: if is_tls { "https" } else { "http" },
            lookup_turn: Mutex::new(()),
        }
    }

    /// Replaces the token that clients must present.
    pub(super) fn set_token(&self, token: Token) {
        self.token.send_replace(Some(token));
    }

    pub(super) fn has_token(&self) -> bool {
        self.token.borrow().is_some()
    }

    /// Waits until the token in a request's `headers` is no longer accepted. Never completes on a
    /// server that requires no token.
    pub(super) async fn token_withdrawn(&self, headers: &HeaderMap) {
        let is_rejected = |token: &Token| !has_bearer_token(token, headers);
        let mut token = self.token.subscribe();
        let _ = token
            .wait_for(|it| it.as_ref().is_some_and(is_rejected))
            .await;
    }

    /// Waits until it's the request's turn, if authorising it may take a user lookup.
    ///
    /// A lookup blocks for as long as it takes to read the system's socket tables. Letting other
    /// tasks run in between keeps a flood of refused requests from stalling the health checks.
    pub(super) async fn wait_for_turn(&self, method: &Method, uri: &Uri) {
        if needs_privilege(method, uri.path()) && !self.has_token() {
            let _turn = self.lookup_turn.lock().await;
            yield_now().await;
        }
    }

    pub(super) fn authorize(
        &self,
        client: &HttpClientInfo,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(), DenyReason> {
        let path = uri.path();
        let is_read = is_read(method);
        if PROBE_PATHS.contains(&path) && is_read {
            return Ok(());
        }
        let token = self.token.borrow();
        let has_token = token
            .as_ref()
            .is_some_and(|token| has_bearer_token(token, headers));
        // When a token is configured, the dashboard page is safe to serve because it can't read
        // anything without that token.
        if has_token || (token.is_some() && path == DASHBOARD_PATH && is_read) {
            return Ok(());
        }
        drop(token);
        if path == METRICS_PATH && is_read {
            if self.policy.metrics_public || client.has_certificate {
                return Ok(());
            }
            if !self.policy.anonymous_metrics {
                return Err(DenyReason::NoToken);
            }
        }
        let authority = authority(uri, headers)?;
        let host = authority.as_ref().map(Authority::host);
        if host.is_some_and(|host| !self.is_known_host(host)) {
            return Err(DenyReason::ForeignHost);
        }
        let mut origins = headers.get_all(ORIGIN).iter();
        // Browsers send this header even on requests that have no `Origin`, such as image loads.
        let site = headers.get("sec-fetch-site");
        let is_foreign = site.is_some_and(|site| site != "same-origin" && site != "none");
        let mode = headers.get("sec-fetch-mode");
        let is_navigation =
            is_read && path == DASHBOARD_PATH && mode.is_some_and(|mode| mode == "navigate");
        if origins.any(|origin| !self.is_same_origin(origin.as_bytes(), authority.as_ref()))
            || (is_foreign && !is_navigation)
        {
            return Err(DenyReason::ForeignOrigin);
        }
        if path == DASHBOARD_PATH && is_read {
            return Ok(());
        }
        if !self.policy.anonymous_api {
            return Err(DenyReason::NoToken);
        }
        if !needs_privilege(method, path) || cfg!(not(target_os = "linux")) {
            return Ok(());
        }
        match client.socket.as_ref().map(AcceptedSocket::client_user) {
            Some(ClientUser::Privileged) => Ok(()),
            Some(ClientUser::Other) => Err(DenyReason::ForeignUser),
            Some(ClientUser::Unknown) | None => Err(DenyReason::UnknownUser),
        }
    }

    fn is_known_host(&self, host: &str) -> bool {
        let host = host
            .trim_matches(['[', ']'])
            .trim_end_matches('.')
            .to_ascii_lowercase();
        if host.parse::<IpAddr>().is_ok() || self.hosts.contains(&host) {
            return true;
        }
        // A certificate wildcard matches exactly one label.
        host.split_once('.')
            .map(|(_, rest)| format!("*.{rest}"))
            .is_some_and(|pattern| self.hosts.contains(&pattern))
    }

    fn is_same_origin(&self, origin: &[u8], authority: Option<&Authority>) -> bool {
        authority.is_some_and(|authority| {
            format!("{}://{authority}", self.scheme)
                .as_bytes()
                .eq_ignore_ascii_case(origin)
        })
    }
}

fn is_read(method: &Method) -> bool {
    *method == Method::GET || *method == Method::HEAD
}

/// Returns whether a server without a token reserves a request for root and the node's own user.
fn needs_privilege(method: &Method, path: &str) -> bool {
    // Checking a certificate changes nothing, and only uses POST because it needs a body.
    PRIVATE_PATHS.contains(&path) || !(is_read(method) || path == CERT_CHECK_PATH)
}

/// Returns whether the request carries the token. Compares MACs rather than the tokens themselves,
/// so that the check runs in constant time.
fn has_bearer_token(token: &Token, headers: &HeaderMap) -> bool {
    let presented = headers
        .get(AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.split_once(' '));
    presented.is_some_and(|(scheme, presented)| {
        let presented = Token::new(presented);
        scheme.eq_ignore_ascii_case("bearer")
            && presented.is_ok_and(|presented| token.verify(b"", &presented.prove(b"")))
    })
}

impl DenyReason {
    pub(super) const ALL: [Self; 5] = [
        Self::ForeignHost,
        Self::ForeignOrigin,
        Self::ForeignUser,
        Self::NoToken,
        Self::UnknownUser,
    ];

    /// Returns whether the denial is part of normal use, and so isn't worth logging or counting.
    /// The dashboard and `phalanx members` ask for metadata whichever user runs them.
    pub(super) fn is_routine(self, method: &Method) -> bool {
        matches!(self, Self::ForeignUser | Self::UnknownUser) && is_read(method)
    }

    /// Returns the HTTP status, the metric label and the explanation sent to the client.
    pub(super) const fn details(self) -> (StatusCode, &'static str, ClientHandshakeFailure) {
        match self {
            Self::ForeignHost => (
                StatusCode::MISDIRECTED_REQUEST,
                "foreign_host",
                ClientHandshakeFailure {
                    cause: "unrecognised host name",
                    remedy: "use the server's IP address or a name from its certificate, or \
                        configure management.server.token and send it",
                },
            ),
            Self::ForeignOrigin => (
                StatusCode::FORBIDDEN,
                "foreign_origin",
                ClientHandshakeFailure {
                    cause: "cross-origin requests are not allowed",
                    remedy: "use this server's own dashboard",
                },
            ),
            Self::ForeignUser => (
                StatusCode::FORBIDDEN,
                "foreign_user",
                ClientHandshakeFailure {
                    cause: "only root and the node's own user may change this node or read its \
                        metadata and settings",
                    remedy: "connect directly as one of them, or configure \
                        management.server.token and send it",
                },
            ),
            Self::NoToken => (
                StatusCode::UNAUTHORIZED,
                "no_token",
                ClientHandshakeFailure {
                    cause: "missing or invalid token",
                    remedy: "send management.server.token as a bearer token. For metrics, you can \
                        instead present a client certificate signed by a CA in \
                        management.server.ssl.trustCertificate, or set metricsPublic to let anyone \
                        read them",
                },
            ),
            Self::UnknownUser => (
                StatusCode::FORBIDDEN,
                "unknown_user",
                ClientHandshakeFailure {
                    cause: "cannot identify the client as root or the node's own user, as happens \
                        if the client hangs up early or the node runs in a user namespace",
                    remedy: "configure management.server.token and send it",
                },
            ),
        }
    }
}

/// Returns the request's host, or `None` if it has none, which never happens with a browser.
fn authority(uri: &Uri, headers: &HeaderMap) -> Result<Option<Authority>, DenyReason> {
    let mut hosts = headers.get_all(HOST).iter();
    let read = |host: &HeaderValue| Authority::try_from(host.as_bytes());
    let first = hosts.next().map(read).transpose();
    match (first, hosts.next()) {
        (Ok(host), None) => Ok(uri.authority().cloned().or(host)),
        _ => Err(DenyReason::ForeignHost),
    }
}

#[cfg(test)]
mod tests {
    use phalanx_config::{AdminTlsConfig, ClientCertConfig};
    use phalanx_node::TokenSource;
    use phalanx_trust::Credentials;
    use tokio::net::{TcpListener, TcpStream};

    use super::DenyReason::{ForeignHost, ForeignOrigin, NoToken};
    use super::*;
    use AuthTestSetup::{Named, Open, Private, Public};

    const TOKEN: &str = "8d6bff1b2c0e4a7f93";

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum AuthTestSetup {
        /// Has a certificate for `node-1` and `*.phalanx.svc`.
        Named,
        /// Requires no token.
        Open,
        /// Requires a token for everything except metrics.
        Public,
        /// Requires a token.
        Private,
    }

    type Headers = &'static [(&'static str, &'static str)];
    /// The server setup, method, URI, headers and expected decision.
    type AuthCase = (
        AuthTestSetup,
        &'static str,
        &'static str,
        Headers,
        Result<(), DenyReason>,
    );

    #[rustfmt::skip]
    const CASES: &[AuthCase] = &[
        (Private, "GET", "/members", &[("Authorization", "Bearer TOKEN")], Ok(())),
        (Private, "GET", "/members", &[("Authorization", "bearer TOKEN")], Ok(())),
        (Private, "GET", "/members", &[("Authorization", "Bearer TOKENx")], Err(NoToken)),
        (Private, "GET", "/members", &[("Authorization", "Bearer")], Err(NoToken)),
        (Private, "GET", "/members", &[("Authorization", "TOKEN")], Err(NoToken)),
        (Private, "GET", "/metrics", &[("Authorization", "Bearer nothing")], Err(NoToken)),
        (Private, "GET", "/ready", &[("Authorization", "Bearer nothing")], Ok(())),
        (Private, "GET", "/", &[("Authorization", "Bearer nothing")], Ok(())),
        (Private, "POST", "/ready", &[], Err(NoToken)),
        (Public, "GET", "/metrics", &[], Ok(())),
        (Public, "POST", "/metrics", &[], Err(NoToken)),
        (Private, "GET", "/metrics", &[("Host", "any.example"), ("Authorization", "Bearer TOKEN")], Ok(())),
        (Private, "GET", "/metrics", &[("Host", "any.example")], Err(NoToken)),
        (Open, "GET", "/metrics", &[("Host", "any.example")], Err(ForeignHost)),
        (Open, "GET", "/metrics", &[], Ok(())),
        (Private, "GET", "/members", &[("Host", "any.example"), ("Authorization", "Bearer TOKEN")], Ok(())),
        (Private, "POST", "/leave", &[("Host", "any.example"), ("Origin", "https://any.example"), ("Authorization", "Bearer TOKEN")], Ok(())),
        (Private, "GET", "/members", &[("Host", "any.example"), ("Authorization", "Bearer wrong")], Err(ForeignHost)),
        (Private, "GET", "/", &[("Host", "any.example")], Ok(())),
        (Open, "GET", "/", &[("Host", "any.example")], Err(ForeignHost)),
        (Open, "GET", "/members", &[("Host", "any.example"), ("Authorization", "Bearer TOKEN")], Err(ForeignHost)),
        (Public, "GET", "/metrics", &[("Host", "any.example")], Ok(())),
        (Public, "GET", "/members", &[("Host", "any.example")], Err(ForeignHost)),
        (Named, "GET", "/members", &[], Ok(())),
        (Named, "GET", "/members", &[("Host", "127.0.0.1:9600")], Ok(())),
        (Named, "GET", "/members", &[("Host", "[::1]:9600")], Ok(())),
        (Named, "GET", "/members", &[("Host", "10.1.2.3")], Ok(())),
        (Named, "GET", "/members", &[("Host", "localhost:9600")], Ok(())),
        (Named, "GET", "/members", &[("Host", "LocalHost.")], Ok(())),
        (Named, "GET", "/members", &[("Host", "node-1:9600")], Ok(())),
        (Named, "GET", "/members", &[("Host", "a.phalanx.svc:9600")], Ok(())),
        (Named, "GET", "/members", &[("Host", "a.b.phalanx.svc:9600")], Err(ForeignHost)),
        (Named, "GET", "/members", &[("Host", "phalanx.svc")], Err(ForeignHost)),
        (Named, "GET", "/members", &[("Host", "rebound.example")], Err(ForeignHost)),
        (Named, "GET", "/members", &[("Host", "127.0.0.1.rebound.example")], Err(ForeignHost)),
        (Named, "GET", "/members", &[("Host", "")], Err(ForeignHost)),
        (Named, "GET", "/members", &[("Host", "localhost"), ("Host", "rebound.example")], Err(ForeignHost)),
        (Named, "GET", "http://rebound.example/members", &[("Host", "localhost")], Err(ForeignHost)),
        (Open, "POST", "/leave", &[("Host", "localhost:9600"), ("Origin", "http://localhost:9600")], Ok(())),
        (Open, "POST", "/leave", &[("Host", "localhost:9600"), ("Origin", "https://localhost:9600")], Err(ForeignOrigin)),
        (Open, "POST", "/leave", &[("Host", "localhost:9600"), ("Origin", "http://localhost:9601")], Err(ForeignOrigin)),
        (Open, "POST", "/leave", &[("Host", "localhost:9600"), ("Origin", "https://example.org")], Err(ForeignOrigin)),
        (Open, "POST", "/leave", &[("Host", "localhost:9600"), ("Origin", "null")], Err(ForeignOrigin)),
        (Open, "GET", "/doctor", &[("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "same-origin")], Ok(())),
        (Open, "GET", "/doctor", &[("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "none")], Ok(())),
        (Open, "GET", "/doctor", &[("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "cross-site")], Err(ForeignOrigin)),
        (Open, "GET", "/members", &[("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "same-site")], Err(ForeignOrigin)),
        (Open, "GET", "/", &[("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "cross-site")], Ok(())),
    ];

    /// Returns a client that runs as the server's user, and the connection that must stay open.
    async fn own_client() -> (HttpClientInfo, [TcpStream; 2]) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let dialed = TcpStream::connect(addr).await.unwrap();
        let (accepted, from) = listener.accept().await.unwrap();
        let client = HttpClientInfo {
            has_certificate: false,
            addr: Some(from.ip()),
            socket: AcceptedSocket::of(&accepted),
        };
        (client, [dialed, accepted])
    }

    fn admin_config(has_token: bool, has_client_ca: bool, metrics_public: bool) -> AdminConfig {
        let mut clients = ClientCertConfig::new("scrapers.pem");
        clients.is_required = false;
        let mut tls = AdminTlsConfig::new(Credentials::files("admin.pem", "admin.key"));
        tls.clients = has_client_ca.then_some(clients);
        let mut config = AdminConfig::default();
        config.token = has_token.then(|| TokenSource::Inline(TOKEN.into()));
        config.metrics_public = metrics_public;
        config.tls = Some(tls);
        config
    }

    /// Also covers combinations that a node would reject at startup.
    #[tokio::test]
    async fn admin_api_denies_access_unless_explicitly_granted() {
        let (own, _connection) = own_client().await;
        let addrs = [None, Some("127.0.0.1:1"), Some("0.0.0.0:1"), Some("[::]:1")];
        let addrs = addrs.map(|addr| addr.map(|addr| addr.parse::<SocketAddr>().unwrap()));
        let is_remote = |addr: Option<SocketAddr>| addr.is_some_and(|it| it.ip().is_unspecified());
        let listeners = addrs.map(|api| addrs.map(|metrics| (api, metrics)));
        for (api, metrics) in listeners.into_iter().flatten() {
            for bits in 0..32 {
                let [has_token, has_ca, is_public, sends_token, has_certificate] =
                    [1, 2, 4, 8, 16].map(|bit| bits & bit != 0);
                let policy =
                    AccessPolicy::new(&admin_config(has_token, has_ca, is_public), api, metrics);
                let token = has_token.then(|| Token::new(TOKEN).unwrap());
                let authorizer = Authorizer::new(token, policy, [], true);
                let mut headers = HeaderMap::new();
                if sends_token {
                    headers.insert(AUTHORIZATION, format!("Bearer {TOKEN}").parse().unwrap());
                }
                let client = HttpClientInfo {
                    has_certificate,
                    ..own.clone()
                };
                let verify = |method: Method, path: &str, is_allowed: bool| {
                    let result =
                        authorizer.authorize(&client, &method, &path.parse().unwrap(), &headers);
                    let expected = is_allowed.then_some(()).ok_or(NoToken);
                    assert_eq!(result, expected, "{path} {api:?} {metrics:?} {bits:05b}");
                };
                let is_authenticated = has_token && sends_token;
                let is_open = !has_token && !is_remote(api);
                let may_scrape = is_authenticated
                    || has_certificate
                    || is_public
                    || (is_open && !has_ca && !is_remote(metrics));
                verify(Method::GET, METRICS_PATH, may_scrape);
                verify(Method::HEAD, METRICS_PATH, may_scrape);
                verify(Method::GET, "/members", is_authenticated || is_open);
                verify(Method::POST, "/leave", is_authenticated || is_open);
                verify(Method::GET, "/ready", true);
            }
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn unidentified_user_can_only_read_public_paths() {
        let policy = AccessPolicy::new(&AdminConfig::default(), None, None);
        let authorizer = Authorizer::new(None, policy, [], false);
        let decide = |method, uri| {
            let (client, uri) = (HttpClientInfo::default(), Uri::from_static(uri));
            authorizer.authorize(&client, &method, &uri, &HeaderMap::new())
        };
        let denied = Err(DenyReason::UnknownUser);
        for uri in ["/members", "/topology", "/events", "/metrics", "/health"] {
            assert_eq!(decide(Method::GET, uri), Ok(()));
        }
        for uri in ["/config", "/metadata?member=1", "http://[::1]/metadata"] {
            assert_eq!(decide(Method::GET, uri), denied);
            assert_eq!(decide(Method::HEAD, uri), denied);
        }
        for method in [Method::DELETE, Method::PATCH, Method::POST, Method::PUT] {
            assert_eq!(decide(method, "/metadata/role"), denied);
        }
        assert_eq!(decide(Method::POST, CERT_CHECK_PATH), Ok(()));
    }

    #[tokio::test]
    async fn user_lookups_let_other_tasks_run() {
        let policy = AccessPolicy::new(&AdminConfig::default(), None, None);
        let authorizer = std::sync::Arc::new(Authorizer::new(None, policy, [], false));
        let mut requests = tokio::task::JoinSet::new();
        let lookups = [(Method::POST, "/leave"), (Method::GET, "/metadata")];
        let lookups = lookups.into_iter().cycle().take(20);
        for (method, path) in lookups.chain([(Method::GET, "/health")]) {
            let authorizer = std::sync::Arc::clone(&authorizer);
            requests.spawn(async move {
                let uri = Uri::from_static(path);
                authorizer.wait_for_turn(&method, &uri).await;
                path
            });
        }
        assert_eq!(requests.join_all().await[0], "/health");
    }

    #[tokio::test]
    async fn authorizer_checks_token_host_and_origin() {
        let (own, _connection) = own_client().await;
        for case @ &(server, method, uri, headers, expected) in CASES {
            let has_token = matches!(server, Private | Public);
            let token = has_token.then(|| Token::new(TOKEN).unwrap());
            let config = admin_config(has_token, false, server == Public);
            let policy = AccessPolicy::new(&config, None, None);
            let is_named = server == Named;
            let names = ["node-1".to_owned(), "*.phalanx.svc".to_owned()]
                .into_iter()
                .filter(|_| is_named);
            let authorizer = Authorizer::new(token, policy, names, is_named);
            let mut header_map = HeaderMap::new();
            for &(name, value) in headers {
                let value = value.replace("TOKEN", TOKEN);
                header_map.append(HeaderName::try_from(name).unwrap(), value.parse().unwrap());
            }
            let result = authorizer.authorize(
                &own,
                &method.parse().unwrap(),
                &uri.parse().unwrap(),
                &header_map,
            );
            assert_eq!(result, expected, "{case:?}");
        }
    }
}

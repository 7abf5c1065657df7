//! The reasons why a node does not start, does not join, or has stopped.

use std::error::Error;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};

use crate::security::join_token::TokenLoadError;
use crate::transport::tcp::BindError;
use phalanx_gossip::member::MemberIdError;
use phalanx_gossip::member::{ContactPointError, MetadataError};
use phalanx_gossip::swim::SwimConfigError;
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::ConnectivityCheckError;
use phalanx_time::ErrorChain;
use phalanx_trust::CertLoadError;

/// A field of [`super::NodeConfig`], with its name in errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConfigField {
    /// The host at which others reach the node.
    AdvertisedHost,
    /// The port at which others reach the node.
    AdvertisedPort,
    /// The host and port to bind.
    Bind,
    /// The cluster's id.
    ClusterId,
    /// The cluster's name.
    ClusterName,
    /// The contact points.
    ContactPoints,
    /// The handshake timeout.
    HandshakeTimeout,
    /// The time without data after which a message connection is tested.
    HeartbeatInterval,
    /// The time without data after which a message connection is closed.
    HeartbeatTimeout,
    /// The time after which an unused message connection is closed.
    IdleTimeout,
    /// The member id.
    MemberId,
    /// The parameters of failure detection and gossip.
    Membership,
    /// The metadata with which the node starts.
    Metadata,
    /// The longest message.
    MessageLenMax,
    /// The timeout of requests.
    RequestTimeout,
    /// The port of QUIC.
    QuicPort,
    /// How often certificate and token files are checked for changes.
    ReloadInterval,
    /// The join token.
    Token,
    /// The transport of messages.
    Transport,
    /// The members that decide where the majority is.
    Voters,
}

impl ConfigField {
    /// Returns the name in the builder.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AdvertisedHost => "advertised host",
            Self::AdvertisedPort => "advertised port",
            Self::Bind => "bind address",
            Self::ClusterId => "cluster id",
            Self::ClusterName => "cluster name",
            Self::ContactPoints => "contact point",
            Self::HandshakeTimeout => "handshake timeout",
            Self::HeartbeatInterval => "heartbeat interval",
            Self::HeartbeatTimeout => "heartbeat timeout",
            Self::IdleTimeout => "idle timeout",
            Self::MemberId => "member id",
            Self::Membership => "membership",
            Self::Metadata => "metadata",
            Self::MessageLenMax => "maximum message size",
            Self::RequestTimeout => "request timeout",
            Self::QuicPort => "QUIC port",
            Self::ReloadInterval => "reload interval",
            Self::Token => "join token",
            Self::Transport => "transport",
            Self::Voters => "voter list",
        }
    }

    pub(super) fn invalid(self) -> impl FnOnce(ConfigFieldError) -> StartError {
        move |source| StartError::Invalid {
            field: self,
            source,
        }
    }
}

impl fmt::Display for ConfigField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The reason why a configuration field is invalid.
#[derive(Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigFieldError {
    /// The text is not a contact point.
    #[error(transparent)]
    ContactPoint(#[from] ContactPointError),
    /// The text is empty.
    #[error("must not be empty")]
    Empty,
    /// The heartbeat timeout is not longer than the heartbeat interval.
    #[error("must be longer than the heartbeat interval")]
    HeartbeatTimeoutTooShort,
    /// The text is not a member id.
    #[error(transparent)]
    MemberId(#[from] MemberIdError),
    /// A limit of metadata is exceeded.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The setting is missing, and has no default.
    #[error("a value is required")]
    Missing,
    /// The text is neither `host:port` nor `[IPv6]:port`.
    #[error(
        "expected host:port, got `{text}` (IPv6 addresses must be enclosed in brackets, as in \
         [::1]:26502)"
    )]
    NotHostAndPort {
        /// The text as it was configured.
        text: String,
    },
    /// The address is IPv4 and the node listens only on IPv6, or the reverse.
    #[error(
        "other nodes cannot reach {ip} because this node listens on {bound}. Set host to `::` \
         (bind_host in Rust) to accept both IPv4 and IPv6"
    )]
    AddressFamilyMismatch {
        /// The address on whose family the node does not listen.
        ip: IpAddr,
        /// The address on which the node listens.
        bound: IpAddr,
    },
    /// Some parameters contradict each other.
    #[error(transparent)]
    Swim(#[from] SwimConfigError),
    /// The node uses QUIC without TLS.
    #[error("QUIC requires TLS; configure certificates or use tcp")]
    QuicWithoutTls,
    /// The value is too long.
    #[error("must be at most {max} bytes, got {len}")]
    TooLong {
        /// The number of bytes.
        len: usize,
        /// The maximum number of bytes.
        max: usize,
    },
    /// The value is too large.
    #[error("must be at most {max}, got {value}")]
    TooLarge {
        /// The configured number, or the length of the configured list.
        value: u64,
        /// The largest value.
        max: u64,
    },
    /// The address is a wildcard, which means all addresses of the machine.
    #[error("other nodes cannot connect to a wildcard address")]
    Wildcard,
    /// The value is zero, which has no meaning here.
    #[error("must not be zero")]
    Zero,
}

/// The reason why a node did not start. Nothing is open, and nothing was sent.
///
/// The text names all causes, because it is often the only thing that a program prints.
#[non_exhaustive]
pub enum StartError {
    /// A port is in use, or this machine does not have the address.
    Bind(BindError),
    /// The port of QUIC is in use, or not permitted.
    BindQuic(BindError),
    /// The system returns no random bytes.
    Entropy(io::Error),
    /// A setting is not valid.
    #[non_exhaustive]
    Invalid {
        /// The setting that must be corrected.
        #[doc(hidden)]
        field: ConfigField,
        /// The problem with its value.
        #[doc(hidden)]
        source: ConfigFieldError,
    },
    /// A host name has no address.
    #[non_exhaustive]
    Resolve {
        /// The setting with the name.
        #[doc(hidden)]
        field: ConfigField,
        /// The host name that was looked up.
        host: String,
        /// The error of the resolver.
        source: io::Error,
    },
    /// The join token cannot be used.
    Token(TokenLoadError),
    /// A certificate or key cannot be used.
    Tls(CertLoadError),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause: &dyn Error = match self {
            Self::Bind(error) | Self::BindQuic(error) => error,
            Self::Entropy(error) => {
                f.write_str("failed to get random bytes from the operating system: ")?;
                error
            }
            Self::Invalid { field, source } => {
                write!(f, "invalid {field}: ")?;
                source
            }
            Self::Resolve {
                field,
                host,
                source,
            } => {
                write!(f, "failed to resolve {field} `{host}`: ")?;
                source
            }
            Self::Token(error) => error,
            Self::Tls(error) => error,
        };
        ErrorChain(cause).fmt(f)
    }
}

/// `source` returns nothing, because the text has all causes.
impl Error for StartError {}

impl From<BindError> for StartError {
    fn from(error: BindError) -> Self {
        Self::Bind(error)
    }
}

impl From<TokenLoadError> for StartError {
    fn from(error: TokenLoadError) -> Self {
        Self::Token(error)
    }
}

impl From<CertLoadError> for StartError {
    fn from(error: CertLoadError) -> Self {
        Self::Tls(error)
    }
}

impl StartError {
    /// Returns the invalid field if it is in [`super::NodeConfig`]. [`CertLoadError`] names the
    /// settings of TLS.
    #[doc(hidden)]
    #[must_use]
    pub const fn field(&self) -> Option<ConfigField> {
        match self {
            Self::Bind(_) => Some(ConfigField::Bind),
            Self::BindQuic(_) => Some(ConfigField::QuicPort),
            Self::Invalid { field, .. } | Self::Resolve { field, .. } => Some(*field),
            Self::Token(_) => Some(ConfigField::Token),
            Self::Entropy(_) | Self::Tls(_) => None,
        }
    }

    /// Returns the remedy, unless the text of the error already has it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Bind(error) | Self::BindQuic(error) => match error.source.kind() {
                io::ErrorKind::AddrInUse => {
                    Some("another process is using this port. Stop it or choose another port")
                }
                io::ErrorKind::AddrNotAvailable => {
                    Some("use an address that belongs to this machine, or 0.0.0.0")
                }
                io::ErrorKind::PermissionDenied => {
                    Some("ports below 1024 require privileges, so choose a higher port")
                }
                _ => None,
            },
            Self::Resolve { .. } => Some("check DNS, or use an IP address"),
            Self::Token(TokenLoadError::Read { .. }) => Some(
                "check that this process can read the file. Relative paths are resolved against \
                 the working directory",
            ),
            Self::Token(_) => Some("generate one with `openssl rand -hex 32`"),
            Self::Invalid {
                field: ConfigField::MemberId,
                source: ConfigFieldError::Missing,
            } => Some("set a unique id with `NodeBuilder::member_id`"),
            // The text of an error in the files has the remedy.
            Self::Tls(_) | Self::Entropy(_) | Self::Invalid { .. } => None,
        }
    }
}

/// The reason why a node has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The node was stopped without a message to others, or its runtime has ended.
    Aborted,
    /// The host name on which the node listens has another address now. Start a new node, which
    /// binds it.
    #[non_exhaustive]
    BindAddrChanged {
        /// The new address.
        ip: IpAddr,
    },
    /// The node has left the cluster, but the timeout of the leave has cut work off. Handlers,
    /// messages or streams were still open, or a live member had not confirmed the last metadata.
    /// The log says which.
    #[non_exhaustive]
    LeaveTimedOut {
        /// The number of members that acknowledged that it leaves.
        acknowledged: usize,
    },
    /// The node has finished its work, and has left the cluster.
    #[non_exhaustive]
    Left {
        /// The number of members that acknowledged that it leaves.
        acknowledged: usize,
    },
    /// The cluster refused the node, the node does not trust the cluster, or a later generation of
    /// its member id is running.
    #[non_exhaustive]
    Refused {
        /// Why the node cannot be a member.
        code: RefusalCode,
        /// The other end of the last connection that was refused.
        addr: Option<SocketAddr>,
        /// True if this node refused the other end.
        by_us: bool,
        /// The exact error, if this node knows it.
        detail: Option<String>,
        /// The id of that connection in the logs of both nodes, if it is known.
        correlation: Option<CorrelationId>,
    },
}

/// Prints one line. For [`StopReason::Refused`], it has both nodes, the code, the cause, the
/// remedy, and the id of the connection in the log of the other node.
impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Refused {
            code,
            addr,
            by_us,
            detail,
            correlation,
        } = self
        else {
            return match self {
                Self::BindAddrChanged { ip } => write!(
                    f,
                    "the host name this node listens on now resolves to {ip}. Restart the node, or \
                     set host (bind_host in Rust) to 0.0.0.0 and advertisedHost (advertised_host \
                     in Rust) to the name"
                ),
                Self::LeaveTimedOut { .. } => f.write_str(
                    "it left the cluster, but the leave timed out and unfinished work was \
                     abandoned",
                ),
                Self::Left { .. } => f.write_str("it left the cluster"),
                _ => f.write_str("it stopped without leaving the cluster"),
            };
        };
        match (addr, by_us) {
            (Some(addr), true) => write!(f, "this node cannot join because it refused {addr}")?,
            (Some(addr), false) => write!(f, "{addr} refused this node")?,
            (None, _) => f.write_str("the cluster refused this node")?,
        }
        let cause = code.describe(*by_us, detail.as_deref());
        write!(f, ": {code}: {cause}; {}", code.help().remedy)?;
        if let Some(id) = correlation {
            write!(f, ". Search the peer's log for {id}")?;
        }
        Ok(())
    }
}

/// Returns the explanation of an `UnknownIssuer` refusal by another node.
pub(super) fn unknown_issuer_detail(authority: &str) -> String {
    format!("the other node does not trust {authority}, which signed this node's certificate")
}

/// The error of a wait on a node that has stopped.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped: {0}")]
pub struct NodeStopped(pub StopReason);

/// The reason why certificates were not loaded again. The node keeps its old ones.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// The files cannot be used.
    #[error("the new certificate files are unusable")]
    Load(#[from] CertLoadError),
    /// The node would no longer trust any member, because of the new files or rules. They are
    /// probably wrong, or the other nodes do not have theirs yet. To use them anyway, restart the
    /// node.
    #[error(
        "reload rejected because this node would no longer trust any of the {members} members. \
         Until all nodes have the new files, keep the old peerIdentity (peer_identity in Rust) \
         rules alongside the new ones, and avoid --no-overlap (reload_tls_without_overlap in Rust)"
    )]
    #[non_exhaustive]
    WouldDistrustAllMembers {
        /// The number of members.
        members: usize,
    },
    /// The node has no files to load. It uses plaintext, or received its certificates in memory.
    #[error("this node has no certificate files")]
    NoFiles,
    /// The node has stopped.
    #[error("the node has stopped")]
    NotRunning,
}

/// The reason why a certificate check did not start. No member was contacted.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum CertCheckError {
    /// A connectivity check cannot run now.
    #[error(transparent)]
    ConnectivityCheck(#[from] ConnectivityCheckError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Load(#[from] CertLoadError),
    /// The node uses plaintext.
    #[error("this node has no certificates because TLS is disabled")]
    Plaintext,
}

phalanx_time::debug_as_text! {
    StartError, remedy;
    ConfigFieldError;
    NodeStopped;
    ReloadError;
    CertCheckError;
}

/// One test starts real nodes, because it needs an error text of the operating system.
pub(crate) fn not_zero(is_nonzero: bool) -> Result<(), ConfigFieldError> {
    if is_nonzero {
        Ok(())
    } else {
        Err(ConfigFieldError::Zero)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Node;

    #[tokio::test]
    async fn start_error_prints_cause_once() {
        let error = Node::builder().start().await.unwrap_err();
        let text = "invalid member id: a value is required";
        assert_eq!(error.to_string(), text);
        assert!(error.remedy().unwrap().contains("member_id"));

        let one = Node::builder()
            .member_id("1")
            .bind("127.0.0.1:0")
            .start()
            .await
            .unwrap();
        let two = Node::builder().member_id("2").bind(one.addr());
        let error = two.start().await.unwrap_err();
        let text = error.to_string();
        let cause = "address already in use";
        assert_eq!(text.to_lowercase().matches(cause).count(), 1, "{text}");
    }

    #[test]
    fn refusal_message_names_peer_code_and_remedy() {
        let id = CorrelationId::from_random(b"");
        let refused = |by_us| StopReason::Refused {
            code: RefusalCode::TokenMismatch,
            addr: "127.0.0.1:1".parse().ok(),
            by_us,
            detail: Some("a detail".to_owned()),
            correlation: Some(id),
        };
        let line = refused(false).to_string();
        assert!(line.ends_with(&format!("for {id}")), "{line}");
        assert!(
            line.starts_with("127.0.0.1:1 refused this node: TokenMismatch: "),
            "{line}"
        );
        assert!(
            line.contains("ZEEBE_BROKER_CLUSTER_TOKENFILE") && !line.contains('\n'),
            "{line}"
        );
        assert!(line.contains(" (a detail); "), "{line}");
        let line = refused(true).to_string();
        let prefix = "this node cannot join because it refused 127.0.0.1:1: TokenMismatch: ";
        assert!(line.starts_with(&format!("{prefix}a detail; ")), "{line}");
    }
}

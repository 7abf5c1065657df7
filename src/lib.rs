//! Cluster membership with SWIM failure detection and TLS 1.3 authentication.
//!
//! Every node is client and server at once. Either all TCP connections between nodes have TLS 1.3,
//! or none has. A node with another setting is refused, and both sides log the reason. Nodes detect
//! failures with SWIM and Lifeguard, and spread updates by UDP gossip.
//!
//! # A first cluster
//!
//! ```no_run
#![doc = include_str!("../examples/embed.rs")]
//! ```
//!
//! `testing::node` is for tests and first steps. In production, use [`Node::builder`].
//!
//! # The lifecycle of a node
//!
//! 1. [`Node::builder`] takes settings one by one, and [`Node::start`] takes a whole
//!    [`NodeConfig`]. A [`StartError`] explains a problem with settings, files or ports. Nothing
//!    was sent before.
//! 2. The node joins in the background. [`Node::joined`] waits until it knows another member, or
//!    has found none at its contact points. [`Node::wait_until`] waits for the members that you need.
//! 3. [`Node::live`] returns the members to which you can give work, and [`Node::member_changes`]
//!    follows them as they come and go. [`Node::events`] returns all events, and
//!    [`Node::quorum`] the quorum status.
//! 4. [`Node::messenger`] sends messages to other members and opens streams to them.
//! 5. Call [`Node::leave`] last in `main`. It waits until the others know that this node has left.
//!
//! A member that does not ack a probe is first *suspect*. If it does not refute this in time, it is
//! *dead*. A member that was only partitioned rejoins when the partition heals. Every death and
//! every return is reported as an event.
//!
//! # Metadata
//!
//! [`NodeBuilder::metadata`] and [`Node::set_metadata`] publish small values, such as a role, a
//! zone or a port. All members can read them. With TLS, they are encrypted between members.
//!
//! # TLS
//!
//! **TLS is off by default**, as in Zeebe, and a node listens on all IPv4 addresses. Anybody who
//! reaches its port can then join, read metadata and send messages. So give each node a certificate,
//! unless you trust the whole network:
//!
//! ```no_run
//! # async fn example() -> Result<(), phalanx::StartError> {
//! use phalanx::{Node, TlsConfig};
//!
//! let files = TlsConfig {
//!     certificate_chain: "node1.pem".into(), // the node's certificate, then others that it trusts
//!     private_key: "node1.key".into(),
//!     ..TlsConfig::default()
//! };
//! let node = Node::builder().member_id("1").tls(files).start().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Certificates from a secret manager go into [`TlsConfig::inline`]. Both peers authenticate before
//! a connection carries data.
//!
//! # Without tokio
//!
//! `phalanx_protocol::membership::Membership` has the whole protocol as one state machine. It reads
//! no clock, no socket and no source of randomness. Its package, `phalanx-protocol`, does not
//! depend on tokio. `examples/bring_your_own_loop.rs` drives it.
//!
//! # Where to find a type
//!
//! This page has the types that nearly every program uses. [`options`] and [`tls`] have further
//! settings, [`errors`] has further errors, and [`members`] and [`messages`] have further types of
//! events and counters.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `admin` | the management port and its dashboard |
//! | `compression` | messages and streams compressed with gzip or Snappy |
//! | `config` | `config::load`: the daemon's YAML file and `ZEEBE_…` variables |
//! | `http` | HTTP and gRPC by member id |
//! | `messaging` | requests, one-way messages and byte streams between members |
//! | `metrics` | metrics as values, as text, and in the registry of your program |
//! | `pkcs12` | PKCS#12 files and encrypted private keys |
//! | `quic` | messages and streams over QUIC |
//! | `simulation` | tests of your program on a simulated network, in virtual time |
//! | `system-roots` | the trusted certificates of the operating system |
//! | `testing` | clusters with TLS and new certificates, for tests |
//!
//! Only `messaging` is on by default. Without it, a node provides membership alone, and requests
//! sent to it fail with [`RefusalCode::MessagingDisabled`]. The program
//! `phalanx` is in the package `phalanx-cli`.
//!
//! # For maintainers
//!
//! This package has only `src/testing.rs`. Everything else comes from the packages below `src`, and
//! `ARCHITECTURE.md` is their map. The tests in `tests/it` use this package as its users do:
//! `cargo test --test it`.

#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(no_inline)]
pub use bytes::Bytes;
#[doc(inline)]
pub use phalanx_gossip::event::Event;
#[doc(inline)]
pub use phalanx_gossip::member::{MemberId, MemberState};
#[doc(inline)]
pub use phalanx_gossip::swim::Member;
#[doc(inline)]
pub use phalanx_gossip::wire::refusal::RefusalCode;
#[doc(inline)]
pub use phalanx_node::{
    EventStream, MemberChange, Node, NodeBuilder, NodeConfig, NodeStopped, StartError, StopReason,
    StreamItem,
};
#[doc(inline)]
pub use phalanx_protocol::membership::{LiveMember, LiveView, QuorumStatus};
#[doc(inline)]
pub use phalanx_time::Timestamp;
#[doc(inline)]
pub use phalanx_trust::TlsConfig;

#[cfg(feature = "messaging")]
#[doc(inline)]
pub use phalanx_messages::{DeliveryStatus, MessageError};
#[cfg(feature = "messaging")]
#[doc(inline)]
pub use phalanx_node::messaging::connection::ByteStream;
#[cfg(feature = "messaging")]
#[doc(inline)]
pub use phalanx_node::{
    HandlerError, HandlerGuard, IncomingStream, IntoReply, MessagingConfig, Messenger, Request,
};

#[cfg(feature = "http")]
#[doc(inline)]
pub use phalanx_node::http;

#[cfg(feature = "testing")]
pub mod testing;

/// The management port, for programs that embed a node.
#[cfg(feature = "admin")]
pub mod admin {
    #[doc(inline)]
    pub use phalanx_admin::{AdminError, AdminServer};
    #[doc(inline)]
    pub use phalanx_config::{AdminConfig, AdminTlsConfig, ClientCertConfig, MetricsPort};
}

/// Loading the daemon's YAML file and `ZEEBE_…` environment variables.
#[cfg(feature = "config")]
pub mod config {
    #[doc(inline)]
    pub use phalanx_config::{ConfigError, load_builder as load};
}

/// Less common error types.
///
/// [`StartError`], [`NodeStopped`], [`MessageError`] and [`HandlerError`] are on the first page.
pub mod errors {
    #[doc(inline)]
    pub use phalanx_gossip::member::{ContactPointError, MemberIdError, MetadataError};
    #[cfg(feature = "messaging")]
    #[doc(inline)]
    pub use phalanx_messages::StreamError;
    #[doc(inline)]
    pub use phalanx_node::transport::tcp::BindError;
    #[doc(inline)]
    pub use phalanx_node::{PropagationError, ReloadError, TokenLoadError};
    #[doc(inline)]
    pub use phalanx_trust::CertLoadError;

    #[cfg(doc)]
    use crate::*;
}

/// Details of members and connections, and receivers for changes in the cluster.
pub mod members {
    #[doc(inline)]
    pub use phalanx_gossip::member::{Generation, MemberRecord, Metadata, Role};
    #[doc(inline)]
    pub use phalanx_gossip::wire::correlation_id::CorrelationId;
    #[doc(inline)]
    pub use phalanx_node::{
        ConnectionInfo, DrainResult, LiveViewReceiver, MemberChanges, QuorumReceiver,
    };
    #[doc(inline)]
    pub use phalanx_protocol::membership::{LiveChange, MemberMetadata};
}

/// The halves of a byte stream, the outcomes of a broadcast, and counters of messages and streams.
#[cfg(feature = "messaging")]
pub mod messages {
    #[doc(inline)]
    pub use phalanx_node::messaging::connection::{StreamReader, StreamWriter};
    #[doc(inline)]
    pub use phalanx_node::{MemberResults, MessagingStats};
}

/// The measurements of a node, for Prometheus and others: [`Node::metrics`],
/// [`Node::metrics_text`] and [`Node::collector`].
#[cfg(feature = "metrics")]
pub mod metrics {
    #[cfg(doc)]
    use crate::Node;
    #[doc(inline)]
    pub use phalanx_node::metrics::{CONTENT_TYPE, Metric, MetricValue, PrometheusCollector};
}

/// The types and limits of the settings in [`NodeConfig`] and [`MessagingConfig`].
pub mod options {
    #[cfg(doc)]
    use crate::*;
    #[doc(inline)]
    pub use phalanx_gossip::member::ContactPoint;
    #[doc(inline)]
    pub use phalanx_gossip::swim::SwimConfig;
    #[cfg(feature = "messaging")]
    #[doc(inline)]
    pub use phalanx_messages::Compression;
    #[cfg(feature = "messaging")]
    #[doc(inline)]
    pub use phalanx_node::MESSAGE_LEN_MAX;
    #[doc(inline)]
    pub use phalanx_node::runtime::SocketOptions;
    #[doc(inline)]
    pub use phalanx_node::transport::Transport;
    #[doc(inline)]
    pub use phalanx_node::{DEFAULT_CLUSTER, DEFAULT_PORT, EVENTS_MAX, JoinTokenSource, TlsSource};
    #[doc(inline)]
    pub use phalanx_protocol::membership::{CertExpiryPolicy, DialBackPolicy};
}

/// Tests of your program on a simulated network, in virtual time:
/// [`for_each_seed`](simulation::for_each_seed).
#[cfg(feature = "simulation")]
pub mod simulation {
    #[doc(inline)]
    pub use phalanx_simulation::{
        Bandwidth, Chaos, FaultEffect, FaultRule, IpProtocol, Latency, LossModel, Probability,
        ProcessState, RuleId, Testbed, for_each_seed,
    };
}

/// The types of the settings in [`TlsConfig`], and the encryption of connections.
pub mod tls {
    #[cfg(doc)]
    use crate::TlsConfig;
    #[doc(inline)]
    pub use phalanx_node::ReloadOutcome;
    #[doc(inline)]
    pub use phalanx_node::transport::tls::parameters::TlsParameters;
    #[doc(inline)]
    pub use phalanx_trust::{
        ClientAuth, HostnameVerification, InlinePem, KeyPermissionPolicy, KeyStore, Passphrase,
        PeerIdentityConfig, Secret, SystemRoots,
    };
}

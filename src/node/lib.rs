//! A running node: sockets, a clock and tokio around the state machines of `phalanx-protocol` and
//! `phalanx-messages`, and the handle [`Node`] that applications hold.
//!
//! The package decides nothing about members. It carries out the outputs of
//! [`Membership`](phalanx_protocol::membership::Membership), and reports their results.
//!
//! # Where to start
//!
//! `driver` has the only loop. It waits, gives the state machine one input, and carries out all
//! outputs. Its documentation has a picture. `startup` shows everything that happens before, and
//! `api::node` everything that an application can ask for.
//!
//! | module | owns |
//! |---|---|
//! | `startup::builder`, `config`, `startup::start`, `transport::advertise`, `security::join_token` | the way from settings to a running node |
//! | [`runtime::traits`], `transport::system` | the interface to sockets, names, clock, randomness and threads, and its implementation with the system |
//! | `runtime::clock` | the time of a node, and the only reader of the system's clock and randomness |
//! | `driver` | the loop |
//! | `state::command`, `state::shared` | the requests of handles to the loop, and the data that handles read without it |
//! | `driver::tasks` | tasks that take time: accept, dial, resolve, sign, verify |
//! | `transport::quic_fallback` | whether a member is dialled over QUIC or TCP |
//! | [`transport`] | sockets, TLS, frames, and the task of a message connection |
//! | `messenger` | [`Messenger`]: messages and streams between members, and HTTP over streams |
//! | `api::node`, `api::events`, `error` | [`Node`], [`EventStream`], and the reasons why a node does not start, does not join or has ended |
//! | `api::live_view` | the members that an application can give work to, and how a node retires |
//! | `api::quorum` | whether the node is with the majority |
//! | `state::connections`, `telemetry::handshake_stats`, `api::admin` | facts and actions for operators that an application does not need |
//! | `metrics` | all metrics of a node in one table, and the formats of Prometheus |
//! | [`startup::dry_run`] | a check for `phalanx doctor`: joins without joining |
//! | [`security::rotation`] | the certificates that a node trusts and presents while its files change |
//! | `driver::cert_reload`, `security::expiry` | certificates that change or expire while the node runs |
//! | `telemetry::log`, `telemetry::log_limiter` | the log, and a limit on lines that strangers can cause |
//!
//! # Invariants
//!
//! * The loop never waits for another node. Separate tasks do all slow work, and each reports one
//!   result.
//!   outcome.
//! * A node with TLS never acts on plaintext, and a node without TLS never acts on TLS.
//! * Each queue that another node can fill has a limit.
//!
//! Run the tests with `cargo test -p phalanx-node --features quic`. With `-- --include-ignored`,
//! they include attackers on the same host (Linux only). `tests/it` has the tests with several
//! processes.

pub mod transport;

mod api;
mod config;
mod driver;
mod error;
mod messenger;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod runtime;
pub mod security;
pub mod startup;
mod state;
mod telemetry;
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests;

pub use api::admin::{AdminHandle, NodeStats};
pub use api::events::{EventStream, StreamItem};
pub use api::live_view::{DrainResult, LiveViewReceiver};
pub use api::node::Node;
pub use config::{
    DEFAULT_CLUSTER, DEFAULT_HANDSHAKE_TIMEOUT, DEFAULT_KEY_ROTATION, DEFAULT_PORT,
    DEFAULT_RELOAD_INTERVAL, DEFAULT_TRUST_AGE_MAX, DEFAULT_TRUST_OVERLAP, NodeConfig,
    NodeSecurity, membership_options,
};
pub use error::{
    CertCheckError, ConfigField, ConfigFieldError, NodeStopped, ReloadError, StartError, StopReason,
};
#[cfg(feature = "http")]
pub use messenger::http;
pub use messenger::{
    HandlerError, HandlerGuard, IncomingStream, IntoReply, MESSAGE_LEN_MAX, MessageError,
    MessagingConfig, MessagingStats, Messenger, Request, RequestStats,
};
pub use runtime::clock::wall_clock;
pub use security::expiry::{CertificateStatus, NextCertificate};
pub use security::join_token::{TokenLoadError, TokenSource};
pub use startup::builder::NodeBuilder;
pub use state::command::ReloadOutcome;
pub use state::connections::ConnectionInfo;
pub use state::shared::EVENTS_MAX;
pub use telemetry::handshake_stats::HandshakeCount;

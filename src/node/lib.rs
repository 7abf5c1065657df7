//! A running node: sockets, a clock and tokio around the state machines of `phalanx-protocol` and
//! `phalanx-messages`, and the handle [`Node`] that applications hold.
//!
//! The package decides nothing about members. It carries out the outputs of
//! [`Membership`](phalanx_protocol::membership::Membership), and reports their results.
//!
//! # Where to start
//!
//! `driver` has the only loop. It waits, gives the state machine one input, and carries out all
//! outputs. Its documentation has a picture. `start` shows everything that happens before, and
//! `handle` everything that an application can ask for.
//!
//! | module | owns |
//! |---|---|
//! | `builder`, `options`, `start`, `advertise`, `token` | the way from settings to a running node |
//! | [`surroundings`], `system` | the interface to sockets, names, clock, randomness and threads, and its implementation with the system |
//! | `clock` | the time of a node, and the only reader of the system's clock and randomness |
//! | `driver` | the loop |
//! | `command`, `shared` | the requests of handles to the loop, and the data that handles read without it |
//! | `work` | tasks that take time: accept, dial, resolve, sign, verify |
//! | `quic` | whether a member is dialled over QUIC or TCP |
//! | [`transport`] | sockets, TLS, frames, and the task of a message connection |
//! | `messenger` | [`Messenger`]: messages and streams between members, and HTTP over streams |
//! | `handle`, `events`, `error` | [`Node`], [`EventStream`], and the reasons why a node does not start, does not join or has ended |
//! | `live` | the members that an application can give work to, and how a node retires |
//! | `standing` | whether the node is with the majority |
//! | `connections`, `handshakes`, `operating` | facts and actions for operators that an application does not need |
//! | `metrics` | all metrics of a node in one table, and the formats of Prometheus |
//! | [`rehearsal`] | a check for `phalanx doctor`: joins without joining |
//! | [`succession`] | the certificates that a node trusts and presents while its files change |
//! | `reload`, `expiry` | certificates that change or expire while the node runs |
//! | `log`, `limiter` | the log, and a limit on lines that strangers can cause |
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

mod advertise;
mod builder;
mod clock;
mod command;
mod company;
mod connections;
mod driver;
mod error;
mod events;
mod expiry;
mod handle;
mod handshakes;
mod limiter;
mod live;
mod log;
mod messenger;
#[cfg(feature = "metrics")]
pub mod metrics;
mod operating;
mod options;
mod quic;
pub mod rehearsal;
mod reload;
mod shared;
mod standing;
mod start;
pub mod succession;
pub mod surroundings;
mod system;
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests;
mod token;
mod work;

pub use builder::NodeBuilder;
pub use clock::wall_clock;
pub use command::ReloadOutcome;
pub use connections::ConnectionInfo;
pub use error::{
    CertCheckError, ConfigField, ConfigFieldError, NodeStopped, ReloadError, StartError, StopReason,
};
pub use events::{EventStream, StreamItem};
pub use expiry::{CertificateStatus, NextCertificate};
pub use handle::Node;
pub use handshakes::HandshakeCount;
pub use live::{DrainResult, LiveViewReceiver};
#[cfg(feature = "http")]
pub use messenger::http;
pub use messenger::{
    HandlerError, HandlerGuard, IncomingStream, IntoReply, MESSAGE_LEN_MAX, MessageError,
    MessagingConfig, MessagingStats, Messenger, Request, RequestStats,
};
pub use operating::{AdminHandle, NodeStats};
pub use options::{
    DEFAULT_CLUSTER, DEFAULT_HANDSHAKE_TIMEOUT, DEFAULT_KEY_ROTATION, DEFAULT_PORT,
    DEFAULT_RELOAD_INTERVAL, DEFAULT_TRUST_AGE_MAX, DEFAULT_TRUST_OVERLAP, NodeConfig,
    NodeSecurity, membership_options,
};
pub use shared::EVENTS_MAX;
pub use token::{TokenLoadError, TokenSource};

//! Tests of the public API on loopback sockets, with newly created certificates. No test uses fixed
//! ports or sleeps. Each waits for a condition, with a generous time limit.

#![allow(
    clippy::unwrap_used,
    reason = "in a test that is how a surprise is reported"
)]

mod api;
mod architecture;
#[cfg(feature = "daemon")]
mod book;
#[cfg(feature = "daemon")]
mod cli;
mod performance;
mod support;
mod tls;
mod transport;

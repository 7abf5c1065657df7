//! Integration tests of the library, the binary and the book. They use loopback sockets and newly
//! created certificates. No test uses fixed ports or sleeps. Each waits for a condition, with a
//! generous timeout.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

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

//! Integration tests of the library, the binary and the book.
//!
//! Tests of nodes in this process run on the simulated network, unless they test the operating
//! system. The others use loopback sockets without fixed ports, and wait for conditions with a
//! generous timeout.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]
#![cfg_attr(
    not(target_os = "linux"),
    allow(
        dead_code,
        unused_imports,
        reason = "some helpers serve only tests that need Linux"
    )
)]

mod api;
mod architecture;
// The commands of the book are run with the GNU tools.
#[cfg(target_os = "linux")]
mod book;
// These tests send signals to processes.
#[cfg(unix)]
mod cli;
mod performance;
mod support;
mod tls;
mod transport;

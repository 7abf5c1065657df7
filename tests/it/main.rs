//! Integration tests for the library, the binary and the book.
//!
//! In-process nodes run on the simulated network unless the test is about the operating system. All
//! other tests use loopback sockets, avoid fixed ports and poll for conditions with a generous
//! timeout.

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
// The book's commands need the GNU tools.
#[cfg(target_os = "linux")]
mod book;
// These tests send signals to processes.
#[cfg(unix)]
mod cli;
mod performance;
mod support;
mod tls;
mod transport;

//! Tests with real processes of the real binary. They are configured only by their environment, as
//! an operator does it.

mod admin;
mod commands;
mod daemon;
mod fixture;
mod tls;

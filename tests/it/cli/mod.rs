//! End-to-end tests that run the real binary, configuring it through environment variables as an
//! operator would.

mod admin;
mod commands;
mod daemon;
pub(crate) mod fixture;
mod saved_files;
mod tls;

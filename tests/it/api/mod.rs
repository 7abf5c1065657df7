//! Tests the library's public API using in-process nodes.

mod cache_example;
mod cert_rotation;
mod cluster;
mod config;
mod embedded;
mod events;
mod live_view;
#[cfg(unix)]
mod membership_only;
mod messaging;
mod metrics;
mod revocation;
mod rolling_restart;
mod serialization;

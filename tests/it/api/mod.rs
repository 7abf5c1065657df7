//! Tests of the library's public API, with the nodes in the process of the test.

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

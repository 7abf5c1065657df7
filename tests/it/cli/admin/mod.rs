//! Tests the admin server's HTTP API, dashboard, metrics and alerts.

mod alerts;
mod certificate;
pub(super) mod dashboard;
pub(super) mod http_api;
mod large_responses;
#[cfg(target_os = "linux")]
mod local_users;
mod metrics_scraping;
mod reverse_proxy;
mod tokens;
mod wrong_server;

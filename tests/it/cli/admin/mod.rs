//! Tests the admin server's HTTP API, dashboard, metrics and alerts.

mod alerts;
mod certificate;
pub(super) mod dashboard;
pub(super) mod http_api;
mod metrics_scraping;
mod reverse_proxy;

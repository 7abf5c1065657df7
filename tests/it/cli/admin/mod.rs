//! Tests of the admin server: its HTTP API, its dashboard, and the metrics and alerts.

mod alerts;
pub(super) mod dashboard;
pub(super) mod http_api;
mod metrics_scraping;

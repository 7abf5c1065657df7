//! Tests broker processes, covering configuration, startup, logging, restarts and networking.

mod correlation_id;
mod failed_joins;
mod gateways;
pub(super) mod log_flood;
mod log_output;
#[cfg(target_os = "linux")]
mod network_namespaces;
mod restarts;
mod start_failures;
#[cfg(unix)]
mod supervision;
#[cfg(target_os = "linux")]
mod systemd;
#[cfg(target_os = "linux")]
mod task_limit;

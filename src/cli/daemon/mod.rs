//! Support for running a node as a service, covering logging, signals, systemd and startup errors.

pub(super) mod log;
pub(super) mod nonblocking;
#[cfg(target_os = "linux")]
pub(super) mod reload;
pub(super) mod signals;
pub(super) mod start_failure;
#[cfg(unix)]
pub(super) mod systemd;

//! Support for a node that runs as a service: logging, signals, systemd and startup errors.

pub(super) mod log;
pub(super) mod nonblocking;
pub(super) mod signals;
pub(super) mod start_failure;
#[cfg(unix)]
pub(super) mod systemd;

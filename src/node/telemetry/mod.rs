//! Rate-limited logging, operator warnings and handshake statistics.

pub(crate) mod handshake_stats;
pub(crate) mod isolation;
pub(crate) mod log;
pub(crate) mod log_limiter;

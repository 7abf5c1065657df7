//! The log of a node with its rate limits and warnings, and the statistics of handshakes.

pub(crate) mod handshake_stats;
pub(crate) mod isolation;
pub(crate) mod log;
pub(crate) mod log_limiter;

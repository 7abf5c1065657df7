//! The parts that the benchmarks share.
//!
//! | module | owns |
//! |---|---|
//! | `args` | the selected benchmarks, and their length |
//! | `baseline` | the same sockets without Phalanx: TCP, TLS, QUIC |
//! | `ratio` | rounds in which two sides take turns, and their results |
//! | `fixture` | certificates, and nodes that know each other |

mod args;
pub mod baseline;
pub mod fixture;
pub mod ratio;

pub use args::BenchArgs;
pub use bytes::Bytes;

/// The error of a benchmark.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

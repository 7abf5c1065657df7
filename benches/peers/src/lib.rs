//! Shared support code for the benchmarks.
//!
//! | module | provides |
//! |---|---|
//! | `args` | benchmark selection and run length |
//! | `baseline` | bare TCP, TLS and QUIC connections |
//! | `ratio` | alternating rounds and their results |
//! | `fixture` | certificates and ready-made clusters |

mod args;
pub mod baseline;
pub mod fixture;
pub mod ratio;

pub use args::BenchArgs;
pub use bytes::Bytes;

/// The error type used throughout the benchmarks.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

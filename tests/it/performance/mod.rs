//! A soak test. `src/simulation/tests/performance` tests the published figures.

#[cfg(target_os = "linux")]
mod soak;

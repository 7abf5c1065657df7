//! The soak test. The published figures are tested in `src/simulation/tests/performance`.

#[cfg(target_os = "linux")]
mod soak;

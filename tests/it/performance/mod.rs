//! Tests of the published performance figures, and a soak test.

mod membership;
mod membership_tls;
#[cfg(target_os = "linux")]
mod soak;
mod swim_lifeguard;

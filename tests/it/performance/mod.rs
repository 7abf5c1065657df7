//! Tests of the published performance figures, and a soak test.

#[cfg(feature = "simulation")]
mod membership;
#[cfg(feature = "daemon")]
mod membership_tls;
#[cfg(all(target_os = "linux", feature = "daemon"))]
mod soak;
#[cfg(feature = "simulation")]
mod swim_lifeguard;

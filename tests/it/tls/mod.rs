//! Tests of certificate verification and TLS handshakes.

// A script makes these certificates with OpenSSL 3 and the GNU tools.
#[cfg(target_os = "linux")]
mod certificates;
mod handshake_sizes;
pub(crate) mod openssl_recipes;
// It uses helpers of `certificates`.
#[cfg(target_os = "linux")]
mod post_quantum;

//! Tests of certificate verification and TLS handshakes.

// A script makes these certificates with OpenSSL 3 and the GNU tools.
#[cfg(all(target_os = "linux", feature = "daemon"))]
mod certificates;
#[cfg(feature = "daemon")]
mod handshake_sizes;
pub(crate) mod openssl_recipes;
// It uses helpers of `certificates`.
#[cfg(all(target_os = "linux", feature = "daemon"))]
mod post_quantum;

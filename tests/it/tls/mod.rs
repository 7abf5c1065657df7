//! Tests certificate verification and TLS handshakes.

// The handshake helpers rely on how Linux reports a closed connection.
#[cfg(target_os = "linux")]
mod certificates;
mod handshake_sizes;
pub(crate) mod openssl_recipes;
// Depends on helpers in `certificates`.
#[cfg(target_os = "linux")]
mod post_quantum;

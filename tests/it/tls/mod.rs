//! Tests of certificate verification and TLS handshakes.

#[cfg(feature = "daemon")]
mod certificates;
#[cfg(feature = "daemon")]
mod handshake_sizes;
pub(crate) mod openssl_recipes;
#[cfg(feature = "daemon")]
mod post_quantum;

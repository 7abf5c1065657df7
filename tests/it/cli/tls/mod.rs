//! Tests TLS between broker processes, including certificate rotation and revocation.

mod cert_reload;
mod cert_rotation;
mod chain_size;
mod damaged_files;
mod handshake_refusal;
mod mode_mismatch;
mod openssl;
mod openssl_recipes;
mod revocation;
// Needs a separate loopback address for each broker.
#[cfg(target_os = "linux")]
mod rolling_migration;
mod secrets;
mod system_roots;
mod unreadable_files;

//! Loads certificates and private keys from files or inline values, decrypting keys where
//! necessary.

#[cfg(feature = "pkcs12")]
mod decrypt;
#[cfg(not(feature = "pkcs12"))]
#[path = "decrypt_disabled.rs"]
mod decrypt;
pub(crate) mod error;
pub(crate) mod format;
pub(crate) mod input;
pub(crate) mod key;
pub(crate) mod password;
pub(crate) mod secret;
#[cfg(feature = "system-roots")]
pub(crate) mod system_store;

/// The maximum file size. For comparison, a typical system root bundle is about 250 kB.
pub(crate) const FILE_LEN_MAX: u64 = 8 << 20;

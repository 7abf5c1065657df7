//! Detects likely mistakes: unknown keys, names from other products, requests for TLS that are not
//! read, and secrets in place of paths.

mod foreign_names;
pub(crate) mod inline_secrets;
pub(crate) mod tls_typos;
pub(crate) mod unknown_keys;
pub(crate) mod wording;

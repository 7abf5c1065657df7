//! Terminal output, exit codes and escaping for untrusted text.

pub(super) mod error;
pub(super) mod escape;
pub(super) mod exit;
pub(super) mod output;
pub(super) mod terminal;
pub(crate) mod traffic;

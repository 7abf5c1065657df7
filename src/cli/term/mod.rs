//! Terminal output, escaping of untrusted text, and exit codes.

pub(super) mod error;
pub(super) mod escape;
pub(super) mod exit;
pub(super) mod output;
pub(super) mod terminal;

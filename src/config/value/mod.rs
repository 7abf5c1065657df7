//! The types of settings, and the parsers for their values.

pub(crate) mod contact_point;
pub(crate) mod kind;
pub(crate) mod parse;

/// The text that is printed instead of a secret.
pub const MASK: &str = "******";

//! Value types for settings, and their parsers.

pub(crate) mod contact_point;
pub(crate) mod duration;
pub(crate) mod kind;
pub(crate) mod list;
pub(crate) mod mask;
pub(crate) mod parse;
pub(crate) mod typed;

/// The placeholder printed in place of a secret.
pub const MASK: &str = "******";

//! Detects likely mistakes, such as unknown names or secrets given in place of paths.

pub(crate) mod inline_secrets;
pub(crate) mod other_role;
pub(crate) mod unknown_keys;
pub(crate) mod wording;

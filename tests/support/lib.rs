//! Helpers that the tests of all packages share.
//!
//! This package uses no other package of Phalanx, so that the tests of each of them can use it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod certificates;
mod doc_tables;
mod seeds;
mod skip;

use std::path::Path;

pub use certificates::{TestCa, TestCertificate};
pub use doc_tables::assert_doc_table;
pub use seeds::{quick_or_full, seeds};
pub use skip::{is_installed, require, require_open_files, skip};

/// Returns the top directory of the repository.
#[must_use]
pub fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

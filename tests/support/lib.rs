//! Test helpers shared by all packages.
//!
//! This package doesn't depend on any other part of Phalanx, so every package can use it in its
//! tests.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod certificates;
mod child;
mod corruptions;
mod doc_tables;
mod files;
mod seeds;
mod skip;

use std::path::Path;

pub use certificates::{TestCa, TestCertificate};
pub use child::{assert_child_passes, child_test, in_own_process, is_child_test, isolated_command};
pub use corruptions::corruptions;
pub use doc_tables::assert_doc_table;
pub use files::{files_below, paths_below, read_between, read_file};
pub use seeds::{quick_or_full, seeds};
pub use skip::{require, require_open_files, skip};

/// Returns the repository's root directory.
#[must_use]
pub fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

//! Enables syn's `visit-mut` feature for the whole workspace.
//!
//! A test-only proc macro needs that feature. If `cargo run` built syn without it, `cargo test`
//! would have to rebuild the other proc macros and all their dependents.

use syn as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}

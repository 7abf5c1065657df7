//! Runs Cargo, and asks it where its output is, since the layout differs between releases.

use std::path::PathBuf;
use std::process::Command;

use phalanx_test_support::repository;
use serde_json::Value;

/// Runs Cargo in the repository and returns its standard output, panicking if it fails.
///
/// Unlike every other child process, Cargo inherits the environment. It would rebuild everything if
/// variables such as `RUSTFLAGS` or `CARGO_TARGET_DIR` went missing.
pub(crate) fn run(args: &[&str]) -> String {
    run_online(&[&["--offline"], args].concat())
}

/// Like [`run`], but lets Cargo download crates.
pub(crate) fn run_online(args: &[&str]) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(repository()).args(args);
    let output = cargo.output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{cargo:?} failed: {log}");
    String::from_utf8(output.stdout).unwrap()
}

/// Builds the selected targets and returns Cargo's description of each artifact. Using the tests'
/// own profile reuses whatever `cargo test` has built.
pub(crate) fn build(selection: &[&str]) -> Vec<Value> {
    let is_debug = cfg!(debug_assertions);
    let profile = if is_debug { "test" } else { "release" };
    let format = "--message-format=json-render-diagnostics";
    run(&[&["build", format, "--profile", profile], selection].concat())
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .filter(|message| message["reason"] == "compiler-artifact")
        .collect()
}

/// Builds the selected program and returns its path.
pub(crate) fn executable(selection: &[&str]) -> PathBuf {
    let artifacts = build(selection);
    let path = artifacts.iter().find_map(|it| it["executable"].as_str());
    path.expect("Cargo should report an executable").into()
}

/// Builds a program in `examples/` and returns its path.
pub(crate) fn example(name: &str) -> PathBuf {
    executable(&["--example", name])
}

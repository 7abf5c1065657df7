//! Tests the book's programs that embed a node.
//!
//! Each must build with the dependencies listed on its page, and the first must print the output
//! shown.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use super::page::pages;
use crate::support::cargo;
use phalanx_test_support::{isolated_command, read_between, read_file, repository};

const PAGE: &str = "docs/howto/embed.md";

/// Runs the identical program in `examples/` to avoid building it twice.
#[test]
fn embed_example_prints_documented_output() {
    let output = isolated_command(cargo::example("embed")).output().unwrap();
    assert!(
        read_file("examples/embed.rs").ends_with(&read_between(PAGE, "```rust\n", "```")),
        "the first program in {PAGE} differs from examples/embed.rs; make the same change in both"
    );
    assert!(output.status.success(), "{output:?}");
    let shown = read_between(PAGE, "```text\n", "```");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        shown,
        "update the output in {PAGE}"
    );
}

/// Each dependency list in the book must be enough to build the programs that follow it.
#[ignore = "it builds most of the product again"]
#[test]
fn examples_build_with_documented_dependencies() {
    let workspace = TempDir::new().unwrap();
    let profile = read_between("Cargo.toml", "[profile.dev]", "[profile.test.package]");
    // Use the repository's profile so that most artifacts from `cargo test` can be reused.
    let manifest =
        format!("[workspace]\nresolver = \"3\"\nmembers = [\"package*\"]\n[profile.dev]{profile}");
    fs::write(workspace.path().join("Cargo.toml"), manifest).unwrap();
    fs::copy(
        repository().join("Cargo.lock"),
        workspace.path().join("Cargo.lock"),
    )
    .unwrap();

    let mut count = 0;
    // Only build packages together if they enable the same Phalanx features. Otherwise Cargo would
    // give a package features that it didn't ask for.
    let mut builds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for page in pages() {
        for part in page.text.split("```toml\n[dependencies]\n").skip(1) {
            let (dependencies, text) = part.split_once("```").unwrap();
            if dependencies.contains("[dev-dependencies]") {
                // Skip dependency lists that are meant for tests.
                continue;
            }
            let name = format!("package{}", builds.values().flatten().count());
            let package = workspace.path().join(&name);
            fs::create_dir_all(package.join("src/bin")).unwrap();
            let here = format!("\"{}", repository().display());
            let manifest = format!(
                "[package]\nname = \"{name}\"\nedition = \"2024\"\n[dependencies]\n{}",
                dependencies.replace("\"../phalanx", &here)
            );
            fs::write(package.join("Cargo.toml"), manifest).unwrap();
            for named in text.split("`examples/").skip(1) {
                let program = named.split('`').next().unwrap();
                if !program.ends_with(".rs") {
                    continue;
                }
                let source = read_file(format!("examples/{program}"));
                fs::write(package.join("src/bin").join(program), source).unwrap();
                count += 1;
            }
            let ours = dependencies
                .lines()
                .filter(|line| line.starts_with("phalanx"));
            builds.entry(ours.collect()).or_default().push(name);
        }
    }
    assert!(count >= 9, "expected at least 9 programs, found {count}");

    let metadata = cargo::run(&["metadata", "--no-deps", "--format-version=1"]);
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let target = metadata["target_directory"].as_str().unwrap();
    let manifest = workspace.path().join("Cargo.toml");
    for packages in builds.values() {
        let mut check = vec!["check", "--quiet", "--target-dir", target];
        check.extend(["--manifest-path", manifest.to_str().unwrap()]);
        check.extend(packages.iter().flat_map(|name| ["--package", name]));
        // The book's default features can pull in crates that our own build never downloads.
        cargo::run_online(&check);
    }
}

#[test]
fn docs_list_every_feature() {
    let features = read_between("Cargo.toml", "[features]\n", "\n[");
    let declared: Vec<_> = features
        .lines()
        .filter(|line| line.starts_with(char::is_alphabetic))
        .map(|line| line.split(' ').next().unwrap())
        .collect();

    let table = read_between(PAGE, "\n| feature |", "\n\n");
    let listed: Vec<_> = table
        .lines()
        .filter_map(|row| row.split('`').nth(1))
        .collect();
    for feature in &declared {
        assert!(
            listed.contains(feature),
            "add `{feature}` to the features in {PAGE}"
        );
    }
    for feature in &listed {
        assert!(
            declared.contains(feature),
            "remove `{feature}` from the features in {PAGE}"
        );
    }
}

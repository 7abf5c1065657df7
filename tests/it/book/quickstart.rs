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
use phalanx_test_support::{isolated_command, repository};

const PAGE: &str = "docs/howto/embed.md";

/// Returns the contents of the first code block in `language`.
fn block<'a>(page: &'a str, language: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

/// Runs the identical program in `examples/` to avoid building it twice.
#[test]
fn embed_example_prints_documented_output() {
    let output = isolated_command(cargo::example("embed")).output().unwrap();
    let example = fs::read_to_string(repository().join("examples/embed.rs")).unwrap();
    let page = fs::read_to_string(repository().join(PAGE)).unwrap();
    let program = block(&page, "rust");
    assert!(
        example.ends_with(program),
        "the example should end with:\n{program}"
    );
    let shown = block(&page, "text");
    assert_eq!(String::from_utf8_lossy(&output.stdout), shown, "{output:?}");
}

/// Each dependency list in the book must be enough to build the programs that follow it.
#[ignore = "it builds most of the product again"]
#[test]
fn examples_build_with_documented_dependencies() {
    let workspace = TempDir::new().unwrap();
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let (_, profile) = manifest.split_once("[profile.dev]").unwrap();
    let (profile, _) = profile.split_once("[profile.test.package]").unwrap();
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
                let example = repository().join("examples").join(program);
                fs::copy(example, package.join("src/bin").join(program)).unwrap();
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
        cargo::run(&check);
    }
}

#[test]
fn docs_list_every_feature() {
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let (_, features) = manifest.split_once("[features]\n").unwrap();
    let (features, _) = features.split_once("\n[").unwrap();
    let declared: Vec<_> = features
        .lines()
        .filter(|line| line.starts_with(char::is_alphabetic))
        .map(|line| line.split(' ').next().unwrap())
        .collect();

    let page = fs::read_to_string(repository().join(PAGE)).unwrap();
    let (_, table) = page.split_once("| feature | adds |\n").unwrap();
    let rows = table.lines().take_while(|line| line.starts_with('|'));
    let listed: Vec<_> = rows.filter_map(|row| row.split('`').nth(1)).collect();
    assert_eq!(listed, declared);
}

//! Tests the book's programs that embed a node.
//!
//! Each must build with the dependencies listed on its page, and the first must print the output
//! shown. These tests also keep the table of feature costs up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::page::pages;
use phalanx_test_support::{assert_doc_table, repository};

const PAGE: &str = "docs/howto/embed.md";

/// Each Cargo feature and what it adds.
const FEATURES: &[(&str, &str)] = &[
    (
        "admin",
        "[the management port](#the-management-port) and its dashboard",
    ),
    ("compression", "gzip and Snappy compression for messages"),
    (
        "config",
        "[the daemon's file and variables](#the-daemons-settings)",
    ),
    (
        "http",
        "[HTTP and gRPC by member id](messages.md#http-and-grpc)",
    ),
    (
        "messaging",
        "[requests and streams](messages.md) between members (default)",
    ),
    ("metrics", "[metrics](#metrics) for Prometheus and others"),
    (
        "pkcs12",
        "PKCS#12 files and encrypted private keys, using pre-release crates",
    ),
    ("quic", "messages and streams over QUIC"),
    (
        "simulation",
        "[a simulated network](test-under-partitions.md) for your tests",
    ),
    ("system-roots", "the operating system's root certificates"),
    ("testing", "[clusters for your tests](#tests)"),
];

/// Returns the contents of the first code block in `language`.
fn block<'a>(page: &'a str, language: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

fn cargo() -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(repository());
    cargo
}

/// Runs the identical program in `examples/` to avoid building it twice.
#[test]
fn embed_example_prints_documented_output() {
    let mut run = crate::support::cargo("run");
    run.args(["--quiet", "--example", "embed"]);
    let output = run.output().unwrap();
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

    let target = Path::new(env!("CARGO_BIN_EXE_phalanx")).ancestors().nth(2);
    for packages in builds.values() {
        let mut check = cargo();
        check.args(["check", "--quiet", "--offline"]);
        check.args(packages.iter().flat_map(|name| ["--package", name]));
        check.env("CARGO_TARGET_DIR", target.unwrap());
        let output = check.current_dir(&workspace).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
    }
}

/// Run `UPDATE_DOCS=1 cargo test docs` to update the table.
#[test]
fn docs_list_crate_count_per_feature() {
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let (_, features) = manifest.split_once("[features]\n").unwrap();
    let (features, _) = features.split_once("\n[").unwrap();
    let declared: BTreeSet<_> = features
        .lines()
        .filter(|line| line.starts_with(char::is_alphabetic) && !line.starts_with("default"))
        .map(|line| line.split(' ').next().unwrap())
        .collect();
    assert_eq!(
        declared,
        FEATURES.iter().map(|(feature, _)| *feature).collect()
    );

    let mut table = String::from("\n| feature | adds | crates |\n|---|---|---|\n");
    table += &format!(
        "| none | membership, TLS, metadata and quorum | {} |\n",
        crates("")
    );
    for (feature, adds) in FEATURES {
        table += &format!("| `{feature}` | {adds} | {} |\n", crates(feature));
    }
    assert_doc_table(PAGE, "features", &(table + "\n"));
}

/// Counts the third-party crates that an application builds with `feature` enabled.
fn crates(feature: &str) -> usize {
    let tree = cargo()
        .args([
            "tree",
            "--offline",
            "--package",
            "phalanx",
            "--prefix",
            "none",
        ])
        .args(["--edges", "normal,build"])
        .args(["--no-default-features", "--features", feature])
        .output()
        .unwrap();
    assert!(tree.status.success(), "{tree:?}");
    let tree = String::from_utf8(tree.stdout).unwrap();
    tree.lines()
        .filter_map(|line| line.split(' ').next())
        .filter(|name| !name.is_empty() && !name.starts_with("phalanx"))
        .collect::<BTreeSet<_>>()
        .len()
}

//! Compiles the examples in the API docs against the `phalanx` package.
//!
//! Most items are defined in packages that `phalanx` depends on. Their doctests can't import
//! `phalanx`, so a hidden first line aliases their own package instead. This test strips that line,
//! along with the hidden call that runs the example.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use phalanx_test_support::{files_below, isolated_command, repository};
use regex_lite::Regex;

use crate::support::cargo;

#[test]
#[ignore = "calls rustc directly; run by `.ci/run examples`"]
fn api_examples_compile_against_phalanx() {
    let examples = collect(&repository().join("src"));
    assert!(
        examples.len() > 50,
        "found only {} examples",
        examples.len()
    );
    let directory = tempfile::tempdir().unwrap();
    let source = directory.path().join("examples.rs");
    let functions = examples.iter().enumerate();
    let functions = functions.map(|(number, code)| format!("fn example{number}() {{\n{code}}}\n"));
    fs::write(&source, functions.collect::<String>()).unwrap();

    let mut rustc = isolated_command(Path::new(env!("CARGO")).with_file_name("rustc"));
    rustc.args([
        "--edition=2024",
        "--crate-type=lib",
        "--emit=metadata",
        "-Awarnings",
    ]);
    let libraries = ["axum", "phalanx", "tokio", "tonic", "tonic_health"];
    add_libraries(&mut rustc, &libraries);
    let output = rustc.arg(source).current_dir(&directory).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Collects the examples under `directory` that start with the hidden line, and strips it.
fn collect(directory: &Path) -> Vec<String> {
    let example = r"/// # (?:use .* as phalanx;|mod phalanx .*)\n((?s:.*?)) */// ```";
    let example = Regex::new(example).unwrap();
    let prefix = Regex::new(r"(?m)^ */// ?(# )?").unwrap();
    let runner = Regex::new(r".*# phalanx_node::doctest::.*\n").unwrap();
    let mut examples = Vec::new();
    for path in files_below(directory, "rs") {
        let source = fs::read_to_string(&path).unwrap();
        assert!(
            !source.contains("/// # async fn example(node: phalanx_"),
            "examples in {} should alias their crate as `phalanx` in a hidden line",
            path.display()
        );
        for found in example.captures_iter(&source) {
            let code = runner.replace(&found[1], "");
            let code = prefix.replace_all(&code, "");
            examples.push(format!("// {}\n{code}", path.display()));
        }
    }
    examples
}

/// Lets `rustc` use the named libraries, which `cargo test` has already built for the examples.
fn add_libraries(rustc: &mut Command, names: &[&str]) {
    let mut directories = BTreeSet::new();
    let artifacts = cargo::build(&["--example", "embed"]);
    for artifact in &artifacts {
        let name = artifact["target"]["name"].as_str().unwrap();
        for file in artifact["filenames"].as_array().unwrap() {
            let file = file.as_str().unwrap();
            directories.insert(Path::new(file).parent().unwrap());
            if names.contains(&name) {
                rustc.arg(format!("--extern={name}={file}"));
            }
        }
    }
    for directory in directories {
        rustc.arg(format!("-Ldependency={}", directory.display()));
    }
}

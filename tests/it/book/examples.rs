//! Tests that the programs in `examples/` behave as documented, and that the book's Rust snippets
//! are excerpts from code that we run.

use std::path::{Path, PathBuf};

use phalanx_test_support::{files_below, isolated_command, read_file, repository};
use tempfile::TempDir;

use super::page::pages;
use crate::support::{ChildProcess, TIMEOUT, cargo};

/// The files that the book quotes, besides the single-file examples.
const QUOTED_FILES: [&str; 9] = [
    "examples/replicated_kv/src/leader_job.rs",
    "src/simulation/tests/api/shard_leases.rs",
    "tests/it/api/chaos_tutorial/cache.rs",
    "tests/it/api/chaos_tutorial/mod.rs",
    "tests/it/api/config.rs",
    "tests/it/api/handover/cache.rs",
    "tests/it/api/replicated_store.rs",
    "tests/it/api/sharding.rs",
    "tests/it/api/shutdown/recipes.rs",
];

fn example_files() -> impl Iterator<Item = PathBuf> {
    let directory = repository().join("examples");
    files_below(&directory, "rs")
        .into_iter()
        .filter(move |file| file.parent() == Some(&directory))
}

fn example_names() -> impl Iterator<Item = String> {
    example_files().map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned())
}

fn spawn_example(name: &str, directory: &Path) -> ChildProcess {
    ChildProcess::spawn(name, &mut isolated_command(cargo::example(name)), directory)
}

/// Returns the lines that the book shows below an example's command.
fn documented_output(name: &str) -> Option<Vec<String>> {
    let command = format!("cargo run --example {name}");
    pages().iter().find_map(|page| {
        let blocks = page.blocks();
        let pair = blocks.windows(2).find(|pair| pair[0].lines == [&command])?;
        Some(pair[1].lines.iter().map(ToString::to_string).collect())
    })
}

#[test]
fn readme_gives_command_for_every_example() {
    let readme = read_file("examples/README.md");
    for name in example_names() {
        let command = format!("cargo run --example {name}");
        assert!(
            readme.contains(&command),
            "list `{command}` in examples/README.md, or move {name}.rs out of `examples`"
        );
    }
}

#[test]
fn examples_name_their_required_features() {
    let manifest = read_file("Cargo.toml");
    for (name, path) in example_names().zip(example_files()) {
        let declaration = format!("name = \"{name}\"\nrequired-features = ");
        let source = read_file(path);
        assert_eq!(
            quoted_between(&source, "//! Requires the ", '.'),
            quoted_between(&manifest, &declaration, ']'),
            "the `//! Requires the …` line in examples/{name}.rs should match its \
             `required-features` in Cargo.toml"
        );
    }
}

/// Returns the quoted words between `start` and `end`, or nothing if `start` is missing.
fn quoted_between<'a>(text: &'a str, start: &str, end: char) -> Vec<&'a str> {
    let (_, rest) = text.split_once(start).unwrap_or_default();
    let (list, _) = rest.split_once(end).unwrap_or_default();
    list.split(['`', '"']).skip(1).step_by(2).collect()
}

#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn examples_print_documented_output() {
    let directory = TempDir::new().unwrap();
    let tested_separately = ["embed", "fleet", "follow", "metrics", "service"];
    for name in example_names().filter(|name| !tested_separately.contains(&name.as_str())) {
        let mut expected = documented_output(&name).unwrap_or_else(|| {
            panic!("show `cargo run --example {name}` and its output in the book")
        });
        let mut example = spawn_example(&name, directory.path());
        assert!(example.wait(TIMEOUT).success(), "`{name}` should succeed");
        let output = String::from_utf8(example.stdout()).unwrap();
        // Handlers on different nodes may print in either order.
        let mut lines: Vec<_> = output.lines().collect();
        lines.sort_unstable();
        expected.sort_unstable();
        assert_eq!(lines, expected, "update the output of `{name}` in the book");
    }
}

#[cfg(unix)]
#[test]
#[ignore = "slow; run by `.ci/run examples`"]
fn metrics_example_serves_printed_urls() {
    use crate::cli::fixture::request;
    use crate::support::wait_until;

    let directory = TempDir::new().unwrap();
    let mut example = spawn_example("metrics", directory.path());
    let url = regex_lite::Regex::new(r"http://127.0.0.1:(\d+)(/.*)\n").unwrap();
    let [dashboard, metrics] = wait_until("both URLs respond", TIMEOUT, || {
        let output = String::from_utf8(example.stdout()).unwrap();
        let mut bodies = Vec::new();
        for url in url.captures_iter(&output) {
            let (_, body) = request(url[1].parse().unwrap(), "GET", &url[2])?;
            bodies.push(body);
        }
        <[String; 2]>::try_from(bodies).map_err(|_| output)
    });
    assert!(dashboard.contains("<title>"), "{dashboard}");
    for name in ["shop_orders_total", "phalanx_members"] {
        assert!(metrics.contains(name), "{name} is missing from:\n{metrics}");
    }
    example.signal("INT");
    assert_eq!(example.wait(TIMEOUT).code(), Some(0));
}

#[test]
fn book_snippets_match_example_sources() {
    let programs: Vec<String> = example_files()
        .chain(QUOTED_FILES.map(|path| repository().join(path)))
        .map(|path| without_whitespace(&read_file(path)))
        .collect();
    let mut count = 0;
    // The README's program has a test of its own.
    for page in pages().into_iter().filter(|page| page.file != "README.md") {
        let blocks = page.blocks();
        for block in blocks.iter().filter(|block| block.info == "rust") {
            let shown = without_whitespace(&block.lines.concat());
            let is_there = programs.iter().any(|program| program.contains(&shown));
            assert!(
                is_there,
                "{}:{}: copy the snippet from an example or one of the `QUOTED_FILES`, or mark it \
                 `rust,yours`",
                page.file, block.line
            );
            count += 1;
        }
    }
    assert!(count > 5, "found only {count} snippets");
}

fn without_whitespace(text: &str) -> String {
    text.split_whitespace().collect()
}

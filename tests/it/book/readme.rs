//! Tests that the README's pictures and results are true. [`super`] runs its commands.

use std::fs;
use std::process::Command;

use phalanx_test_support::repository;
use tempfile::TempDir;

use crate::support::browser::{HeadlessBrowser, save_screenshot};

fn readme() -> String {
    fs::read_to_string(repository().join("README.md")).unwrap()
}

/// Returns the text between two others. The first one must exist.
fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap();
    rest.split_once(after).unwrap().0
}

#[test]
fn browser_renders_readme_simulation_report() {
    let Some(browser) = HeadlessBrowser::find() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let readme = readme();
    let scenario = between(&readme, "<<'END'\n", "END\n");
    fs::write(dir.path().join("halves.yaml"), scenario).unwrap();
    let ran = Command::new(env!("CARGO_BIN_EXE_phalanx"))
        .current_dir(&dir)
        .args(["simulate", "halves.yaml", "--report", "pages"])
        .output()
        .unwrap();
    assert!(ran.status.success());
    assert!(String::from_utf8_lossy(&ran.stderr).contains("halves-1.html"));
    let page = dir.path().join("pages/halves-1.html");
    let drawn = browser.dump(&page, "");
    for expected in [
        r#"class="pass">PASS<"#,
        r#"class="met">in the end: each node sees exactly the running nodes"#,
        "<dd>100 s, and 10 s more",
        "0 s – 110 s",
        "halves.yaml --seeds 1</code>",
        r#"<details id="transcript">"#,
    ] {
        assert!(drawn.contains(expected), "{expected} is missing");
    }
    // The screenshot ends below the lane of the last node.
    save_screenshot("simulation", &browser.screenshot(&page, 635));
}

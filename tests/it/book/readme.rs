//! Tests that the README's output and screenshots match the real thing. Its commands are run by
//! [`super`].

use std::fs;

use phalanx_test_support::{isolated_command, read_between, read_file};
use tempfile::TempDir;

use super::page::MarkdownPage;
use crate::support::browser::{HeadlessBrowser, save_screenshot};
use crate::support::webdriver::BrowserPage;
use crate::support::{ChildProcess, TIMEOUT, cargo, free_ports, wait_until};

const README: &str = "README.md";

#[test]
fn readme_program_follows_its_peer() {
    let code = read_between("examples/follow.rs", "\n\n", "\n}\n") + "\n}\n";
    assert!(
        read_between(README, "```rust\n", "```") == code,
        "the program in {README} differs from examples/follow.rs; make the same change in both"
    );
    let readme = MarkdownPage::open(README);
    let blocks = readme.blocks();
    let below: Vec<_> = blocks.iter().skip_while(|it| it.info != "rust").collect();
    let [_, commands, output, ..] = below[..] else {
        panic!("{README} should show the program's commands and output below it");
    };
    let (commands, shown) = (&commands.lines, &output.lines);
    assert_eq!(shown.len(), 3, "{README} should show all three changes");

    // Build first, since Cargo may have to wait for another build and that shouldn't count towards
    // a timeout.
    let follow = cargo::example("follow");
    let dir = TempDir::new().unwrap();
    let mut certs = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
    certs.current_dir(&dir).args(["certs", "dev", "certs"]);
    assert!(certs.output().unwrap().status.success());
    let contact = format!(":{}", free_ports(1).start());
    let start = |name: &str, line: &str| {
        let args = line.strip_prefix("cargo run -- ").unwrap();
        let args = args.replace(":26500", &contact);
        let mut command = isolated_command(&follow);
        command.current_dir(&dir).args(args.split(' '));
        ChildProcess::spawn(name, &mut command, dir.path())
    };
    let wait_for_lines = |program: &ChildProcess, count: usize| {
        // A joiner may list the members in any order.
        let mut expected = shown[..count].to_vec();
        expected.sort_unstable();
        wait_until("the program prints what README.md shows", TIMEOUT, || {
            let output = String::from_utf8(program.stdout()).unwrap();
            let mut lines: Vec<_> = output.lines().collect();
            lines.sort_unstable();
            (lines == expected).then_some(()).ok_or(output)
        });
    };

    let first = start("first", commands[0]);
    wait_for_lines(&first, 1);
    let second = start("second", commands[1]);
    wait_for_lines(&first, 2);
    wait_for_lines(&second, 2);
    second.signal("INT");
    wait_for_lines(&first, 3);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_renders_readme_simulation_report() {
    let Some(browser) = HeadlessBrowser::find() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let readme = read_file(README);
    let scenario = read_between(README, "<<'END'\n", "END\n");
    fs::write(dir.path().join("halves.yaml"), scenario).unwrap();
    let ran = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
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
        r#"class="met">at the end: each node sees exactly the nodes it can reach"#,
        "<dd>5 (TLS)",
        "<dd>100 s, plus 10 s",
        "0 s – 110 s",
        "halves.yaml --seeds 1</code>",
        r#"<details id="transcript">"#,
    ] {
        assert!(
            drawn.contains(expected),
            "the page should contain {expected}"
        );
    }
    let printed = String::from_utf8(ran.stdout).unwrap();
    let effect = printed.lines().nth(1).unwrap().trim();
    assert!(effect.starts_with("first suspected after"), "{printed}");
    assert!(
        readme.contains(&printed),
        "the README should contain:\n{printed}"
    );
    let listed = format!(r#"<span class="effect">{effect}</span>"#);
    assert!(drawn.contains(&listed), "the page should contain {listed}");
    if let Some(window) = BrowserPage::open() {
        save_screenshot("simulation", &window.screenshot_report(&page));
    }
}

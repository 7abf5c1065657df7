//! Tests that the README's output and screenshots match the real thing. Its commands are run by
//! [`super`].

use std::fs;
use std::path::Path;

use phalanx_test_support::{isolated_command, read_between, read_file};
use tempfile::TempDir;

use super::page::MarkdownPage;
use crate::support::browser::{HeadlessBrowser, save_screenshot};
use crate::support::webdriver::BrowserPage;
use crate::support::{ChildProcess, TIMEOUT, cargo, free_ports, wait_until};

const README: &str = "README.md";

/// Starts a broker with the README's environment variables but a free port. `contact` is broker 0's
/// port.
fn start_broker(id: u16, contact: u16, dir: &Path) -> ChildProcess {
    let readme = read_file(README);
    let exports = readme.lines().filter_map(|it| it.strip_prefix("export "));
    let mut broker = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
    broker
        .current_dir(dir)
        .envs(exports.map(|export| export.split_once('=').unwrap()))
        .args(["broker", "--management-port", "0", "--id", &id.to_string()])
        .args(["--bind", &format!(":{}", contact + id)])
        .args(["--join", &format!("127.0.0.1:{contact}")]);
    ChildProcess::spawn(&format!("broker{id}"), &mut broker, dir)
}

#[test]
fn readme_program_follows_the_brokers() {
    let code = read_between("examples/follow.rs", "\n\n", "\n}\n") + "\n}\n";
    assert!(
        read_between(README, "```rust\n", "```") == code,
        "the program in {README} differs from examples/follow.rs; make the same change in both"
    );

    // Build first, since Cargo may have to wait for another build and that shouldn't count towards
    // a timeout.
    let mut follow = isolated_command(cargo::example("follow"));
    let dir = TempDir::new().unwrap();
    let mut certs = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
    certs.current_dir(&dir).args(["certs", "dev", "certs"]);
    assert!(certs.output().unwrap().status.success());
    let contact = *free_ports(2).start();
    let brokers = [0, 1].map(|id| start_broker(id, contact, dir.path()));
    follow.current_dir(&dir).args(["app", "127.0.0.1:0"]);
    follow.arg(format!("127.0.0.1:{contact}"));
    let program = ChildProcess::spawn("follow", &mut follow, dir.path());

    let readme = MarkdownPage::open(README);
    let shown = readme
        .blocks()
        .into_iter()
        .skip_while(|block| block.info != "rust")
        .find(|block| block.info == "text")
        .expect("README.md should show the program's output in a `text` block below it")
        .lines;
    assert_eq!(shown.len(), 5, "README.md should show all five changes");
    let wait_for_lines = |count: usize| {
        // The members may become live in any order.
        let mut expected = shown[..count].to_vec();
        expected.sort_unstable();
        wait_until("the program prints what README.md shows", TIMEOUT, || {
            let output = String::from_utf8(program.stdout()).unwrap();
            let mut lines: Vec<_> = output.lines().collect();
            lines.sort_unstable();
            (lines == expected).then_some(()).ok_or(output)
        });
    };
    wait_for_lines(3);
    brokers[1].signal("TERM");
    wait_for_lines(4);
    brokers[0].signal("TERM");
    wait_for_lines(shown.len());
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

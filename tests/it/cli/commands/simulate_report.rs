//! Tests the HTML report from `phalanx simulate` in a real browser.

use std::path::{Path, PathBuf};
use std::time::Duration;

use phalanx_simulation::report::{HtmlReportMeta, page};
use phalanx_simulation::{FaultRule, Network, NetworkOptions, TranscriptDetail};
use phalanx_test_support::isolated_command;
use tempfile::TempDir;

use crate::support::browser::HeadlessBrowser;
use crate::support::webdriver::{BrowserPage, Viewport};

/// Runs five nodes for 60 s. Two are partitioned off from 5 s to 35 s, and one crashes at 45 s.
fn partitioned_run() -> Network {
    let options = NetworkOptions {
        detail: TranscriptDetail::Packets,
        ..NetworkOptions::default()
    };
    let mut network = Network::new(options, 3);
    let nodes = network.add_plain_nodes(5);
    let run = |network: &mut Network, secs| {
        let ran = network.run_for(Duration::from_secs(secs));
        ran.expect("invariants should hold");
    };
    network.start_all();
    run(&mut network, 5);
    let cut = network.add_rule(FaultRule::partition(&[&nodes[..3], &nodes[3..]]));
    run(&mut network, 30);
    network.remove_rule(cut);
    run(&mut network, 10);
    network.crash(nodes[1]);
    run(&mut network, 15);
    network
}

fn write_report(dir: &Path) -> PathBuf {
    let meta = HtmlReportMeta {
        title: "two of five are cut off",
        description: "And one crashes <later>.",
        replay_command: "phalanx simulate cut-off.yaml --seeds 3",
        duration: Duration::from_secs(60),
        ..HtmlReportMeta::default()
    };
    let file = dir.join("report.html");
    std::fs::write(&file, page(partitioned_run().transcript(), &meta)).unwrap();
    file
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_renders_simulation_report_timeline() {
    let Some(browser) = HeadlessBrowser::find() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let file = write_report(dir.path());
    let drawn = browser.dump(&file, "");
    for expected in [
        r#"data-drawn="yes""#,
        r#"class="pass">PASS<"#,
        "And one crashes &lt;later&gt;.",
        "phalanx simulate cut-off.yaml --seeds 3",
        "packets cut between 0, 1, 2 | 3, 4",
        ", 5 s to 35 s</title>",
        "0 s – 60 s",
        r#"<i class="bar"></i>fault"#,
    ] {
        assert!(drawn.contains(expected), "expected {expected} in {drawn}");
    }
    let count = |what: &str| drawn.matches(what).count();
    assert_eq!(
        count(r#"role="button">"#),
        5,
        "each lane should have a label"
    );
    assert_eq!(
        count(r#"class="dim observer""#),
        20,
        "each lane should have a row per observer"
    );
    assert_eq!(
        count(r#"class="band""#),
        5,
        "the fault should span all lanes"
    );
    assert_eq!(count(r#"class="curve""#), 1);
    assert_eq!(
        count(r#"<path class="dead""#),
        5,
        "each lane should show a death"
    );
    assert!(
        !drawn.contains(r#"class="message"#),
        "messages should be hidden by default"
    );

    let picture = browser.screenshot(&file, 900);
    assert!(picture.starts_with(b"\x89PNG"));
    // A blank page of this size would only be about 6 kB.
    assert!(
        picture.len() > 20_000,
        "the screenshot looks blank at only {} bytes",
        picture.len()
    );
}

/// Simulates a fault and returns the path to the report.
fn report_fault(dir: &TempDir, nodes: usize, fault: &str) -> PathBuf {
    let scenario = format!(
        "nodes: {{count: {nodes}}}\ntimeline: [{{at: 5s, {fault}, for: 1s}}]\n\
         duration: 7s\nexpect: {{only_invariants: true}}"
    );
    std::fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let output = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
        .current_dir(dir)
        .args(["simulate", "a.yaml", "--report", "."])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    dir.path().join("a-1.html")
}

#[test]
fn isolation_label_omits_node_from_other_side() {
    let dir = TempDir::new().unwrap();
    for (fault, label) in [
        ("isolate: n4", "cut between n4 | n1, n2, n3\""),
        ("isolate: n3..n4", "cut between n3 | n4 | n1, n2\""),
    ] {
        let page = std::fs::read_to_string(report_fault(&dir, 4, fault)).unwrap();
        assert!(page.contains(label), "expected {label} for {fault}");
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_puts_affected_nodes_first_when_large() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    for (nodes, fault, first) in [
        (12, "crash: n12", "n1 n2 n3"),
        (13, "crash: n13", "n13 n1 n2"),
        (
            13,
            "pause: n1..n2, for: 1ms}, {at: 5s, crash: n13",
            "n13 n1 n2",
        ),
        (13, "isolate: n13", "n13 n1 n2"),
        (13, "partition: [n1..n11, n12..n13]", "n12 n13 n1"),
    ] {
        let report = report_fault(&dir, nodes, fault);
        page.navigate(&format!("file://{}", report.display()));
        let top = page.run(
            "const names = [...document.querySelectorAll('.name')].sort((a, b) => a.getBBox().y - b.getBBox().y);
            const clientY = names[0].getBoundingClientRect().y + 8;
            document.querySelector('svg').dispatchEvent(new PointerEvent('pointermove', { clientY }));
            return names.slice(0, 3).map((name) => name.textContent).join(' ')",
        );
        assert_eq!(top, first, "{fault}");
        let (hovered, _) = first.split_once(' ').unwrap();
        page.wait_for("#pointer", &format!("; {hovered} is "));
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_labels_never_overlap() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let report = report_fault(&dir, 50, "isolate: n50");
    page.emulate("light", Viewport::DESKTOP);
    page.navigate(&format!("file://{}", report.display()));
    let counts = page.run(
        "const boxes = [...document.querySelectorAll('svg text')].map((text) => text.getBoundingClientRect());
        const overlap = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
        return { names: document.querySelectorAll('.name').length, overlapping: boxes.filter((a) => boxes.some((b) => overlap(a, b))).length }",
    );
    assert_eq!(counts, serde_json::json!({ "names": 50, "overlapping": 0 }));
}

/// A three-node scenario that expects n3 to die even though nothing happens to it.
const FAILING_SCENARIO: &str = "\
version: 1
name: disappointed
about: Nothing happens, and yet n3 is expected to be seen dead.
cost: quick
duration: 20s
nodes: {count: 3}
expect:
  eventually:
    - {within: 10s, seen: {who: n3, as: dead}}
";

/// Runs the failing scenario and returns the path to its report.
fn write_failed_report(dir: &TempDir) -> PathBuf {
    let file = dir.path().join("disappointed.yaml");
    std::fs::write(&file, FAILING_SCENARIO).unwrap();
    let reports = dir.path().join("not/there/yet");
    let output = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
        .current_dir(dir)
        .args(["simulate", "--seeds", "7", "--report"])
        .args([&reports, &file])
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    let report = reports.join("disappointed-7.html");
    assert!(
        stderr.contains(&format!("report: {}", report.display())),
        "{stderr}"
    );
    report
}

#[test]
fn failed_run_report_names_violated_expectation() {
    let dir = TempDir::new().unwrap();
    let page = std::fs::read_to_string(write_failed_report(&dir)).unwrap();
    assert!(page.contains("expect.eventually[0]"), "{page}");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_shows_violated_expectation() {
    let Some(browser) = HeadlessBrowser::find() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let report = write_failed_report(&dir);
    let drawn = browser.dump(&report, "");
    for expected in [
        r#"class="fail">FAIL<"#,
        "expect.eventually[0], after 10 s",
        "--seeds 7",
        r#"class="failed">within 10s of the start: each running node sees n3 as dead (failed)<"#,
        r#"class="open">at all times: the protocol invariants"#,
        "how the other nodes see this node",
        r#"<details id="transcript" open="">"#,
        r#"role="button">n3<"#,
        r#"id="broken-line""#,
        r#"<li class="violation">"#,
        "5 s – 11 s",
    ] {
        assert!(drawn.contains(expected), "expected {expected} in {drawn}");
    }
    let closer = browser.dump(&report, "from=9&to=10&messages");
    assert!(closer.contains("9 s – 10 s"));
    assert!(closer.contains(r#"class="message""#), "{closer}");
    assert!(closer.contains("ping, "), "{closer}");
}

#[test]
fn unwritable_report_directory_is_usage_error() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("disappointed.yaml");
    std::fs::write(&file, FAILING_SCENARIO).unwrap();
    let output = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
        .arg("simulate")
        .args([&file, Path::new("--report"), &file])
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(
        stderr.starts_with(&format!("error: --report {}: ", file.display())),
        "{stderr}"
    );
}

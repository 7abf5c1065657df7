//! Tests the HTML report from `phalanx simulate` in a real browser.

use std::path::{Path, PathBuf};
use std::time::Duration;

use phalanx_simulation::report::{HtmlReportMeta, page};
use phalanx_simulation::{FaultRule, Network, NetworkOptions, TranscriptDetail};
use phalanx_test_support::isolated_command;
use tempfile::TempDir;

use crate::support::browser::HeadlessBrowser;
use crate::support::webdriver::{ARROW_LEFT, BrowserPage, CONTROL, ENTER, Viewport};
use crate::support::{ChildProcess, TIMEOUT, wait_until};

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

    let Some(window) = BrowserPage::open() else {
        return;
    };
    let picture = window.screenshot_report(&file);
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
fn cut_label_omits_node_from_other_side() {
    let dir = TempDir::new().unwrap();
    for (fault, label) in [
        ("cut: {a: n4, b: all}", "cut between n4 | n1, n2, n3\""),
        ("cut: {a: n3..n4, b: all}", "cut between n3 | n4 | n1, n2\""),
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
    page.navigate(&format!("file://{}", report.display()));
    assert_eq!(
        page.run("return document.querySelectorAll('.name').length"),
        50
    );
    assert_labels_are_legible(&page);
}

/// Checks the contrast, and that no label overlaps another or is cut off.
pub(super) fn assert_labels_are_legible(page: &BrowserPage) {
    page.assert_readable();
    for viewport in [Viewport::PHONE, Viewport::DESKTOP] {
        page.emulate("light", viewport);
        let illegible = page.run(
        "const texts = [...document.querySelectorAll('svg text')], box = (it) => it.getBBox();
            const overlap = (a, b) => a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;
            const isCut = (text) => box(text).x < 0 || box(text).x + box(text).width > chart.clientWidth;
            return texts.filter((a) => isCut(a) || texts.some((b) => a !== b && overlap(box(a), box(b)))).map((it) => it.textContent)",
    );
        assert_eq!(illegible, serde_json::json!([]));
    }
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
    assert!(page.contains("<title>FAIL: disappointed, seed 7</title>"));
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
        "5 s – 10 s",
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

/// Writes scenarios to `dir`, reports on them in `dir/pages`, and returns standard error.
pub(super) fn simulate(dir: &TempDir, scenarios: &[(&str, &str)], seeds: &str) -> String {
    for (file, text) in scenarios {
        let file = dir.path().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    let output = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
        .current_dir(dir)
        .args([
            "simulate",
            "--no-shrink",
            "--report",
            "pages",
            "--seeds",
            seeds,
        ])
        .args(scenarios.iter().map(|(file, _)| file))
        .output()
        .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("scenarios: "), "{stderr}");
    stderr
}

fn read_page(dir: &TempDir, name: &str) -> String {
    std::fs::read_to_string(dir.path().join("pages").join(name)).unwrap()
}

pub(super) fn open_page(page: &BrowserPage, dir: &TempDir, name: &str) {
    page.navigate("about:blank");
    page.navigate(&format!("file://{}/pages/{name}", dir.path().display()));
}

const PASSING: &str = "{nodes: {count: 2}, duration: 2s, expect: {only_invariants: true}}";

/// Fails at 20.1 s, during a pause and long before a crash, because n3 can't have a quorum.
const INTERRUPTED: &str = "\
duration: 100s
nodes: {count: 3, config: {zeebe: {broker: {cluster: {clusterSize: 3}}}}}
timeline:
  - {id: split, at: 10s, partition: [n1..n2, n3], for: 30s}
  - {at: 19s, pause: n1, for: 20s}
  - {at: 60s, crash: n2}
expect:
  always:
    - {quorum: {who: n3, as: majority}, from: 20100ms}
";

#[test]
fn scenarios_of_the_same_name_get_separate_reports() {
    let dir = TempDir::new().unwrap();
    let stderr = simulate(
        &dir,
        &[("x/a.yaml", INTERRUPTED), ("y/a.yaml", PASSING)],
        "1",
    );
    for (name, has_passed) in [("a-1.html", false), ("a~2-1.html", true)] {
        assert!(stderr.contains(name), "{stderr}");
        assert_eq!(
            read_page(&dir, name).contains(r#""failure":null"#),
            has_passed
        );
    }
}

#[test]
fn report_is_only_replaced_by_its_own_scenario_file() {
    let dir = TempDir::new().unwrap();
    let has_passed = |name| read_page(&dir, name).contains(r#""failure":null"#);
    let verdicts = || ["a-1.html", "a~2-1.html"].map(has_passed);
    simulate(&dir, &[("x/a.yaml", INTERRUPTED)], "1");
    simulate(&dir, &[("y/a.yaml", PASSING)], "1");
    assert_eq!(verdicts(), [false, true]);

    // Neither the order nor the spelling of the paths matters.
    let swapped = [("./y/a.yaml", INTERRUPTED), ("y/../x/a.yaml", PASSING)];
    simulate(&dir, &swapped, "1");
    assert_eq!(verdicts(), [true, false]);

    let stderr = simulate(&dir, &[("y/a.yaml", PASSING)], "2");
    assert!(stderr.contains("a~2-2.html"), "{stderr}");
    let folder = dir.path().file_name().unwrap().to_str().unwrap();
    assert!(!read_page(&dir, "a-1.html").contains(folder));
}

#[test]
fn index_is_kept_current_but_never_replaces_another_page() {
    let dir = TempDir::new().unwrap();
    let index = dir.path().join("pages/index.html");
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1");
    assert!(!index.exists());
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1..2");
    assert!(read_page(&dir, "index.html").contains("2 of 2 runs failed"));
    simulate(&dir, &[("a.yaml", PASSING)], "1");
    assert!(read_page(&dir, "index.html").contains("The run passed"));

    std::fs::write(&index, "my site").unwrap();
    let stderr = simulate(&dir, &[("a.yaml", PASSING)], "1..2");
    assert!(stderr.contains("warning: not overwriting"), "{stderr}");
    assert_eq!(read_page(&dir, "index.html"), "my site");
}

#[test]
fn index_points_out_reports_from_earlier_runs() {
    let dir = TempDir::new().unwrap();
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1..3");
    assert!(!read_page(&dir, "index.html").contains("earlier run"));
    std::fs::write(dir.path().join("pages/chapter-1.html"), "my book").unwrap();
    // Reports written by 0.2.0 have no verdict in their titles.
    let untitled = read_page(&dir, "a-3.html").replace("<title>FAIL: ", "<title>");
    std::fs::write(dir.path().join("pages/a-3.html"), untitled).unwrap();

    simulate(&dir, &[("a.yaml", PASSING)], "1");
    let index = read_page(&dir, "index.html");
    for expected in [
        "2 reports from earlier runs",
        ">2 failed<",
        r#"href="a-2.html""#,
        r#"href="a-3.html""#,
    ] {
        assert!(index.contains(expected), "expected {expected} in {index}");
    }
    assert!(!index.contains(">PASS<"), "{index}");

    simulate(&dir, &[("a.yaml", PASSING)], "2..3");
    let index = read_page(&dir, "index.html");
    assert!(
        index.contains("1 report from an earlier run</a>."),
        "{index}"
    );
    assert!(index.contains(">PASS<"), "{index}");
}

#[test]
fn earlier_reports_are_listed_in_seed_order() {
    let dir = TempDir::new().unwrap();
    simulate(&dir, &[("a.yaml", PASSING)], "8..11");
    simulate(&dir, &[("a.yaml", PASSING)], "1");
    let index = read_page(&dir, "index.html");
    let places = [8, 9, 10, 11].map(|seed| index.find(&format!(">a-{seed}.html<")).unwrap());
    assert!(places.is_sorted(), "{index}");
}

#[test]
fn interrupted_sweep_leaves_an_index_of_its_finished_runs() {
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("a.yaml"), INTERRUPTED).unwrap();
    let mut command = isolated_command(env!("CARGO_BIN_EXE_phalanx"));
    command
        .current_dir(&dir)
        .args(["simulate", "a.yaml", "--no-shrink", "--jobs", "1"]);
    command.args(["--report", "pages", "--seeds", "1..10000"]);
    let sweep = ChildProcess::spawn("sweep", &mut command, dir.path());
    wait_until("the third report is written", TIMEOUT, || {
        std::fs::metadata(dir.path().join("pages/a-3.html")).map_err(|error| error.to_string())
    });
    // Dropping kills the process, which gives it even less of a chance to clean up than Ctrl-C.
    drop(sweep);
    let index = read_page(&dir, "index.html");
    for expected in [
        "The sweep has not finished",
        r#"<a href="a-1.html">seed 1</a> <b class="failed">"#,
        r#"<a href="a-2.html">seed 2</a> <b class="failed">"#,
    ] {
        assert!(index.contains(expected), "expected {expected} in {index}");
    }

    simulate(&dir, &[("a.yaml", PASSING)], "1..2");
    assert!(read_page(&dir, "index.html").contains("All 2 runs passed"));
}

#[cfg(unix)]
const HOSTILE_FILE: &str = "<b>\"a\" #?%41 {body}\u{1b}[2J\n\u{202e}.yaml";

#[cfg(unix)]
#[test]
fn control_characters_reach_neither_reports_nor_their_names() {
    let dir = TempDir::new().unwrap();
    let scenario = PASSING.replacen('{', r#"{about: "a\u202eb\u009b", "#, 1);
    let stderr = simulate(&dir, &[(HOSTILE_FILE, &scenario)], "1..2");
    let names = stderr
        .lines()
        .filter_map(|line| Some(line.split_once(": pages/")?.1));
    let mut texts: Vec<_> = names.map(|name| read_page(&dir, name)).collect();
    assert_eq!(texts.len(), 3, "{stderr}");
    texts.push(stderr);
    for text in texts {
        assert!(!text.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{text}");
        assert!(!text.contains(r"\u001b"), "{text}");
    }
}

#[cfg(unix)]
#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_index_lists_failures_first() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    simulate(
        &dir,
        &[("a.yaml", PASSING), (HOSTILE_FILE, INTERRUPTED)],
        "1..2",
    );
    open_page(&page, &dir, "index.html");
    let name = r#"<b>"a" #?%41 {body}\u{1b}[2J\n\u{202e}"#;
    page.wait_for("h1", "2 of 4 runs failed");
    page.wait_for("h3", name);
    page.wait_for("li", "seed 1 expect.always[0], after 20.1s: ");
    page.wait_for("#passed", "seed 2");
    page.assert_readable();
    page.tab_to("a");
    page.press(ENTER);
    page.wait_for("#title", name);
    assert_eq!(page.text("#verdict"), "FAIL");
    page.tab_to("#index");
    page.press(ENTER);
    page.wait_for("h1", "2 of 4 runs failed");

    simulate(&dir, &[("a.yaml", PASSING)], "1");
    page.reload();
    page.wait_for("p", "3 reports from earlier runs, with 2 failed");
    page.assert_readable();
    page.tab_to("#earlier a");
    page.press(ENTER);
    page.wait_for("#title", name);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_stops_where_the_run_stopped() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1");
    page.emulate("light", Viewport::DESKTOP);
    open_page(&page, &dir, "a-1.html");
    let chart = || page.run("return chart.textContent").to_string();
    assert!(chart().contains("failed at 20.1 s"), "{}", chart());
    page.wait_for("#facts", "20.1 s of the planned 100 s");
    page.wait_for("#facts", "A dash marks");
    page.press("0");
    assert_eq!(page.text("#window"), "0 s – 20.1 s");
    assert!(chart().contains("pause n1, 19 s to the end"), "{}", chart());
    assert!(
        !page
            .run("return JSON.parse(document.getElementById('data').textContent).faults")
            .to_string()
            .contains("crash")
    );

    for (class, words) in [
        ("minority", "quorum: minority"),
        ("cut_off", "reachability: cut off"),
    ] {
        page.wait_for("#legend", words);
        let strips = page.run(&format!(
            "return chart.querySelectorAll('rect.{class}').length"
        ));
        assert_eq!(strips, 1, "{words}");
        let [x, y] = page.locate(&format!("rect.{class}"));
        page.drag("mouse", [x, y], [x, y]);
        page.wait_for("#pointer", "n3 is running");
        page.wait_for("#pointer", words);
    }
    assert_labels_are_legible(&page);

    for (fragment, range) in [
        ("from=abc", "15.1 s – 20.1 s"),
        ("from=abc&to=5", "0 s – 5 s"),
        ("from=9&to=5", "5 s – 9 s"),
        ("from=-Infinity&to=999", "0 s – 20.1 s"),
        ("from=1500ms&to=0.25m", "1.5 s – 15 s"),
        ("from=2s500ms&to=1m", "2.5 s – 20.1 s"),
        ("from=1x&to=2s", "0 s – 2 s"),
        ("from=500", "20.09 s – 20.1 s"),
    ] {
        open_page(&page, &dir, &format!("a-1.html#{fragment}"));
        assert_eq!(page.text("#window"), range, "{fragment}");
    }
    assert_eq!(page.console_errors(), [""; 0]);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_works_with_keyboard_mouse_and_touch() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1");
    page.emulate("light", Viewport::DESKTOP);
    open_page(&page, &dir, "a-1.html#from=8&to=16");
    let last_name = "[data-node='2']";

    page.tab_to(last_name);
    assert_eq!(page.focused(), ("button".to_owned(), "n3".to_owned()));
    page.wait_for("#pointer", "n3 is running");
    page.wait_for("#pointer", "quorum: minority");
    page.press(&format!(" +{ARROW_LEFT}"));
    page.wait_for("#shown", "lines about n3");
    assert_eq!(page.text("#window"), "8 s – 12 s");
    assert!(page.has_focus(last_name));
    page.press_with(CONTROL, "+");
    assert_eq!(page.text("#window"), "8 s – 12 s");

    // The drag ends above the chart and beyond its right edge.
    let [x, y] = page.locate("svg");
    page.drag("mouse", [x, y], [1279, 1]);
    assert_eq!(
        page.run("return chart.querySelector('.selection')"),
        serde_json::Value::Null
    );
    let window = page.text("#window");
    assert!(
        window.starts_with("9.") && window.ends_with("– 12 s"),
        "{window}"
    );

    page.emulate("light", Viewport::PHONE);
    for (node, name) in ["n1", "n2", "n3"].iter().enumerate() {
        let [_, y] = page.locate(&format!("[data-node='{node}']"));
        page.drag("touch", [300, y], [300, y]);
        page.wait_for("#pointer", &format!("; {name} is "));
        page.drag("touch", [60, y], [60, y]);
        page.wait_for("#shown", &format!("lines about {name}"));
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_address_describes_the_view() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    simulate(&dir, &[("a.yaml", INTERRUPTED)], "1");
    page.emulate("light", Viewport::DESKTOP);
    open_page(&page, &dir, "a-1.html");
    assert_eq!(page.run("return index.checkVisibility()"), false);
    let view = || {
        page.run(
            "return [document.querySelector('main').innerText.replace(pointer.innerText, ''),
                chart.innerHTML, messages.checked, filter.value]
                .map((it) => String(it).replace(/\\s+/g, ' '))",
        )
    };
    let click = |selector| {
        let centre = page.locate(selector);
        page.drag("mouse", centre, centre);
    };
    let [x, y] = page.locate("svg");
    let steps: [&dyn Fn(); 5] = [
        &|| page.press("0"),
        &|| page.drag("mouse", [x, y], [x + 401, y]),
        &|| click("#messages"),
        &|| page.press(ARROW_LEFT),
        &|| click("[data-node='2']"),
    ];
    let mut history = vec![(page.address(), view())];
    for step in steps {
        step();
        history.push((page.address(), view()));
    }
    for (address, seen) in history.iter().rev().skip(1) {
        page.go_back();
        assert_eq!(page.address(), *address);
        wait_until("the view is restored", Duration::from_secs(60), || {
            (view() == *seen)
                .then_some(())
                .ok_or_else(|| address.clone())
        });
    }

    click("#filter");
    page.press("a+b &c=%#");
    history.push((page.address(), view()));
    for (address, seen) in &history {
        page.navigate("about:blank");
        page.navigate(address);
        assert_eq!(view(), *seen, "{address}");
        page.reload();
        assert_eq!(view(), *seen, "{address}");
    }

    open_page(&page, &dir, "a-1.html#to=1h&from=2s&node=nobody");
    let address = page.address();
    assert!(address.ends_with("html#from=2&to=20.1"), "{address}");

    // A held key must not use up the browser's allowance of history changes.
    open_page(&page, &dir, "a-1.html#from=1&to=1.02");
    let added = page.run(
        "const before = history.length;
        const send = (type, repeat) =>
            document.dispatchEvent(new KeyboardEvent(type, { key: 'ArrowRight', repeat }));
        for (let i = 0; i < 300; i++) send('keydown', true);
        send('keyup', false);
        return history.length - before",
    );
    assert_eq!(added, 1);
    let address = page.address();
    assert!(address.ends_with("html#from=4&to=4.02"), "{address}");
    assert_eq!(page.console_errors(), [""; 0]);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_draws_nothing_after_a_failure() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    // This fails between two samples, with messages on their way.
    let scenario = "\
nodes: {count: 5}
network: {default: {latency: 40ms}}
timeline: [{at: 10s, leave: n5}]
expect: {always: [{never: {who: n5, as: left}}]}
";
    simulate(&dir, &[("a.yaml", scenario)], "1");
    open_page(&page, &dir, "a-1.html#from=10&messages");
    assert_eq!(page.text("#window"), "10 s – 10.12 s");
    page.wait_for("#entries li:last-child", "10.120000 !! expect.always[0]");
    let chart = page.run("return chart.textContent").to_string();
    assert!(chart.contains("still in flight"), "{chart}");
    let overruns = page.run(
        "const end = document.getElementById('broken-line').x1.baseVal.value;
        return [...chart.querySelectorAll('.message')].filter((it) => it.x2.baseVal.value > end).length",
    );
    assert_eq!(overruns, 0);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_counts_the_faults_it_folds_away() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let scenario = "{nodes: {count: 3}, \
                    timeline: [{at: 5s, every: 9s, times: 16, restart: {nodes: n3, down: 2s}}]}";
    simulate(&dir, &[("a.yaml", scenario)], "1");
    page.emulate("light", Viewport::PHONE);
    open_page(&page, &dir, "a-1.html");
    let listed = || page.text("#facts").matches("restart n3").count();
    assert_eq!((listed(), &*page.text("#facts summary")), (8, "8 more"));
    page.tab_to("#facts summary");
    page.press(ENTER);
    assert_eq!(listed(), 16);
    page.assert_readable();
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_large_report_says_what_it_merges_and_omits() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    for (restarts, is_large) in [(25, true), (1, false)] {
        let scenario = format!(
            "nodes: {{count: 70}}\nexpect: {{only_invariants: true}}\nduration: {}s\n\
             timeline: [{{at: 5s, every: 3s, times: {restarts}, restart: {{nodes: n41..n70, down: 1s}}}}]",
            6 + 3 * restarts
        );
        simulate(&dir, &[("a.yaml", &scenario)], "1");
        open_page(&page, &dir, "a-1.html#node=n41&transcript=open");
        let note = page.text("#merged");
        assert_eq!(note.contains("show the worst state"), is_large, "{note}");
        let len = read_page(&dir, "a-1.html").len();
        assert!(len < 3_000_000, "the report takes {len} bytes");

        let lines = page.text("#entries");
        for fault in ["begins: restart n41", "ends: restart n41", "n41: crashes"] {
            assert_eq!(lines.matches(fault).count(), restarts, "{fault}");
        }
        let note = page.text("#omitted");
        assert_eq!(note.contains("lines from 0 s to "), is_large, "{note}");
        let file = dir.path().join("pages/a-1.transcript.txt");
        assert_eq!(file.exists(), is_large);
        if is_large {
            assert_omitted_lines_are_saved(&page, &file);
        }
    }
}

fn assert_omitted_lines_are_saved(page: &BrowserPage, file: &Path) {
    let link = page.run("return document.querySelector('#omitted a').href");
    assert_eq!(link, format!("file://{}", file.display()));
    let total = page.run(
        "const { entries, omitted } = JSON.parse(document.getElementById('data').textContent);
        return entries.length + omitted.count",
    );
    let text = std::fs::read_to_string(file).unwrap();
    assert_eq!(total, text.lines().count());
    page.assert_readable();
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_folds_lines_between_faults() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let passing = "nodes: {count: 30}\nduration: 20s\n\
        timeline: [{at: 5s, every: 3s, times: 4, restart: {nodes: n2..n9, down: 1s}}]\n";
    for expect in [
        "expect: {only_invariants: true}",
        "expect: {eventually: [{within: 19s, seen: {who: n1, as: dead}}]}",
    ] {
        simulate(&dir, &[("a.yaml", &format!("{passing}{expect}"))], "1");
        open_page(&page, &dir, "a-1.html#from=0&transcript=open");
        let lines = page.text("#entries");
        assert_eq!(lines.matches("fault begins: restart").count(), 4);
        page.wait_for("#entries .folded", " s are hidden.");
        let count = |selector: &str| {
            let script = format!("return document.querySelectorAll('#entries {selector}').length");
            page.run(&script).as_u64().unwrap()
        };
        assert!(count("li") < 650, "{expect}");
        page.assert_readable();

        while count("button") > 0 {
            page.run("document.querySelector('#entries button').focus()");
            page.press(ENTER);
            assert!(page.has_focus("#entries li"));
        }
        let total = count("li");
        page.wait_for("#shown", &format!("Showing {total} of {total} lines"));
        let is_sorted = page.run(
            "const times = [...document.querySelectorAll('#entries li')].map((it) => parseFloat(it.textContent));
            return times.every((time, index) => !index || times[index - 1] <= time)",
        );
        assert_eq!(is_sorted, true);
    }
    assert_eq!(page.console_errors(), [""; 0]);
}

//! Tests that a report's chart shows and names every death and fault, in a real browser.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::simulate_report::{assert_labels_are_legible, open_page, simulate};
use crate::support::webdriver::{BrowserPage, Viewport};

/// Opens a desktop-sized window, with a directory for reports.
fn open_browser() -> Option<(BrowserPage, TempDir)> {
    let page = BrowserPage::open()?;
    page.emulate("light", Viewport::DESKTOP);
    Some((page, TempDir::new().unwrap()))
}

/// Simulates a scenario and opens its report at `fragment`.
fn open_report(page: &BrowserPage, dir: &TempDir, scenario: &str, fragment: &str) {
    simulate(dir, &[("a.yaml", scenario)], "1");
    open_page(page, dir, &format!("a-1.html#{fragment}"));
}

/// Points at a spot in the viewport and returns the hover text.
fn point_at(page: &BrowserPage, spot: [i64; 2]) -> String {
    page.drag("mouse", spot, spot);
    page.text("#pointer")
}

/// Returns the `[width, height]` of each lane's deaths.
fn death_sizes(page: &BrowserPage) -> Vec<[f64; 2]> {
    let sizes = page.run(
        "return [...chart.querySelectorAll('path.dead')].map((it) => [it.getBBox().width, it.getBBox().height])",
    );
    serde_json::from_value(sizes).unwrap()
}

fn count(page: &BrowserPage, selector: &str) -> Value {
    page.run(&format!(
        "return chart.querySelectorAll('{selector}').length"
    ))
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_shows_the_death_that_failed_the_run() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    for (nodes, down) in [(3, 0), (3, 100), (3, 700), (30, 100)] {
        let scenario = format!(
            "nodes: {{count: {nodes}}}\n\
             timeline: [{{at: 1m, restart: {{nodes: n3, down: {down}ms}}}}]\n\
             expect: {{always: [{{never: {{who: n3, as: dead}}}}]}}"
        );
        open_report(&page, &dir, &scenario, "");
        for zoom in ["failure", "all"] {
            page.run(&format!("document.getElementById('{zoom}').click()"));
            let place = format!("{nodes} nodes, {down} ms, {zoom}");
            let [[width, height]] = death_sizes(&page).try_into().expect(&place);
            assert!(width >= 5.0 && height >= 1.9, "{width}×{height}: {place}");

            let [x, _] = page.locate("#broken-line");
            let [_, y] = page.locate("path.dead");
            for left in [2, 6] {
                let text = point_at(&page, [x - left, y]);
                for expected in ["; n3 is ", "dead by 1 ", "sees n3 as dead"] {
                    assert!(text.contains(expected), "{text:?}: {place}");
                }
            }
        }
    }
    assert_eq!(page.console_errors(), [""; 0]);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_shows_instant_death_in_a_long_run() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    for nodes in [3, 9] {
        let scenario = format!(
            "{{nodes: {{count: {nodes}}}, duration: 5m, timeline: [{{at: 2m, restart: {{nodes: n3}}}}]}}"
        );
        open_report(&page, &dir, &scenario, "");
        let [[width, height]] = death_sizes(&page).try_into().unwrap();
        assert!(width >= 1.9 && height >= 1.9, "{width}×{height}");
        let [x, y] = page.locate("path.dead");
        let text = point_at(&page, [x, y]);
        assert!(text.contains("dead by 1 "), "{text}");
        assert!(text.contains("Fault: restart n3"), "{text}");
        let text = point_at(&page, [x + 20, y]);
        assert!(text.contains("dead by 0 "), "{text}");
        assert!(!text.contains("restart"), "{text}");
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_bars_never_cover_each_other() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    let scenario = "\
nodes: {count: 6}
duration: 300s
timeline:
  - {at: 5s, chaos: {mean_gap: 2s, max_at_once: 5, until: 200s}}
  - {at: 210s, every: 100ms, times: 200, inject: {to: n1, kind: random}}
";
    open_report(&page, &dir, scenario, "");
    let faults = page
        .run("return JSON.parse(document.getElementById('data').textContent).faults.length")
        .as_u64()
        .unwrap();
    assert!(faults > 250, "{faults}");
    let bars = page.run(
        "return [...chart.querySelectorAll('.bar')]
            .reduce((sum, bar) => sum + Number(bar.textContent.match(/, (\\d+) times, /)?.[1] ?? 1), 0)",
    );
    assert_eq!(bars, faults, "every fault should be in a bar");
    assert_labels_are_legible(&page);

    for (range, rows_max) in [("from=0", 10), ("from=50&to=60", 8), ("from=240", 0)] {
        open_page(&page, &dir, &format!("a-1.html#{range}"));
        let covered = page.run(
            "const bars = [...chart.querySelectorAll('.bar')], box = (it) => it.getBBox();
            const overlap = (a, b) => a.y === b.y && a.x < b.x + b.width && b.x < a.x + a.width;
            return bars.filter((a) => bars.some((b) => a !== b && overlap(box(a), box(b)))).map((it) => it.textContent)",
        );
        assert_eq!(covered, json!([]), "{range}");
        let lanes = page.run("return chart.querySelector('.name').getBBox().y");
        let lanes = lanes.as_f64().unwrap();
        assert!(lanes < f64::from(140 + 16 * rows_max), "{lanes}: {range}");
    }
}

/// Faults whose descriptions don't spell out every node that they hit.
const OVERLAPPING: &str = "\
nodes: {count: 20}
duration: 20s
timeline:
  - {at: 4s, cut: {a: n1, b: n10..n20}, for: 8s}
  - {at: 6s, link: {loss: 1%}, for: 2s}
  - {at: 7s, pause: n2, for: 1s}
expect: {only_invariants: true}
";

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_shows_relevant_faults() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    open_report(&page, &dir, OVERLAPPING, "from=7.2&to=7.8");
    let text = point_at(&page, page.locate("svg"));
    let all =
        "Faults: packets cut between n1 | n10..n20 · packets lost (1 %) everywhere · pause n2";
    assert!(text.ends_with(all), "{text}");
    open_page(&page, &dir, "a-1.html#from=9&to=11");
    let text = point_at(&page, page.locate("svg"));
    assert!(
        text.ends_with("Fault: packets cut between n1 | n10..n20"),
        "{text}"
    );

    for (node, is_cut) in [("n12", true), ("n1", true), ("n5", false)] {
        open_page(
            &page,
            &dir,
            &format!("a-1.html#node={node}&transcript=open"),
        );
        let lines = page.text("#entries");
        for (line, is_listed) in [
            ("fault begins: packets cut", is_cut),
            ("fault ends: packets cut", is_cut),
            ("fault begins: packets lost", true),
            ("fault ends: packets lost", true),
            ("fault begins: pause n2", false),
        ] {
            assert_eq!(lines.contains(line), is_listed, "{line} for {node}");
        }
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_gives_each_fault_one_name() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    let numbered = |first| {
        let names = (first..=20).step_by(2).map(|number| format!("n{number}"));
        names.collect::<Vec<_>>().join(", ")
    };
    let (odd, even) = (numbered(1), numbered(2));
    let scenario = format!(
        "nodes: {{count: 20}}
duration: 102s
timeline:
  - {{at: 5s, isolate: n1, for: 40s}}
  - {{at: 50s, partition: [[{odd}], [{even}]], for: 1s}}
  - {{at: 60s, link: {{loss: 1%, latency: 2ms}}, for: 1s}}
  - {{at: 70s, pause: n2, for: 1s}}
  - {{at: 100500ms, inject: {{to: n3, kind: random}}}}
  - {{at: 101s, metadata: {{nodes: n4, key: zone, value: east}}}}
expect: {{only_invariants: true}}"
    );
    open_report(&page, &dir, &scenario, "transcript=open");
    let texts = |selector: &str| -> Vec<String> {
        let script = format!(
            "return [...document.querySelectorAll('{selector}')].map((it) => it.textContent)"
        );
        serde_json::from_value(page.run(&script)).unwrap()
    };
    let (causes, bars) = (texts(".impacts b"), texts(".bar title"));
    let lines = page.text("#entries");
    assert_eq!(causes[0], "isolate n1 for 40 s");
    assert!(causes[1].contains(&format!("{odd} | {even}")), "{causes:?}");
    assert_eq!(bars.len(), 6, "{bars:?}");
    for cause in &causes[..4] {
        let (name, _) = cause.rsplit_once(" for ").unwrap();
        assert!(bars.iter().any(|bar| bar.starts_with(name)), "{name}");
        for edge in ["begins", "ends"] {
            let line = format!("-- fault {edge}: {name}");
            assert_eq!(lines.matches(&line).count(), 1, "{line}");
        }
    }
    for line in ["-- fault: inject n3", "-- fault: metadata n4"] {
        assert!(lines.contains(line), "{line}");
    }

    let gap = page.run(
        "const [start, cause] = document.querySelector('.impacts li:last-child').children, time = new Range();
        time.selectNodeContents(start);
        return cause.getBoundingClientRect().left - time.getBoundingClientRect().right",
    );
    assert!(gap.as_f64().unwrap() > 6.0, "{gap}");
    let [x, y] = page.locate("text.label");
    let tooltip = format!("return document.elementFromPoint({x}, {y}).textContent");
    assert_eq!(page.run(&tooltip), "isolate n1, 5 s to 45 s");
    assert_labels_are_legible(&page);
}

const CRASH: &str =
    "{nodes: {count: 3}, duration: 30s, timeline: [{at: 10s, crash: n3, for: 10s}]}";

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_shows_stopped_observer_as_not_running() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    open_report(&page, &dir, CRASH, "from=12&to=18");
    assert_eq!(count(&page, "path.down"), 2);
    let [x, y] = page.locate("path.down");
    let top = format!("return document.elementFromPoint({x}, {y}).getAttribute('class')");
    assert_eq!(page.run(&top), "down");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_zoom_clears_hover_text() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    open_report(&page, &dir, CRASH, "");
    let [_, y] = page.locate("svg");
    let stale = point_at(&page, [200, y]);
    assert!(stale.contains("of views are correct"), "{stale}");
    page.press("+");
    assert_ne!(page.text("#pointer"), stale);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_report_double_click_on_name_keeps_zoom() {
    let Some((page, dir)) = open_browser() else {
        return;
    };
    open_report(&page, &dir, CRASH, "from=12&to=18");
    // Separate WebDriver commands can be too far apart to count as a double click.
    let double_click = |[x, y]: [i64; 2]| {
        page.run(&format!(
            "for (const [type, detail] of [['click', 1], ['click', 2], ['dblclick', 2]]) {{
                const event = new MouseEvent(type, {{ detail, clientX: {x}, clientY: {y}, bubbles: true }});
                document.elementFromPoint({x}, {y}).dispatchEvent(event);
            }}"
        ));
    };
    double_click(page.locate("[data-node='2']"));
    assert_eq!(page.text("#window"), "12 s – 18 s");
    page.wait_for("#shown", "lines about n3");
    double_click(page.locate("svg"));
    page.wait_for("#window", "0 s – ");
}

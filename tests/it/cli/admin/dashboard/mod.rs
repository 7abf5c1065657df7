//! Tests the dashboard in a real browser, against running brokers.

mod event_search;
mod old_results;
mod updates;

use std::fs;
use std::time::{Duration, SystemTime};

use phalanx_test_support::TestCa;
use rcgen::CertificateParams;
use serde_json::Value;

use crate::cli::daemon::log_flood::{INVALID_FRAME, send_and_close};
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, phalanx, request,
    wait_for_view,
};
use crate::support::browser::save_screenshot;
use crate::support::webdriver::{BrowserPage, ENTER, TAB, Viewport};
use crate::support::{ChildProcess, now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

const TOKEN: &str = "8d6bff1b2c0e4a7f93";
const DAY: Duration = Duration::from_secs(86_400);
/// Makes the page count the polls it has started in `polls`.
const COUNT_POLLS: &str = "const realFetch = fetch;
    window.polls = 0;
    fetch = (url, ...rest) => (polls += String(url).endsWith('/topology'), realFetch(url, ...rest))";

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_shows_joins_refusals_and_deaths() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(4);
    let security = fixture.certificates();
    let start = |id: usize| {
        let mut variables = fixture.variables(id, &security[id], &[0, 1, 2]);
        variables.push(("ZEEBE_BROKER_CLUSTER_CLUSTERSIZE", "3".to_owned()));
        fixture.start_with_env(id, &variables)
    };
    let mut brokers = vec![start(0)];
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, &fixture);
    page.wait_for("#verdict", "This node is not connected yet");
    page.wait_for("#attention", "This node knows only 1 of 3 brokers.");
    brokers.extend([start(1), start(2)]);
    page.wait_for("#verdict", "All 3 members are alive");
    page.wait_for("#attention", "No problems detected.");
    for words in ["1 joined", "2 joined"] {
        page.wait_for("#timeline", words);
    }
    for id in ["1", "2"] {
        let row = format!("#members tr[data-member='{id}']");
        for words in ["alive", " % ", " of ", "29 days", "TLS 1.3, X25519MLKEM768"] {
            page.wait_for(&row, words);
        }
        page.wait_for(&format!("{row} td[data-label='Round trip']"), "s");
        page.wait_for(
            &format!("#certificates li[data-member='{id}']"),
            "29 days left",
        );
    }
    // The page only shows broker 0's view, but the check needs all brokers to know each other.
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    assert_connectivity_check(&page);
    for (id, zone) in ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
        .iter()
        .enumerate()
    {
        set_metadata(&fixture, id, "api", &format!("https://10.0.{id}.7:8443"));
        set_metadata(&fixture, id, "release", "2.4.1");
        set_metadata(&fixture, id, "zone", zone);
        page.wait_for(&format!("#metadata [data-member='{id}']"), zone);
    }

    assert_refusal_is_shown(&page, &fixture);
    assert_death_is_shown(&page, &mut brokers);
    screenshot(&page, "dashboard-light");
    page.emulate("dark", Viewport::DESKTOP);
    screenshot(&page, "dashboard-dark");
    assert_accessible(&page);
    assert_no_external_requests(&page, &fixture);
    assert_disconnect_is_shown(&page, brokers);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_shows_quorum_in_the_words_of_status() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let wait_for_quorum = |words: &str| {
        page.wait_for("#quorum", words);
        wait_until("`phalanx status` agrees", TIMEOUT, || {
            let (_, status, _) = fixture.run_admin(0, &["status"]);
            let is_same = status.contains(&format!("quorum    {words}\n"));
            is_same.then_some(()).ok_or(status)
        });
    };
    let mut brokers = fixture.start_cluster(&[const { BrokerSecurity::Plain }; 3]);
    visit(&page, &fixture);
    wait_for_quorum("in the majority: 3 of 3 voters responding");
    brokers.truncate(1);
    wait_for_quorum("in the minority: 1 of 3 voters responding");
    page.assert_readable();

    drop(brokers);
    page.wait_for("#verdict", "The node is not responding");
    assert_eq!(page.text("#quorum"), "");

    let args = format!(
        "gateway --id web --bind 127.0.0.1:0 --management-port {}",
        fixture.admin_port(0)
    );
    let mut command = phalanx(&[]);
    let _gateway = ChildProcess::spawn("web", command.args(args.split(' ')), fixture.directory());
    wait_for_quorum("not tracked, since this node isn't a voter in its own configuration");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_shows_who_suspects_a_member() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let brokers = start_patient_cluster(&fixture);
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, &fixture);
    page.wait_for("#verdict", "All 3 members are alive");
    brokers[2].process.stop();
    wait_until("broker 2 is suspected", TIMEOUT, || {
        let cells = cells(&page, "suspects");
        let is_seen = cells.iter().any(|cell| cell.ends_with(" suspects 2"));
        is_seen.then_some(()).ok_or_else(|| format!("{cells:?}"))
    });
    page.wait_for("#attention", "Member 2 missed a probe");
    page.wait_for("#members tr[data-member='2']", "suspected by ");
    page.wait_for(
        "#timeline li[data-kind='MemberSuspected']",
        "2 is suspected by ",
    );
    page.assert_readable();
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_formats_commands_in_refusals() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let (fixture, other) = (BrokerFixture::new(2), BrokerFixture::new(1));
    let _broker = fixture.start_with(0, &fixture.certificates()[0], &[]);
    let _stranger = fixture.start_with(1, &other.certificates()[0], &[0]);
    visit(&page, &fixture);
    page.wait_for("#refusals article code", "phalanx certs");
    let text = page.run("return document.getElementById('refusals').textContent");
    assert!(!text.to_string().contains('`'), "{text}");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_describes_certificate_without_hosts() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let security = issue(&fixture, &TestCa::new("ours"), 0, DAY);
    let _broker = fixture.start(0, &security);
    visit(&page, &fixture);
    page.wait_for("#certificates li", "signed by");
    let text = page.run("return document.querySelector('#certificates li').lastChild.textContent");
    assert_eq!(text, "signed by CN=ours");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_describes_lone_node_about_to_expire() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let security = issue(&fixture, &TestCa::new("ours"), 0, Duration::from_secs(59));
    let _broker = fixture.start(0, &security);
    visit(&page, &fixture);
    page.wait_for("#cluster", "TLS enabled");
    page.wait_for("#certificates", "under a minute left");
}

/// A node in a user namespace without mappings can't recognise any user.
#[cfg(target_os = "linux")]
#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_says_how_to_unlock_metadata() {
    use phalanx_test_support::{isolated_command, skip};

    let Some(page) = BrowserPage::open() else {
        return;
    };
    let probe = isolated_command("unshare")
        .args(["--user", "true"])
        .status();
    if !probe.is_ok_and(|status| status.success()) {
        return skip("the permission to create user namespaces");
    }
    let fixture = BrokerFixture::new(1);
    let start = |token: Option<&str>| {
        let mut command = isolated_command("unshare");
        command
            .args(["--user", env!("CARGO_BIN_EXE_phalanx"), "broker"])
            .envs(fixture.variables(0, &BrokerSecurity::Plain, &[]))
            .env("ZEEBE_BROKER_CLUSTER_METADATA", "dsn=hunter2")
            .envs(token.map(|token| ("MANAGEMENT_SERVER_TOKEN", token)));
        ChildProcess::spawn("broker", &mut command, fixture.directory())
    };
    let broker = start(None);
    visit(&page, &fixture);
    page.wait_for("#members", "alive");
    page.wait_for("#private-metadata:not([hidden])", "management.server.token");
    assert_eq!(page.text("#metadata").trim(), "");
    assert_eq!(page.text("#metadata-error"), "");
    page.assert_readable();

    drop(broker);
    let _broker = start(Some(TOKEN));
    page.wait_for("#verdict", "Token required");
    page.press(&format!("{TOKEN}{ENTER}"));
    page.wait_for("#metadata dd", "hunter2");
    assert_eq!(page.text("#private-metadata:not([hidden])"), "");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_shows_past_events_immediately() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let brokers = fixture.start_cluster(&[BrokerSecurity::Plain]);
    wait_until("there is an event", TIMEOUT, || {
        let text = brokers[0].get("/events/recent")?.to_string();
        text.contains("is ready").then_some(()).ok_or(text)
    });
    page.run_on_load(
        "new MutationObserver(() => window.firstTimeline ||= document.getElementById('timeline')?.textContent)
            .observe(document, { childList: true, subtree: true });
        // A hidden tab only polls once.
        Object.defineProperty(document, 'hidden', { value: true })",
    );
    visit(&page, &fixture);
    let first = wait_until("the timeline is drawn", TIMEOUT, || {
        let text = page.run("return window.firstTimeline || null");
        text.as_str().map(str::to_owned).ok_or_else(String::new)
    });
    assert!(first.contains("is ready"), "{first}");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_follows_metadata() {
    let Some((page, fixture, mut brokers)) = visit_cluster(2) else {
        return;
    };
    page.wait_for("#metadata", "phalanx metadata set KEY VALUE");
    let markup = "<img src=x onerror=alert(1)>";
    set_metadata(&fixture, 1, markup, markup);
    page.wait_for("#metadata dt", markup);
    page.wait_for("#metadata dd", markup);

    // A restarted member reaches the same version while the page isn't polling.
    page.run("Object.defineProperty(document, 'hidden', { value: true, configurable: true })");
    drop(brokers.pop());
    brokers.push(fixture.start(1, &BrokerSecurity::Plain));
    wait_for_view(&[&brokers[1]], &alive(0..2));
    set_metadata(&fixture, 1, "binary", "\u{1}\u{2}");
    wait_until("the value is replicated", TIMEOUT, || {
        let text = brokers[0].get("/metadata")?.to_string();
        text.contains("AQI=").then_some(()).ok_or(text)
    });
    page.run("delete document.hidden; document.dispatchEvent(new Event('visibilitychange'))");
    page.wait_for("#metadata", "AQI= (2 bytes in Base64)");

    assert_full_metadata_fits(&page);
    assert_only_changes_are_fetched(&page, &fixture);
    assert_constant_changes_are_shown(&page);
}

/// Fills member 0's metadata to both of its limits, 256 keys and 64 KiB.
fn assert_full_metadata_fits(page: &BrowserPage) {
    page.emulate("light", Viewport::PHONE);
    page.run(
        "for (let key = 100; key < 356; key++) fetch(`metadata/${key}`, { method: 'PUT', body: 'x'.repeat(253) })",
    );
    page.wait_for("#metadata summary", "256 keys");
    page.run("document.querySelector('#metadata details').open = true");
    page.wait_for("#metadata dd:last-child", "xx…");
    let overflow = page.run("return metadata.scrollWidth - metadata.clientWidth");
    assert_eq!(overflow, 0);
}

fn assert_only_changes_are_fetched(page: &BrowserPage, fixture: &BrokerFixture) {
    let sizes = |path: &str| -> Vec<usize> {
        let script = format!(
            "return performance.getEntriesByType('resource').filter(({{ name }}) => name.includes('{path}')).map((it) => it.decodedBodySize)"
        );
        serde_json::from_value(page.run(&script)).unwrap()
    };
    page.run("performance.clearResourceTimings()");
    set_metadata(fixture, 1, "zone", "east");
    page.wait_for("#metadata", "east");
    let polls = sizes("/topology").len();
    wait_until("the page has polled twice more", TIMEOUT, || {
        let count = sizes("/topology").len() - polls;
        (count >= 2).then_some(()).ok_or_else(|| count.to_string())
    });
    let fetched = sizes("/metadata?");
    assert!(matches!(fetched[..], [1..1_000]), "{fetched:?}");
}

/// Each change is an event, and a steady stream of events must not keep the page from polling.
fn assert_constant_changes_are_shown(page: &BrowserPage) {
    page.run(
        "const put = (count) => fetch('metadata/100', { method: 'PUT', body: count > 20 ? `late ${count}` : count })
            .then(() => setTimeout(put, 40, count + 1));
        put(0)",
    );
    page.wait_for("#metadata dd", "late");
}

fn set_metadata(fixture: &BrokerFixture, id: usize, key: &str, value: &str) {
    let (code, _, err) = fixture.run_admin(id, &["metadata", "set", key, value]);
    assert_eq!(code, Some(0), "{err}");
}

pub(crate) fn visit(page: &BrowserPage, fixture: &BrokerFixture) {
    wait_until("the dashboard is served", TIMEOUT, || {
        let (head, _) = request(fixture.admin_port(0), "GET", "/")?;
        let is_served = head.starts_with("HTTP/1.0 200");
        is_served.then_some(()).ok_or(head)
    });
    page.navigate(&fixture.admin_url(0));
}

/// Starts a plaintext cluster and opens broker 0's dashboard, unless there is no browser.
fn visit_cluster(size: u16) -> Option<(BrowserPage, BrokerFixture, Vec<BrokerProcess>)> {
    let page = BrowserPage::open()?;
    let fixture = BrokerFixture::new(size);
    let security: Vec<_> = (0..size).map(|_| BrokerSecurity::Plain).collect();
    let brokers = fixture.start_cluster(&security);
    visit(&page, &fixture);
    Some((page, fixture, brokers))
}

/// Starts three brokers that keep a stopped one suspect for longer than even a slow browser needs.
fn start_patient_cluster(fixture: &BrokerFixture) -> [BrokerProcess; 3] {
    let brokers = [0, 1, 2].map(|id| {
        let mut variables = fixture.variables(id, &BrokerSecurity::Plain, &[0, 1, 2]);
        variables.extend([
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SUSPICIONFLOOR",
                "5m".to_owned(),
            ),
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT",
                "5m".to_owned(),
            ),
        ]);
        fixture.start_with_env(id, &variables)
    });
    wait_for_view(&brokers.each_ref(), &alive(0..3));
    brokers
}

fn assert_connectivity_check(page: &BrowserPage) {
    assert_eq!(cells(page, "verifies"), [""; 0]);
    wait_for_cells(page, "sees", &["0 sees 1", "0 sees 2"]);
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "All 6 pairs passed");
    let verified = [
        "0 reaches and trusts 1",
        "0 reaches and trusts 2",
        "1 reaches and trusts 0",
        "1 reaches and trusts 2",
        "2 reaches and trusts 0",
        "2 reaches and trusts 1",
    ];
    wait_for_cells(page, "verifies", &verified);
    let legend = page.text(".pairs .legend");
    for sign in page.text("#matrix").matches(|c: char| !c.is_ascii()) {
        assert!(legend.contains(sign), "expected {sign} in: {legend}");
    }
}

/// A plaintext broker tries to join the TLS cluster.
fn assert_refusal_is_shown(page: &BrowserPage, fixture: &BrokerFixture) {
    let mut plaintext_broker = fixture.start_with(3, &BrokerSecurity::Plain, &[0]);
    assert_eq!(plaintext_broker.wait().code(), Some(4));
    let card = "#refusals article[data-code='SecurityMismatch']";
    page.wait_for(
        card,
        "TLS is enabled on this node but disabled on the peer.",
    );
    page.wait_for(card, "on every node or on none");
    page.wait_for(
        "#timeline li[data-kind='Refused']",
        "was refused: SecurityMismatch",
    );
    page.wait_for("#attention", "No problems detected.");
    page.wait_for("#verdict", "All 3 members are alive");
}

fn assert_death_is_shown(page: &BrowserPage, brokers: &mut [BrokerProcess]) {
    brokers[2].signal("KILL");
    brokers[2].wait();
    wait_for_view(&[&brokers[0]], &all_but(0..3, 2, "dead"));
    page.wait_for("#verdict", "2 of 3 members are alive");
    page.wait_for("#attention", "Member 2 exited without leaving");
    let attention = page.text("#attention");
    assert!(!attention.contains("brokers"), "{attention}");
    page.wait_for("#check-result", "Members have changed since");
    page.wait_for("#members tbody tr:first-child time", "for ");
    page.wait_for("#members tbody tr:first-child", "process exited");
    page.wait_for(
        "#timeline li[data-kind='MemberDied']",
        "2 was declared dead (",
    );
    wait_for_cells(page, "holds-dead", &["0 sees 2 as dead"]);
    wait_for_cells(
        page,
        "verifies",
        &["0 reaches and trusts 1", "1 reaches and trusts 0"],
    );
    let title = page.run("return document.title");
    assert_eq!(title, "(!) 2 of 3 alive – Phalanx");
    wait_until("member 2's metadata is gone", TIMEOUT, || {
        let text = page.text("#metadata");
        (!text.contains("Member 2")).then_some(()).ok_or(text)
    });
}

fn assert_accessible(page: &BrowserPage) {
    page.assert_readable();
    page.emulate("dark", Viewport::PHONE);
    let lowest = page.run(
        "const top = (section) => section.getBoundingClientRect().top;
        return [...document.querySelectorAll('section')].sort((a, b) => top(b) - top(a))[0].className",
    );
    assert_eq!(lowest, "timeline", "the events should bury no other panel");
    let lines = page.run(
        "const address = document.querySelector('#members .address');
        const real = address.textContent;
        address.textContent = '[2001:db8:85a3::8a2e:370:7334]:26502';
        const range = new Range();
        range.selectNodeContents(address);
        const lines = range.getClientRects().length;
        address.textContent = real;
        return lines",
    );
    assert_eq!(lines, 1, "an address should not wrap");
    let heights = page.run(
        "const { scrollHeight, clientHeight } = document.getElementById('timeline'); return [scrollHeight, clientHeight]",
    );
    assert_eq!(heights[0], heights[1], "every event should be visible");
    screenshot(page, "dashboard-phone");
    let background = || page.run("return getComputedStyle(document.body).backgroundColor");
    let dark = background();
    page.emulate("light", Viewport::PHONE);
    assert_ne!(background(), dark);

    page.run("document.activeElement.blur(); scrollTo(0, 0)");
    let mut focused = Vec::new();
    for _ in 0..14 {
        page.press(TAB);
        // The two metadata summaries have no standard role to compare.
        if page.text("#metadata summary:focus").is_empty() {
            focused.push(page.focused());
        }
        let outline = page.run("return getComputedStyle(document.activeElement).outlineStyle");
        assert_eq!(outline, "solid", "the focus should be visible: {focused:?}");
    }
    let expected = [
        ("link", "Skip to main content"),
        ("link", "Connectivity"),
        ("link", "Refusals"),
        ("link", "Certificates"),
        ("link", "Metadata"),
        ("link", "Events"),
        ("region", "Members"),
        ("region", "Connectivity"),
        ("button", "Test all pairs"),
        ("region", "Certificates"),
        ("searchbox", "Filter events"),
        ("log", "Events"),
    ];
    let expected = expected.map(|(role, name)| (role.to_owned(), name.to_owned()));
    assert_eq!(focused, expected);
    page.run("document.getElementById('filter').focus()");
    page.press("suspected");
    page.wait_for("#timeline", "2 is suspected by ");
    assert!(!page.text("#timeline").contains("joined"));

    let refusal = page.text("#refusals article small");
    let (_, correlation) = refusal.rsplit_once(' ').unwrap();
    for (wanted, found) in [
        ("MemberDied", "declared dead"),
        (correlation, "was refused"),
    ] {
        page.run("document.getElementById('filter').select()");
        page.press(wanted);
        page.wait_for("#timeline li:only-child", found);
    }
}

fn assert_no_external_requests(page: &BrowserPage, fixture: &BrokerFixture) {
    let resources =
        page.run("return performance.getEntriesByType('resource').map(({ name }) => name)");
    let requested: Vec<_> = resources
        .as_array()
        .unwrap()
        .iter()
        .map(|name| name.as_str().unwrap())
        .collect();
    assert!(
        requested.iter().any(|name| name.ends_with("/topology")),
        "{requested:?}"
    );
    let is_ours =
        |name: &&str| name.starts_with(&fixture.admin_url(0)) || name.starts_with("data:");
    assert!(
        requested.iter().all(is_ours),
        "the page should make no external requests: {requested:?}"
    );
    assert_eq!(page.console_errors(), [""; 0]);
}

fn assert_disconnect_is_shown(page: &BrowserPage, brokers: Vec<BrokerProcess>) {
    drop(brokers);
    page.wait_for("#link", "no response since ");
    page.wait_for("#link", "showing the last known state");
    page.wait_for("#verdict", "The node is not responding");
    page.assert_readable();
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_withdraws_outdated_verdicts() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let title = || page.run("return document.title");
    let fixture = BrokerFixture::new(3);
    let start = |id| fixture.start(id, &BrokerSecurity::Plain);
    let brokers = [0, 1].map(start);
    wait_for_view(&brokers.each_ref(), &alive(0..2));
    visit(&page, &fixture);
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "All 2 pairs passed");
    let _latecomer = start(2);
    page.wait_for("#check-result", "Members have changed since");
    page.wait_for("#attention", "No problems detected.");

    brokers[0].process.stop();
    page.wait_for("#verdict", "The node is not responding");
    assert_eq!(title(), "(!) No response – Phalanx");
    assert_eq!(page.text("#attention"), "");
    brokers[0].signal("CONT");
    page.wait_for("#attention", "No problems detected.");

    page.run("Object.defineProperty(document, 'hidden', { value: true })");
    page.run("document.dispatchEvent(new Event('visibilitychange'))");
    assert_eq!(title(), "Phalanx");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_marks_members_as_stale_while_cut_off() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(5);
    let brokers = fixture.start_cluster(&[const { BrokerSecurity::Plain }; 5]);
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, &fixture);
    let wait_for_rows = |marked: &str, green: &str| {
        let expected = serde_json::json!({ "marked": marked, "green": green });
        wait_until(&format!("the rows are {expected}"), TIMEOUT, || {
            let rows = page.run(
                "const rows = [...members.querySelectorAll('tbody tr')];
                const ids = (test) => rows.filter(test).map((row) => row.dataset.member).sort().join();
                const colour = (parent) => getComputedStyle(parent.querySelector('i')).backgroundColor;
                return {
                    marked: ids((row) => row.innerText.includes('may be out of date')),
                    green: ids((row) => colour(row) === colour(document.querySelector('.legend'))),
                }",
            );
            (rows == expected)
                .then_some(())
                .ok_or_else(|| rows.to_string())
        });
    };

    // Broker 1 keeps running, so that one of the marked members is always listed as alive.
    for broker in &brokers[2..] {
        broker.process.stop();
    }
    page.wait_for("#verdict", "This node may be cut off");
    page.wait_for("#reachability", "Reachability: cut off");
    page.wait_for("#timeline li[data-kind='ReachabilityLost']", "is cut off");
    wait_for_rows("1,2,3,4", "0");
    page.assert_readable();

    brokers[2].signal("CONT");
    wait_for_rows("", "0,1,2");
    page.wait_for("#reachability", "Reachability: connected");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_keeps_token_in_session_storage() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[0, 1]);
    variables.push(("MANAGEMENT_SERVER_TOKEN", TOKEN.to_owned()));
    let _broker = fixture.start_with_env(0, &variables);
    visit(&page, &fixture);
    page.wait_for("#verdict", "Token required");
    assert_eq!(page.text("#unlock-error"), "");
    page.run("sessionStorage['phalanx.token'] = 'superseded'");
    visit(&page, &fixture);
    page.wait_for("#unlock-error", "no longer accepts the saved token");
    let shown = page.run("return [panels.hidden, members.childElementCount]");
    assert_eq!(shown, serde_json::json!([true, 0]));
    // A password field has no standard role to compare.
    assert_eq!(page.focused().1, "Token");
    assert_bad_tokens_get_another_try(&page);
    page.press(&format!(" {TOKEN} {ENTER}"));
    page.wait_for("#attention", "1 of 2 voters responding");
    assert!(page.has_focus("main"));
    page.wait_for("#certificates", "TLS is disabled");
    let _other = fixture.start(1, &BrokerSecurity::Plain);
    page.wait_for("#timeline", "1 joined");
    page.navigate(&fixture.admin_url(0));
    page.wait_for("#verdict", "All 2 members are alive");
    let kept = page
        .run("return [location.href, document.cookie, localStorage.length, sessionStorage.length]");
    assert_eq!(
        kept,
        serde_json::json!([format!("{}/", fixture.admin_url(0)), "", 0, 1])
    );
    assert_refusals_are_collapsed(&page, &fixture);
}

fn assert_bad_tokens_get_another_try(page: &BrowserPage) {
    for (token, message) in [
        ("''", "Enter the token"),
        ("'8d6bff1b2c0e4a7f94'", "Invalid token."),
        ("'  '", "Enter the token"),
        ("'“8d6bff1b2c0e4a7f93”'", "It can only contain"),
        ("'a'.repeat(100_000)", "Could not check the token"),
    ] {
        page.run(&format!("document.getElementById('token').value = {token}"));
        page.press(ENTER);
        page.wait_for("#unlock-error", message);
        assert!(page.has_focus("#token"), "{token}");
        assert_eq!(page.run("return sessionStorage.length"), 0, "{token}");
    }
    page.assert_readable();
}

/// The refusals must be collapsed even though each comes from a different source port.
fn assert_refusals_are_collapsed(page: &BrowserPage, fixture: &BrokerFixture) {
    for _ in 0..30 {
        send_and_close(fixture.port(0), INVALID_FRAME);
    }
    page.wait_for("#timeline li[data-kind='Refused']", "and 9 more until ");
    let lines =
        page.run("return document.querySelectorAll('#timeline li[data-kind=Refused]').length");
    assert_eq!(lines, 1);
    page.wait_for("#timeline", "1 joined");
    assert_eq!(search(page, "refused").len(), 10);
    // These refusals are only logged at debug level.
    let card = page.text("#refusals article");
    assert!(
        card.contains("30 times") && !card.contains("Search"),
        "{card}"
    );
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_matrix_agrees_with_doctor() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let brokers = start_patient_cluster(&fixture);
    visit(&page, &fixture);
    page.wait_for("#verdict", "All 3 members are alive");
    brokers[2].process.stop();
    let (_, doctor, _) = fixture.run_admin(0, &["doctor", "--format", "json"]);
    let doctor: Vec<Value> = serde_json::from_str(&doctor).unwrap();
    let failed = doctor
        .iter()
        .filter(|it| it["tested"] == true && it["ok"] == false);
    let mut failed: Vec<_> = failed
        .map(|it| format!("{} to {}: {}", it["from"], it["to"], it["code"]).replace('"', ""))
        .collect();
    failed.sort();
    assert!(failed[0].starts_with("0 to 2: "), "{failed:?}");

    page.tab_to("#check-pairs");
    page.press(ENTER);
    page.wait_for("#check-result", "2 of 4 pairs failed");
    assert!(page.has_focus("#check-pairs"));
    let red = cells(&page, "fails");
    assert_eq!(red.len(), failed.len(), "{red:?}");
    for (cell, failure) in red.iter().zip(&failed) {
        assert!(cell.starts_with(failure), "expected {failure}, got {cell}");
        page.wait_for("#failed-pairs", cell);
    }
    page.wait_for("#failed-pairs", "2 did not run the test: ");
    page.assert_readable();

    brokers[2].signal("CONT");
    page.wait_for("#verdict", "All 3 members are alive");
    wait_for_cells(&page, "fails", &[]);
    page.wait_for("#check-result", "appeared or cleared since");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_keeps_failed_test_after_member_returns() {
    let Some((page, _fixture, brokers)) = visit_cluster(3) else {
        return;
    };
    page.wait_for("#verdict", "All 3 members are alive");
    brokers[2].process.stop();
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "2 of 4 pairs failed");
    let reasons = page.text("#failed-pairs");
    page.wait_for("#members tr[data-member='2']", "dead");

    brokers[2].signal("CONT");
    page.wait_for("#verdict", "All 3 members are alive");
    page.wait_for("#check-result", "2 of 4 pairs failed");
    page.wait_for("#check-result", "Members have changed since");
    assert_eq!(page.text("#failed-pairs"), reasons);
    assert_eq!(cells(&page, "fails"), [""; 0]);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_drops_ticks_of_member_that_died_and_returned() {
    let Some((page, _fixture, brokers)) = visit_cluster(3) else {
        return;
    };
    page.wait_for("#verdict", "All 3 members are alive");
    let set_hidden = |is_hidden: bool| {
        page.run(&format!(
            "Object.defineProperty(document, 'hidden', {{ value: {is_hidden}, configurable: true }});
            document.dispatchEvent(new Event('visibilitychange'))"
        ));
    };
    // A hidden tab doesn't poll, so it never sees the member listed as dead.
    for is_hidden in [false, true] {
        page.run("document.getElementById('check-pairs').click()");
        page.wait_for("#check-result", "All 6 pairs passed");
        set_hidden(is_hidden);
        brokers[2].process.stop();
        wait_for_view(&[&brokers[0]], &all_but(0..3, 2, "dead"));
        brokers[2].signal("CONT");
        wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
        set_hidden(false);
        page.wait_for("#check-result", "Members have changed since");
        page.wait_for("#verdict", "All 3 members are alive");
        let unaffected = ["0 reaches and trusts 1", "1 reaches and trusts 0"];
        wait_for_cells(&page, "verifies", &unaffected);
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_follows_restart_despite_wrong_clock() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let start = || fixture.start_cluster(&[BrokerSecurity::Plain]);
    let broker = start();
    page.run_on_load(COUNT_POLLS);
    page.run_on_load(
        "const now = Date.now, ahead = () => now() + 3 * 86_400_000;
        Date = class extends Date { constructor(at = ahead()) { super(at) } static now = ahead }",
    );
    visit(&page, &fixture);
    page.wait_for("#members time", " s");
    page.wait_for("#timeline", "is ready");
    let time = page.text("#timeline time");
    assert!(!time.contains('-'), "today's events need no date: {time}");
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "this node knew no other live members");

    drop(broker);
    page.wait_for("#link", "(connection failed)");
    let age = page.text("#members time");
    page.run("document.getElementById('check-pairs').click(); window.polls = 0");
    page.wait_for("#check-result", "The test could not run");
    wait_until("over ten seconds of polls have failed", TIMEOUT, || {
        let polls = page.run("return polls");
        (polls.as_u64() > Some(7))
            .then_some(())
            .ok_or_else(|| polls.to_string())
    });
    assert_eq!(page.text("#members time"), age);
    let colours = page.run(
        "return ['#members i.alive', '.legend i.left'].map((it) => getComputedStyle(document.querySelector(it)).backgroundColor)",
    );
    assert_eq!(colours[0], colours[1], "a stale page should show no green");

    let broker = start();
    page.wait_for("#timeline", "the node restarted");
    page.wait_for("#link", "as seen by node 0");
    assert_eq!(page.text("#check-result"), "");
    wait_until("both starts are listed", TIMEOUT, || {
        let text = page.text("#timeline");
        let is_listed = text
            .split("the node restarted")
            .all(|it| it.contains("is ready"));
        is_listed.then_some(()).ok_or(text)
    });
    let restarted_at = page
        .run("return Date.parse(document.querySelector('[data-kind=Restarted] time').dateTime)");
    assert_eq!(
        restarted_at,
        broker[0].get("/members").unwrap()[0]["generation"]
    );
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_follows_gateway_without_losing_focus() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let _brokers = fixture.start_cluster(&[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    set_metadata(&fixture, 1, "zone", "east");
    visit(&page, &fixture);
    page.wait_for("#metadata", "east");
    page.tab_to("#metadata summary");
    set_metadata(&fixture, 0, "zone", "west");
    page.wait_for("#metadata details:first-of-type", "west");

    let args = format!(
        "gateway --id web --bind 127.0.0.1:0 --management-port=-1 --join 127.0.0.1:{}",
        fixture.port(0)
    );
    let gateway = ChildProcess::spawn(
        "web",
        phalanx(&[]).args(args.split(' ')),
        fixture.directory(),
    );
    page.wait_for("#verdict", "All 3 members are alive");
    drop(gateway);
    page.wait_for("#members tr[data-member='web']", "dead");
    page.wait_for("#verdict", "2 members are alive, and 1 gateway is gone");
    assert_eq!(page.run("return document.title"), "2 alive – Phalanx");

    assert!(page.has_focus("[data-member='1'] summary"));
    page.press(ENTER);
    assert!(page.has_focus("details:not([open]) summary"));
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_keeps_time_in_member_id() {
    let Some((page, fixture, _brokers)) = visit_cluster(2) else {
        return;
    };
    let id = "web-2026-01-05T20:00:00Z";
    let args = format!(
        "gateway --id {id} --bind 127.0.0.1:0 --management-port=-1 --join 127.0.0.1:{}",
        fixture.port(0)
    );
    let _gateway = ChildProcess::spawn(
        "web",
        phalanx(&[]).args(args.split(' ')),
        fixture.directory(),
    );
    page.wait_for("#timeline", &format!("member {id} joined"));
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_says_which_end_refused() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let (fixture, ca) = (BrokerFixture::new(3), TestCa::new("ours"));
    let lifetimes = [(0, Duration::from_secs(15)), (1, DAY), (2, DAY)];
    let security = lifetimes.map(|(id, lifetime)| issue(&fixture, &ca, id, lifetime));
    let _brokers = fixture.start_cluster(&security);
    visit(&page, &fixture);
    page.wait_for("#attention [data-code='CertificateExpired']", "expired");
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "4 of 4 pairs failed");
    let refusals = [1, 2].map(|id| {
        let meaning = "a certificate has expired according to the refusing node's clock";
        format!("{id} refused a connection from 0: CertificateExpired: {meaning}")
    });
    for refusal in &refusals {
        page.wait_for("#failed-pairs", refusal);
    }
    assert_eq!(cells(&page, "fails"), refusals);
    assert_eq!(cells(&page, "refuses"), refusals);
    let own_row = page.run(
        "return [...matrix.querySelector('tbody tr').querySelectorAll('td')].map((it) => it.className)",
    );
    assert_eq!(own_row, serde_json::json!(["itself", "fails", "fails"]));
    page.assert_readable();

    let text = page.text("main");
    let utc = regex_lite::Regex::new(r"\d\d:\d\d:\d\dZ").unwrap();
    assert!(!utc.is_match(&text), "times should be local: {text}");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_shows_renewal_at_next_poll() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let (fixture, ca) = (BrokerFixture::new(1), TestCa::new("ours"));
    let _broker = fixture.start_cluster(&[issue(&fixture, &ca, 0, DAY * 3_000)]);
    page.run_on_load(COUNT_POLLS);
    visit(&page, &fixture);
    page.wait_for("#certificates", "2999 days left");
    wait_for_poll(&page);
    issue(&fixture, &ca, 0, DAY * 4_000);
    let (code, _, err) = fixture.run_admin(0, &["certs", "reload"]);
    assert_eq!(code, Some(0), "{err}");
    wait_for_poll(&page);
    let text = page.text("#certificates");
    assert!(text.contains("3999 days left"), "{text}");
}

/// Writes broker `id`'s certificate, which expires after `lifetime`, over any earlier one.
fn issue(fixture: &BrokerFixture, ca: &TestCa, id: usize, lifetime: Duration) -> BrokerSecurity {
    let mut params = CertificateParams::default();
    params.not_before = (SystemTime::from(now()) - DAY).into();
    params.not_after = (SystemTime::from(now()) + lifetime).into();
    let certificate = ca.issue_with(&params);
    let files = NodeCertFiles {
        chain: fixture.directory().join(format!("node{id}.pem")),
        key: fixture.directory().join(format!("node{id}.key")),
        trusted: None,
    };
    fs::write(&files.chain, certificate.chain).unwrap();
    fs::write(&files.key, certificate.key).unwrap();
    BrokerSecurity::Tls(files)
}

/// Waits for a whole poll to start and finish. The page must have been loaded with [`COUNT_POLLS`].
fn wait_for_poll(page: &BrowserPage) {
    page.run("window.polls = 0");
    wait_until("the page has polled", TIMEOUT, || {
        let polls = page.run("return polls");
        (polls.as_u64() >= Some(2))
            .then_some(())
            .ok_or_else(|| polls.to_string())
    });
}

/// Types `filter` into the event filter, and returns the lines that match.
fn search(page: &BrowserPage, filter: &str) -> Vec<String> {
    page.run("filter.focus(); filter.select()");
    page.press(filter);
    let lines = "return [...timeline.querySelectorAll('li[data-kind] span')].map((it) => `${it.textContent} `)";
    serde_json::from_value(page.run(lines)).unwrap()
}

/// Waits until the cells of `kind` match `expected`. A cell may briefly disappear while a slow
/// member is suspected.
fn wait_for_cells(page: &BrowserPage, kind: &str, expected: &[&str]) {
    wait_until(&format!("the cells are {expected:?}"), TIMEOUT, || {
        let seen = cells(page, kind);
        if seen == expected {
            Ok(())
        } else {
            Err(format!("{seen:?}"))
        }
    });
}

/// Returns the ARIA labels for all cells of `kind`, in order.
fn cells(page: &BrowserPage, kind: &str) -> Vec<String> {
    let script = format!(
        "return [...document.querySelectorAll('#matrix td.{kind}')].map((cell) => cell.getAttribute('aria-label'))"
    );
    page.run(&script)
        .as_array()
        .unwrap()
        .iter()
        .map(|label| label.as_str().unwrap().to_owned())
        .collect()
}

fn screenshot(page: &BrowserPage, name: &str) {
    page.run("scrollTo(0, 0)");
    save_screenshot(name, &page.screenshot());
}

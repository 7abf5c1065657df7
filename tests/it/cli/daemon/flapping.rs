//! A broker is paused repeatedly. Events, commands, metrics and the dashboard must show that it
//! flaps.

use crate::cli::admin::dashboard::visit;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, phalanx, request,
    wait_for_view,
};
use crate::support::wait_until;
use crate::support::webdriver::{BrowserPage, Viewport};

#[test]
fn repeatedly_paused_node_is_reported_as_flapping() {
    let fixture = BrokerFixture::new(3);
    let brokers = fixture.start_cluster(&[
        BrokerSecurity::Plain,
        BrokerSecurity::Plain,
        BrokerSecurity::Plain,
    ]);
    let others = [&brokers[0], &brokers[1]];
    let paused = &brokers[2];

    paused.process.stop();
    wait_for_view(&others, &all_but(0..3, 2, "dead"));
    paused.signal("CONT");
    wait_for_view(&others, &alive(0..3));
    paused.process.stop();
    wait_for_view(&others, &all_but(0..3, 2, "dead"));
    paused.signal("CONT");
    wait_for_view(&others, &alive(0..3));

    assert_one_flapping_event(others[0]);
    assert_counted_as_alive(&fixture);
    assert_dashboard_shows_flapping(&fixture);
}

fn assert_one_flapping_event(broker: &BrokerProcess) {
    let recent = broker.get("/events/recent").unwrap();
    let kinds: Vec<_> = recent["events"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|event| event["member"] == "2")
        .map(|event| event["kind"].as_str().unwrap())
        .collect();
    let ends = |kind: &&str| !["MemberSuspected", "MemberRefuted"].contains(kind);
    let kinds: Vec<_> = kinds.into_iter().filter(ends).collect();
    let expected = [
        "MemberJoined",
        "MemberDied",
        "MemberJoined",
        "MemberFlapping",
    ];
    assert_eq!(kinds, expected);
}

fn assert_counted_as_alive(fixture: &BrokerFixture) {
    let admin = format!("127.0.0.1:{}", fixture.admin_port(0));
    let args = ["members", "--admin", &admin, "--until", "2=alive"];
    let output = phalanx(&[]).args(args).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let port = format!("127.0.0.1:{}", fixture.port(2));
    let shown = String::from_utf8(output.stdout).unwrap();
    let row = shown.lines().find(|line| line.contains(&port));
    assert!(row.is_some_and(|row| row.contains("flapping")), "{shown}");
    let lines = [
        r#"phalanx_members{state="alive"} 3"#,
        "phalanx_members_flapping 1",
        r#"phalanx_live_members{role="broker"} 3"#,
    ];
    // A busy machine may cause a suspicion, and a suspect does not count as alive.
    wait_until(&format!("the metrics have {lines:?}"), TIMEOUT, || {
        let (_, metrics) = request(fixture.admin_port(0), "GET", "/metrics")?;
        let has_all = lines
            .iter()
            .all(|line| metrics.lines().any(|found| found == *line));
        has_all.then_some(()).ok_or(metrics)
    });
}

fn assert_dashboard_shows_flapping(fixture: &BrokerFixture) {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, fixture);
    page.wait_for("#verdict", "All 3 members are alive");
    page.wait_for("#attention", "2 is flapping.");
    page.wait_for("#members tr[data-member='2']", "flapping");
    page.wait_for("#timeline li[data-kind='MemberFlapping']", "2 is flapping");
}

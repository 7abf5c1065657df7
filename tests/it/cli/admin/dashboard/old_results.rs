//! Tests that the dashboard never presents an old result as current.

use std::time::Duration;

use phalanx_test_support::TestCa;

use super::{DAY, cells, issue, visit, visit_cluster, wait_for_cells};
use crate::cli::fixture::BrokerFixture;
use crate::support::webdriver::BrowserPage;

fn pass_all_pairs(page: &BrowserPage, members: usize) {
    page.wait_for("#verdict", &format!("All {members} members are alive"));
    page.run("document.getElementById('check-pairs').click()");
    let pairs = members * (members - 1);
    page.wait_for("#check-result", &format!("All {pairs} pairs passed"));
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_withdraws_ticks_when_cut_off() {
    let Some((page, _fixture, brokers)) = visit_cluster(5) else {
        return;
    };
    pass_all_pairs(&page, 5);
    // Broker 1 keeps running, so that no death can withdraw its ticks.
    for broker in &brokers[2..] {
        broker.process.stop();
    }
    page.wait_for("#verdict", "This node may be cut off");
    assert_eq!(cells(&page, "verifies"), [""; 0]);
    page.wait_for("#check-result", "since then");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_greys_out_an_old_test() {
    let Some((page, _fixture, _brokers)) = visit_cluster(3) else {
        return;
    };
    pass_all_pairs(&page, 3);
    assert_eq!(cells(&page, "old"), [""; 0]);
    // The page takes the time from the node's responses.
    page.run("const parse = window.Date.parse; window.Date.parse = (text) => parse(text) + 61_000");
    wait_for_cells(&page, "sees", &["0 sees 1", "0 sees 2"]);
    assert_eq!(cells(&page, "old"), cells(&page, "verifies"));
    let colours = page.run(
        "return ['#matrix .verifies', '.legend i.left'].map((it) => getComputedStyle(document.querySelector(it)).backgroundColor)",
    );
    assert_eq!(colours[0], colours[1]);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_of_expired_node_vouches_for_no_other() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let (fixture, ca) = (BrokerFixture::new(3), TestCa::new("ours"));
    let security = [0, 1, 2].map(|id| issue(&fixture, &ca, id, DAY));
    let _brokers = fixture.start_cluster(&security);
    visit(&page, &fixture);
    pass_all_pairs(&page, 3);
    let renew = |id, lifetime| {
        issue(&fixture, &ca, id, lifetime);
        let (code, _, err) = fixture.run_admin(id, &["certs", "reload"]);
        assert_eq!(code, Some(0), "{err}");
    };
    for id in [2, 1, 0] {
        renew(id, Duration::from_secs(20));
    }
    page.wait_for("#verdict", "This node's certificate has expired");
    assert_eq!(cells(&page, "verifies"), [""; 0]);

    renew(1, 100 * DAY);
    page.wait_for("#certificates [data-member='1']", "can't learn of renewals");
    page.wait_for("#members [data-member='1']", "unknown");
    page.wait_for("#certificates [data-member='0']", "expired");
    assert_eq!(page.text("[data-code='MemberCertificateExpired']"), "");
    page.assert_readable();

    renew(0, 100 * DAY);
    page.wait_for("#certificates [data-member='1']", "99 days left");
    page.wait_for("#attention", "The certificate on member 2 has expired");
}

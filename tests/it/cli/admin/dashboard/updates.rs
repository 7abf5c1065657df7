//! Tests that the dashboard stays current without disturbing its reader.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{COUNT_POLLS, set_metadata, visit, wait_for_poll};
use crate::cli::fixture::{BrokerFixture, BrokerSecurity, phalanx};
use crate::support::ChildProcess;
use crate::support::webdriver::{BrowserPage, Viewport};

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_keeps_selection_and_scroll_position() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(3);
    let mut brokers = fixture.start_cluster(&[const { BrokerSecurity::Plain }; 3]);
    page.run_on_load(COUNT_POLLS);
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, &fixture);
    set_metadata(&fixture, 1, "zone", "east");
    page.wait_for("#metadata dd", "east");
    // Shorten the list, so that it scrolls without needing many events.
    page.run("timeline.style.maxHeight = '5rem'; timeline.scrollTop = 40");
    assert_eq!(page.run("return timeline.scrollTop"), 40);
    let reading = || {
        page.run(
            "const top = (element) => Math.round(element.getBoundingClientRect().top);
            const line = [...timeline.children].find((line) => top(line) >= top(timeline));
            const offset = top(line) - top(timeline);
            window.firstOffset ??= offset;
            // Lines have fractional heights, but the list scrolls by whole pixels.
            return [line.textContent, Math.abs(offset - firstOffset) <= 3]",
        )
    };

    wait_for_poll(&page);
    let position = reading();
    for (selector, key) in [
        ("#timeline li:last-child span", "api"),
        ("#metadata dd:last-child", "release"),
    ] {
        let selected = select(&page, selector);
        set_metadata(&fixture, 1, key, "value");
        page.wait_for("#metadata", key);
        wait_for_poll(&page);
        assert_eq!(selection(&page), selected);
        assert_eq!(reading(), position);
    }

    // The member's row moves to the top while it is dead, and back when it returns.
    let address = select(&page, "#members [data-member='2'] .address");
    drop(brokers.pop());
    page.wait_for("#members tbody tr:first-child", "dead");
    assert_eq!(selection(&page), address);
    brokers.push(fixture.start(2, &BrokerSecurity::Plain));
    page.wait_for("#members tbody tr:last-child[data-member='2']", "alive");
    assert_eq!(selection(&page), address);
    assert_eq!(reading(), position);
    assert_eq!(page.text("#members [data-member='2'] .cause"), "");
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_holds_long_member_list_still() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(1);
    let _broker = fixture.start_cluster(&[BrokerSecurity::Plain]);
    let start = |number: usize| {
        let id = format!("gateway-{number}");
        let args = format!(
            "gateway --id {id} --bind 127.0.0.1:0 --management-port=-1 --join 127.0.0.1:{}",
            fixture.port(0)
        );
        let mut command = phalanx(&[]);
        ChildProcess::spawn(&id, command.args(args.split(' ')), fixture.directory())
    };
    let mut gateways: BTreeMap<_, _> = (1..=21).map(|number| (number, start(number))).collect();
    page.emulate("light", Viewport::DESKTOP);
    visit(&page, &fixture);
    page.wait_for("#verdict", "All 22 members are alive");
    assert_headings_are_whole(&page);
    assert_member_headings_stay_in_view(&page);

    // The list scrolls on a desktop, whereas the whole page does on a phone.
    for viewport in [Viewport::DESKTOP, Viewport::PHONE] {
        page.emulate("light", viewport);
        let row = |number: usize| format!("#members [data-member='gateway-{number}']");
        // A row that is out of sight dies and returns, and then a selected one at the top of the view.
        for (number, neighbour) in [(20, 6), (6, 7)] {
            page.run(&format!(
                "document.querySelector({:?}).scrollIntoView()",
                row(6)
            ));
            let selected = select(&page, &format!("{} b", row(6)));
            let top = || {
                let script = format!(
                    "const row = document.querySelector({:?}), list = row.closest('.scroll');
                    return row.getBoundingClientRect().top - (list.scrollTop ? list.getBoundingClientRect().top : 0)",
                    row(neighbour)
                );
                page.run(&script).as_f64().unwrap()
            };
            let before = top();
            gateways.remove(&number);
            page.wait_for(&row(number), "dead");
            assert!((top() - before).abs() <= 3.0, "{before} became {}", top());
            assert_eq!(selection(&page), selected);

            gateways.insert(number, start(number));
            page.wait_for(&row(number), "alive");
            assert_eq!(selection(&page), selected);
            // A row that returns within the view has to push its neighbour down.
            if number == 20 {
                assert!((top() - before).abs() <= 3.0, "{before} became {}", top());
            }
        }
    }
}

fn assert_member_headings_stay_in_view(page: &BrowserPage) {
    let heading = page.run(
        "const list = members.parentNode;
        list.scrollTop = list.scrollHeight;
        const { x, y } = list.getBoundingClientRect();
        return document.elementFromPoint(x + 20, y + 10).textContent",
    );
    assert_eq!(heading, "Member");
}

fn assert_headings_are_whole(page: &BrowserPage) {
    let clipped = page.run(
        "return [...document.querySelectorAll('#matrix thead th')].filter((heading) => {
            const text = new Range();
            text.selectNodeContents(heading);
            return text.getBoundingClientRect().height > heading.getBoundingClientRect().height;
        }).length",
    );
    assert_eq!(clipped, 0);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_keeps_selection_while_refusal_repeats() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let broker = fixture.start_with(0, &fixture.certificates()[0], &[]);
    page.run_on_load(COUNT_POLLS);
    visit(&page, &fixture);
    page.wait_for("#timeline", "is ready");
    let refuse = || fixture.start_with(1, &BrokerSecurity::Plain, &[0]).wait();
    refuse();
    page.wait_for("#refusals", "Search");
    let line = "#timeline li[data-kind='Refused']";
    page.wait_for(line, "was refused");
    for selector in [&format!("{line} small"), "#refusals .correlation"] {
        let selected = select(&page, selector);
        refuse();
        wait_for_poll(&page);
        assert_eq!(selection(&page), selected);
    }
    page.wait_for(line, "more until");

    page.run("getSelection().removeAllRanges()");
    let refusals = broker.events("Refused");
    let latest = refusals.last().unwrap()["correlation"].as_str().unwrap();
    page.wait_for("#refusals .correlation", latest);
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_holds_each_panel_still_while_another_resizes() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let _broker = fixture.start_with(0, &fixture.certificates()[0], &[]);
    visit(&page, &fixture);
    page.wait_for("#timeline", "is ready");
    let change_keys = |method: &str, expected: &str| {
        page.run(&format!(
            "for (let key = 0; key < 15; key++) fetch(`metadata/${{key}}`, {{ method: '{method}', body: 'x'.repeat(150) }})"
        ));
        page.wait_for("#metadata", expected);
    };
    let add_keys = || change_keys("PUT", "15 keys");
    let remove_keys = || change_keys("DELETE", "No metadata yet");
    let assert_stays_put = |selector: &str, change: &dyn Fn()| {
        let top = || {
            let script =
                format!("return document.querySelector({selector:?}).getBoundingClientRect().top");
            page.run(&script).as_f64().unwrap()
        };
        let before = top();
        change();
        let after = top();
        assert!(
            (after - before).abs() <= 3.0,
            "{selector} moved from {before} to {after}"
        );
    };

    // Lengthen the list, so that the page can scroll to it without needing many events.
    page.run("timeline.style.minHeight = '27rem'");
    for viewport in [Viewport::LAPTOP, Viewport::PHONE] {
        page.emulate("light", viewport);
        for panel in ["#timeline-title", "#certificates-title"] {
            for change in [&add_keys as &dyn Fn(), &remove_keys] {
                page.run(&format!(
                    "document.querySelector({panel:?}).scrollIntoView()"
                ));
                assert_stays_put(panel, change);
            }
        }
    }

    // A short last panel never reaches the top of the window, but the link to it gives it away.
    page.run("timeline.style.minHeight = ''");
    page.run("document.querySelector('nav a:last-child').click()");
    assert_stays_put("#timeline-title", &add_keys);

    // The pointer shows what is being read, even if another panel takes up more of the window.
    page.emulate("light", Viewport::LAPTOP);
    let spot = page.locate("#certificates li");
    page.drag("mouse", spot, spot);
    assert_stays_put("#certificates-title", &|| {
        fixture.start_with(1, &BrokerSecurity::Plain, &[0]).wait();
        page.wait_for("#refusals", "Search");
    });
}

/// A browser allows six connections to a server, across all of its tabs.
#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_stays_current_in_ten_tabs() {
    let Some(page) = BrowserPage::open() else {
        return;
    };
    let fixture = BrokerFixture::new(2);
    let mut brokers = fixture.start_cluster(&[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    let tabs = [(); 10].map(|()| {
        let tab = page.open_tab();
        visit(&page, &fixture);
        page.wait_for("#verdict", "All 2 members are alive");
        tab
    });
    drop(brokers.pop());
    for tab in &tabs {
        page.switch_to(tab);
        page.wait_for("#members [data-member='1']", "dead");
        page.wait_for("#timeline", "1 was declared dead");
        assert_eq!(page.text("#timeline").matches("1 joined").count(), 1);
    }
}

/// Selects an element's contents, and returns the selected text.
fn select(page: &BrowserPage, selector: &str) -> Value {
    page.run(&format!(
        "getSelection().selectAllChildren(document.querySelector({selector:?}))"
    ));
    let selected = selection(page);
    assert_ne!(selected, "");
    selected
}

fn selection(page: &BrowserPage) -> Value {
    page.run("return getSelection().toString()")
}

//! Tests the dashboard's event filter.

use std::assert_matches;

use serde_json::json;

use super::{search, visit_cluster};
use crate::cli::daemon::log_flood::{INVALID_FRAME, send_and_close};
use crate::cli::fixture::{BrokerSecurity, TIMEOUT, alive, all_but, wait_for_view};
use crate::support::wait_until;

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_searches_events_by_id_and_words() {
    let Some((page, fixture, mut brokers)) = visit_cluster(3) else {
        return;
    };
    for _ in 0..2 {
        drop(brokers.pop());
        wait_for_view(&[&brokers[0]], &all_but(0..3, 2, "dead"));
        brokers.push(fixture.start(2, &BrokerSecurity::Plain));
        wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
    }
    for filter in [
        "member 2 dead",
        " DEAD  2 ",
        "MemberDied",
        "node 2 dead",
        "2, dead",
        "\"2 dead\"",
    ] {
        wait_until(&format!("{filter:?} finds both deaths"), TIMEOUT, || {
            let found = search(&page, filter);
            let is_found = found.len() == 2 && found.iter().all(|it| it.contains("2 was declared"));
            is_found.then_some(()).ok_or_else(|| found.join("\n"))
        });
    }
    // Every member's address contains both digits.
    for id in [1, 2] {
        let found = search(&page, &id.to_string());
        let is_about_member = |line: &String| line.contains(&format!("member {id} "));
        assert!(!found.is_empty());
        assert!(found.iter().all(is_about_member), "{found:#?}");
    }
    let joins = search(&page, &format!("127.0.0.1:{} joined", fixture.port(1)));
    assert_matches!(&joins[..], [it] if it.contains("member 1 joined"));
    assert_eq!(search(&page, "member 1 dead"), [""; 0]);
}

/// The real event takes minutes to provoke, so this adds one to the node's responses.
#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_finds_unlisted_members() {
    let Some((page, _fixture, _brokers)) = visit_cluster(1) else {
        return;
    };
    page.run(
        "const realFetch = fetch;
        window.fetch = async (url, ...rest) => {
            const response = await realFetch(url, ...rest);
            if (!String(url).includes('events/recent')) return response;
            window.fetch = realFetch;
            const recent = await response.json();
            recent.events.push({ id: `${parseInt(recent.last)}-999`, at: new Date().toISOString(),
                kind: 'MembersUnlisted', text: 'stopped expecting them', members: ['7', '12'] });
            return new Response(JSON.stringify(recent), response);
        }",
    );
    page.wait_for("#timeline li.watch", "stopped expecting");
    for (filter, count) in [("7", 1), ("member 12", 1), ("2", 0)] {
        assert_eq!(search(&page, filter).len(), count, "{filter}");
    }
}

#[ignore = "slow; run by `.ci/run book`"]
#[test]
fn browser_dashboard_finds_every_pasted_event() {
    let Some((page, fixture, mut brokers)) = visit_cluster(3) else {
        return;
    };
    page.wait_for("#timeline", "gained quorum");
    brokers.truncate(1);
    for _ in 0..2 {
        send_and_close(fixture.port(0), INVALID_FRAME);
        send_and_close(fixture.port(0), INVALID_FRAME);
    }
    for words in ["lost quorum", "declared dead", "more until"] {
        page.wait_for("#timeline", words);
    }

    let oldest = page.text("#timeline li:last-child time");
    page.wait_for("#timeline-range", &format!("goes back to {oldest}"));

    // Each line is pasted whole, without its time, and cut off in the middle of a word.
    let lines = page.run(
        "return [...timeline.children].map((line) => {
            const text = line.querySelector('span').innerText;
            return [line.dataset.key, [line.innerText, text, text.slice(2, -2), text.replace(/til [\\d: -]+$/, '')]];
        })",
    );
    let lines: Vec<(String, Vec<String>)> = serde_json::from_value(lines).unwrap();
    for (id, texts) in &lines {
        for text in texts {
            let found = page.run(&format!(
                "filter.value = {}.replaceAll('\\n', ' ');
                filter.dispatchEvent(new Event('input'));
                return [...timeline.children].some((line) => line.dataset.key === '{id}')",
                json!(text)
            ));
            assert_eq!(found, true, "{text:?} should find its event");
        }
    }
}

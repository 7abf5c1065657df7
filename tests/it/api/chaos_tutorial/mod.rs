//! The book's chaos and partition tests, along with the cache that they exercise.

mod cache;

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use phalanx::{NodeBuilder, simulation};
use tokio::time::sleep;

use cache::{BoxError, Cache};

#[test]
fn cache_drops_value_overwritten_during_partition() {
    simulation::for_each_seed(1..=3, async |network| {
        let mut caches = Vec::new();
        for id in ["1", "2", "3"] {
            caches.push(Cache::join(network.node(id).start().await?).await?);
        }
        sleep(Duration::from_secs(10)).await;
        let fruits = [
            "apple", "cherry", "grape", "pear", "pepper", "plum", "tomato",
        ];
        for fruit in fruits {
            caches[0].access(fruit, Some("green")).await?;
        }

        let cut = network.partition(&[&["1"], &["2", "3"]]);
        for fruit in fruits {
            caches[1].access(fruit, Some("red")).await?;
        }
        network.remove_rule(cut);
        sleep(Duration::from_secs(30)).await;

        for fruit in fruits {
            let value = caches[0].access(fruit, None).await?;
            assert!(value != "green", "the {fruit} is still green");
        }
        Ok(())
    });
}

#[test]
fn cache_returns_no_stale_value_after_heal() {
    let keys = |id: &str| (0..15).map(|n| format!("{id}/{n}")).collect::<Vec<_>>();
    let program = |id: String, node: NodeBuilder| async move {
        let cache = Cache::join(node.start().await?).await?;
        let client = Arc::clone(&cache);
        let writer = tokio::spawn(async move {
            for (value, pause) in [("old", 0), ("new", 2)] {
                for key in keys(&id) {
                    client.access(&key, Some(value)).await?;
                    tracing::info!("{key} is {value}");
                    sleep(Duration::from_secs(pause)).await;
                }
            }
            Ok::<_, BoxError>(keys(&id))
        });
        Ok((cache, writer))
    };
    simulation::for_each_seed(11..=14, async |network| {
        let members = network.chaos(3).run(program).await?;
        sleep(Duration::from_secs(15)).await;
        for (cache, writer) in members {
            for key in writer.await?? {
                assert!(cache.access(&key, None).await? != "old", "{key} is stale");
            }
        }
        Ok(())
    });
}

/// Runs `test` with the cache's bug reintroduced and returns the failure message. The message takes
/// the test's name from the thread name.
fn failure_without_fix(name: &str, test: fn()) -> String {
    let thread = thread::Builder::new().name(format!("api::chaos_tutorial::{name}"));
    let running = thread.spawn(move || {
        cache::HAS_BUG.set(true);
        test();
    });
    let failure = running
        .unwrap()
        .join()
        .expect_err("the test should find the bug");
    *failure.downcast().unwrap()
}

#[test]
fn partition_test_finds_stale_value() {
    let text = failure_without_fix(
        "cache_drops_value_overwritten_during_partition",
        cache_drops_value_overwritten_during_partition,
    );
    assert!(text.contains(" is still green"), "{text}");
    assert!(
        text.contains(", at tests"),
        "the path should be direct: {text}"
    );
}

/// The tutorial shows this run's failure message and report.
#[test]
#[ignore = "slow: shrinks a failing chaos run and renders its report in a browser"]
fn browser_shows_stale_value_of_chaos_tutorial() {
    let text = failure_without_fix(
        "cache_returns_no_stale_value_after_heal",
        cache_returns_no_stale_value_after_heal,
    );
    let page = "docs/tutorial/chaos-test.md";
    for line in phalanx_test_support::read_between(page, "```text\n", "```").lines() {
        let is_printed = line.split('…').all(|part| text.contains(part));
        assert!(is_printed, "update {line:?} in {page} to match:\n{text}");
    }

    if let Some(browser) = crate::support::browser::HeadlessBrowser::find() {
        let file = text.lines().find_map(|line| line.strip_prefix("report: "));
        let file = std::path::Path::new(file.unwrap());
        let drawn = browser.dump(file, "");
        for expected in [
            r#"class="fail">FAIL<"#,
            "<dt>Views</dt>",
            r#"<li class="log">"#,
        ] {
            assert!(
                drawn.contains(expected),
                "the page should contain {expected}"
            );
        }
        if let Some(window) = crate::support::webdriver::BrowserPage::open() {
            crate::support::browser::save_screenshot("chaos", &window.screenshot_report(file));
        }
    }
}

//! Tests that the programs in the book are parts of those in `examples/`, which are built and run.

use std::fs;
use std::time::Duration;

use phalanx::simulation::{self, Effect, Latency, Rule};
use phalanx::testing;
use tokio::time::Instant;

use super::page::{Page, pages, root};

#[path = "../../../examples/grpc.rs"]
#[expect(dead_code, reason = "the test calls `run`")]
mod grpc;
#[path = "../../../examples/http.rs"]
#[expect(dead_code, reason = "the test calls `run`")]
mod http;

#[path = "../../../examples/measure.rs"]
mod measure;
/// The page about the library shows parts of this program. The test runs the whole program.
#[path = "../../../examples/messages.rs"]
mod messages;
#[path = "../../../examples/shards.rs"]
mod shards;

#[tokio::test]
async fn the_program_about_messages_is_as_shown_and_says_what_it_should() {
    let program = bare(&fs::read_to_string(root().join("examples/messages.rs")).unwrap());
    let page = Page::open("docs/howto/messages.md");
    let shown: Vec<_> = page.text.split("```rust").skip(1).collect();
    assert_eq!(shown.len(), 4);
    for block in shown {
        let block = block.split("```").next().unwrap();
        assert!(
            program.contains(&bare(block)),
            "not in the program: {block}"
        );
    }
    let said = messages::run().await.unwrap();
    let failed = "the handler failed: invalid digit found in string";
    assert_eq!(said, ["42, dear 1", failed, "it rains", "3 lines"]);
}

#[tokio::test]
async fn existing_services_are_called_by_member_id() {
    let nodes = testing::cluster(2).await;
    assert_eq!(http::run(&nodes).await.unwrap(), "hello, member 2");
    assert_eq!(grpc::run(&nodes).await.unwrap(), "Serving");
}

#[tokio::test]
async fn the_connection_between_two_members_is_measured() {
    let nodes = testing::cluster(2).await;
    measure::answer(&nodes[1].messenger());
    let other = nodes[1].local();
    let measured = measure::measure(&nodes[0].messenger(), other.id()).await;
    let measured = measured.unwrap();
    let (round_trip, requests, bytes) = measured;
    assert!(round_trip < Duration::from_secs(1));
    assert!(requests > 0 && bytes > 0, "{measured:?}");
}

#[test]
fn existing_services_are_called_on_a_simulated_network_too() {
    simulation::each_seed([1], async |network| {
        let slow = Effect::Delay(Latency::constant(Duration::from_millis(50)));
        let nodes = [
            network.node(1).start().await?,
            network.node(2).start().await?,
        ];
        nodes[1].wait_until(|live| live.len() == 2).await?;
        network.impose(Rule::everywhere(None, slow));
        let began = Instant::now();
        assert_eq!(http::run(&nodes).await?, "hello, member 2");
        assert_eq!(grpc::run(&nodes).await?, "Serving");
        assert!(began.elapsed() > Duration::from_millis(200));
        Ok(())
    });
}

/// `.ci/run` tries 200 seeds. It also checks that the same test finds a known bug.
#[test]
fn no_shard_has_two_owners_whatever_the_seed() {
    simulation::each_seed(1..=3, async |network| shards::test(network, false).await);
}

#[test]
fn programs_are_shown_as_they_are() {
    let files = fs::read_dir(root().join("examples")).unwrap();
    let files = files.map(|entry| entry.unwrap().path());
    let programs: Vec<String> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .chain(
            ["tests/it/cache.rs", "examples/replicated_kv/src/job.rs"]
                .map(|path| root().join(path)),
        )
        .map(|path| bare(&fs::read_to_string(path).unwrap()))
        .collect();
    let mut count = 0;
    for page in pages() {
        let blocks = page.blocks();
        for block in blocks.iter().filter(|block| block.info == "rust") {
            let shown = bare(&block.lines.concat());
            let is_there = programs.iter().any(|program| program.contains(&shown));
            assert!(is_there, "{}:{}: in no program", page.file, block.line);
            count += 1;
        }
    }
    assert!(count > 5, "{count} programs");
}

/// Returns the text without spaces and line breaks.
fn bare(text: &str) -> String {
    text.split_whitespace().collect()
}

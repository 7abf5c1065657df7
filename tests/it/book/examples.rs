//! Tests that the book's Rust snippets are excerpts from the programs in `examples/`, and that
//! those programs work.
//!
//! Programs that open loopback sockets or measure time are run unmodified, and therefore in real
//! time.

use std::fs;
use std::time::Duration;

use phalanx::simulation::{self, FaultEffect, FaultRule, Latency};
use phalanx::testing;
use phalanx_test_support::{repository, seeds};
use tokio::time::Instant;

use super::page::{MarkdownPage, pages};

#[path = "../../../examples/discovery.rs"]
#[expect(dead_code, reason = "the test calls `run`")]
mod discovery;
#[path = "../../../examples/grpc.rs"]
#[expect(dead_code, reason = "the test calls `run`")]
mod grpc;
#[path = "../../../examples/http.rs"]
#[expect(dead_code, reason = "the test calls `run`")]
mod http;

/// The book only shows excerpts from this program, but the test runs all of it.
#[path = "../../../examples/messages.rs"]
mod messages;
#[path = "../../../examples/shards.rs"]
mod shards;

#[tokio::test]
async fn messages_example_runs_as_documented() {
    let program =
        without_whitespace(&fs::read_to_string(repository().join("examples/messages.rs")).unwrap());
    let page = MarkdownPage::open("docs/howto/messages.md");
    let (text, _) = page.text.split_once("\n## HTTP and gRPC\n").unwrap();
    let shown: Vec<_> = text.split("```rust").skip(1).collect();
    assert_eq!(shown.len(), 6);
    for block in shown {
        let block = block.split("```").next().unwrap();
        assert!(
            program.contains(&without_whitespace(block)),
            "not in the program: {block}"
        );
    }
    let output = messages::run().await.unwrap();
    let failed = "the handler failed: invalid digit found in string";
    assert_eq!(
        output,
        ["42, dear 1", failed, "it rains", "3 lines", "the sum is 6"]
    );
}

#[tokio::test]
async fn discovery_example_prints_documented_output() {
    let page = MarkdownPage::open("docs/howto/metadata.md");
    let blocks = page.blocks();
    let shown = blocks.iter().find(|block| block.info == "console").unwrap();
    assert_eq!(discovery::run().await.unwrap(), shown.lines);
}

#[tokio::test]
async fn http_and_grpc_route_by_member_id() {
    let nodes = testing::cluster(2).await;
    assert_eq!(http::run(&nodes).await.unwrap(), "hello, member 2");
    assert_eq!(grpc::run(&nodes).await.unwrap(), "Serving");
}

#[test]
fn http_and_grpc_work_on_simulated_network() {
    simulation::for_each_seed([1], async |network| {
        let slow = FaultEffect::Delay(Latency::constant(Duration::from_millis(50)));
        let nodes = [
            network.node(1).start().await?,
            network.node(2).start().await?,
        ];
        nodes[1].wait_until(|live| live.len() == 2).await?;
        network.add_rule(FaultRule::everywhere(None, slow));
        let began = Instant::now();
        assert_eq!(http::run(&nodes).await?, "hello, member 2");
        assert_eq!(grpc::run(&nodes).await?, "Serving");
        assert!(began.elapsed() > Duration::from_millis(200));
        Ok(())
    });
}

/// `.ci/run extended` runs this with 200 seeds, and also checks that it catches a known bug.
#[ignore = "takes seconds without --release"]
#[test]
fn shard_never_has_two_owners() {
    simulation::for_each_seed(seeds(1..=3), async |network| {
        shards::test(network, shards::Variant::Correct).await
    });
}

#[test]
fn book_snippets_match_example_sources() {
    let programs: Vec<String> = fs::read_dir(repository().join("examples"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .chain(
            [
                "tests/it/api/cache_example.rs",
                "examples/replicated_kv/src/leader_job.rs",
            ]
            .map(|path| repository().join(path)),
        )
        .map(|path| without_whitespace(&fs::read_to_string(path).unwrap()))
        .collect();
    let mut count = 0;
    // The README abridges its program, so it's tested separately.
    for page in pages().into_iter().filter(|page| page.file != "README.md") {
        let blocks = page.blocks();
        for block in blocks.iter().filter(|block| block.info == "rust") {
            let shown = without_whitespace(&block.lines.concat());
            let is_there = programs.iter().any(|program| program.contains(&shown));
            assert!(is_there, "{}:{}: in no program", page.file, block.line);
            count += 1;
        }
    }
    assert!(count > 5, "{count} programs");
}

fn without_whitespace(text: &str) -> String {
    text.split_whitespace().collect()
}

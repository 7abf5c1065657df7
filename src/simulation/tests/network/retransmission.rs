//! Tests that simulated TCP recovers once packet loss stops, in both scenarios and chaos tests.

use std::path::Path;

use crate::scenario::{LoadedScenario, SimRunner, run};
use crate::tests::{secs, seeds};
use crate::{PacketOutcome, Transcript, TranscriptDetail, TranscriptEntry, for_each_seed};
use phalanx_node::NodeBuilder;

const LOSS: &str = "[{at: 3s, for: 5s, link: {loss: 90%}}]";

/// Asserts that every segment arrives no later than its first retransmission after [`LOSS`] ends.
///
/// That retransmission comes 6.2 s after the original, or 7 s for a SYN. Waiting for the next
/// retransmission would take twice as long.
fn assert_retransmissions_pass(transcript: &Transcript) {
    let delays = transcript.entries().iter().filter_map(|entry| {
        if let TranscriptEntry::Sent(sent) = entry
            && let PacketOutcome::Arrives(delay) = sent.outcome
        {
            Some(delay)
        } else {
            None
        }
    });
    let (longest, seed) = (delays.max().unwrap(), transcript.seed());
    assert!(
        (secs(3)..secs(8)).contains(&longest),
        "seed {seed}: expected 3 to 8 s, got {longest:?}"
    );
}

#[test]
fn scenario_loses_no_retransmission_after_fault() {
    let text = format!("nodes: {{count: 3}}\ntimeline: {LOSS}");
    let scenario = LoadedScenario::parse(&text, Path::new("loss.yaml")).unwrap();
    for seed in seeds(1..=10) {
        let case = scenario.case(seed);
        let mut runner = SimRunner::with_detail(&case, TranscriptDetail::Packets);
        assert_eq!(run(&case, &mut runner).failure, None, "seed {seed}");
        assert_retransmissions_pass(runner.network().transcript());
    }
}

#[test]
fn chaos_loses_no_retransmission_after_fault() {
    for_each_seed(seeds(1..=10), async |network| {
        let program = async |_, builder: NodeBuilder| Ok(builder.start().await?);
        let chaos = network.chaos(3).duration(secs(10)).replay(LOSS);
        chaos.run(program).await?;
        assert_retransmissions_pass(&network.transcript());
        Ok(())
    });
}

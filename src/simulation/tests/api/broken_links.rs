//! Tests that a broken link between live members is reported, and that other faults aren't.

use std::time::Duration;

use tokio::time::sleep;

use super::diagnosis::count_logged;
use crate::tests::{TEN_MS, TestResult, secs, serve_echo};
use crate::{FaultEffect, FaultRule, IpProtocol, Latency, LossModel, Testbed, for_each_seed};
use phalanx_node::{Node, ProblemCode};
use phalanx_test_support::seeds;

const WARNING: &str = "cannot reach a live member directly";

/// Starts members 1 to 5, of which the last can be paused or crashed.
async fn start(network: &Testbed, udp: bool) -> TestResult<Vec<Node>> {
    network.set_timer_slack(TEN_MS);
    let builder = |id| network.node(id).configure(|config| config.udp = udp);
    let mut nodes = Vec::new();
    for id in 1..5 {
        nodes.push(builder(id).start().await?);
    }
    nodes.push(network.spawn(5, builder(5).start()).await??);
    serve_echo(&nodes).await?;
    sleep(secs(10)).await;
    Ok(nodes)
}

fn keep_calling(from: &Node, to: &Node) {
    let (messenger, to) = (from.messenger().clone(), to.id().clone());
    tokio::spawn(async move {
        loop {
            drop(messenger.request(&to, "echo", "").await);
            sleep(secs(1)).await;
        }
    });
}

/// Returns each node that reports a broken link, paired with the peer that it names.
fn reports(nodes: &[Node]) -> Vec<String> {
    let mut reports = Vec::new();
    for node in nodes {
        let problems = node.diagnosis().problems.into_iter();
        let broken = problems.filter(|it| it.code == ProblemCode::LinkBroken);
        let peers = broken.flat_map(|it| it.members);
        reports.extend(peers.map(|peer| format!("{}-{peer}", node.id())));
    }
    reports
}

#[test]
fn both_ends_report_broken_link_until_repaired() {
    use FaultEffect::{Cut, Reject};
    let (both_ways, one_way) = ([(4, 5), (5, 4)].as_slice(), [(4, 5)].as_slice());
    for (effect, links) in [(Cut, both_ways), (Cut, one_way), (Reject, both_ways)] {
        for_each_seed(seeds(1..=20), async |network| {
            let nodes = start(&network, true).await?;
            let cut = |(from, to): &(u8, u8)| network.add_link_rule(from, to, None, effect);
            let rules: Vec<_> = links.iter().map(cut).collect();
            sleep(secs(45)).await;
            assert_eq!(reports(&nodes), ["4-5", "5-4"], "{effect:?} {links:?}");
            assert_eq!(count_logged(&network, WARNING), 2);

            rules.into_iter().for_each(|it| network.remove_rule(it));
            sleep(secs(10)).await;
            assert_eq!(reports(&nodes), [""; 0]);
            Ok(())
        });
    }
}

#[test]
fn failed_calls_reveal_link_without_tcp() {
    for_each_seed(seeds(1..=20), async |network| {
        let nodes = start(&network, true).await?;
        let cut = network.add_link_rule(4, 5, Some(IpProtocol::Tcp), FaultEffect::Cut);
        keep_calling(&nodes[3], &nodes[4]);
        sleep(secs(45)).await;
        assert_eq!(reports(&nodes), ["4-5"]);
        sleep(secs(60)).await;
        assert_eq!(count_logged(&network, WARNING), 1, "the warning flapped");

        network.remove_rule(cut);
        sleep(secs(15)).await;
        assert_eq!(reports(&nodes), [""; 0]);
        Ok(())
    });
}

#[test]
fn broken_link_ends_with_its_member() {
    for_each_seed(seeds(1..=10), async |network| {
        let nodes = start(&network, true).await?;
        network.cut_one_way(4, 5);
        sleep(secs(45)).await;
        assert_eq!(reports(&nodes[..4]), ["4-5"]);
        network.crash(5);
        sleep(secs(15)).await;
        assert_eq!(reports(&nodes[..4]), [""; 0]);
        Ok(())
    });
}

#[test]
#[ignore = "takes seconds without --release"]
fn other_faults_are_no_broken_link() {
    fn everywhere(network: &Testbed, protocol: Option<IpProtocol>, effect: FaultEffect) {
        network.add_rule(FaultRule::everywhere(protocol, effect));
    }
    fn lose(percent: u32) -> FaultEffect {
        FaultEffect::Lose(LossModel::percent(percent))
    }
    fn delay() -> FaultEffect {
        FaultEffect::Delay(Latency::constant(Duration::from_millis(1_500)))
    }
    type Fault = fn(&Testbed);
    #[rustfmt::skip]
    let rows: [(&str, bool, Fault); 11] = [
        ("loss", true, |it| everywhere(it, None, lose(20))),
        ("heavy loss", true, |it| everywhere(it, None, lose(40))),
        ("lossy link", true, |it| _ = it.add_link_rule(4, 5, None, lose(40))),
        ("slow link", true, |it| _ = it.add_link_rule(4, 5, None, delay())),
        ("slow member", true, |it| (1..5).for_each(|to| _ = it.add_link_rule(5, to, None, delay()))),
        ("pause", true, |it| it.pause(5)),
        ("crash", true, |it| it.crash(5)),
        ("isolation", true, |it| _ = it.partition(&[&[1, 2, 3, 5], &[4]])),
        ("blocked UDP", true, |it| everywhere(it, Some(IpProtocol::Udp), FaultEffect::Cut)),
        ("no UDP", false, |_| {}),
        ("no UDP, and loss", false, |it| everywhere(it, None, lose(5))),
    ];
    for (name, udp, fault) in rows {
        println!("{name}");
        for_each_seed(seeds(1..=10), async |network| {
            let nodes = start(&network, udp).await?;
            keep_calling(&nodes[3], &nodes[4]);
            fault(&network);
            sleep(secs(180)).await;
            assert_eq!(count_logged(&network, WARNING), 0, "{name}");
            Ok(())
        });
    }
}

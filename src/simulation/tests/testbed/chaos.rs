//! Tests the chaos harness: what each fault does to a running program, how the cluster heals
//! afterwards, and how failing runs are shrunk and replayed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use super::failures::{assert_contains, failure_of};
use crate::scenario::FaultMix;
use crate::tests::{TestResult, secs};
use crate::{FaultKind, ProcessState, Testbed, for_each_seed};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_messages::DeliveryStatus;
use phalanx_node::transport::Transport;
use phalanx_node::{AdminHandle, IncomingStream, Node, NodeBuilder, Request};
use phalanx_test_support::seeds;

const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

async fn echo_server(builder: NodeBuilder) -> TestResult<Node> {
    let node = builder.start().await?;
    let echo = async |request: Request| request.into_payload();
    node.messenger().handle("echo", echo).forever();
    node.wait_until(|live| live.len() > 1).await?;
    Ok(node)
}

/// Times a request, returning `None` if no reply arrives within a second.
async fn round_trip(from: &Node, to: &str) -> Option<Duration> {
    let (began, to) = (Instant::now(), MemberId::new(to).unwrap());
    let reply = timeout(secs(1), from.messenger().request(&to, "echo", "")).await;
    reply.ok()?.ok().map(|_| began.elapsed())
}

/// Replays `fault`, which must begin at 3 s, against three members.
///
/// Calls `check` with the original nodes just after the fault begins, then verifies that the
/// cluster heals. Returns the member ids in start order, including restarts.
fn during_fault(fault: &str, check: impl AsyncFn(&Testbed, &[Node])) -> Vec<String> {
    let starts = Mutex::new(Vec::new());
    for_each_seed([1], async |network| {
        let first = Arc::new(Mutex::new(Vec::new()));
        let program = |id, builder| {
            starts.lock().push(id);
            let first = Arc::clone(&first);
            async move {
                let node = echo_server(builder).await?;
                first.lock().push(node.clone());
                Ok(node)
            }
        };
        let observe = async {
            sleep(secs(2)).await;
            let mut nodes: Vec<Node> = first.lock().clone();
            nodes.sort_by_key(|node| node.local().id().clone());
            for to in ["n2", "n3"] {
                assert!(round_trip(&nodes[0], to).await.is_some());
            }
            sleep(Duration::from_millis(3_010) - network.elapsed()).await;
            check(&network, &nodes).await;
        };
        let chaos = network.chaos(3).duration(secs(6));
        let chaos = chaos.replay(&format!("- {{at: 3s, {fault}}}"));
        let (nodes, ()) = tokio::join!(biased; chaos.run(program), observe);
        let nodes = nodes?;
        for node in &nodes {
            node.wait_until(|live| live.len() == 3).await?;
        }
        while round_trip(&nodes[0], "n2").await.is_none() {
            sleep(secs(1)).await;
        }
        Ok(())
    });
    starts.into_inner()
}

#[test]
fn chaos_partition_cuts_only_between_sides() {
    for fault in ["partition: [[n1, n3], n2], for: 3s", "isolate: n2, for: 3s"] {
        during_fault(fault, async |_, nodes| {
            assert_eq!(round_trip(&nodes[0], "n2").await, None);
            assert!(round_trip(&nodes[0], "n3").await.is_some());
        });
    }
}

#[test]
fn chaos_one_way_cut_keeps_other_direction() {
    during_fault(
        "oneway: {from: n2, to: n1}, for: 3s",
        async |network, nodes| {
            assert!(network.can_reach("n1", "n2") && !network.can_reach("n2", "n1"));
            let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
            let messenger = nodes[1].messenger();
            let _handler = messenger.handle_with("news", sender, async |sender, _| {
                sender.send(()).unwrap();
            });
            let (messenger, to) = (nodes[0].messenger(), nodes[1].local());
            let reply = timeout(secs(1), messenger.request(to.id(), "news", "")).await;
            assert!(
                reply.is_err() && received.try_recv().is_ok(),
                "the request should arrive but its reply should not: {reply:?}"
            );
        },
    );
}

#[test]
fn chaos_loss_causes_retransmissions() {
    during_fault("link: {loss: 40%}, for: 5s", async |_, nodes| {
        let is_fast = |took| took < Duration::from_millis(200);
        let mut slow = 0;
        for _ in 0..5 {
            slow += usize::from(!round_trip(&nodes[0], "n2").await.is_some_and(is_fast));
        }
        assert!(slow > 0);
    });
}

#[test]
fn chaos_latency_delays_requests() {
    during_fault("link: {latency: 100ms}, for: 3s", async |_, nodes| {
        let took = round_trip(&nodes[0], "n2").await.unwrap();
        assert!(
            (200..=210).contains(&took.as_millis()),
            "expected 200 to 210 ms, took {took:?}"
        );
    });
}

#[test]
fn chaos_blackhole_silences_existing_connections() {
    during_fault("blackhole: n2", async |network, nodes| {
        assert!(network.can_reach("n1", "n2"));
        assert_eq!(round_trip(&nodes[0], "n2").await, None);
        assert!(round_trip(&nodes[0], "n3").await.is_some());
    });
}

#[test]
fn blackhole_drops_segments_in_flight() {
    during_fault("link: {latency: 200ms}, for: 3s", async |network, nodes| {
        let blackhole = async {
            sleep(Duration::from_millis(300)).await;
            network.blackhole("n2");
        };
        let (took, ()) = tokio::join!(biased; round_trip(&nodes[0], "n2"), blackhole);
        assert_eq!(took, None);
    });
}

#[test]
fn requests_avoid_stalled_connection() {
    during_fault("blackhole: n2", async |_, nodes| {
        let (messenger, to) = (nodes[0].messenger(), nodes[1].local());
        let first = messenger.request_with_timeout(secs(20), to.id(), "echo", "");
        let retries = async { while round_trip(&nodes[0], "n2").await.is_none() {} };
        let (first, retries) = tokio::join!(biased; first, timeout(secs(3), retries));
        retries.unwrap();
        assert_eq!(first.unwrap_err().delivery(), DeliveryStatus::Unknown);
    });
}

/// Opens a new stream for each pause. The number of pauses exceeds the connection limit between two
/// members.
#[test]
fn brief_pauses_lose_no_request_or_stream() {
    for_each_seed([1], async |network| {
        let start = |id| network.spawn(id, echo_server(network.node(id)));
        let (one, two) = tokio::join!(biased; start("n1"), start("n2"));
        let (one, two) = (one??, two??);
        let echo = async |incoming: IncomingStream| {
            let (mut reader, mut writer) = tokio::io::split(incoming.accept());
            drop(tokio::io::copy(&mut reader, &mut writer).await);
        };
        two.messenger().handle_streams("bytes", echo).forever();
        let (messenger, to) = (one.messenger(), two.local());
        let mut streams = Vec::new();
        for _ in 0..10 {
            streams.push(messenger.open_stream(to.id(), "bytes").await?);
            network.pause("n2");
            let late = async {
                sleep(secs(2)).await;
                messenger.request(to.id(), "echo", "").await
            };
            let resume = async {
                sleep(Duration::from_millis(2_500)).await;
                network.resume("n2");
            };
            let early = messenger.request(to.id(), "echo", "");
            let (early, late, ()) = tokio::join!(biased; early, late, resume);
            early.and(late)?;
            sleep(secs(2)).await;
        }
        for stream in &mut streams {
            stream.write_u8(7).await?;
            assert_eq!(stream.read_u8().await?, 7);
        }
        Ok(())
    });
}

#[test]
fn request_survives_blackhole_during_handshake() {
    during_fault("link: {latency: 200ms}, for: 3s", async |network, nodes| {
        let (messenger, to) = (nodes[1].messenger(), nodes[2].local());
        let request = messenger.request(to.id(), "echo", "");
        let blackhole = async {
            sleep(Duration::from_millis(500)).await;
            network.blackhole("n3");
        };
        let began = Instant::now();
        let (reply, ()) = tokio::join!(biased; request, blackhole);
        reply.unwrap();
        // The second dial starts 4 s after the first was answered.
        assert_eq!(began.elapsed().as_secs(), 4);
    });
}

/// Blackholes only affect TCP, so this test blocks UDP instead. The members stay alive by probing
/// over TCP.
#[test]
fn requests_avoid_stalled_quic_connection() {
    for_each_seed([1], async |network| {
        let cut = "- {at: 3s, for: 20s, cut: {a: n1, b: n2, protocol: udp}}";
        let chaos = network.chaos(3).duration(secs(23)).replay(cut);
        let first = Arc::new(Mutex::new(None));
        let program = |id, builder: NodeBuilder| {
            let first = Arc::clone(&first);
            async move {
                let node =
                    echo_server(builder.configure(|config| config.transport = Transport::Quic))
                        .await?;
                if id == "n1" {
                    *first.lock() = Some(node.clone());
                }
                Ok(node)
            }
        };
        let observe = async {
            sleep(secs(2)).await;
            let node = first.lock().clone().unwrap();
            assert!(round_trip(&node, "n2").await.is_some());
            sleep(secs(2)).await;
            while round_trip(&node, "n2").await.is_none() {}
            // The first attempt was made at 4 s. Since the QUIC dial is slow, a TCP dial is raced
            // against it.
            assert!(
                network.elapsed() < secs(7),
                "expected under 7 s, took {:?}",
                network.elapsed()
            );
            sleep(secs(3)).await;
            assert_eq!(
                AdminHandle::new(&node).snapshot().stats.quic_fallbacks,
                1,
                "the node should have fallen back to TCP by now"
            );
        };
        tokio::join!(biased; chaos.run(program), observe).0?;
        Ok(())
    });
}

#[test]
fn chaos_crash_restarts_program() {
    let starts = during_fault("crash: n2, for: 3s", async |network, nodes| {
        assert_eq!(network.process_state("n2"), ProcessState::Down);
        assert!(!AdminHandle::new(&nodes[1]).health_check().await);
    });
    assert_eq!(starts, ["n1", "n2", "n3", "n2"]);
    let starts = during_fault("restart: {nodes: n2}", async |network, nodes| {
        assert_eq!(network.process_state("n2"), ProcessState::Up);
        assert!(!AdminHandle::new(&nodes[1]).health_check().await);
    });
    assert_eq!(starts, ["n1", "n2", "n3", "n2"]);
}

#[test]
fn chaos_leave_restarts_program_gracefully() {
    let starts = during_fault("leave: n2, for: 3s", async |network, nodes| {
        sleep(Duration::from_millis(100)).await;
        assert_eq!(network.process_state("n2"), ProcessState::Down);
        let seen = nodes[0].member(nodes[1].local().id()).unwrap();
        assert_eq!(seen.state(), MemberState::Left);
    });
    assert_eq!(starts, ["n1", "n2", "n3", "n2"]);
}

/// Simply exiting would interrupt the handler, and with UDP disabled nobody would see the node
/// leave.
#[test]
fn chaos_leave_finishes_work_and_announces() {
    for_each_seed([1], async |network| {
        let program = |id, builder: NodeBuilder| async move {
            let node = builder
                .configure(|config| config.udp = false)
                .start()
                .await?;
            let slow = async |_: Request| sleep(secs(3)).await;
            let handler = node.messenger().handle("slow", slow);
            node.wait_until(|live| live.len() == 2).await?;
            let client = node.clone();
            let caller = tokio::spawn(async move {
                if id == "n1" {
                    let to = MemberId::new("n2").unwrap();
                    client.messenger().request(&to, "slow", "").await.unwrap();
                    sleep(secs(1)).await;
                    assert_eq!(client.member(&to).unwrap().state(), MemberState::Left);
                }
            });
            Ok((node, handler, caller))
        };
        let chaos = network.chaos(2).duration(secs(6));
        let chaos = chaos.replay("- {at: 2s, for: 5s, leave: n2}");
        for (_node, _handler, caller) in chaos.run(program).await? {
            caller.await?;
        }
        Ok(())
    });
}

#[test]
fn chaos_cut_and_reject_affect_one_link() {
    for fault in ["cut", "reject"] {
        let fault = format!("{fault}: {{a: n1, b: n2}}, for: 3s");
        during_fault(&fault, async |_, nodes| {
            assert_eq!(round_trip(&nodes[0], "n2").await, None);
            assert!(round_trip(&nodes[0], "n3").await.is_some());
            assert!(round_trip(&nodes[1], "n3").await.is_some());
        });
    }
}

#[test]
fn chaos_kills_program_whose_shutdown_hangs() {
    for_each_seed([1], async |network| {
        let chaos = network.chaos(2).duration(secs(4));
        let chaos = chaos.replay("- {at: 2s, for: 2s, leave: n2}");
        let hang = |node: Node| async move {
            node.drain(secs(1)).await;
            std::future::pending().await
        };
        let run = chaos.run_with_shutdown(|_, builder| echo_server(builder), hang);
        let observe = async {
            sleep(secs(3)).await;
            assert_eq!(network.process_state("n2"), ProcessState::Up);
        };
        let nodes = tokio::join!(biased; run, observe).0?;
        nodes[0].wait_until(|live| live.len() == 2).await?;
        assert_contains(&network.transcript().to_string(), &["n2: crashes"]);
        Ok(())
    });
}

#[test]
fn chaos_pause_stops_program_without_restart() {
    let starts = during_fault("pause: n2, for: 3s", async |network, nodes| {
        assert_eq!(network.process_state("n2"), ProcessState::Paused);
        assert_eq!(round_trip(&nodes[0], "n2").await, None);
    });
    assert_eq!(starts, MEMBERS);
}

/// A program that starts no node, to keep runs cheap.
async fn idle() -> TestResult {
    tokio::spawn(std::future::pending::<()>());
    Ok(())
}

#[ignore = "takes seconds without --release"]
#[test]
fn chaos_draws_every_kind_and_heals() {
    let kinds = Mutex::new(BTreeSet::new());
    for_each_seed(1..=3, async |network| {
        let chaos = network.chaos(3).mean_gap(Duration::from_millis(200));
        let chaos = chaos.max_at_once(50).duration(secs(10));
        let nodes = chaos.run(|_, builder| echo_server(builder)).await?;
        for from in MEMBERS {
            assert_eq!(network.process_state(from), ProcessState::Up);
            assert!(MEMBERS.iter().all(|to| network.can_reach(from, to)));
        }
        for node in &nodes {
            node.wait_until(|live| live.len() == 3).await?;
        }
        let faults = network.chaos_faults();
        let words = faults.split([' ', '{']);
        kinds
            .lock()
            .extend(words.filter_map(|word| Some(word.strip_suffix(':')?.to_owned())));
        Ok(())
    });
    let kinds = kinds.into_inner();
    for kind in [
        "blackhole",
        "crash",
        "cut",
        "isolate",
        "latency",
        "leave",
        "loss",
        "oneway",
        "partition",
        "pause",
        "reject",
        "restart",
    ] {
        assert!(kinds.contains(kind), "{kind} should be among {kinds:?}");
    }
}

/// Returns the faults of a busy run that leaves out `kinds`.
fn faults_without(kinds: &[FaultKind]) -> String {
    let faults = Mutex::new(String::new());
    for_each_seed([1], async |network| {
        let chaos = network.chaos(5).mean_gap(Duration::from_millis(100));
        let chaos = chaos.max_at_once(200).without(kinds.iter().copied());
        let chaos = chaos.max_fault_duration(Duration::from_millis(200));
        network.set_timer_slack(secs(1));
        chaos.run(|_, _| idle()).await?;
        *faults.lock() = network.chaos_faults();
        Ok(())
    });
    faults.into_inner()
}

#[test]
fn chaos_leaves_out_only_the_given_kinds() {
    let all = FaultMix::default().kinds;
    for unwanted in all.chunks(2) {
        let faults = faults_without(unwanted);
        for kind in &all {
            let key = format!("{kind:?}:").to_lowercase();
            assert_eq!(faults.contains(&key), !unwanted.contains(kind), "{key}");
        }
    }
    let text = failure_of(async |network| {
        let chaos = network.chaos(2).without(all.clone());
        chaos.run(|_, _| idle()).await?;
        Ok(())
    });
    assert_contains(&text, &["pass fewer kinds to `without`"]);
}

#[test]
fn faults_of_a_passing_run_can_be_replayed() {
    let faults = faults_without(&[]);
    for_each_seed([2], async |network| {
        assert_eq!(network.chaos_faults(), "");
        let chaos = network.chaos(5).without([FaultKind::Pause]);
        network.set_timer_slack(secs(1));
        chaos.replay(&faults).run(|_, _| idle()).await?;
        assert_eq!(network.chaos_faults(), faults);
        Ok(())
    });
}

/// Fails only if n1 was restarted and n2 was paused.
async fn needs_two_faults(network: Testbed, replay: Option<&str>) -> TestResult {
    let starts = Mutex::new(0);
    let chaos = network.chaos(2).mean_gap(Duration::from_millis(300));
    let mut chaos = chaos.max_at_once(50).duration(secs(40));
    if let Some(faults) = replay {
        chaos = chaos.replay(faults);
    }
    network.set_timer_slack(secs(1));
    let run = chaos.run(|id, _| {
        *starts.lock() += usize::from(id == "n1");
        idle()
    });
    let mut was_paused = false;
    let observe = async {
        while network.process_state("n2") != ProcessState::Paused {
            sleep(Duration::from_millis(50)).await;
        }
        was_paused = true;
        std::future::pending().await
    };
    tokio::select! { biased; ran = run => drop(ran?), () = observe => {} }
    assert!(!was_paused || *starts.lock() == 1, "planted failure");
    Ok(())
}

#[test]
fn failing_seed_shrinks_to_replayable_faults() {
    let text = failure_of(async |network| needs_two_faults(network, None).await);
    let faults: Vec<_> = text
        .lines()
        .filter(|line| line.starts_with("  - {"))
        .collect();
    assert_eq!(faults.len(), 2, "{text}");
    assert_contains(&text, &["planted failure", "\n2 of ", "pause: n2"]);
    assert!(!text.contains("2 of 2 faults"), "{text}");

    let (_, variable) = text.split_once("PHALANX_FAULTS='").unwrap();
    for printed in [&faults.join("\n"), variable.split('\'').next().unwrap()] {
        let again = failure_of(async |network| needs_two_faults(network, Some(printed)).await);
        assert_contains(&again, &["planted failure", "2 of 2 faults", variable]);
    }
    let (_, drawn) = text.split_once("faults before shrinking:\n").unwrap();
    let drawn = drawn.lines().next().unwrap();
    let count = format!("\n2 of {} faults", drawn.matches("{at: ").count());
    assert_contains(&text, &[&count]);
    for fault in faults {
        for_each_seed([1], async |network| {
            needs_two_faults(network, Some(fault)).await
        });
    }
}

#[test]
fn invalid_replay_fails_seed() {
    for (faults, expected) in [
        ("- {at: 2s, crash: n9, for: 1s}", "n9 does not match"),
        ("- {at: 2s, crash: n1}", "a fault never ends"),
        ("- {at: 99s, crash: n1, for: 1s}", "fault at 99s must be"),
        ("- {at: 2s, reset: n1}", "unsupported fault Reset"),
    ] {
        let text = failure_of(async |network| {
            network.chaos(2).replay(faults).run(|_, _| idle()).await?;
            Ok(())
        });
        assert_contains(&text, &[expected]);
    }
}

#[test]
fn error_of_program_fails_seed() {
    let text = failure_of(async |network| {
        let program = |_, _| async { TestResult::<()>::Err("no disk".into()) };
        network.chaos(2).run(program).await?;
        Ok(())
    });
    assert_contains(&text, &["returned an error: no disk", "in member n1"]);
}

#[test]
fn hang_names_programs_that_have_not_returned() {
    let text = failure_of(async |network| {
        network.set_time_limit(secs(5));
        let program = |id, _| async move {
            if id == "n2" {
                std::future::pending::<()>().await;
            }
            idle().await
        };
        network.chaos(2).run(program).await?;
        Ok(())
    });
    assert_contains(&text, &["member n2's program has not returned"]);
    assert!(!text.contains("n1's program has not returned"), "{text}");
}

#[test]
fn shrinking_keeps_error_of_program() {
    let text = failure_of(async |network| {
        let chaos = network.chaos(2).duration(secs(5)).replay(
            "- {at: 2s, restart: {nodes: n1}}
             - {at: 3s, restart: {nodes: n2}}",
        );
        let starts = Mutex::new(0);
        let program = |id: String, _| {
            *starts.lock() += 1;
            let error = match (id.as_str(), *starts.lock()) {
                ("n2", 3) => Some("only one restart"),
                ("n2", 4) => Some("both restarts"),
                _ => None,
            };
            async move {
                error.map_or(Ok(()), Err)?;
                idle().await
            }
        };
        chaos.run(program).await?;
        Ok(())
    });
    assert_contains(&text, &["both restarts", "2 of 2 faults"]);
}

#[test]
fn chaos_never_runs_without_faults() {
    for_each_seed(seeds(1..=10), async |network| {
        let chaos = network.chaos(2).duration(secs(2));
        chaos.run(|_, _| idle()).await?;
        assert!(!network.chaos_faults().is_empty());
        Ok(())
    });
    let text = failure_of(async |network| {
        network.chaos(2).max_at_once(0).run(|_, _| idle()).await?;
        Ok(())
    });
    assert_contains(&text, &["the chaos test has no faults"]);
}

#[test]
fn timer_slack_delays_only_timers_of_processes() {
    for_each_seed([1], async |network| {
        drop(network.node("a"));
        network.set_timer_slack(Duration::from_millis(50));
        for millis in [1, 7, 49, 50, 51, 333] {
            let began = network.elapsed();
            let clock = network.clone();
            let timed = network.spawn("a", async move {
                let started = clock.elapsed();
                sleep(Duration::from_millis(millis)).await;
                (started, clock.elapsed())
            });
            let (started, woken) = timed.await?;
            assert_eq!(started, began, "a spawned process should start immediately");
            let took = u64::try_from((woken - started).as_millis())?;
            assert!(
                (millis..=millis + 50).contains(&took),
                "a {millis} ms sleep should be 0 to 50 ms late, took {took} ms"
            );
        }
        Ok(())
    });
}

#[test]
fn replacements_get_new_ids_and_inherit_faults() {
    for_each_seed([1], async |network| {
        let starts = Mutex::new(Vec::new());
        let program = |id, builder: NodeBuilder| {
            starts.lock().push(id);
            async { Ok(builder.start().await?) }
        };
        let chaos = network.chaos(3).replace_members().replay(
            "- {at: 3s, for: 10s, isolate: n2}
             - {at: 4s, for: 1s, crash: n2}
             - {at: 15s, for: 3s, leave: n2}
             - {at: 20s, for: 1s, pause: n2}
             - {at: 22s, restart: {nodes: n1}}",
        );
        let observe = async {
            sleep(secs(8)).await;
            assert!(!network.can_reach("n2-2", "n1") && network.can_reach("n3", "n1"));
            sleep(Duration::from_millis(12_500)).await;
            assert_eq!(network.process_state("n2-3"), ProcessState::Paused);
        };
        let (nodes, ()) = tokio::join!(chaos.run(program), observe);
        let nodes = nodes?;
        assert_eq!(*starts.lock(), ["n1", "n2", "n3", "n2-2", "n2-3", "n1-2"]);
        let ids: Vec<_> = nodes.iter().map(|node| node.id().as_str()).collect();
        assert_eq!(ids, ["n1-2", "n2-3", "n3"]);
        for node in &nodes {
            node.wait_until(|live| live.len() == 3).await?;
        }
        Ok(())
    });
}

#[test]
fn chosen_ids_and_zones_select_members() {
    for_each_seed([1], async |network| {
        let chaos = network.chaos(3).ids(["b", "b-2", "a"]).replace_members();
        let chaos = chaos.zones(["east", "west", "east"]).duration(secs(5));
        let chaos = chaos.replay("- {at: 3s, for: 1s, crash: zone:east}");
        let program = |_, builder: NodeBuilder| async { Ok(builder.start().await?) };
        let nodes: Vec<Node> = chaos.run(program).await?;
        let ids: Vec<_> = nodes.iter().map(|node| node.id().as_str()).collect();
        assert_eq!(ids, ["b-3", "b-2", "a-2"]);
        Ok(())
    });
}

#[test]
fn report_names_faults_by_chosen_ids() {
    let failure = failure_of(async |network| {
        let chaos = network
            .chaos(3)
            .ids(["ash", "elm", "oak"])
            .duration(secs(5));
        let chaos = chaos.replay("[{at: 2s, for: 1s, isolate: n1}, {at: 4s, for: 1s, crash: n2}]");
        let program = |_, builder: NodeBuilder| async { Ok(builder.start().await?) };
        chaos.run(program).await?;
        // Fail only with both faults, so that neither is shrunk away.
        assert_ne!(network.chaos_faults().lines().count(), 2);
        Ok(())
    });
    let file = failure.lines().find_map(|it| it.strip_prefix("report: "));
    let report = std::fs::read_to_string(file.unwrap()).unwrap();
    assert!(report.contains("crash elm") && !report.contains("isolate n1"));
}

#[test]
fn random_crashes_strike_members_and_whole_zones() {
    for_each_seed(seeds(31..=35), async |network| {
        let chaos = network.chaos(4).zones(["east", "west", "east", "west"]);
        let mix = FaultMix {
            kinds: vec![FaultKind::Crash],
            ..FaultMix::default()
        };
        let chaos = chaos.mix(mix).mean_gap(secs(1) / 4).max_at_once(4);
        let chaos = chaos.max_fault_duration(secs(1)).duration(secs(15));
        let program = |_, builder: NodeBuilder| async { Ok(builder.start().await?) };
        chaos.run(program).await?;
        let faults = network.chaos_faults();
        let targets = faults
            .lines()
            .filter_map(|it| it.split_once("crash: ")?.1.split_once(", for"));
        let digits = |(target, _): (&str, _)| target.replace(|c: char| !c.is_numeric(), "");
        let (members, zones): (BTreeSet<_>, BTreeSet<_>) =
            targets.map(digits).partition(|it| it.len() == 1);
        assert!(!members.is_empty() && !zones.is_empty(), "{faults}");
        assert!(zones.iter().all(|it| it == "13" || it == "24"), "{faults}");
        Ok(())
    });
}

#[test]
#[should_panic = "expected 3 zones, one for each member, got 2"]
fn chaos_needs_zone_for_every_member() {
    for_each_seed([1], async |network| {
        drop(network.chaos(3).zones(["east", "west"]));
        Ok(())
    });
}

#[test]
#[should_panic = "member a is listed twice"]
fn chaos_rejects_repeated_id() {
    for_each_seed([1], async |network| {
        drop(network.chaos(3).ids(["a", "b", "a"]));
        Ok(())
    });
}

#[test]
fn replaced_fleet_recovers_from_long_faults() {
    for_each_seed(seeds(1..=20), async |network| {
        let chaos = network.chaos(4).replace_members().duration(secs(180));
        let chaos = chaos.max_fault_duration(secs(90)).max_at_once(4);
        let program = |_, builder: NodeBuilder| async { Ok(builder.start().await?) };
        let nodes: Vec<Node> = chaos.run(program).await?;
        let steps = network.chaos_steps();
        let lasts = |(index, step): (usize, &crate::scenario::PlanStep)| {
            let end = steps[index..].iter().rfind(|it| it.entry == step.entry)?;
            step.entry.map(|_| end.at - step.at)
        };
        let longest = steps.iter().enumerate().filter_map(lasts).max().unwrap();
        assert!((secs(16)..=secs(90)).contains(&longest), "{longest:?}");

        sleep(secs(60)).await;
        for node in &nodes {
            let members = node.members();
            let live = members.iter().filter(|it| it.state().is_live());
            let live: BTreeSet<_> = live.map(|it| it.id()).collect();
            assert_eq!(live, nodes.iter().map(Node::id).collect());
        }
        Ok(())
    });
}

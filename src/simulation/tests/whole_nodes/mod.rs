//! The swarm test of Phalanx itself. Each seed draws a cluster of whole nodes, their work and their
//! faults. The test then checks the promises of `docs/reference/guarantees.md`.
//!
//! | module | owns |
//! |---|---|
//! | `setup` | the cluster, the workload and the kinds of fault of a seed |
//! | `member` | the program of each member: its node, its chores and its leave |
//! | `workload` | the messages, streams and metadata of that program |
//! | `certificates` | the certificates of the members, and their renewals |
//! | `payload` | bytes that their reader can verify |
//! | `history` | what the members have done and seen |
//! | `addresses` | the faults of addresses and of DNS |
//! | `initial_cut` | a link that is broken from the start |
//! | `lasting` | a host that never comes back, and a firewall that blocks UDP |
//! | `faults` | the true state of the network |
//! | `promises` | the checks of the history |
//! | `lost_work` | the check that a leave reports lost work only with cause |
//! | `recovery` | the check that the cluster is whole after the faults |
//! | `regressions` | runs that once exposed a bug |
//!
//! `PHALANX_SEEDS=1000 cargo test --lib whole_nodes` runs more seeds. With `-- --ignored`, it lists
//! all promises that each seed breaks, and does not stop to shrink.

mod addresses;
mod certificates;
mod faults;
mod history;
mod initial_cut;
mod lasting;
mod lost_work;
mod member;
mod payload;
mod promises;
mod recovery;
mod regressions;
mod setup;
mod workload;

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::secs;
use crate::model::rng::SimRng;
use crate::{Latency, LinkConfig, NodeId, Testbed, for_each_seed};
use certificates::Certificates;
use faults::Faults;
use history::{History, Work};
use member::Program;
use phalanx_gossip::member::MemberId;
use phalanx_node::Node;
use phalanx_node::transport::Transport;
use phalanx_test_support::{repository, seeds};
use promises::{DETECTION_TIME, Promise, Run, Verdicts};
use setup::Setup;

type TestResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The time with faults.
const CHAOS_DURATION: Duration = secs(30);
/// The time after which each request and stream must have ended. It is several times their timeouts.
const COMPLETION_TIMEOUT: Duration = secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The latencies of links between data centres, in milliseconds. Their round trip is still within
/// the default probe timeout.
const WAN_LATENCIES_MS: RangeInclusive<u64> = 20..=35;

/// The state that the test shares with all members. It survives their crashes.
struct Cluster {
    network: Testbed,
    setup: Setup,
    certificates: Mutex<Certificates>,
    phase: Mutex<Phase>,
    /// The current node of each member, unless the member leaves.
    nodes: Mutex<BTreeMap<String, Node>>,
    history: Mutex<History>,
    /// Each open request and stream has a clone. A crash drops it.
    open: Arc<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Members do all kinds of work.
    Chaos,
    /// Members only send messages and streams.
    Recovery,
    /// Members start no new work.
    Completion,
}

impl Cluster {
    fn phase(&self) -> Phase {
        *self.phase.lock()
    }

    /// Returns when the last fault ends, or a host is lost for good if that is later.
    fn healed_at(&self) -> Duration {
        let addresses = self.setup.addresses.healed_at();
        let cut = self.setup.initial_cut.as_ref().map(|cut| cut.until);
        let chaos = self.network.chaos_healed_at();
        let loss = self.setup.lasting.lost_host.map(|(_, at)| at);
        chaos.max(addresses).max(cut.max(loss).unwrap_or_default())
    }

    fn count(&self, work: Work) {
        *self.history.lock().work.entry(work).or_default() += 1;
    }

    /// Waits until no request or stream is open, for the programs and for their nodes. One that
    /// hangs has lost its bytes silently.
    async fn complete(&self) -> TestResult<()> {
        let open = || {
            let nodes = self.nodes.lock();
            let stats = nodes.values().map(|node| node.messenger().stats());
            let in_nodes: usize = stats.map(|it| it.calls + it.streams + it.waiting).sum();
            in_nodes.max(Arc::strong_count(&self.open) - 1)
        };
        let completed = timeout(COMPLETION_TIMEOUT, async {
            while open() > 0 {
                sleep(POLL_INTERVAL).await;
            }
        });
        let hang = |_| format!("{} requests or streams neither end nor fail", open()).into();
        completed.await.map_err(hang)
    }
}

/// Returns the id that a chaos test gives to a member.
fn name(node: NodeId) -> String {
    format!("n{}", node.index() + 1)
}

fn member_id(node: NodeId) -> MemberId {
    name(node).parse().expect("it is printable")
}

/// The inverse of [`member_id`].
fn number(id: &MemberId) -> NodeId {
    NodeId(id.as_str()[1..].parse::<u32>().expect("a member's number") - 1)
}

/// Returns as many seeds as a release build runs in about three minutes on one processor.
const fn all_seeds() -> RangeInclusive<u64> {
    1..=400
}

/// The result of one seed.
struct Report {
    seed: u64,
    work: BTreeMap<Work, usize>,
    verdicts: Verdicts,
}

/// Runs a cluster under the given faults, or under random faults for `None`.
async fn run(network: Testbed, setup: Setup, faults: Option<&str>) -> TestResult<Report> {
    let seed = network.transcript().seed();
    println!("seed {seed}: {setup:?}");
    if setup.is_wan {
        set_wan_links(&network, &setup, seed);
    }
    let chaos = network.chaos(setup.members).duration(CHAOS_DURATION);
    let chaos = chaos.mix(setup.faults.clone());
    let mut chaos = chaos.max_at_once(setup.faults_at_once);
    if let Some(faults) = faults {
        chaos = chaos.replay(faults);
    }
    let cluster = Arc::new(Cluster {
        network: network.clone(),
        certificates: Certificates::new(&network.transcript(), &setup).into(),
        setup,
        phase: Mutex::new(Phase::Chaos),
        nodes: Mutex::default(),
        history: Mutex::default(),
        open: Arc::default(),
    });
    let start = |id, builder| Program::start(Arc::clone(&cluster), id, builder);
    let chaos = async {
        let programs = chaos.run_with_shutdown(start, Program::shut_down).await;
        *cluster.phase.lock() = Phase::Recovery;
        programs
    };
    let addresses = &cluster.setup.addresses;
    let address_faults = addresses.run(&network, cluster.setup.members);
    let initial_cut = cluster.setup.initial_cut.as_ref();
    let cut = initial_cut.map(|cut| cut.run(&network, cluster.setup.members));
    let lasting = &cluster.setup.lasting;
    let lasting_faults = lasting.run(&network, cluster.setup.members);
    tokio::join!(biased; address_faults, OptionFuture::from(cut), lasting_faults, chaos).3?;

    let mut verdicts = Verdicts::default();
    let violation = |checked: TestResult<()>| checked.err().map(|error| error.to_string());
    let recovered = recovery::check(&cluster).await;
    verdicts.record(Promise::ClusterRecovers, violation(recovered));
    *cluster.phase.lock() = Phase::Completion;
    if lasting.lost_host.is_some() {
        // Members that a fault kept from noticing the loss get their full time to catch up.
        let due = cluster.healed_at() + DETECTION_TIME + secs(1);
        sleep(due.saturating_sub(network.elapsed())).await;
    }
    let completed = cluster.complete().await;
    verdicts.record(Promise::NothingIsLeftOver, violation(completed));
    let history = cluster.history.lock();
    let mut run = Run {
        setup: &cluster.setup,
        history: &history,
        faults: Faults::new(network.chaos_steps(), &cluster.setup, &history.lives),
        transcript: network.transcript(),
        ended_at: network.elapsed(),
    };
    if cluster.setup.has_unbound_keys() {
        run.faults.key_conflicts = history.unnoticed_restarts();
    }
    run.check(&mut verdicts);
    Ok(Report {
        seed,
        work: history.work.clone(),
        verdicts,
    })
}

/// Gives each link a latency of its own, without jitter. The simulator draws jitter for each packet,
/// so it reorders most packets of a burst, which QUIC takes for heavy loss.
fn set_wan_links(network: &Testbed, setup: &Setup, seed: u64) {
    let rng = &mut SimRng::new(seed, "latencies");
    for from in setup.nodes() {
        for to in setup.nodes().filter(|to| *to != from) {
            let millis = rng.between(*WAN_LATENCIES_MS.start(), *WAN_LATENCIES_MS.end());
            let latency = Duration::from_millis(millis);
            let link = LinkConfig {
                latency: Latency::between(latency, latency),
                ..LinkConfig::LAN
            };
            network.set_link(&name(from), &name(to), link);
        }
    }
}

fn keeps_promises(report: &Report) -> TestResult<()> {
    match report.verdicts.broken.first_key_value() {
        // Shrinking keeps the first line the same.
        Some((promise, text)) => Err(format!("the promise {promise:?} is broken\n{text}").into()),
        None => Ok(()),
    }
}

/// Runs the seeds that draw this transport. Two tests share the seeds, so that they run in
/// parallel, and so that a run with one seed for each test covers both transports.
fn run_seeds(transport: Transport) {
    let is_ours = |seed: &u64| Setup::draw(*seed).transport == transport;
    let reports = Mutex::new(Vec::new());
    for_each_seed(seeds(all_seeds().filter(is_ours)), async |network| {
        // `PHALANX_SEEDS` can name seeds of the other test.
        let Some(seed) = Some(network.transcript().seed()).filter(is_ours) else {
            return Ok(());
        };
        let report = run(network, Setup::draw(seed), None).await?;
        keeps_promises(&report)?;
        reports.lock().push(report);
        Ok(())
    });
    assert_enough_work(&reports.into_inner());
}

/// Checks that the seeds have not passed only because nothing happened.
fn assert_enough_work(reports: &[Report]) {
    for (kind, activity) in Work::ALL {
        let has_activity = |report: &&Report| {
            activity.is_none_or(|activity| Setup::draw(report.seed).has(activity))
        };
        let runs: Vec<_> = reports.iter().filter(has_activity).collect();
        let total: usize = runs.iter().filter_map(|run| run.work.get(&kind)).sum();
        println!("{} seeds: {total} {kind:?}", runs.len());
        // A typical seed has at least 50 replies and streams. But its faults can prevent any kind
        // of work, so only pairs of seeds have a minimum.
        let is_frequent = matches!(kind, Work::Reply | Work::CompleteStream);
        let per_pair = if is_frequent { 50 } else { 1 };
        assert!(
            total >= runs.len() / 2 * per_pair,
            "too little work: {kind:?}"
        );
    }
    for promise in Promise::ALL {
        let is_checked = |run: &&Report| run.verdicts.checked.contains_key(&promise);
        let runs = reports.iter().filter(is_checked).count();
        println!("{runs} of {} seeds check {promise:?}", reports.len());
        // A precondition that no run meets would hide a broken promise. Only about one seed in 70
        // keeps a member deaf for long enough, so `regressions` has such a seed.
        let is_due = reports.len() >= 100 && promise != Promise::DeafMemberIsRemoved;
        assert!(runs > 0 || !is_due, "{promise:?} is not checked");
    }
}

#[test]
fn tcp_clusters_keep_their_promises() {
    run_seeds(Transport::Tcp);
}

#[test]
fn quic_clusters_keep_their_promises() {
    run_seeds(Transport::Quic);
}

/// A long run should report all its failures, and shrinking each of them would take too long.
#[test]
#[ignore = "for long runs"]
fn no_seed_breaks_any_promise() {
    let broken = Mutex::new(BTreeMap::<_, Vec<_>>::new());
    for_each_seed(all_seeds(), async |network| {
        let seed = network.transcript().seed();
        let report = run(network.clone(), Setup::draw(seed), None).await?;
        for (promise, text) in report.verdicts.broken {
            println!("seed {seed} breaks {promise:?}: {text}");
            println!("  faults: [{}]", network.chaos_faults().join(", "));
            broken.lock().entry(promise).or_default().push(seed);
        }
        Ok(())
    });
    let broken = broken.into_inner();
    assert!(broken.is_empty(), "seeds that break promises: {broken:?}");
}

#[test]
fn docs_list_each_promise() {
    let page = repository().join("docs/reference/guarantees.md");
    let page = std::fs::read_to_string(page).unwrap();
    for promise in Promise::ALL {
        let name = format!("(`{promise:?}`)");
        assert!(page.contains(&name), "{promise:?} is not documented");
    }
}

//! The chaos test of Phalanx itself. Five whole nodes with TLS run under random faults. They send
//! requests and streams, change their metadata, renew their certificates, and drain and restart.
//!
//! | module | owns |
//! |---|---|
//! | `member` | the program of each member |
//! | `certificates` | the certificates of the members, and their renewals |
//! | `payload` | bytes that their reader can verify |
//! | `history` | what the members have done, and the checks of deliveries and of the quorum |
//! | `recovery` | the check that the cluster is whole after the faults |
//!
//! `PHALANX_SEEDS=100 cargo test --lib whole_nodes` runs more seeds.

mod certificates;
mod history;
mod member;
mod payload;
mod recovery;

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::secs;
use crate::{Testbed, for_each_seed};
use certificates::Certificates;
use history::{History, Work};
use phalanx_node::Node;
use phalanx_node::transport::Transport;
use phalanx_test_support::quick_or_full;

type TestResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The members, which are all voters.
const MEMBERS: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
/// The time with faults.
const CHAOS_DURATION: Duration = secs(30);
/// The time after which each request and stream must have ended. It is several times their timeouts.
const COMPLETION_TIMEOUT: Duration = secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state that the test shares with all members. It survives their crashes.
struct Cluster {
    network: Testbed,
    transport: Transport,
    certificates: Mutex<Certificates>,
    phase: Mutex<Phase>,
    /// The current node of each member, unless the member drains or restarts by itself.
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

    fn count(&self, work: Work) {
        *self.history.lock().work.entry(work).or_default() += 1;
    }

    /// Waits until no request or stream is open. One that hangs has lost its bytes silently.
    async fn complete(&self) -> TestResult<()> {
        let open = || Arc::strong_count(&self.open) - 1;
        let completed = timeout(COMPLETION_TIMEOUT, async {
            while open() > 0 {
                sleep(POLL_INTERVAL).await;
            }
        });
        let hang = |_| format!("{} requests or streams neither end nor fail", open()).into();
        completed.await.map_err(hang)
    }
}

/// Runs one seed, and returns how much work of each kind has succeeded.
async fn run(network: Testbed, transport: Transport) -> TestResult<BTreeMap<Work, usize>> {
    let cluster = Arc::new(Cluster {
        network: network.clone(),
        transport,
        certificates: Certificates::new(&network.transcript()).into(),
        phase: Mutex::new(Phase::Chaos),
        nodes: Mutex::default(),
        history: Mutex::default(),
        open: Arc::default(),
    });
    let chaos = network.chaos(MEMBERS.len() as u32).duration(CHAOS_DURATION);
    chaos
        .run(|id, builder| member::start(Arc::clone(&cluster), id, builder))
        .await?;
    *cluster.phase.lock() = Phase::Recovery;
    recovery::check(&cluster).await?;
    *cluster.phase.lock() = Phase::Completion;
    cluster.complete().await?;
    let history = cluster.history.lock();
    history.check_deliveries()?;
    history.check_majorities(&network.transcript())?;
    Ok(history.work.clone())
}

/// Runs two seeds by default, because the check of the work needs a pair.
fn run_seeds(transport: Transport, all_seeds: RangeInclusive<u64>) {
    let runs = Mutex::new(Vec::new());
    for_each_seed(quick_or_full(1..=2, all_seeds), async |network| {
        let work = run(network, transport).await?;
        runs.lock().push(work);
        Ok(())
    });
    let runs = runs.into_inner();
    for kind in Work::ALL {
        let total: usize = runs.iter().filter_map(|work| work.get(&kind)).sum();
        println!("{transport}, {} seeds: {total} {kind:?}", runs.len());
        // A typical seed has at least 50 replies and streams. But its faults can prevent any kind
        // of work, so only pairs of seeds have a minimum.
        let is_frequent = matches!(kind, Work::Reply | Work::CompleteStream);
        let per_pair = if is_frequent { 50 } else { 1 };
        assert!(
            total >= runs.len() / 2 * per_pair,
            "too little work: {kind:?}"
        );
    }
}

#[test]
fn tcp_cluster_survives_chaos() {
    run_seeds(Transport::Tcp, 1..=50);
}

#[test]
fn quic_cluster_survives_chaos() {
    run_seeds(Transport::Quic, 51..=100);
}

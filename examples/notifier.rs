//! Replicas of a notifier, which share a log so that each alert pages someone only once.
//!
//! A monitor sends every alert to all replicas, and repeats it until one of them confirms the page.
//! The replicas take turns, and each only pages if the alert still isn't in the log. If they can't
//! reach each other, a page is therefore repeated rather than missed.
//!
//! Requires the `messaging` and `testing` features. Run with `cargo run --example notifier`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use phalanx::{HandlerError, MemberId, Node, NodeBuilder, Request, testing};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

type Failure = Box<dyn Error + Send + Sync>;

const SYNC_INTERVAL: Duration = Duration::from_secs(1);
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for a replica to wait out a broken link, page, and be heard through a third replica.
const TURN: Duration = Duration::from_secs(5);
const RETENTION_MINUTES: u64 = 60;
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let (pager, mut pages) = mpsc::channel(16);
    let first = Notifier::start(testing::node("first"), 0, pager.clone()).await?;
    let builder = testing::node("second").contact_point(first.node.addr());
    let second = Notifier::start(builder, 1, pager).await?;

    let alert = |name: &str| Alert {
        minute: 0,
        name: name.to_owned(),
    };
    let (disk, site) = (alert("disk full"), alert("site down"));
    tokio::try_join!(first.notify(&disk), second.notify(&disk))?;
    first.leave().await;
    tokio::try_join!(second.notify(&disk), second.notify(&site))?;
    second.leave().await;

    while let Ok((replica, alert)) = pages.try_recv() {
        println!("the {replica} replica paged: {}", alert.name);
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Alert {
    /// When the alert began firing, by the monitor's clock.
    pub(crate) minute: u64,
    pub(crate) name: String,
}

pub(crate) struct Notifier {
    node: Node,
    /// How long this replica leaves an alert to the replicas before it.
    delay: Duration,
    log: watch::Sender<Log>,
    /// Stands in for a paging service. Locked while paging, and `None` once the replica is leaving.
    pager: Mutex<Option<mpsc::Sender<(MemberId, Alert)>>>,
}

impl Notifier {
    /// Starts a replica. Each needs its own `position`, such as its ordinal in a StatefulSet.
    pub(crate) async fn start(
        builder: NodeBuilder,
        position: u32,
        pager: mpsc::Sender<(MemberId, Alert)>,
    ) -> Result<Arc<Self>, Failure> {
        let log = watch::Sender::new(Log::default());
        let register = |node: &Node| {
            let messenger = node.messenger();
            messenger
                .handle_with("digest", log.clone(), digest)
                .forever();
            messenger.handle_with("merge", log.clone(), merge).forever();
        };
        let (node, ()) = builder.start_with(register).await?;
        node.ready().await?;
        let notifier = Arc::new(Self {
            node,
            delay: TURN * position,
            log,
            pager: Mutex::new(Some(pager)),
        });
        tokio::spawn(Arc::clone(&notifier).sync_until_stopped());
        Ok(notifier)
    }

    /// Returns once this replica or another has paged for `alert`.
    pub(crate) async fn notify(self: &Arc<Self>, alert: &Alert) -> Result<(), Failure> {
        let mut log = self.log.subscribe();
        let is_logged = log.wait_for(|log| log.contains(alert));
        if timeout(self.delay, is_logged).await.is_ok() {
            return Ok(());
        }
        // This replica may have just started, or missed the last few rounds.
        self.sync().await;
        let pager = self.pager.lock().await;
        let pager = pager.as_ref().ok_or("the replica is leaving")?;
        if !self.log.borrow().contains(alert) {
            pager.send((self.node.id().clone(), alert.clone())).await?;
            self.log.send_modify(|log| log.insert(alert.clone()));
        }
        Ok(())
    }

    /// Stops paging, and hands the log to the other replicas before leaving.
    pub(crate) async fn leave(self: Arc<Self>) {
        self.pager.lock().await.take();
        self.sync().await;
        self.node.leave(LEAVE_TIMEOUT).await;
    }

    async fn sync_until_stopped(self: Arc<Self>) {
        loop {
            // Each round has its own task, so that a broken link doesn't delay the next round.
            let notifier = Arc::clone(&self);
            tokio::spawn(async move { notifier.sync().await });
            tokio::select! {
                biased;
                _ = self.node.stopped() => return,
                () = sleep(SYNC_INTERVAL) => {}
            }
        }
    }

    /// Exchanges logs with all other replicas. Failures are left for the next round to repair.
    async fn sync(self: &Arc<Self>) {
        let mut exchanges = JoinSet::new();
        for peer in self
            .node
            .live()
            .iter()
            .filter(|it| it.id() != self.node.id())
        {
            let exchange = Arc::clone(self).exchange(peer.id().clone());
            exchanges.spawn(timeout(SYNC_TIMEOUT, exchange));
        }
        exchanges.join_all().await;
    }

    async fn exchange(self: Arc<Self>, peer: MemberId) -> Result<(), Failure> {
        let theirs = self.call(&peer, "digest", &()).await?;
        let ours = self.log.borrow().differing_from(&theirs);
        if !ours.0.is_empty() {
            let theirs = self.call(&peer, "merge", &ours).await?;
            self.log.send_modify(|log| log.merge(theirs));
        }
        Ok(())
    }

    async fn call<T: DeserializeOwned>(
        &self,
        peer: &MemberId,
        subject: &str,
        payload: &impl Serialize,
    ) -> Result<T, Failure> {
        let (messenger, payload) = (self.node.messenger(), serde_json::to_vec(payload)?);
        let reply = messenger.request(peer, subject, payload).await?;
        Ok(serde_json::from_slice(&reply)?)
    }
}

async fn digest(log: watch::Sender<Log>, _: Request) -> Result<Vec<u8>, HandlerError> {
    Ok(serde_json::to_vec(&log.borrow().digest())?)
}

/// Merges some of a peer's minutes, and replies with this replica's entries for the same minutes.
async fn merge(log: watch::Sender<Log>, request: Request) -> Result<Vec<u8>, HandlerError> {
    let theirs: Log = serde_json::from_slice(request.payload())?;
    let ours = log.borrow().select(theirs.0.keys());
    log.send_modify(|log| log.merge(theirs));
    Ok(serde_json::to_vec(&ours)?)
}

/// The names of the alerts that have been paged, grouped by minute.
///
/// Merging takes the union, so replicas converge however often and in whatever order they exchange
/// entries. Entries expire relative to the newest one, which keeps replicas with different clocks
/// from handing expired entries back to each other.
#[derive(Debug, Default, PartialEq, Deserialize, Serialize)]
pub(crate) struct Log(BTreeMap<u64, BTreeSet<String>>);

/// A hash of each minute's entries.
type Digest = BTreeMap<u64, u64>;

impl Log {
    pub(crate) fn insert(&mut self, alert: Alert) {
        self.0.entry(alert.minute).or_default().insert(alert.name);
        let newest = self.0.keys().last().unwrap_or(&alert.minute);
        self.0 = self.0.split_off(&newest.saturating_sub(RETENTION_MINUTES));
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (minute, names) in other.0 {
            for name in names {
                self.insert(Alert { minute, name });
            }
        }
    }

    pub(crate) fn contains(&self, alert: &Alert) -> bool {
        let names = self.0.get(&alert.minute);
        names.is_some_and(|names| names.contains(&alert.name))
    }

    /// `DefaultHasher` may change between Rust releases, but a mismatch only costs bandwidth.
    pub(crate) fn digest(&self) -> Digest {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let hash = |(minute, names): (&u64, _)| (*minute, hasher.hash_one(names));
        self.0.iter().map(hash).collect()
    }

    /// Returns the minutes that differ from a peer's, including those that only the peer has.
    pub(crate) fn differing_from(&self, theirs: &Digest) -> Self {
        let ours = self.digest();
        let minutes = ours.keys().chain(theirs.keys());
        self.select(minutes.filter(|minute| ours.get(minute) != theirs.get(minute)))
    }

    fn select<'a>(&self, minutes: impl Iterator<Item = &'a u64>) -> Self {
        let names = |minute| self.0.get(minute).cloned().unwrap_or_default();
        Self(minutes.map(|minute| (*minute, names(minute))).collect())
    }
}

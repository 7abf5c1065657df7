//! A soak test that sends mixed traffic between members while repeatedly killing and restarting
//! them. It runs for a minute unless `PHALANX_SOAK_SECONDS` sets another duration.
//!
//! All members run in this process, so the test can detect any file descriptors or memory that they
//! leak.

use std::alloc::System;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs};

use bytes::Bytes;
use cap::Cap;
use phalanx::{
    HandlerError, IncomingStream, MemberId, MessagingConfig, Messenger, Node, Request, testing,
};
use phalanx_gossip::wire::hash::sha256;
use phalanx_node::AdminHandle;
use phalanx_node::transport::Transport;
use phalanx_test_support::seeds;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::support::now;

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const MEMBERS: usize = 4;
/// The number of sending tasks per member.
const WORKERS: usize = 8;
/// The timeout for sending a request or message, or opening a stream.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How late a timeout may fire on a busy machine.
const LATENESS_MAX: Duration = Duration::from_secs(10);
/// The timeout for everything else, with room for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time allowed for the process to make its one-off allocations.
const WARM_UP: Duration = Duration::from_secs(10);
/// Payload lengths, covering empty, single-segment, multi-segment and maximum-size payloads.
const LENGTHS: [usize; 6] = [0, 128, 4 << 10, 65 << 10, 700 << 10, 4 << 20];
const SUBJECTS: [&str; 8] = [
    "echo",
    "echo",
    "slow",
    "notify",
    "never",
    "fails",
    "nobody handles this",
    "stream",
];

#[ignore = "it takes more than a minute"]
#[tokio::test(flavor = "multi_thread")]
async fn member_churn_leaks_no_memory_or_files() {
    let seconds = env_number("PHALANX_SOAK_SECONDS").unwrap_or(60);
    println!("soak: PHALANX_SOAK_SECONDS={seconds}");
    for seed in seeds([now().as_micros()]) {
        soak(seed, seconds).await;
    }
}

async fn soak(seed: u64, seconds: u64) {
    let mut cluster = SoakCluster::new(seed);
    for number in 1..=MEMBERS {
        cluster.start(number).await;
    }
    sleep(WARM_UP).await;
    let before = cluster.usage_when_idle(ResourceUsage::MAX).await;

    let end = Instant::now() + Duration::from_secs(seconds);
    let mut kills = 0;
    while Instant::now() < end {
        let pause = cluster.rng.random_range(200..2_000);
        sleep(Duration::from_millis(pause)).await;
        let victim = cluster.rng.random_range(1..=MEMBERS);
        cluster.kill(victim).await;
        cluster.start(victim).await;
        kills += 1;
    }
    let after = cluster.usage_when_idle(before).await;
    let outcomes = cluster.outcomes.lock().unwrap();
    println!("soak: {kills} kills; {before:?} before, {after:?} after; {outcomes:#?}");
    for subject in ["echo", "slow", "notify", "stream"] {
        assert!(
            outcomes.contains_key(&format!("{subject}: done")),
            "{subject} should succeed at least once"
        );
    }
}

fn env_number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable} must be a number, got {text:?}")))
}

/// The members and a tally of their operations' outcomes.
struct SoakCluster {
    members: BTreeMap<usize, SoakMember>,
    rng: Pcg64,
    is_idle: watch::Sender<bool>,
    outcomes: Arc<Mutex<BTreeMap<String, u64>>>,
}

struct SoakMember {
    node: Node,
    is_killed: Arc<AtomicBool>,
    workers: JoinSet<()>,
}

impl SoakCluster {
    fn new(seed: u64) -> Self {
        Self {
            members: BTreeMap::new(),
            rng: Pcg64::seed_from_u64(seed),
            is_idle: watch::Sender::new(false),
            outcomes: Arc::default(),
        }
    }

    /// Starts a member and its traffic. All but the last member use QUIC.
    async fn start(&mut self, number: usize) {
        let mut options = MessagingConfig::default();
        options.idle_timeout = Duration::from_secs(1);
        let builder = testing::node(number)
            .configure(|config| config.messaging = options)
            .configure(|config| {
                config.transport = match number {
                    MEMBERS => Transport::Tcp,
                    _ => Transport::Quic,
                }
            });
        let builder = self
            .members
            .values()
            .map(|member| member.node.addr())
            .fold(builder, |builder, addr| builder.contact_point(addr));
        let node = builder.start().await.unwrap();
        register_handlers(node.messenger());
        let is_killed = Arc::new(AtomicBool::new(false));
        let mut workers = JoinSet::new();
        for _ in 0..WORKERS {
            let worker = TrafficGenerator {
                messenger: node.messenger().clone(),
                rng: Pcg64::seed_from_u64(self.rng.random()),
                is_idle: self.is_idle.subscribe(),
                is_killed: Arc::clone(&is_killed),
                outcomes: Arc::clone(&self.outcomes),
            };
            workers.spawn(worker.run());
        }
        let member = SoakMember {
            node,
            is_killed,
            workers,
        };
        self.members.insert(number, member);
    }

    /// Kills a member and checks that all of its in-flight operations finish.
    async fn kill(&mut self, number: usize) {
        let mut member = self.members.remove(&number).unwrap();
        member.node.abort().await;
        member.is_killed.store(true, Ordering::Relaxed);
        let ended = async {
            while let Some(worker) = member.workers.join_next().await {
                worker.unwrap();
            }
        };
        timeout(TIMEOUT, ended)
            .await
            .expect("the workers should finish");
    }

    /// Pauses all traffic, waits for resource usage to drop to `limit`, and returns the usage.
    async fn usage_when_idle(&mut self, limit: ResourceUsage) -> ResourceUsage {
        let nodes: Vec<_> = self.members.values().map(|it| it.node.clone()).collect();
        testing::wait_converged(&nodes).await;
        self.is_idle.send_replace(true);
        let end = Instant::now() + TIMEOUT;
        let usage = loop {
            let connections = |node| {
                AdminHandle::new(node)
                    .snapshot()
                    .stats
                    .messaging
                    .connections
            };
            let open: usize = nodes.iter().map(connections).sum();
            let usage = ResourceUsage::now();
            if open == 0 && usage.is_within(limit) {
                break usage;
            }
            assert!(
                Instant::now() < end,
                "idle usage should return to {limit:?}, got {usage:?} and {open} connections"
            );
            sleep(Duration::from_millis(100)).await;
        };
        for member in self.members.values_mut() {
            let failed = member.workers.try_join_next();
            assert!(failed.is_none(), "{failed:?}");
        }
        self.is_idle.send_replace(false);
        usage
    }
}

#[derive(Clone, Copy, Debug)]
struct ResourceUsage {
    files: usize,
    allocated_kib: usize,
}

impl ResourceUsage {
    const MAX: Self = Self {
        files: usize::MAX / 2,
        allocated_kib: usize::MAX / 2,
    };

    fn now() -> Self {
        Self {
            files: fs::read_dir("/proc/self/fd").unwrap().count(),
            allocated_kib: ALLOCATOR.allocated() / 1024,
        }
    }

    /// A small cluster never closes redundant connections, such as those from simultaneous dials, so
    /// allow one for each pair of members. It takes a file at both ends.
    fn is_within(self, limit: Self) -> bool {
        let redundant = MEMBERS * (MEMBERS - 1);
        self.files <= limit.files + redundant && self.allocated_kib <= limit.allocated_kib + 1024
    }
}

fn register_handlers(messenger: &Messenger) {
    let echo = async |request: Request| Ok::<_, HandlerError>(request.into_payload());
    messenger.handle("echo", echo).forever();
    let slow = async |request: Request| {
        sleep(Duration::from_millis(50)).await;
        Ok::<_, HandlerError>(request.into_payload())
    };
    messenger.handle("slow", slow).forever();
    let never = async |_| {
        std::future::pending::<()>().await;
        Ok::<_, HandlerError>("")
    };
    messenger.handle("never", never).forever();
    let fails = async |_| Err::<Vec<u8>, _>(HandlerError::new("as it must"));
    messenger.handle("fails", fails).forever();
    let notify = async |_| Ok::<_, HandlerError>("");
    messenger.handle("notify", notify).forever();
    let hash = async |stream: IncomingStream| {
        let mut stream = stream.accept();
        let mut bytes = Vec::new();
        if stream.read_to_end(&mut bytes).await.is_ok() {
            let _ = stream.write_all(&sha256(&bytes)).await;
            let _ = stream.shutdown().await;
        }
    };
    messenger.handle_streams("stream", hash).forever();
}

/// Sends messages, requests and streams one at a time until its member is killed.
struct TrafficGenerator {
    messenger: Messenger,
    rng: Pcg64,
    is_idle: watch::Receiver<bool>,
    is_killed: Arc<AtomicBool>,
    outcomes: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl TrafficGenerator {
    async fn run(mut self) {
        while !self.is_killed.load(Ordering::Relaxed) {
            let resumed = self.is_idle.wait_for(|is_idle| !is_idle);
            if resumed.await.is_err() {
                return;
            }
            let subject = SUBJECTS[self.rng.random_range(..SUBJECTS.len())];
            let len = LENGTHS[self.rng.random_range(..LENGTHS.len())];
            let mut bytes = vec![0; len];
            self.rng.fill(&mut bytes[..]);
            let to = self.rng.random_range(1..=MEMBERS).to_string();
            let to = MemberId::new(&to).unwrap();
            let sent = timeout(TIMEOUT, self.send(&to, subject, bytes.into())).await;
            let ended = sent.unwrap_or_else(|_| panic!("{subject} hung with a {len}-byte payload"));
            let outcome = ended.map_or_else(|error| error, |()| "done".to_owned());
            let outcome = format!("{subject}: {outcome}");
            *self.outcomes.lock().unwrap().entry(outcome).or_default() += 1;
            let pause = self.rng.random_range(0..40);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Sends `bytes` and checks the reply, returning the error's name on failure.
    async fn send(&self, to: &MemberId, subject: &str, bytes: Bytes) -> Result<(), String> {
        if subject == "stream" {
            return self.stream(to, &bytes).await;
        }
        let messenger = &self.messenger;
        let began = Instant::now();
        let ended = if subject == "notify" {
            messenger
                .send_with_timeout(REQUEST_TIMEOUT, to, subject, bytes)
                .await
        } else {
            let request =
                messenger.request_with_timeout(REQUEST_TIMEOUT, to, subject, bytes.clone());
            request.await.map(|reply| {
                assert!(
                    ["echo", "slow"].contains(&subject),
                    "{subject} should not get a reply"
                );
                assert!(reply == bytes, "{subject} should echo the payload");
            })
        };
        let took = began.elapsed();
        assert!(
            took < REQUEST_TIMEOUT + LATENESS_MAX,
            "{subject} overran its timeout, taking {took:?}"
        );
        ended.map_err(|error| error.name().to_owned())
    }

    async fn stream(&self, to: &MemberId, bytes: &[u8]) -> Result<(), String> {
        let text = |error: std::io::Error| error.kind().to_string();
        let opened = self
            .messenger
            .open_stream_with_timeout(REQUEST_TIMEOUT, to, "stream");
        let mut stream = opened.await.map_err(|error| error.name().to_owned())?;
        stream.write_all(bytes).await.map_err(text)?;
        stream.shutdown().await.map_err(text)?;
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).await.map_err(text)?;
        assert!(reply == sha256(bytes), "the stream should arrive intact");
        Ok(())
    }
}

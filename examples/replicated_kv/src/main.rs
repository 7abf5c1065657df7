//! A replicated key-value store built on openraft and Phalanx.
//!
//! Phalanx discovers and authenticates the members, encrypts their messages and reports who joins
//! and leaves, while openraft gets them to agree on a single log. Member ids are numeric here and
//! double as Raft node ids, so Raft never deals with addresses.
//!
//! To create a cluster, start the first node with `--found`. The remaining nodes join it, and the
//! leader promotes them to voters.
//!
//! | module | purpose |
//! |---|---|
//! | `network` | carries Raft's RPCs and snapshots between members |
//! | `voters` | keeps Raft's voters in sync with the Phalanx membership |
//! | `leader_job` | runs a background job on the leader |
//! | `store` | persists the log, vote and snapshot |
//! | `state_machine` | holds the key-value data |
//! | `service` | serves clients |

mod leader_job;
mod network;
mod service;
mod state_machine;
mod store;
mod voters;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotOf};
use openraft::{Config, EmptyNode, SnapshotPolicy};
use phalanx::options::Transport;
use phalanx::{Credentials, Node, StopReason};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

use network::PeerClientFactory;
use service::KvService;
use state_machine::StateMachine;
use store::LogStore;

/// A Phalanx member id, parsed as a number.
type RaftNodeId = u64;
type RaftLogId = LogIdOf<TypeConfig>;
type RaftLogEntry = EntryOf<TypeConfig>;
type RaftSnapshot = SnapshotOf<TypeConfig, Vec<u8>>;
type Raft = openraft::Raft<TypeConfig, StateMachine>;

openraft::declare_raft_types!(
    TypeConfig:
        D = PutCommand,
        R = (),
        NodeId = RaftNodeId,
        Node = EmptyNode,
);

/// A replicated command that sets a key's value.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct PutCommand {
    key: String,
    value: String,
}

impl fmt::Display for PutCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.key, self.value)
    }
}

/// The maximum number of log entries per message.
const ENTRIES_MAX: u64 = 32;

const USAGE: &str = "\
replicated_kv serve --id ID --bind ADDR --client ADDR --data DIR --chain FILE --key FILE [--contacts ADDR,..] [--found]
    [--transport tcp|quic]
replicated_kv ask ADDR put KEY VALUE | get KEY | status";

type BoxError = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let args = Vec::from_iter(args.iter().map(String::as_str));
    match &args[..] {
        ["serve", options @ ..] => serve(&parse_options(options)?).await,
        ["ask", addr, words @ ..] => send_command(addr, &words.join(" ")).await,
        _ => Err(USAGE.into()),
    }
}

type CliOptions<'a> = BTreeMap<&'a str, &'a str>;

fn parse_options<'a>(args: &[&'a str]) -> Result<CliOptions<'a>, BoxError> {
    let mut options = BTreeMap::from([("--contacts", ""), ("--transport", "tcp")]);
    let mut args = args.iter();
    while let Some(&name) = args.next() {
        let value = match name {
            "--found" => "",
            _ => args.next().ok_or(USAGE)?,
        };
        options.insert(name, value);
    }
    for needed in ["--id", "--bind", "--client", "--data", "--chain", "--key"] {
        options
            .get(needed)
            .ok_or_else(|| format!("{needed} is missing\n{USAGE}"))?;
    }
    Ok(options)
}

async fn serve(options: &CliOptions<'_>) -> Result<(), BoxError> {
    let id: RaftNodeId = options["--id"].parse()?;
    let transport = match options["--transport"] {
        "tcp" => Transport::Tcp,
        "quic" => Transport::Quic,
        other => return Err(format!("no transport: {other}\n{USAGE}").into()),
    };
    let mut node = Node::builder()
        .member_id(id)
        .bind(options["--bind"])
        .configure(|config| config.transport = transport)
        .credentials(Credentials::files(options["--chain"], options["--key"]));
    for contact in options["--contacts"].split_terminator(',') {
        node = node.contact_point(contact);
    }
    let node = node.start().await?;
    node.ready().await?;
    if node.live().len() == 1 && !options["--contacts"].is_empty() {
        eprintln!("found no other member at {} yet", options["--contacts"]);
    }

    let data = Path::new(options["--data"]);
    std::fs::create_dir_all(data)?;
    let store = LogStore::open(&data.join("raft.redb"))?;
    let machine = StateMachine::new(store.clone());
    let config = Arc::new(config().validate()?);
    let network = PeerClientFactory(node.messenger().clone());
    let raft = Raft::new(id, config, network, store, machine.clone()).await?;
    let _raft_handlers = network::serve(node.messenger(), &raft);
    if options.contains_key("--found") && !raft.is_initialized().await? {
        let alone = BTreeMap::from([(id, EmptyNode {})]);
        raft.initialize(alone).await?;
    }
    let service = KvService {
        id,
        messenger: node.messenger().clone(),
        raft: raft.clone(),
        machine,
    };
    let _forward_handler = service.serve_members();
    let clients = TcpListener::bind(options["--client"]).await?;
    eprintln!("{id} serves clients at {}", clients.local_addr()?);

    #[cfg(unix)]
    let mut terminated = signal(SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminated = tokio::signal::windows::ctrl_close()?;
    tokio::select! {
        () = voters::reconcile_loop(node.clone(), raft.clone(), id) => {}
        () = leader_job::run(raft.clone(), id) => {}
        failed = service.serve_clients(clients) => failed?,
        _ = terminated.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    // Leaving tells the other members that this node isn't coming back, so they can remove it from
    // the voters.
    let stop_reason = node.leave(Duration::from_secs(5)).await;
    raft.shutdown().await?;
    match stop_reason {
        StopReason::Left { .. } | StopReason::LeaveTimedOut { .. } => eprintln!("{stop_reason}"),
        reason => return Err(reason.into()),
    }
    // A blocked QUIC port only slows the store down, so it could otherwise go unnoticed.
    let metrics = node.metrics_text();
    for line in metrics.lines().filter(|it| it.starts_with("phalanx_quic_")) {
        eprintln!("{line}");
    }
    Ok(())
}

fn config() -> Config {
    Config {
        cluster_name: "replicated_kv".to_owned(),
        heartbeat_interval: 200,
        election_timeout_min: 800,
        election_timeout_max: 1_600,
        // Three equal delays keep the backoff constant.
        backoff: Some("200ms 200ms 200ms".to_owned()),
        max_payload_entries: ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(500),
        max_in_snapshot_log_to_keep: 100,
        ..Config::default()
    }
}

async fn send_command(addr: &str, line: &str) -> Result<(), BoxError> {
    let mut stream = TcpStream::connect(addr).await?;
    stream.write_all(format!("{line}\n").as_bytes()).await?;
    stream.shutdown().await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    print!("{response}");
    Ok(())
}

//! The port for clients. They send lines over TCP to any node. Only the leader can execute them, so
//! the other nodes forward requests to it.
//!
//! | line | response |
//! |---|---|
//! | `put KEY VALUE` | `ok`: the value is on the disks of a majority |
//! | `get KEY` | `value VALUE`, or `none` |
//! | `status` | `leader ID voters ID,ID,ID`, as this node sees them |
//! | | `refused WHY`: nothing was changed, so retry |
//! | | `unknown WHY`: the change may have happened, may happen later, or may never happen |
//!
//! This port is only for demonstration, because it has no TLS and trusts everybody. The nodes
//! themselves communicate over Phalanx.

use std::io;
use std::time::Duration;

use phalanx::{DeliveryStatus, HandlerGuard, MemberId, Messenger};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::state_machine::StateMachine;
use crate::voters::voters;
use crate::{PutCommand, Raft, RaftNodeId};

const SUBJECT: &str = "kv";
/// The longest line. A message with [`crate::ENTRIES_MAX`] such entries stays below Phalanx's limit
/// of 4 MiB.
const LINE_LEN_MAX: u64 = 16 << 10;
/// The longest wait for the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct KvService {
    pub(crate) id: RaftNodeId,
    pub(crate) messenger: Messenger,
    pub(crate) raft: Raft,
    pub(crate) machine: StateMachine,
}

#[derive(Deserialize, Serialize)]
enum KvCommand {
    Get { key: String },
    Put(PutCommand),
}

impl KvService {
    /// Handles requests that other members forward to this one, as long as the guard is kept.
    pub(crate) fn serve_members(&self) -> HandlerGuard {
        let messenger = &self.messenger;
        let service = self.clone();
        messenger.handle_with(SUBJECT, service, async |service, request| {
            let command = serde_json::from_slice(request.payload())?;
            Ok(service.execute_as_leader(command).await)
        })
    }

    /// Serves clients for as long as it runs.
    pub(crate) async fn serve_clients(self, listener: TcpListener) -> io::Result<()> {
        loop {
            let (client, _) = listener.accept().await?;
            let service = self.clone();
            tokio::spawn(async move { service.serve_client(client).await });
        }
    }

    async fn serve_client(self, client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut client = BufReader::new(client);
        loop {
            let mut line = String::new();
            let mut limited = (&mut client).take(LINE_LEN_MAX);
            if limited.read_line(&mut line).await? == 0 || !line.ends_with('\n') {
                return Ok(());
            }
            let mut response = self.respond(line.trim_end()).await;
            response.push('\n');
            client.write_all(response.as_bytes()).await?;
        }
    }

    async fn respond(&self, line: &str) -> String {
        let mut words = line.splitn(3, ' ').map(str::to_owned);
        let command = match (words.next().as_deref(), words.next(), words.next()) {
            (Some("put"), Some(key), Some(value)) => KvCommand::Put(PutCommand { key, value }),
            (Some("get"), Some(key), None) => KvCommand::Get { key },
            (Some("status"), None, None) => return self.status().await,
            _ => return "refused try: put KEY VALUE, get KEY, status".to_owned(),
        };
        match self.raft.current_leader().await {
            Some(leader) if leader == self.id => self.execute_as_leader(command).await,
            Some(leader) => self.forward(leader, command).await,
            None => "refused no leader yet".to_owned(),
        }
    }

    async fn status(&self) -> String {
        let leader = self.raft.current_leader().await;
        let leader = leader.map_or("none".to_owned(), |leader| leader.to_string());
        let voters = Vec::from_iter(voters(&self.raft).iter().map(RaftNodeId::to_string));
        format!("leader {leader} voters {}", voters.join(","))
    }

    async fn forward(&self, leader: RaftNodeId, command: KvCommand) -> String {
        let (Ok(leader), Ok(command)) = (
            MemberId::new(&leader.to_string()),
            serde_json::to_vec(&command),
        ) else {
            return "refused no such leader".to_owned();
        };
        let forwarded =
            self.messenger
                .request_with_timeout(2 * LEADER_TIMEOUT, &leader, SUBJECT, command);
        match forwarded.await {
            Ok(response) => String::from_utf8_lossy(&response).into_owned(),
            Err(error) => match error.delivery() {
                DeliveryStatus::NotSent => format!("refused {error}"),
                DeliveryStatus::Unknown => format!("unknown {error}"),
            },
        }
    }

    async fn execute_as_leader(&self, command: KvCommand) -> String {
        if self.raft.current_leader().await != Some(self.id) {
            return "refused not the leader any more".to_owned();
        }
        let work = async {
            match command {
                KvCommand::Get { key } => self.get(&key).await,
                KvCommand::Put(put) => self.put(put).await,
            }
        };
        timeout(LEADER_TIMEOUT, work)
            .await
            .unwrap_or_else(|_| "unknown no majority in time".to_owned())
    }

    async fn put(&self, put: PutCommand) -> String {
        match self.raft.client_write(put).await {
            Ok(_) => "ok".to_owned(),
            // The entry may be in the log of some nodes, and a later leader may still commit it.
            Err(error) => format!("unknown {error}"),
        }
    }

    async fn get(&self, key: &str) -> String {
        // Waits until a majority has confirmed that this node still leads, and until all committed
        // entries are applied.
        match self.raft.ensure_linearizable().await {
            Ok(_) => match self.machine.value(key) {
                Some(value) => format!("value {value}"),
                None => "none".to_owned(),
            },
            Err(error) => format!("refused {error}"),
        }
    }
}

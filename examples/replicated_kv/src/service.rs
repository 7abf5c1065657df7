//! The client API, a line-based protocol over TCP.
//!
//! Clients can connect to any node. Only the leader can execute commands, so followers forward them
//! to it.
//!
//! | request | response |
//! |---|---|
//! | `put KEY VALUE` | `ok`, once a majority has written the value to disk |
//! | `get KEY` | `value VALUE` or `none` |
//! | `status` | `leader ID voters ID,ID,ID`, as seen by this node |
//!
//! A failed request gets one of two responses:
//!
//! * `refused WHY` means that nothing changed, so it is safe to retry.
//! * `unknown WHY` means that the write may have been applied already, or may be applied later or
//!   never.
//!
//! This port has no TLS or authentication and is for demonstration only. Traffic between nodes goes
//! through Phalanx.

use std::io;
use std::time::Duration;

use openraft::ReadPolicy;
use phalanx::{DeliveryStatus, HandlerGuard, MemberId, Messenger};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::state_machine::StateMachine;
use crate::voters::voters;
use crate::{PutCommand, Raft, RaftNodeId};

const SUBJECT: &str = "kv";
/// The maximum line length, chosen so that a message containing [`crate::ENTRIES_MAX`] entries of
/// this size stays under Phalanx's 4 MiB limit, even if JSON escapes every byte as six.
const LINE_LEN_MAX: u64 = 16 << 10;
/// How long the leader may take to execute a command.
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
    /// Handles commands forwarded by other members until the returned guard is dropped.
    pub(crate) fn serve_members(&self) -> HandlerGuard {
        let messenger = &self.messenger;
        let service = self.clone();
        messenger.handle_with(SUBJECT, service, async |service, request| {
            let command = serde_json::from_slice(request.payload())?;
            Ok(service.execute_as_leader(command).await)
        })
    }

    /// Accepts client connections, serving each in its own task.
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
            // The entry may already be in some nodes' logs, so a later leader could still commit
            // it.
            Err(error) => format!("unknown {error}"),
        }
    }

    async fn get(&self, key: &str) -> String {
        // Wait for a majority to confirm that this node is still the leader, and for all committed
        // entries to be applied.
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => match self.machine.value(key) {
                Some(value) => format!("value {value}"),
                None => "none".to_owned(),
            },
            Err(error) => format!("refused {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::raft::AppendEntriesRequest;
    use openraft::vote::leader_id_adv::CommittedLeaderId;
    use openraft::{EntryPayload, LogId, Vote};
    use phalanx::MessagingConfig;

    use super::*;
    use crate::{ENTRIES_MAX, RaftLogEntry, TypeConfig};

    #[test]
    fn largest_log_batch_fits_in_one_message() {
        let leader = CommittedLeaderId {
            term: u64::MAX,
            node_id: RaftNodeId::MAX,
        };
        let log_id = LogId::new(leader, u64::MAX);
        let payload = EntryPayload::Normal(PutCommand {
            key: String::new(),
            value: "\u{1}".repeat(LINE_LEN_MAX as usize),
        });
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(u64::MAX, RaftNodeId::MAX),
            prev_log_id: Some(log_id),
            entries: vec![RaftLogEntry { log_id, payload }; ENTRIES_MAX as usize],
            leader_commit: Some(log_id),
        };
        let len = serde_json::to_vec(&request).unwrap().len() as u64;
        let max = MessagingConfig::default().message_len_max;
        assert!(
            len <= max,
            "the batch takes {len} bytes, but only {max} fit"
        );
    }
}

//! Implements Raft's network layer on top of Phalanx.
//!
//! RPCs are sent as requests and snapshots as streams. Raft only supplies a member id, leaving
//! Phalanx to look up the member's address and verify its identity.

use std::error::Error;
use std::iter;
use std::time::Duration;

use openraft::error::{
    Fatal, Infallible, NetworkError, RPCError, RaftError, RemoteError, ReplicationClosed,
};
use openraft::error::{StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{EmptyNode, OptionalSend, Snapshot, SnapshotMeta, Vote};
use phalanx::{
    DeliveryStatus, HandlerError, HandlerGuard, IncomingStream, MemberId, Messenger, Request,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{Raft, RaftNodeId, TypeConfig};

const APPEND: &str = "raft.append";
const SNAPSHOT: &str = "raft.snapshot";
const VOTE: &str = "raft.vote";

/// Creates a [`PeerClient`] for each member that Raft talks to.
pub(crate) struct PeerClientFactory(pub(crate) Messenger);

/// Sends Raft RPCs to a single peer.
pub(crate) struct PeerClient {
    messenger: Messenger,
    id: RaftNodeId,
}

/// Handles incoming Raft RPCs until the returned guards are dropped.
pub(crate) fn serve(messenger: &Messenger, raft: &Raft) -> [HandlerGuard; 3] {
    [
        messenger.handle_with(APPEND, raft.clone(), async |raft, request| {
            encode(&raft.append_entries(decode(&request)?).await)
        }),
        messenger.handle_with(VOTE, raft.clone(), async |raft, request| {
            encode(&raft.vote(decode(&request)?).await)
        }),
        messenger.handle_streams_with(SNAPSHOT, raft.clone(), async |raft, stream| {
            if let Err(error) = install(&raft, stream).await {
                eprintln!("a snapshot did not arrive: {error}");
            }
        }),
    ]
}

fn decode<T: DeserializeOwned>(request: &Request) -> Result<T, HandlerError> {
    Ok(serde_json::from_slice(request.payload())?)
}

fn encode(reply: &impl Serialize) -> Result<Vec<u8>, HandlerError> {
    Ok(serde_json::to_vec(reply)?)
}

/// Sent as a line of JSON ahead of the snapshot data.
type SnapshotHeader = (Vote<RaftNodeId>, SnapshotMeta<RaftNodeId, EmptyNode>);

async fn install(raft: &Raft, stream: IncomingStream) -> Result<(), HandlerError> {
    let mut stream = BufReader::new(stream.accept());
    let mut header = Vec::new();
    stream.read_until(b'\n', &mut header).await?;
    let (vote, meta): SnapshotHeader = serde_json::from_slice(&header)?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    let snapshot = Box::new(bytes);
    let installed = raft
        .install_full_snapshot(vote, Snapshot { meta, snapshot })
        .await;
    stream.write_all(&encode(&installed)?).await?;
    stream.shutdown().await?;
    Ok(())
}

impl RaftNetworkFactory<TypeConfig> for PeerClientFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: RaftNodeId, _: &EmptyNode) -> PeerClient {
        PeerClient {
            messenger: self.0.clone(),
            id: target,
        }
    }
}

type RaftRpcError = RPCError<RaftNodeId, EmptyNode, RaftError<RaftNodeId>>;

impl PeerClient {
    async fn call<T: DeserializeOwned>(
        &self,
        subject: &str,
        call: &impl Serialize,
        option: &RPCOption,
    ) -> Result<T, RaftRpcError> {
        let to = MemberId::new(&self.id.to_string()).map_err(network_error)?;
        let call = serde_json::to_vec(call).map_err(network_error)?;
        let timeout = option.hard_ttl();
        let reply = self
            .messenger
            .request_with_timeout(timeout, &to, subject, call)
            .await
            .map_err(|error| match error.delivery() {
                // `Unreachable` makes Raft back off before retrying.
                DeliveryStatus::NotSent => RaftRpcError::Unreachable(Unreachable::new(&error)),
                DeliveryStatus::Unknown => RaftRpcError::Network(network_error(error)),
            })?;
        let reply: Result<T, RaftError<RaftNodeId>> =
            serde_json::from_slice(&reply).map_err(network_error)?;
        Ok(reply.map_err(|error| RemoteError::new(self.id, error))?)
    }

    async fn send(
        &self,
        header: &SnapshotHeader,
        snapshot: &[u8],
    ) -> Result<Vec<u8>, NetworkError> {
        let to = MemberId::new(&self.id.to_string()).map_err(network_error)?;
        let mut header = serde_json::to_vec(header).map_err(network_error)?;
        header.push(b'\n');
        let mut stream = self
            .messenger
            .open_stream(&to, SNAPSHOT)
            .await
            .map_err(network_error)?;
        stream.write_all(&header).await.map_err(network_error)?;
        stream.write_all(snapshot).await.map_err(network_error)?;
        stream.shutdown().await.map_err(network_error)?;
        let mut reply = Vec::new();
        stream
            .read_to_end(&mut reply)
            .await
            .map_err(network_error)?;
        Ok(reply)
    }
}

fn network_error<E: Error + 'static>(error: E) -> NetworkError {
    NetworkError::new(&error)
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        call: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftNodeId>, RaftRpcError> {
        self.call(APPEND, &call, &option).await
    }

    async fn vote(
        &mut self,
        call: VoteRequest<RaftNodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftNodeId>, RaftRpcError> {
        self.call(VOTE, &call, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<RaftNodeId>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftNodeId>, StreamingError<TypeConfig, Fatal<RaftNodeId>>> {
        let header = (vote, snapshot.meta);
        let reply = tokio::select! {
            closed = cancel => return Err(closed.into()),
            reply = self.send(&header, &snapshot.snapshot) => reply?,
        };
        let reply: Result<_, RaftError<RaftNodeId, Infallible>> =
            serde_json::from_slice(&reply).map_err(network_error)?;
        reply.map_err(|error| match error {
            RaftError::Fatal(error) => RemoteError::new(self.id, error).into(),
            RaftError::APIError(never) => match never {},
        })
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(iter::repeat(Duration::from_millis(200)))
    }
}

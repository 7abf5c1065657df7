//! Implements Raft's network layer on top of Phalanx.
//!
//! RPCs are sent as requests and snapshots as streams. Raft only supplies a member id, leaving
//! Phalanx to look up the member's address and verify its identity.

use std::error::Error;

use openraft::errors::{Fatal, NetworkError, RPCError, RaftError, ReplicationClosed};
use openraft::errors::{StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::alias::{SnapshotMetaOf, VoteOf};
use openraft::{EmptyNode, OptionalSend};
use phalanx::{
    DeliveryStatus, HandlerError, HandlerGuard, IncomingStream, MemberId, Messenger, Request,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{Raft, RaftNodeId, RaftSnapshot, TypeConfig};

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
            let reply = raft.append_entries(decode(&request)?).await;
            // `AppendResult` isn't serializable, so send the equivalent without a conflict hint.
            let reply: Result<StreamAppendResult<TypeConfig>, _> =
                reply.map(|appended| appended.map_err(Into::into));
            encode(&reply)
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
type SnapshotHeader = (VoteOf<TypeConfig>, SnapshotMetaOf<TypeConfig>);

async fn install(raft: &Raft, stream: IncomingStream) -> Result<(), HandlerError> {
    let mut stream = BufReader::new(stream.accept());
    let mut header = Vec::new();
    stream.read_until(b'\n', &mut header).await?;
    let (vote, meta): SnapshotHeader = serde_json::from_slice(&header)?;
    let mut snapshot = Vec::new();
    stream.read_to_end(&mut snapshot).await?;
    let installed = raft
        .install_full_snapshot(vote, RaftSnapshot { meta, snapshot })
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

type RaftRpcError = RPCError<TypeConfig>;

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
        let reply: Result<T, RaftError<TypeConfig>> =
            serde_json::from_slice(&reply).map_err(network_error)?;
        reply.map_err(|error| Unreachable::new(&error).into())
    }

    async fn send(
        &self,
        header: &SnapshotHeader,
        snapshot: &[u8],
    ) -> Result<Vec<u8>, NetworkError<TypeConfig>> {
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

fn network_error<E: Error + 'static>(error: E) -> NetworkError<TypeConfig> {
    NetworkError::new(&error)
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        call: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftRpcError> {
        let reply: StreamAppendResult<TypeConfig> = self.call(APPEND, &call, &option).await?;
        Ok(reply.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        call: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        self.call(VOTE, &call, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let header = (vote, snapshot.meta);
        let reply = tokio::select! {
            closed = cancel => return Err(closed.into()),
            reply = self.send(&header, &snapshot.snapshot) => reply?,
        };
        let reply: Result<_, Fatal<TypeConfig>> =
            serde_json::from_slice(&reply).map_err(network_error)?;
        reply.map_err(|error| Unreachable::new(&error).into())
    }
}

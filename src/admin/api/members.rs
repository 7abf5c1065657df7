//! Handlers for members, their connections and refusals.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;

use super::error::ApiError;
use super::json_array::json_array;
use crate::context::AdminState;
use crate::responses::{
    ConnectionView, MemberView, PeerCheckView, PeerConnectivityView, ProbeStatsView, QuorumView,
    RefusalView, SuspicionView, TopologyView,
};
use phalanx_gossip::member::MemberId;
use phalanx_node::{AdminHandle, NodeSnapshot};
use phalanx_protocol::ForgetError;

pub(super) async fn list(State(context): State<Arc<AdminState>>) -> Response {
    let snapshot = AdminHandle::new(&context.node).snapshot();
    let own = MemberView {
        cluster: Some(snapshot.cluster.clone().into()),
        quorum: quorum(&snapshot),
        reachability: Some(snapshot.reachability),
        ..MemberView::new(snapshot.local(), true)
    };
    let members = snapshot.members;
    let others = (1..members.len()).map(move |index| MemberView::new(&members[index], false));
    json_array(once(own).chain(others))
}

fn quorum(snapshot: &NodeSnapshot) -> Option<QuorumView> {
    Some(QuorumView::new(snapshot.quorum?, snapshot.live_voters()))
}

#[derive(Deserialize)]
pub(super) struct MemberPathParams {
    id: String,
}

pub(super) async fn forget(
    State(context): State<Arc<AdminState>>,
    params: Result<Path<MemberPathParams>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(MemberPathParams { id }) = params.map_err(|error| ApiError::not_found(&error))?;
    let id = MemberId::new(&id).map_err(|error| ApiError::not_found(&error))?;
    match AdminHandle::new(&context.node).forget(&id).await {
        Ok(()) => Ok(StatusCode::ACCEPTED),
        Err(error @ ForgetError::Unknown) => Err(ApiError::not_found(&error)),
        Err(error) => Err(ApiError::conflict(&error)),
    }
}

pub(super) async fn topology(State(context): State<Arc<AdminState>>) -> Json<TopologyView> {
    let node = &context.node;
    let admin = AdminHandle::new(node);
    let mut connections: BTreeMap<MemberId, Vec<ConnectionView>> = BTreeMap::new();
    for connection in admin.connections() {
        let to = connections.entry(connection.member.clone()).or_default();
        to.push(connection.into());
    }
    let snapshot = admin.snapshot();
    let members = &snapshot.members;
    // Skip the local node, which is always listed first.
    let live = members
        .iter()
        .skip(1)
        .filter(|member| member.state().is_live());
    let links = live.map(|member| PeerConnectivityView {
        member: member.id().to_string(),
        probes: admin.probe_stats(member.id()).map(ProbeStatsView::from),
        connections: connections.remove(member.id()).unwrap_or_default(),
    });
    let suspicions = admin.suspicions().into_iter();
    let metadata_versions = members.iter().filter_map(|member| {
        let metadata = node.metadata(member.id())?;
        let is_listed = member.state().is_live() && !metadata.entries.is_empty();
        is_listed.then(|| (member.id().to_string(), metadata.version))
    });
    Json(TopologyView {
        observer: node.id().to_string(),
        cluster: snapshot.cluster.clone().into(),
        tls: snapshot.has_tls(),
        quorum: quorum(&snapshot),
        reachability: Some(snapshot.reachability),
        cluster_size: snapshot.expected_brokers(),
        links: links.collect(),
        suspicions: suspicions.map(SuspicionView::from).collect(),
        metadata_versions: metadata_versions.collect(),
        members: MemberView::all(members),
    })
}

pub(super) async fn connections(
    State(context): State<Arc<AdminState>>,
) -> Json<Vec<ConnectionView>> {
    let connections = AdminHandle::new(&context.node).connections();
    Json(connections.into_iter().map(ConnectionView::from).collect())
}

pub(super) async fn refusals(State(context): State<Arc<AdminState>>) -> Json<Vec<RefusalView>> {
    let snapshot = AdminHandle::new(&context.node).snapshot();
    let has_tls = snapshot.has_tls();
    let view = |refusal| RefusalView::new(refusal, has_tls);
    Json(snapshot.refusals.into_iter().map(view).collect())
}

pub(super) async fn check_connectivity(
    State(context): State<Arc<AdminState>>,
) -> Result<Json<Vec<PeerCheckView>>, ApiError> {
    let reports = AdminHandle::new(&context.node)
        .check_connectivity()
        .await
        .map_err(|error| ApiError::conflict(&error))?;
    Ok(Json(reports.into_iter().map(PeerCheckView::from).collect()))
}

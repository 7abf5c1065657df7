//! Handlers for reading every member's metadata and changing the local node's.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;

use super::error::ApiError;
use super::json_array::json_array;
use crate::context::AdminState;
use crate::responses::MetadataView;
use phalanx_gossip::member::MetadataError;

#[derive(Deserialize)]
pub(super) struct KeyPathParams {
    /// A metadata key of 1 to 128 bytes.
    key: String,
}

type KeyPathResult = Result<Path<KeyPathParams>, PathRejection>;

#[derive(Deserialize)]
pub(super) struct ListParams {
    member: Option<String>,
}

pub(super) async fn list(
    State(context): State<Arc<AdminState>>,
    params: Result<Query<ListParams>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(params) = params.map_err(|error| ApiError::new(error.status(), error.to_string()))?;
    let members = match &params.member {
        Some(id) => context.node.member(id).into_iter().collect(),
        None => context.node.members(),
    };
    let views = (0..members.len()).filter_map(move |index| {
        let member = &members[index];
        let view = || MetadataView::new(member.id(), context.node.metadata(member.id()).as_ref());
        member.state().is_live().then(view)
    });
    Ok(json_array(views))
}

pub(super) async fn set(
    State(context): State<Arc<AdminState>>,
    params: KeyPathResult,
    value: Result<Bytes, BytesRejection>,
) -> Result<Json<MetadataView>, ApiError> {
    let Path(KeyPathParams { key }) = params.map_err(|error| ApiError::not_found(&error))?;
    let value = value.map_err(|error| ApiError::new(error.status(), error.to_string()))?;
    local_metadata(&context, context.node.set_metadata(&key, value).await)
}

pub(super) async fn remove(
    State(context): State<Arc<AdminState>>,
    params: KeyPathResult,
) -> Result<Json<MetadataView>, ApiError> {
    let Path(KeyPathParams { key }) = params.map_err(|error| ApiError::not_found(&error))?;
    let current = context.node.metadata(context.node.local().id());
    if current.is_none_or(|current| current.entries.get(&key).is_none()) {
        let text = format!("metadata key {key:?} is not set on this node");
        return Err(ApiError::new(StatusCode::NOT_FOUND, text));
    }
    let removed = context.node.remove_metadata(&key).await;
    local_metadata(&context, removed)
}

/// Responds to a change with the node's updated metadata, or with the error.
fn local_metadata(
    context: &AdminState,
    changed: Result<u64, MetadataError>,
) -> Result<Json<MetadataView>, ApiError> {
    match changed {
        Ok(_) => {
            let id = context.node.local().id().clone();
            let metadata = context.node.metadata(&id);
            Ok(Json(MetadataView::new(&id, metadata.as_ref())))
        }
        Err(error @ MetadataError::Key { .. }) => Err(ApiError::not_found(&error)),
        Err(error) => Err(ApiError::conflict(&error)),
    }
}

//! Error responses for the admin API.

use std::error::Error;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::responses::ErrorView;
use phalanx_common::{ErrorChain, Remedy, WithRemedy};

/// An HTTP status and a message, sent as an [`ErrorView`]. This is the default response in the
/// OpenAPI document.
#[derive(Debug)]
pub(crate) struct ApiError(StatusCode, String);

impl ApiError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self(status, text.into())
    }

    pub(super) fn not_found(error: &dyn Error) -> Self {
        Self::new(StatusCode::NOT_FOUND, ErrorChain(error).to_string())
    }

    /// Creates a 409 response, for requests that aren't valid in the node's current state.
    pub(super) fn conflict(error: &dyn Remedy) -> Self {
        Self::new(StatusCode::CONFLICT, WithRemedy(error).to_string())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let Self(status, error) = self;
        (status, Json(ErrorView { error })).into_response()
    }
}

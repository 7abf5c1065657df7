//! [`ApiError`]: the response to a failed request.

use std::error::Error;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::responses::ErrorView;
use phalanx_time::ErrorChain;

/// A status and an explanation, as [`ErrorView`]. The OpenAPI document has it as the default
/// response.
#[derive(Debug)]
pub(crate) struct ApiError(StatusCode, String);

impl ApiError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self(status, text.into())
    }

    /// Creates a response with status 404.
    pub(super) fn not_found(error: &dyn Error) -> Self {
        Self::new(StatusCode::NOT_FOUND, ErrorChain(error).to_string())
    }

    /// Creates a response with status 409, for a request that the node's state does not allow.
    pub(super) fn conflict(error: &dyn Error) -> Self {
        Self::new(StatusCode::CONFLICT, ErrorChain(error).to_string())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let Self(status, error) = self;
        (status, Json(ErrorView { error })).into_response()
    }
}

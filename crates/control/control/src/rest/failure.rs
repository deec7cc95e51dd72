//! How errors become HTTP responses, and how request bodies are parsed.

use api::{ApiError, ErrorCode, LEADER_HEADER};
use axum::Json;
use axum::body::Bytes;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;

/// An error on its way to the client.
#[derive(Debug)]
pub(crate) struct Failure(ApiError);

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let leader = self.0.leader.as_deref().and_then(|text| HeaderValue::from_str(text).ok());
        let mut response = (status, Json(&self.0)).into_response();
        if let Some(leader) = leader {
            response.headers_mut().insert(LEADER_HEADER, leader);
        }
        let is_soon = self.0.is_retryable().then_some(1);
        if let Some(seconds) = self.0.retry_after_seconds.or(is_soon) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

/// Parses a request body as JSON.
pub(super) fn parse<T: DeserializeOwned>(body: &Bytes) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        let encoding = base::text_file::utf8(body).err();
        let cause = encoding.map_or_else(|| error.to_string(), |encoding| encoding.to_string());
        ApiError::new(ErrorCode::Invalid, format!("the body is not valid: {cause}"))
    })
}

/// As [`parse`]. An empty body stands for the defaults.
pub(super) fn parse_or_default<T: DeserializeOwned + Default>(body: &Bytes) -> Result<T, ApiError> {
    if body.is_empty() { Ok(T::default()) } else { parse(body) }
}

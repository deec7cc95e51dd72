//! The body of every answer that is not a success.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What went wrong, for a program (`code`), for a person (`message`), and what to do about it (`hint`). Every answer that is not a success has
/// this body.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}{}", hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default())]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// `host:port` of the leader, with [`ErrorCode::NotLeader`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// With [`ErrorCode::TooOften`]: how many seconds to wait before the same request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_seconds: Option<u64>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        let (hint, leader, retry_after_seconds) = (None, None, None);
        ApiError { code, message: message.into(), hint, leader, retry_after_seconds }
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> ApiError {
        self.hint = Some(hint.into());
        self
    }

    /// The HTTP status of this error.
    pub fn status(&self) -> u16 {
        match self.code {
            ErrorCode::Invalid => 400,
            ErrorCode::Unauthorized => 401,
            ErrorCode::ForeignCluster | ErrorCode::Forbidden => 403,
            ErrorCode::NotFound => 404,
            ErrorCode::Method => 405,
            ErrorCode::Slow => 408,
            ErrorCode::Exists | ErrorCode::Conflict | ErrorCode::Stale => 409,
            ErrorCode::Removed => 410,
            ErrorCode::TooLarge => 413,
            ErrorCode::NotLeader => 421,
            ErrorCode::NotEligible => 422,
            ErrorCode::TooOften => 429,
            ErrorCode::Internal => 500,
            ErrorCode::NoLeader | ErrorCode::NoHost => 503,
            ErrorCode::Timeout => 504,
        }
    }

    /// Whether the same request may succeed a moment later, here or at another config server, and is known
    /// not to have been carried out.
    pub fn is_retryable(&self) -> bool {
        matches!(self.code, ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::NoHost)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    /// 400: the request itself is wrong; repeating it is of no use.
    Invalid,
    /// 401: nobody is signed in, or the cluster secret is missing or wrong.
    Unauthorized,
    /// 403: the request is meant for another cluster.
    ForeignCluster,
    /// 404: there is no such path or thing.
    NotFound,
    /// 405: the path exists, and does not answer this method.
    Method,
    /// 408: the body of the request did not arrive in time.
    Slow,
    /// 413: the body of the request is larger than any that makes sense.
    TooLarge,
    /// 409: the name or the port is taken.
    Exists,
    /// 409: something else is in the way.
    Conflict,
    /// 409: a newer sender, sequence number or epoch is known.
    Stale,
    /// 410: the host does not belong to the cluster any more.
    Removed,
    /// 421: ask the server in `leader`.
    NotLeader,
    /// 422: no node may become master; the message has the reason of each.
    NotEligible,
    /// 500: something went wrong that should not; the message says what.
    Internal,
    /// 503: the config servers have no leader at present: ask again shortly (`Retry-After`).
    NoLeader,
    /// 503: no agent has joined, so there is nowhere to place nodes: ask again when one has.
    NoHost,
    /// 504: the deadline passed; what was asked for may still happen.
    Timeout,
    /// 403: it is known who asks, and their role does not allow it.
    Forbidden,
    /// 429: too many attempts to sign in: ask again after `retry_after_seconds`.
    TooOften,
}

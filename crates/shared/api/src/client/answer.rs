//! Waiting for an answer. The time limit measures the lack of progress, so a long answer gets through a slow line.

use std::time::Duration;

use reqwest::{RequestBuilder, Response};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::timeout;

use super::{ClientError, foreign_answer};
use crate::ApiError;

/// Bounds a whole answer that keeps trickling in.
const WHOLE_MAX: Duration = Duration::from_secs(3600);
/// The longest pause that is always allowed within an answer that has begun: TCP may have to send a packet again.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unanswered {
    #[error(transparent)]
    Http(#[from] reqwest::Error),
    #[error(transparent)]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
}

impl Unanswered {
    /// No connection came about, so the request was not sent.
    pub(super) fn is_connect(&self) -> bool {
        matches!(self, Unanswered::Http(error) if error.is_connect())
    }

    /// In words for users. Libraries say it in words for programmers.
    pub(super) fn why(&self) -> String {
        match self {
            Unanswered::Http(error) => {
                trust::why_unanswered(error, error.is_connect(), error.is_timeout())
            }
            Unanswered::Silent(error) => trust::why_unanswered(error, false, true),
            Unanswered::Malformed(error) => trust::why_unanswered(error, false, false),
        }
    }

    /// The error of a request that went to this server alone.
    pub(super) fn at(&self, address: &str) -> ClientError {
        match self.distrust() {
            Some(why) => ClientError::Stranger { address: address.to_owned(), why },
            None => ClientError::Unreachable { tried: address.to_owned(), last: self.why() },
        }
    }

    /// What is wrong with the certificate of the server, if that is the reason.
    pub(super) fn distrust(&self) -> Option<String> {
        let Unanswered::Http(error) = self else { return None };
        trust::explain(error)
    }
}

/// Sends the request to `address`. The answer must begin within `patience`, and may then pause for as long.
pub(super) async fn receive<A: DeserializeOwned>(
    request: RequestBuilder,
    address: &str,
    patience: Duration,
) -> Result<Result<A, ApiError>, Unanswered> {
    read(send(request, patience).await?, address, patience).await
}

pub(super) async fn send(
    request: RequestBuilder,
    patience: Duration,
) -> Result<Response, Unanswered> {
    Ok(timeout(patience, request.timeout(patience.max(WHOLE_MAX)).send()).await??)
}

pub(super) async fn read<A: DeserializeOwned>(
    mut response: Response,
    address: &str,
    patience: Duration,
) -> Result<Result<A, ApiError>, Unanswered> {
    let (status, mut body) = (response.status(), Vec::new());
    while let Some(part) = timeout(patience.max(PAUSE_MIN), response.chunk()).await?? {
        body.extend_from_slice(&part);
    }
    if status.is_success() {
        // The caller ignores the body if its type is `()`. The body must still be JSON.
        if size_of::<A>() == 0 {
            serde_json::from_slice::<IgnoredAny>(&body)?;
            body = b"null".to_vec();
        }
        return Ok(Ok(serde_json::from_slice(&body)?));
    }
    Ok(Err(serde_json::from_slice(&body).unwrap_or_else(|_| foreign_answer(address, status))))
}

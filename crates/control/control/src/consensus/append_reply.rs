//! A follower's reply to AppendEntries, in the form that all releases send. openraft leaves that form to its user.

use openraft::alias::LogIdOf;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

use super::{TypeConfig, Vote};

/// postcard names a variant by its position, so the order must stay.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum AppendReply {
    /// The follower has all entries of the request.
    Success,
    /// The follower has the entries up to this id. No release sends this reply.
    PartialSuccess(Option<LogIdOf<TypeConfig>>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendReply {
    fn from(result: AppendResult<TypeConfig>) -> AppendReply {
        match result {
            Ok(_) => AppendReply::Success,
            // Without the hint, the leader finds the common entry by bisection.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => AppendReply::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
        }
    }
}

impl AppendReply {
    /// `None`: the reply does not fit the request.
    pub(super) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        let (previous, last) = (request.prev_log_id, request.entries.last());
        Some(match self {
            AppendReply::Success => Ok(last.map(|entry| entry.log_id).or(previous)),
            AppendReply::PartialSuccess(accepted) => Ok(accepted),
            AppendReply::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            AppendReply::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

//! A follower's reply to AppendEntries, in the form that all releases send. openraft leaves that form to its user.

use openraft::RaftTypeConfig;
use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

/// postcard names a variant by its position, so the order must stay.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) enum AppendReply<C: RaftTypeConfig> {
    /// The follower has all entries of the request.
    Success,
    /// The follower has the entries up to this id. No release sends this reply.
    PartialSuccess(Option<LogIdOf<C>>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    HigherVote(VoteOf<C>),
}

impl<C: RaftTypeConfig> From<AppendResult<C>> for AppendReply<C> {
    fn from(result: AppendResult<C>) -> AppendReply<C> {
        match result {
            Ok(_) => AppendReply::Success,
            // Without the hint, the leader finds the common entry by bisection.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => AppendReply::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
        }
    }
}

impl<C: RaftTypeConfig> AppendReply<C> {
    /// `None`: the reply does not fit the request.
    pub(super) fn into_result(self, request: &AppendEntriesRequest<C>) -> Option<AppendResult<C>> {
        let (previous, last) = (request.prev_log_id.clone(), request.entries.last());
        Some(match self {
            AppendReply::Success => Ok(last.map(RaftEntry::log_id).or(previous)),
            AppendReply::PartialSuccess(accepted) => Ok(accepted),
            AppendReply::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            AppendReply::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

//! Operations as users see them.

use api::{ApiError, ErrorCode, Examples, OperationState, OperationStatus};

use super::leader::LeaderWork;
use super::model::{Operation, Operations, Outcome, Phase};

/// Finds an operation in the Raft state, or in the memory of this leader.
pub fn find<'a>(
    committed: &'a Operations,
    leader: &'a LeaderWork,
    id: u64,
) -> Result<&'a Operation, ApiError> {
    committed.get(id).or_else(|| leader.operations.get(id)).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("operation {id} is not known")).hint(
            "the ID is wrong, the result is too old, or the operation was lost with its leader. `pollux operation list` \
             shows the known operations",
        )
    })
}

/// All listed operations, newest first.
pub fn list<'a>(committed: &'a Operations, leader: &'a LeaderWork) -> Vec<&'a Operation> {
    let all = committed.all().chain(leader.operations.all());
    let mut all: Vec<&Operation> = all.filter(|operation| operation.kind.is_listed()).collect();
    all.sort_by_key(|operation| std::cmp::Reverse((operation.begun, operation.id)));
    all
}

/// The status of an operation. Without `sees_data`, key names are hidden, and an operation about keys returns `None`.
pub fn status(
    operation: &Operation,
    leader: &LeaderWork,
    sees_data: bool,
) -> Option<OperationStatus> {
    if operation.kind.names_keys() && !sees_data {
        return None;
    }
    let Operation { id, phase, .. } = operation;
    let progress = leader.progress.get(id).cloned();
    let (percent, doing) = progress.unwrap_or_else(|| (0, phase.name().to_owned()));
    let is_stopped = operation.stopped_by().is_some();
    let is_cancelling = is_stopped && !leader.too_late.contains(id);
    let running = OperationStatus {
        id: *id,
        kind: operation.kind,
        instance: operation.instance.clone(),
        instance_id: operation.instance_id,
        description: operation.description.clone(),
        by: operation.by.clone(),
        state: if is_cancelling { OperationState::Cancelling } else { OperationState::Running },
        phase: phase.name().to_owned(),
        percent,
        doing,
        begun_ms: operation.begun,
        ended_ms: None,
        can_cancel: phase.can_cancel() && !is_stopped,
        is_durable: leader.operations.get(*id).is_none(),
        result: None,
        error: None,
    };
    let Phase::Ended { at, outcome } = phase else { return Some(running) };
    let (state, mut result, error) = match outcome.clone() {
        Outcome::Done(result) => (OperationState::Done, Some(result), None),
        Outcome::Failed(error) => (OperationState::Failed, None, Some(error)),
        Outcome::Cancelled(error) => (OperationState::Cancelled, None, Some(error)),
    };
    if !sees_data && let Some(examples) = result.as_mut().and_then(|it| it.get_mut("examples")) {
        *examples = serde_json::to_value(Examples::default()).unwrap_or_default();
    }
    let (percent, doing, ended_ms) = (100, String::new(), Some(*at));
    Some(OperationStatus { state, percent, doing, ended_ms, result, error, ..running })
}

//! The record of operations in the Raft state.

use api::{OperationKind, OperationState, Place};
use base::UnixMs;
use planner::operations::leader::LeaderWork;
use planner::operations::model::{Operation, OperationCommand, Outcome, Phase};
use planner::operations::status;
use planner::state::{Command, Proposal, State};
use serde_json::json;

/// Applies a change as it arrives from the log, and returns the new revision.
fn apply(state: &mut State, change: OperationCommand, with: Vec<Command>) -> Option<u64> {
    let proposal = Proposal { at: UnixMs(5), command: Command::Operate { change, with } };
    let stored = serde_json::to_string(&proposal).expect("JSON");
    let applied = state.apply(&serde_json::from_str(&stored).expect("a proposal"));
    applied.ok().map(|applied| applied.revision)
}

fn begin(state: &mut State, kind: OperationKind, with: Vec<Command>) -> Option<u64> {
    let operation = Operation::new(kind, Some("shop"), String::new(), "ann", Phase::QueueBackup);
    apply(state, OperationCommand::Begin(Box::new(operation)), with)
}

fn advance(state: &mut State, (id, version): (u64, u32), phase: Phase, with: Vec<Command>) -> bool {
    apply(state, OperationCommand::Advance { id, version, phase: Box::new(phase) }, with).is_some()
}

fn ended(at: u64) -> Phase {
    let result = json!({"added": 1, "examples": {"added": ["secret"]}});
    Phase::Ended { at: UnixMs(at), outcome: Outcome::Done(result) }
}

fn join(host: &str) -> Command {
    Command::JoinHost { host: host.into(), place: Place::default() }
}

#[test]
fn a_step_and_its_commands_are_committed_together_and_once() {
    let mut state = State::default();
    let refused = Command::DeleteInstance { name: "none".into() };
    assert_eq!(begin(&mut state, OperationKind::Backup, vec![join("a"), refused.clone()]), None);
    assert_eq!(state, State::default());

    let id = begin(&mut state, OperationKind::Backup, vec![]).expect("it begins");
    let next = || Phase::MakeBackup { id: "b".into() };
    assert!(!advance(&mut state, (id, 0), next(), vec![refused]));
    assert!(advance(&mut state, (id, 0), next(), vec![join("a")]));
    assert!(!advance(&mut state, (id, 0), next(), vec![join("b")]), "a former leader repeats it");
    assert_eq!(Vec::from_iter(state.hosts.keys()), ["a"]);
    assert!(advance(&mut state, (id, 1), ended(6), vec![]));
    assert!(!advance(&mut state, (id, 2), next(), vec![]), "an end is final");
}

#[test]
fn a_cancellation_is_refused_when_it_comes_too_late() {
    let mut state = State::default();
    let cancel = |state: &mut State, id| {
        apply(state, OperationCommand::Cancel { id, by: "bob".into() }, vec![]).is_some()
    };
    let first = begin(&mut state, OperationKind::Cutover, vec![]).expect("it begins");
    assert_eq!(begin(&mut state, OperationKind::Cutover, vec![]), None, "one cutover at a time");
    assert!(cancel(&mut state, first));
    let shown = status(state.operations.get(first).expect("known"), &LeaderWork::default(), true);
    assert_eq!(shown.map(|it| it.state), Some(OperationState::Cancelling));

    let open = Phase::OpenInstance { source: Box::default(), fenced: UnixMs(1) };
    assert!(advance(&mut state, (first, 0), open, vec![]));
    assert_eq!(state.operations.get(first).expect("known").stopped_by(), None);
    assert!(!cancel(&mut state, first));
}

#[test]
fn the_result_of_a_long_operation_outlasts_older_results() {
    let mut state = State::default();
    let long = begin(&mut state, OperationKind::Restore, vec![]).expect("it begins");
    for at in 0..300 {
        let id = begin(&mut state, OperationKind::Backup, vec![]).expect("it begins");
        assert!(advance(&mut state, (id, 0), ended(at), vec![]));
    }
    assert!(advance(&mut state, (long, 0), ended(300), vec![]));
    assert_eq!(state.operations.all().count(), 200);

    let mut after_wrong_clock = state.clone();
    let mut end_at = |at| {
        let id = begin(&mut after_wrong_clock, OperationKind::Backup, vec![]).expect("it begins");
        assert!(advance(&mut after_wrong_clock, (id, 0), ended(at), vec![]));
        id
    };
    (0..200).for_each(|_| _ = end_at(86_400_000));
    for id in [end_at(301), end_at(302)] {
        assert!(after_wrong_clock.operations.get(id).is_some(), "results of the future go first");
    }

    let long = state.operations.get(long).expect("its result is kept");
    let shown = |operation, sees_data| json!(status(operation, &LeaderWork::default(), sees_data));
    assert_eq!(shown(long, true)["result"]["examples"]["added"], json!(["secret"]));
    assert_eq!(shown(long, false)["result"]["examples"]["added"], json!([]));
    let removal = Operation { kind: OperationKind::RemoveKeys, ..long.clone() };
    assert!(shown(&removal, false).is_null());
}

#[test]
fn a_restored_state_resumes_no_operation() {
    let mut state = State::default();
    begin(&mut state, OperationKind::Restore, vec![]).expect("it begins");
    assert_eq!(state.after_loss().operations.running().count(), 0);
}

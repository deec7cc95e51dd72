//! Moves of slots, as far as agents have to do with them: whether a node was told of its part, and what in its answers is news.

use api::{MoveOrder, MoveTask, NodeOrder, NodeRole, NodeState};

/// Whether the node knows its part in each move. `said`: what this agent has told the process last.
///
/// A master shows what it was told. A replica does not, and an agent that has just started tells it again.
pub(crate) fn are_told(order: &NodeOrder, state: &NodeState, said: Option<&[MoveOrder]>) -> bool {
    let is_master = state.role == NodeRole::Master && state.epoch == order.epoch;
    let shown = || {
        let is_shown = |order: &MoveOrder| {
            let told = state.moves.iter().find(|told| told.id == order.id);
            told.is_some_and(|told| told.task == order.task.name())
        };
        state.moves.len() == order.moves.len() && order.moves.iter().all(is_shown)
    };
    match said {
        Some(said) => said == order.moves && (!is_master || shown()),
        None => order.moves.is_empty() && state.moves.is_empty(),
    }
}

/// What clients may wait for: stages, and how far the log of the slots is.
pub(crate) fn news(state: &NodeState) -> impl Iterator<Item = (u64, &str, u64)> {
    state.moves.iter().map(|told| (told.id, told.stage.as_str(), told.op))
}

/// For the log: `7, 9 (fenced)`.
pub(crate) fn names(moves: &[MoveOrder]) -> String {
    let name = |order: &MoveOrder| match order.task {
        MoveTask::Give { fenced: true } => format!("{} (fenced)", order.id),
        MoveTask::Give { fenced: false } | MoveTask::Take { .. } | MoveTask::Drop => {
            order.id.to_string()
        }
    };
    let names: Vec<String> = moves.iter().map(name).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, Incarnation, NodeId, ShardId};
    use serde_json::{Value, json};

    use super::*;

    fn state(role: &str, moves: &[Value]) -> NodeState {
        let state = json!({
            "cluster": ClusterId(1), "shard": ShardId(0), "node": NodeId(1),
            "incarnation": Incarnation(1), "epoch": 3, "role": role, "moves": moves,
        });
        serde_json::from_value(state).unwrap()
    }

    fn order(moves: &[Value]) -> NodeOrder {
        let order = json!({
            "node": NodeId(1), "shard": ShardId(0), "instance": "a", "incarnation": 1, "epoch": 3,
            "role": {"is": "wait"}, "hash_seed": 0, "moves": moves,
        });
        serde_json::from_value(order).unwrap()
    }

    #[test]
    fn a_node_is_told_until_it_shows_it() {
        let give = |fenced: bool| json!({"id": 7, "slots": "0-9", "do": "give", "fenced": fenced});
        let shown = json!({"id": 7, "do": "give", "stage": "open"});
        let drop = json!({"id": 7, "do": "drop", "stage": "dropping"});
        let none: &[Value] = &[];
        let (open, fenced) = (order(&[give(false)]), order(&[give(true)]));
        let given = std::slice::from_ref(&shown);
        for (ordered, role, shown, said, expect) in [
            (&order(none), "master", none, None, true),
            (&open, "master", none, None, false),
            (&open, "master", given, None, false),
            (&open, "master", given, Some(&open), true),
            (&fenced, "master", given, Some(&open), false),
            (&open, "master", none, Some(&open), false),
            (&open, "master", std::slice::from_ref(&drop), Some(&open), false),
            (&open, "replica", none, Some(&open), true),
            (&order(none), "replica", none, Some(&open), false),
            // An earlier agent has told it.
            (&order(none), "master", given, None, false),
        ] {
            let said = said.map(|said| said.moves.as_slice());
            let found = are_told(ordered, &state(role, shown), said);
            assert_eq!(found, expect, "{ordered:?} {role} {shown:?} {said:?}");
        }
        assert_eq!((names(&fenced.moves), names(&[])), ("7 (fenced)".into(), "none".into()));
    }
}

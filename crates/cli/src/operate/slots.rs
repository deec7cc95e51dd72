//! Slots that change their shard, in words.

use api::ScalingStatus;

/// More moves are counted, not listed.
const MOVES_LISTED_MAX: usize = 8;

/// How far all of them are, then a line for each move. Keys are copied first, and slots change their shard at the end of their move: so
/// the percentage is ahead of the slots.
pub(super) fn text(scaling: &ScalingStatus) -> String {
    if let Some(why) = &scaling.given_up {
        return format!("the scaling is given up, and its copies are being removed: {why}");
    }
    let ScalingStatus { slots, slots_left, percent, seconds_left, moves, waits, .. } = scaling;
    let moved = slots.saturating_sub(*slots_left);
    let mut text = format!("{percent} % copied, {moved} of {slots} slots have their new shard");
    if let Some(seconds) = seconds_left.filter(|seconds| *seconds > 0) {
        text += &format!(", about {seconds} s left");
    }
    if !waits.is_empty() {
        text += &format!("; waits for {}", waits.join(", "));
    }
    if moves.len() > MOVES_LISTED_MAX {
        text += &format!("; {} moves are under way", moves.len());
    } else {
        moves.iter().for_each(|one| text += &format!("\n  {one}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn scaling(moves: usize, waits: &[&str]) -> ScalingStatus {
        let one = |id: usize| -> Value {
            json!({"id": id, "slots": "0-99", "from": "shard-1", "to": "shard-4", "stage": "copying",
                   "keys": 400, "keys_total": 1000, "percent": 40, "seconds_left": 7})
        };
        let moves: Vec<Value> = (0..moves).map(one).collect();
        let scaling = json!({"shards": 5, "slots": 6553, "slots_left": 6453, "percent": 2,
                             "seconds_left": 90, "moves": moves, "waits": waits});
        serde_json::from_value(scaling).unwrap()
    }

    #[test]
    fn each_move_tells_keys_percent_and_time() {
        let head = "2 % copied, 100 of 6553 slots have their new shard, about 90 s left";
        let line = "100 slots shard-1 -> shard-4: copying 40 % (400 of 1000 keys), about 7 s left";
        assert_eq!(text(&scaling(1, &[])), format!("{head}\n  {line}"));
        assert_eq!(text(&scaling(9, &[])), format!("{head}; 9 moves are under way"));
        let waits = "shard-4 to have a master";
        assert_eq!(text(&scaling(0, &[waits])), format!("{head}; waits for {waits}"));
    }

    #[test]
    fn what_is_copied_has_not_moved_yet() {
        let copied = ScalingStatus {
            slots: 8192,
            slots_left: 8192,
            percent: 100,
            seconds_left: Some(0),
            ..scaling(0, &[])
        };
        assert_eq!(text(&copied), "100 % copied, 0 of 8192 slots have their new shard");
    }
}

//! Linearizability of one key: whether each operation can have taken effect at one instant between its call and its answer.
//!
//! ```text
//!   client 1   |--- set 5 ---|                     possible states at the end of `get`:
//!   client 2        |-- set 7 --|                    5, both sets done     -> `get` answers 5
//!   client 3                 |--- get -> 5 ---|      7, both sets done     -> impossible, dropped
//! ```
//!
//! The search of Wing and Gong, with the memory of Lowe ("Testing for linearizability", 2017), just in time: operations are carried out only
//! when one of them has to be, because its answer is there. What is remembered between two answers is the set of worlds: a state, and which
//! of the running operations have been carried out in it. So the cost grows with the clients that are at work at one time, not with the
//! length of the history.
//!
//! Operations of unknown outcome run for ever. Two facts keep them cheap, and change no verdict: a value that nobody ever saw need not
//! have been set; and of additions that are all alike only the number counts.

use std::collections::HashSet;

use super::{Act, Operation, Outcome};

/// More worlds than this are not looked at. With a few clients on a key there are some dozens.
const WORLDS_MAX: usize = 200_000;

/// Why a history is not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// No order of the operations explains the answer of this one (an index of the history). The values were possible before it.
    Impossible { at: usize, values: Vec<u64> },
    /// Too many possibilities to decide.
    Undecided { at: usize },
}

/// A way in which things may have gone.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct World {
    value: u64,
    /// Running operations that were carried out, ascending.
    done: Vec<usize>,
    /// Additions of unknown outcome that were carried out.
    added: usize,
}

/// What runs at an instant.
#[derive(Debug, Default)]
struct Running {
    operations: Vec<usize>,
    /// Additions of unknown outcome that were called.
    additions: usize,
}

/// Judges the operations on one key, in any order. The key does not exist at first; who adds to it does not set it.
pub fn check(history: &[Operation]) -> Result<(), Fault> {
    let mut running = Running::default();
    let mut worlds = vec![World { value: 0, done: Vec::new(), added: 0 }];
    for (_, is_end, at) in events(history) {
        let operation = &history[at];
        if is_end {
            let before = worlds;
            worlds = carry_out(history, &running, before.clone(), at)?;
            if worlds.is_empty() {
                let mut values: Vec<u64> = before.iter().map(|world| world.value).collect();
                values.sort_unstable();
                values.dedup();
                return Err(Fault::Impossible { at, values });
            }
            running.operations.retain(|other| *other != at);
            forget_old_unknowns(history, &mut running, &mut worlds);
        } else if operation.outcome == Outcome::Unknown && matches!(operation.act, Act::Add { .. })
        {
            running.additions += 1;
        } else {
            running.operations.push(at);
        }
    }
    Ok(())
}

/// Calls and answers in the order of time; at one instant calls come first, as nothing says that they do not. What cannot matter is left out.
fn events(history: &[Operation]) -> Vec<(u64, bool, usize)> {
    let seen = seen_values(history);
    let mut events = Vec::with_capacity(2 * history.len());
    for (at, operation) in history.iter().enumerate() {
        match operation.outcome {
            Outcome::Answered(_) => {
                events.push((operation.called, false, at));
                events.push((operation.ended, true, at));
            }
            Outcome::Refused => {}
            Outcome::Unknown => {
                let matters = match operation.act {
                    Act::Get => false,
                    Act::Set(new) | Act::Swap { new, .. } => seen.contains(&new),
                    Act::Add { .. } => true,
                };
                if matters {
                    events.push((operation.called, false, at));
                }
            }
        }
    }
    events.sort_unstable();
    events
}

/// Values that somebody saw, and those from which a swap of unknown outcome may have made one.
fn seen_values(history: &[Operation]) -> HashSet<u64> {
    let mut seen: HashSet<u64> = HashSet::new();
    let mut swaps = Vec::new();
    for operation in history {
        match (operation.outcome, operation.act) {
            (Outcome::Answered(value), _) => drop(seen.insert(value)),
            (Outcome::Unknown, Act::Swap { expect, new }) => swaps.push((expect, new)),
            (Outcome::Unknown | Outcome::Refused, _) => {}
        }
    }
    loop {
        let count = seen.len();
        for (expect, new) in &swaps {
            if seen.contains(new) {
                seen.insert(*expect);
            }
        }
        if seen.len() == count {
            return seen;
        }
    }
}

/// All worlds in which `wanted` has been carried out, with nothing behind it: that can wait until it has to be.
fn carry_out(
    history: &[Operation],
    running: &Running,
    mut open: Vec<World>,
    wanted: usize,
) -> Result<Vec<World>, Fault> {
    let mut seen: HashSet<World> = open.iter().cloned().collect();
    let mut after = HashSet::new();
    while let Some(mut world) = open.pop() {
        if let Ok(place) = world.done.binary_search(&wanted) {
            world.done.remove(place);
            after.insert(world);
            continue;
        }
        let mut reach = |next: World| {
            if !seen.contains(&next) {
                seen.insert(next.clone());
                open.push(next);
            }
        };
        for &at in &running.operations {
            let Err(place) = world.done.binary_search(&at) else { continue };
            if let Some(value) = step(world.value, &history[at]) {
                let mut next = World { value, ..world.clone() };
                next.done.insert(place, at);
                reach(next);
            }
        }
        if world.added < running.additions {
            reach(World { value: world.value + 1, added: world.added + 1, ..world });
        }
        if seen.len() > WORLDS_MAX {
            return Err(Fault::Undecided { at: wanted });
        }
    }
    Ok(after.into_iter().collect())
}

/// The value after an operation; `None` if it would have answered something else, or if carrying it out is pointless.
fn step(value: u64, operation: &Operation) -> Option<u64> {
    let (new, answer) = match operation.act {
        Act::Get => (value, value),
        Act::Set(new) => (new, 0),
        Act::Swap { expect, new } => (if value == expect { new } else { value }, value),
        Act::Add { .. } => (value + 1, value + 1),
    };
    match operation.outcome {
        Outcome::Answered(seen) => {
            (seen == answer || matches!(operation.act, Act::Set(_))).then_some(new)
        }
        Outcome::Unknown => (new != value).then_some(new),
        Outcome::Refused => None,
    }
}

/// An operation of unknown outcome that was carried out in every world has no secret any more.
fn forget_old_unknowns(history: &[Operation], running: &mut Running, worlds: &mut [World]) {
    running.operations.retain(|at| {
        let is_settled = history[*at].outcome == Outcome::Unknown
            && worlds.iter().all(|world| world.done.binary_search(at).is_ok());
        if is_settled {
            worlds.iter_mut().for_each(|world| world.done.retain(|done| done != at));
        }
        !is_settled
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// `set 5 0-2`: called at 0, answered at 2. `?`: no answer; `!`: refused.
    fn parse(line: &str) -> Operation {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |word: &str| word.parse::<u64>().unwrap();
        let (&time, words) = words.split_last().unwrap();
        let (called, ended) = time.split_once('-').unwrap();
        let (act, answer) = match words {
            ["get", value] => (Act::Get, number(value)),
            ["set", value] => (Act::Set(number(value)), 0),
            ["swap", expect, new, found] => {
                (Act::Swap { expect: number(expect), new: number(new) }, number(found))
            }
            ["add", value] => (Act::Add { serial: 0 }, number(value)),
            other => panic!("{other:?}"),
        };
        let (ended, outcome) = match ended {
            "?" => (number(called), Outcome::Unknown),
            "!" => (number(called), Outcome::Refused),
            ended => (number(ended), Outcome::Answered(answer)),
        };
        Operation { client: 0, key: 0, act, called: number(called), ended, outcome, epoch: 1 }
    }

    fn check_text(text: &str, expect: &Result<(), Fault>) {
        let history: Vec<Operation> = text.split(',').map(parse).collect();
        assert_eq!(&check(&history), expect, "{text}");
    }

    #[test]
    fn histories_of_one_copy_are_accepted() {
        for text in [
            "get 0 0-1, set 5 2-3, get 5 4-5",
            // While a write runs, a read may see the old value or the new one.
            "set 5 0-9, get 0 1-2, get 5 3-4",
            "set 5 0-9, set 7 0-9, get 7 10-11",
            "set 5 0-9, set 7 0-9, get 5 10-11",
            // Nobody knows whether, and when.
            "set 5 0-?, get 0 1-2, get 5 3-4",
            "set 5 0-?, get 0 1-2",
            "set 5 0-1, set 7 2-?, get 5 3-4, set 9 5-6, get 7 7-8",
            "set 5 0-!, get 0 1-2",
            "set 5 0-1, swap 5 7 5 2-3, get 7 4-5",
            "set 5 0-1, swap 6 7 5 2-3, get 5 4-5",
            "set 5 0-1, swap 5 7 0 2-?, get 5 3-4, get 7 5-6",
            "add 1 0-1, add 0 2-?, add 0 2-?, add 3 4-5, get 3 6-7, get 4 8-9",
            // Touching is not in front of.
            "set 5 0-1, get 0 1-2",
        ] {
            check_text(text, &Ok(()));
        }
    }

    #[test]
    fn what_one_copy_cannot_show_is_refused() {
        let impossible =
            |at, values: &[u64]| Err(Fault::Impossible { at, values: values.to_vec() });
        for (text, expect) in [
            ("set 5 0-1, get 0 2-3", impossible(1, &[5])),
            ("set 5 0-1, set 7 2-3, get 5 4-5", impossible(2, &[7])),
            ("get 5 0-1", impossible(0, &[0])),
            // A read in front of it has seen it already.
            ("set 5 0-9, get 5 1-2, get 0 3-4", impossible(2, &[5])),
            ("set 5 0-!, get 5 1-2", impossible(1, &[0])),
            ("set 5 0-1, set 7 2-?, get 7 3-4, get 5 5-6", impossible(3, &[7])),
            // Both thought that they had found 5 and changed it.
            ("set 5 0-1, swap 5 7 5 2-9, swap 5 8 5 2-9", impossible(2, &[7])),
            ("add 1 0-1, add 1 2-3", impossible(1, &[1])),
            ("add 1 0-1, add 0 2-?, add 4 3-4", impossible(2, &[1])),
            ("add 1 0-1, add 0 2-?, add 3 3-4, add 3 5-6", impossible(3, &[3])),
        ] {
            check_text(text, &expect);
        }
    }

    /// Whether some order explains everything, by trying all.
    fn explains(history: &[Operation], value: u64, left: &[usize]) -> bool {
        let must = |at: &usize| history[*at].is_answered();
        if !left.iter().any(must) {
            return true;
        }
        left.iter().any(|&at| {
            let is_late = |other: &usize| must(other) && history[*other].ended < history[at].called;
            if left.iter().any(is_late) || history[at].outcome == Outcome::Refused {
                return false;
            }
            let rest: Vec<usize> = left.iter().copied().filter(|other| *other != at).collect();
            step(value, &history[at]).is_some_and(|value| explains(history, value, &rest))
        })
    }

    #[test]
    fn the_search_agrees_with_trying_all_orders() {
        let mut accepted = 0;
        for seed in 0..20_000 {
            let mut random = Random::new(seed);
            let adds = random.chance(30);
            let history: Vec<Operation> = (0..random.between(2, 6))
                .map(|client| {
                    let value = |random: &mut Random| random.between(0, 3) as u64;
                    let act = match (adds, random.between(0, 3)) {
                        (true, 0) | (false, 0 | 1) => Act::Get,
                        (true, _) => Act::Add { serial: 0 },
                        (false, 2) => Act::Set(value(&mut random)),
                        (false, _) => {
                            Act::Swap { expect: value(&mut random), new: value(&mut random) }
                        }
                    };
                    let called = random.between(0, 12) as u64;
                    let ended = called + random.between(0, 6) as u64;
                    let outcome = match random.between(0, 9) {
                        0 => Outcome::Refused,
                        1..=3 => Outcome::Unknown,
                        _ => Outcome::Answered(value(&mut random)),
                    };
                    Operation { client, key: 0, act, called, ended, outcome, epoch: 1 }
                })
                .collect();
            let all: Vec<usize> = (0..history.len()).collect();
            let expect = explains(&history, 0, &all);
            accepted += u32::from(expect);
            assert_eq!(check(&history).is_ok(), expect, "seed {seed}: {history:#?}");
        }
        assert!((2_000..18_000).contains(&accepted), "both verdicts are tried: {accepted}");
    }

    #[test]
    fn a_long_history_with_many_lost_replies_is_judged_at_once() {
        let mut random = Random::new(1);
        let (mut history, mut value, mut count) = (Vec::new(), 0, 0);
        for at in 0..50_000_u64 {
            let (called, ended) = (10 * at, 10 * at + 35);
            let new = at + 1;
            let is_unknown = random.chance(5);
            let (act, answer) = match random.between(0, 2) {
                0 => (Act::Get, value),
                1 => (Act::Set(new), 0),
                _ => (Act::Swap { expect: value, new }, value),
            };
            // An unknown one is carried out every other time.
            if act != Act::Get && (!is_unknown || random.chance(50)) {
                value = new;
            }
            let outcome = if is_unknown { Outcome::Unknown } else { Outcome::Answered(answer) };
            count += u32::from(is_unknown);
            history.push(Operation { client: 0, key: 0, act, called, ended, outcome, epoch: 1 });
        }
        assert!(count > 1_000);
        assert_eq!(check(&history), Ok(()));
    }
}

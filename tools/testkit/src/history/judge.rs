//! The verdict on one instance, by the class of its durability.

use super::clients::{REGISTERS, Seen};
use super::linear::{self, Fault};
use super::losses::{self, Losses};
use super::masters::{self, Overlap};
use super::{Act, Micros, Operation};

/// What a failover of `async` may lose: writes acknowledged so shortly before the last one of their master
/// (docs/internals/design/durability.md).
const LOSS_AGE_MAX: Micros = 9_000_000;

/// What an instance promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Claim {
    /// `sync`, `strict`: it looks like one copy that loses nothing.
    OneCopy,
    /// `async`: only the newest writes of a lost master may be lost.
    LittleLost,
}

/// Judges everything that clients saw; an error says which rule is broken, by which operations.
pub fn judge(seen: &Seen, claim: Claim) -> Result<Losses, String> {
    let operations = &seen.operations;
    if let Some(Overlap { older, newer }) = masters::overlap(operations) {
        let (older, newer) = (&operations[older], &operations[newer]);
        return Err(format!("two masters answer at one time:\n  {newer}\n  {older}"));
    }
    let lists = seen.lists.as_ref().map_err(|why| format!("nobody could be read: {why}"))?;
    let ends = masters::last_answers(operations);
    let mut losses = Losses::default();
    for (client, held) in lists.iter().enumerate() {
        losses += losses::count(&of_key(operations, REGISTERS + client), held, &ends);
    }
    let verdict = &losses.verdict;
    if verdict.doubled + verdict.reordered + verdict.invented > 0 {
        return Err(format!("lists hold what they should not: {verdict:?}"));
    }
    match claim {
        Claim::LittleLost if losses.oldest > LOSS_AGE_MAX => Err(format!(
            "{} writes are lost, the oldest from {} ms before the last answer of its master",
            verdict.lost,
            losses.oldest / 1000
        )),
        Claim::LittleLost => Ok(losses),
        Claim::OneCopy if verdict.lost > 0 => {
            Err(format!("{} of {} acknowledged writes are lost", verdict.lost, losses.acknowledged))
        }
        Claim::OneCopy => one_copy(operations, REGISTERS + lists.len()).map(|()| losses),
    }
}

fn of_key(operations: &[Operation], key: usize) -> Vec<Operation> {
    operations.iter().filter(|operation| operation.key == key).copied().collect()
}

fn one_copy(operations: &[Operation], keys: usize) -> Result<(), String> {
    for key in 0..keys {
        let history = of_key(operations, key);
        match linear::check(&history) {
            Ok(()) => {}
            Err(Fault::Impossible { at, values }) => {
                return Err(format!(
                    "no order of operations explains this one:\n  {}\nthe value could be {values:?}:\n{}",
                    history[at],
                    origin(&history, &values)
                ));
            }
            Err(Fault::Undecided { at }) => {
                return Err(format!("not decided, too much was going on:\n  {}", history[at]));
            }
        }
    }
    Ok(())
}

/// The operations that made these values.
fn origin(history: &[Operation], values: &[u64]) -> String {
    let made = |operation: &&Operation| match operation.act {
        Act::Set(new) | Act::Swap { new, .. } => values.contains(&new),
        Act::Get | Act::Add { .. } => false,
    };
    let lines = history.iter().filter(made).map(|operation| format!("  {operation}"));
    lines.collect::<Vec<_>>().join("\n")
}

//! A master's side of the protocol: admits steps, ends parts, and recovers the parts that have lost their coordinator.
//!
//! Invariants
//! - Only a master with a lease calls these functions. Each call belongs to one atomic group of the log.
//! - The primary may abort its open part at any time. Another shard ends a part that has written only when the outcome is known.
//! - The response to `Status` leaves when every successor of the master has the log so far.

use std::collections::BTreeMap;

use base::{ShardId, Tick};

use crate::message::{Failure, Header, Id, Response, State, Step, Then};
use crate::table::Part;
use crate::{Pause, Record, Table};

/// The primary aborts a part after this time without a step, ms.
pub const IDLE_MS_MAX: u64 = 3_000;
/// After this time without a step, a part is *stalled*: its shard asks the primary, and steps do not wait for its locks, ms.
pub const STALLED_MS: u64 = 1_000;
/// The most transactions in one `Status` request.
pub const QUESTIONS_MAX: usize = 4_096;

/// The data and the log of a shard.
pub trait Shard {
    fn table(&mut self) -> &mut Table;
    fn log(&mut self, record: &Record);
    /// Applies and logs the undo data of one step.
    fn undo(&mut self, undo: &[u8]);
    /// A part with redo data commits. `undo`: the undo data of its steps, newest first.
    fn share(&mut self, undo: &[Vec<u8>], redo: &[u8]);
    /// A part has ended.
    fn ended(&mut self, id: Id, is_committed: bool);
}

/// The writes of one step, in the encoding of the shard.
#[derive(Debug, Default)]
pub struct Written {
    pub undo: Vec<u8>,
    /// Empty unless the instance is global.
    pub redo: Vec<u8>,
    /// The step has logged effects. They need no undo data if an earlier step restores their keys.
    pub has_effects: bool,
}

#[derive(Debug)]
pub enum Admission {
    /// The part has the locks. The caller runs the commands, and then calls [`finish`].
    Run,
    /// The caller asks again later.
    Wait,
    Fail(Failure),
}

/// Takes all locks of a step, or none.
pub fn admit(table: &mut Table, own: ShardId, step: &Step, now: Tick) -> Admission {
    let (Header { id, primary, .. }, locks) = (step.header, &step.work.locks);
    if !step.is_first && !table.parts.get(&id).is_some_and(|part| part.is_live) {
        return Admission::Fail(Failure::Unavailable);
    }
    let holder = table.conflict(locks, Some(id));
    if holder.is_some_and(|holder| table.idle_ms(holder, now) >= STALLED_MS) {
        return Admission::Fail(Failure::Unavailable);
    }
    let is_paused = table.is_paused(Pause::Parts) && !locks.is_wide()
        || table.is_paused(Pause::Transactions) && primary == own;
    if holder.is_some() || step.is_first && is_paused {
        if !step.may_wait {
            return Admission::Fail(Failure::Conflict(locks.clone()));
        }
        if locks.is_wide() {
            // Otherwise a busy shard would never be free.
            table.make_way(now);
        }
        return Admission::Wait;
    }
    if locks.is_wide() {
        table.resume(Pause::Parts);
    }
    table.lock(step.header, locks, now).is_live = true;
    Admission::Run
}

/// Ends a step whose commands have run. Returns the response, and whether every successor must have the log before the response
/// leaves.
pub fn finish(
    shard: &mut impl Shard,
    step: Step,
    replies: Result<Vec<Vec<u8>>, Failure>,
    Written { undo, redo, has_effects }: Written,
    now: Tick,
) -> (Response, bool) {
    let Step { header, work, then, .. } = step;
    debug_assert!(
        shard.table().conflict(&work.locks, Some(header.id)).is_none(),
        "locks are exclusive"
    );
    if has_effects || !undo.is_empty() || !redo.is_empty() {
        write(shard, Record::Wrote { header, locks: work.locks, undo }, now);
    }
    if !redo.is_empty() {
        write(shard, Record::Unshared { id: header.id, redo }, now);
    }
    let replies = match replies {
        Ok(replies) => replies,
        Err(failure) => {
            end(shard, header.id, false);
            return (Response::Failed(failure), false);
        }
    };
    let part = shard.table().parts.get_mut(&header.id).expect("the step was admitted");
    part.active_at = now;
    let has_written = !part.writes.is_empty();
    let needs_successors = match then {
        Then::Continue => false,
        Then::Prepare => has_written,
        Then::Commit { writers } if writers.is_empty() => {
            end(shard, header.id, true);
            false
        }
        Then::Commit { writers } => {
            let part = shard.table().remove(header.id).expect("the step was admitted");
            commit(shard, part);
            write(shard, Record::Committed { header, writers }, now);
            shard.ended(header.id, true);
            true
        }
    };
    (Response::Done { replies, has_written }, needs_successors)
}

/// Keeps or undoes the writes of a part, and releases its locks.
pub fn end(shard: &mut impl Shard, id: Id, is_committed: bool) {
    let Some(part) = shard.table().remove(id) else { return };
    let has_written = !part.writes.is_empty();
    match is_committed {
        true => commit(shard, part),
        false => part.writes.iter().rev().for_each(|(_, undo)| shard.undo(undo)),
    }
    if has_written {
        shard.log(&Record::Ended(id));
    }
    shard.ended(id, is_committed);
}

fn commit(shard: &mut impl Shard, part: Part) {
    if !part.redo.is_empty() {
        let undo = Vec::from_iter(part.writes.into_iter().rev().map(|(_, undo)| undo));
        shard.share(&undo, &part.redo);
    }
}

/// A part without a coordinator that this shard may abort without asking.
pub fn abandoned(table: &Table, own: ShardId, now: Tick) -> Option<Id> {
    let mut parts = table.parts.values();
    let part = parts.find(|part| match part.header.primary == own {
        true => !part.is_live || now.ms_since(part.active_at) >= IDLE_MS_MAX,
        false => !part.is_live && part.writes.is_empty(),
    });
    part.map(|part| part.header.id)
}

/// The transactions that this shard should ask each other shard about: parts that wait for their outcome, and decisions that
/// wait for a confirmation.
pub fn questions(table: &Table, own: ShardId, now: Tick) -> BTreeMap<ShardId, Vec<Header>> {
    let parts = table.parts.values().filter(|part| part.header.primary != own);
    let parts = parts.filter(|part| !part.is_live || now.ms_since(part.active_at) >= STALLED_MS);
    let decisions = table.decisions.values();
    let decisions = decisions.flat_map(|(header, writers)| writers.iter().map(|it| (*it, *header)));
    let mut questions: BTreeMap<ShardId, Vec<Header>> = BTreeMap::new();
    for (shard, header) in parts.map(|part| (part.header.primary, part.header)).chain(decisions) {
        let headers = questions.entry(shard).or_default();
        if headers.len() < QUESTIONS_MAX {
            headers.push(header);
        }
    }
    questions
}

/// Acts on the answer of the shard `from` to some of the [`questions`].
pub fn resolve(
    shard: &mut impl Shard,
    from: ShardId,
    answer: impl Iterator<Item = (Header, State)>,
    now: Tick,
) {
    let mut ids = Vec::new();
    for (header, state) in answer.filter(|(_, state)| *state != State::Open) {
        match header.primary == from {
            true => end(shard, header.id, state == State::Committed),
            false => ids.push(header.id),
        }
    }
    if !ids.is_empty() {
        write(shard, Record::Confirmed { shard: from, ids }, now);
    }
}

fn write(shard: &mut impl Shard, record: Record, now: Tick) {
    shard.log(&record);
    shard.table().apply(record, now);
}

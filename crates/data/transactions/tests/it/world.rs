//! Simulated shards and connections. A shard is a log, of which a successor has at least a prefix.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;

use base::{ShardId, Tick};
use transactions::coordinator::Links;
use transactions::message::{Command, Id, Request, Response, decode, encode};
use transactions::participant::{self, Admission};
use transactions::{Record, Table};

#[derive(Clone)]
enum Op {
    Set(Vec<u8>, i64),
    Record(Record),
}

#[derive(Default)]
pub(crate) struct Shard {
    pub(crate) data: BTreeMap<Vec<u8>, i64>,
    pub(crate) table: Table,
    /// Atomic groups.
    pub(crate) groups: Vec<Group>,
    /// Every successor has this many groups.
    pub(crate) replicated: usize,
    /// The connection of each part.
    owners: BTreeMap<Id, usize>,
}

#[derive(Default)]
pub(crate) struct Group(Vec<Op>);

impl participant::Shard for Shard {
    fn table(&mut self) -> &mut Table {
        &mut self.table
    }

    fn log(&mut self, record: &Record) {
        self.groups.last_mut().unwrap().0.push(Op::Record(record.clone()));
    }

    fn undo(&mut self, undo: &[u8]) {
        let values: Vec<(Vec<u8>, i64)> = decode(undo).unwrap();
        values.into_iter().rev().for_each(|(key, value)| self.set(key, value));
    }

    fn share(&mut self, undo: &[Vec<u8>], redo: &[u8]) {
        undo.iter().for_each(|undo| self.undo(undo));
        for line in str::from_utf8(redo).unwrap().lines() {
            let mut numbers = line.split(' ').map(|word| word.parse::<i64>().unwrap());
            let amount = numbers.next().unwrap();
            let key = Vec::from_iter(numbers.map(|byte| byte as u8));
            self.set(key.clone(), self.get(&key) + amount);
        }
    }

    fn ended(&mut self, id: Id, _: bool) {
        self.owners.remove(&id);
    }
}

/// The only command: adds to a key, and replies with the sum.
pub(crate) fn add(key: &[u8], amount: i64) -> Command {
    Command { words: vec![key.to_vec(), encode(&amount)], ..Command::default() }
}

impl Shard {
    pub(crate) fn begin_group(&mut self) -> &mut Shard {
        if self.replicated == self.groups.len() || !self.groups.last().unwrap().0.is_empty() {
            self.groups.push(Group::default());
        }
        self
    }

    pub(crate) fn get(&self, key: &[u8]) -> i64 {
        self.data.get(key).copied().unwrap_or(0)
    }

    pub(crate) fn set(&mut self, key: Vec<u8>, value: i64) {
        self.data.insert(key.clone(), value);
        self.groups.last_mut().unwrap().0.push(Op::Set(key, value));
    }

    /// `None`: the request waits.
    fn serve(
        &mut self,
        own: ShardId,
        caller: usize,
        request: Request,
        now: Tick,
    ) -> Option<(Response, bool)> {
        self.begin_group();
        let step = match request {
            Request::Step(step) => step,
            Request::End { id, is_committed } => {
                participant::end(self, id, is_committed);
                return Some((Response::OK, false));
            }
            Request::Abandon(id) => {
                self.table.disconnect(id);
                return Some((Response::OK, false));
            }
            Request::Status(ids) => {
                let states = ids.into_iter().map(|id| self.table.state(id));
                return Some((Response::Status(states.collect()), true));
            }
            Request::Watch(_) | Request::Compute(_) => unreachable!("the bank sends neither"),
        };
        match participant::admit(&mut self.table, own, &step, now) {
            Admission::Run => self.owners.insert(step.header.id, caller),
            Admission::Wait => return None,
            Admission::Fail(failure) => return Some((Response::Failed(failure), false)),
        };
        let (mut replies, mut undo, mut redo) = (Vec::new(), Vec::new(), Vec::new());
        for Command { words, .. } in &step.work.commands {
            let (before, amount) = (self.get(&words[0]), decode::<i64>(&words[1]).unwrap());
            if amount != 0 {
                undo.push((words[0].clone(), before));
                self.set(words[0].clone(), before + amount);
                // Every second transaction runs as in a global instance.
                if step.header.id.number.is_multiple_of(2) {
                    let line = words[0]
                        .iter()
                        .fold(amount.to_string(), |line, byte| format!("{line} {byte}"));
                    redo.extend(line.bytes().chain(*b"\n"));
                }
            }
            replies.push(encode(&(before + amount)));
        }
        let undo = if undo.is_empty() { Vec::new() } else { encode(&undo) };
        Some(participant::finish(
            self,
            step,
            Ok(replies),
            participant::Written { undo, redo, has_effects: false },
            now,
        ))
    }
}

#[expect(clippy::large_enum_variant, reason = "most requests are steps")]
enum Phase {
    Sent(Request),
    /// The response leaves when this many groups are replicated.
    Served(Response, usize),
    Answered(Option<Response>),
}

struct Call {
    caller: usize,
    shard: ShardId,
    phase: Phase,
}

#[derive(Default)]
pub(crate) struct World {
    pub(crate) now: Tick,
    pub(crate) shards: [Shard; 3],
    calls: Vec<Call>,
}

impl World {
    /// Advances one call. `pick` is any number.
    pub(crate) fn deliver(&mut self, pick: usize) {
        let Some(at) = pick.checked_rem(self.calls.len()) else { return };
        let call = &mut self.calls[at];
        let shard = &mut self.shards[call.shard.0 as usize];
        match &call.phase {
            Phase::Sent(request) => {
                if let Some((response, waits)) =
                    shard.serve(call.shard, call.caller, request.clone(), self.now)
                {
                    call.phase =
                        Phase::Served(response, if waits { shard.groups.len() } else { 0 });
                }
            }
            Phase::Served(..) if call.caller == NOBODY => drop(self.calls.swap_remove(at)),
            Phase::Served(response, groups) if *groups <= shard.replicated => {
                call.phase = Phase::Answered(Some(response.clone()));
            }
            Phase::Served(..) | Phase::Answered(_) => {}
        }
    }

    /// The caller gives up waiting, and no shard notices. The request may still arrive.
    pub(crate) fn time_out(&mut self, caller: usize) {
        let Some(call) = self.calls.iter_mut().find(|call| call.caller == caller) else { return };
        if let phase @ Phase::Sent(_) = std::mem::replace(&mut call.phase, Phase::Answered(None)) {
            let shard = call.shard;
            self.calls.push(Call { caller: NOBODY, shard, phase });
        }
    }

    pub(crate) fn disconnect(&mut self, caller: usize) {
        self.time_out(caller);
        self.calls.retain(|call| call.caller != caller);
        for Shard { owners, table, .. } in &mut self.shards {
            owners.iter().filter(|it| *it.1 == caller).for_each(|it| table.disconnect(*it.0));
        }
    }

    /// A successor with the first `groups` of the log becomes master. Its table has also passed through an image.
    pub(crate) fn fail_over(&mut self, id: ShardId, groups: usize) {
        let shard = &mut self.shards[id.0 as usize];
        shard.groups.truncate(groups);
        let mut table = Table::default();
        shard.data.clear();
        shard.owners.clear();
        for op in shard.groups.iter().flat_map(|group| group.0.clone()) {
            match op {
                Op::Set(key, value) => _ = shard.data.insert(key, value),
                Op::Record(record) => table.apply(record, self.now),
            }
        }
        shard.table = Table::of(table.records(), self.now);
        self.calls.retain(|call| call.shard != id || call.caller != NOBODY);
        for call in self.calls.iter_mut().filter(|call| call.shard == id) {
            if !matches!(call.phase, Phase::Answered(_)) {
                call.phase = Phase::Answered(None);
            }
        }
    }
}

const NOBODY: usize = usize::MAX;

#[derive(Clone, Copy)]
pub(crate) struct Caller<'w> {
    pub(crate) world: &'w RefCell<World>,
    pub(crate) number: usize,
}

impl Links for Caller<'_> {
    async fn call(&mut self, shard: ShardId, request: Request) -> Option<Response> {
        let caller = self.number;
        self.world.borrow_mut().calls.push(Call { caller, shard, phase: Phase::Sent(request) });
        poll_fn(|_| {
            let calls = &mut self.world.borrow_mut().calls;
            let at = calls.iter().position(|call| call.caller == caller).unwrap();
            let Phase::Answered(response) = &mut calls[at].phase else { return Poll::Pending };
            let response = response.take();
            calls.swap_remove(at);
            Poll::Ready(response)
        })
        .await
    }

    fn now(&self) -> Tick {
        self.world.borrow().now
    }
}

//! The search indexes of a node, and the commands of search that are parked.
//!
//! ```text
//!   Begin --index is current--> Selecting --> Reading --> Answering --> Answered
//!   slices for the index        in a thread   in slices   in a thread
//!                                   |         '--- a batch of rows is reduced in a thread, and reading goes on
//!                                   '-------> Deleting, in slices (FT.DROPINDEX with DD)
//! ```
//!
//! A short command passes all stages at once, in the executor. So does a command that cannot be parked.
//!
//! Invariant: without an index, a turn pays one comparison.

mod budget;
mod builders;
mod debt;

use std::collections::BTreeMap;
use std::time::Duration;

use base::Awake;
use budget::Budget;
use builders::Builders;
use debt::Speed;
use net::Token;
use protocol::message::IndexDebt;
use search::{Cursors, Indexes, IsOver, Key, Reader, Rest, Shard};
use store::Graveyard;
use store::indexes::QueryMemory;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::awake_clock;
use crate::basics::pacer::{Others, Pacer};
use crate::clients::client::ClientId;
use crate::clients::threads::{Task, Threads};
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// The longest time that the executor spends on one slice for a waiting client.
pub(crate) const SLICE: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(crate) struct Searches {
    pub(crate) indexes: Indexes,
    pub(crate) cursors: Cursors,
    pacer: Pacer,
    speed: Speed,
    builders: Builders,
    /// The time until the next slice of the indexes. `None`: the indexes have no work.
    rest: Option<Duration>,
    pub(crate) waits: BTreeMap<Token, Wait>,
    /// The wait of the command that runs again at this moment.
    pub(crate) resumed: Option<Wait>,
    /// The checksum of the key groups that a query has last seen while no transaction could change them.
    pub(crate) settled_grouping: u64,
    pub(crate) threads: Threads,
}

/// The state of a command of search.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) client: ClientId,
    pub(crate) began: Awake,
    pub(crate) until: Awake,
    /// Parked commands take turns in the order of this time.
    pub(crate) parked_at: Awake,
    /// The serial of the index.
    pub(crate) index: u64,
    /// The query has begun again, because a large hit has changed.
    pub(crate) is_repeated: bool,
    /// The query is subject to the [`Budget`].
    pub(crate) is_long: bool,
    pub(crate) stage: Stage,
    pub(crate) graveyard: Graveyard,
    pub(crate) memory: QueryMemory,
}

#[derive(Debug, Default)]
pub(crate) enum Stage {
    #[default]
    Begin,
    /// The index is frozen meanwhile.
    Selecting(Task<Result<Stage, ErrorReply>>),
    Reading(Box<Reader>),
    Deleting(Vec<Key>),
    Answering(Task<Result<Stage, ErrorReply>>),
    /// The reply, and what a cursor must keep.
    Answered(Vec<u8>, Option<Box<Rest>>),
}

impl Wait {
    /// Gives up the work so far, and frees its memory in the background.
    pub(crate) fn restart(&mut self) {
        match &self.stage {
            Stage::Begin => return,
            Stage::Selecting(task) | Stage::Answering(task) => task.cancel(),
            _ => {}
        }
        self.graveyard.discard(std::mem::take(&mut self.stage), usize::MAX);
    }

    fn is_selecting(&self) -> bool {
        matches!(self.stage, Stage::Selecting(_))
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.restart();
    }
}

impl Searches {
    #[inline]
    pub(crate) fn is_unused(&self, keys: &Keyspace) -> bool {
        self.indexes.is_unused(keys.store()) && self.waits.is_empty() && !keys.has_index_debt()
    }

    /// How long the executor may wait.
    #[inline]
    pub(crate) fn patience(&self) -> Duration {
        self.rest.unwrap_or(Duration::MAX)
    }

    /// Lets all indexes thaw, for a command that cannot be parked. The cancelled queries begin again.
    pub(crate) fn cancel_selections(&mut self) {
        self.waits.values_mut().filter(|wait| wait.is_selecting()).for_each(Wait::restart);
    }

    pub(crate) fn budget(&self, env: &Environment, keys: &Keyspace) -> Budget {
        Budget::of(self.waits.values(), keys.store().bytes_of_queries(), env.limits.maxmemory)
    }

    /// The clients whose commands can go on, in the order of their turns.
    pub(crate) fn ready(&self, env: &Environment, keys: &Keyspace, now: Awake) -> Vec<Token> {
        let budget = self.budget(env, keys);
        let selecting = self.waits.values().filter(|wait| wait.is_selecting());
        let frozen = Vec::from_iter(selecting.map(|wait| wait.index));
        let can_go_on = |wait: &Wait| match &wait.stage {
            // The deletion has no timeout.
            Stage::Deleting(_) => !env.holds.hold_writes(),
            _ if now >= wait.until => true,
            Stage::Begin => !frozen.contains(&wait.index) && (!wait.is_long || budget.admits()),
            Stage::Selecting(task) | Stage::Answering(task) => task.is_done(),
            Stage::Reading(_) => budget.lets_read(wait),
            Stage::Answered(..) => true,
        };
        let mut ready = Vec::from_iter(self.waits.iter().filter(|(_, wait)| can_go_on(wait)));
        ready.sort_by_key(|(_, wait)| wait.parked_at);
        ready.into_iter().map(|(token, _)| *token).collect()
    }

    /// Runs one slice of the indexes, which ends at `until`.
    pub(crate) fn slice<T>(
        &mut self,
        keys: &mut Keyspace,
        until: Awake,
        work: impl FnOnce(&mut Indexes, &mut Shard<'_>, IsOver<'_>) -> T,
    ) -> T {
        let (begin, reads) = (awake_clock(), self.indexes.reads());
        let result = work(&mut self.indexes, &mut keys.for_indexes(), &|| awake_clock() >= until);
        if self.indexes.reads() > reads {
            self.speed.note(awake_clock().since(begin), self.indexes.reads() - reads);
        }
        self.builders.start(self.indexes.take_graph_jobs());
        result
    }

    /// `None`: the indexes owe nothing.
    pub(crate) fn debt(&self, keys: &Keyspace) -> Option<IndexDebt> {
        let debt = self.indexes.debt(keys.store());
        let unread = debt.noted + debt.unread;
        let debt = IndexDebt {
            keys: unread as u64,
            bytes: debt.added_bytes as u64,
            ms: self.speed.time_of(unread).as_millis() as u64,
            vectors: self.indexes.unlinked(),
        };
        (debt != IndexDebt::default()).then_some(debt)
    }

    /// Gives the indexes their share of a turn. At the bound of their debt, that share is a whole slice in each turn.
    pub(crate) fn step(&mut self, env: &Environment, keys: &mut Keyspace) {
        self.cursors.expire(keys.now());
        let begin = awake_clock();
        let has_work = |own: &mut Searches, keys: &mut Keyspace| {
            !env.is_loading && own.indexes.has_work(keys.store_mut())
        };
        self.rest = None;
        if has_work(self, keys) {
            let others = Others::of(&env.counters, keys.followed_op());
            self.rest = self.pacer.rest(begin, others).filter(|_| !keys.is_index_behind);
            if self.rest.is_none() {
                let until = if keys.is_index_behind {
                    begin.plus(SLICE)
                } else {
                    self.pacer.slice_end(begin)
                };
                self.slice(keys, until, Indexes::work);
                self.pacer.walked(begin, awake_clock());
                self.rest = has_work(self, keys).then_some(Duration::ZERO);
            }
        }
        let debt = self.indexes.debt(keys.store());
        keys.index_debt_bytes = debt.added_bytes as u64;
        // A query needs a moment without debt. Writers that refill the debt to its bound would starve the query.
        let is_query_behind = self.indexes.take_is_query_behind();
        let is_at_bound = debt.noted > 0 && self.speed.is_at_bound(&debt, env.limits.maxmemory);
        keys.is_index_behind = !env.is_loading && (is_query_behind || is_at_bound);
        if is_query_behind || !self.waits.is_empty() && !self.ready(env, keys, begin).is_empty() {
            self.rest = Some(Duration::ZERO);
        }
    }
}

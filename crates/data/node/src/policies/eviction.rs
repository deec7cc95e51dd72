//! Keeping the data below `maxmemory`: before each command, and in every turn.
//!
//! ```text
//!   excess = used - not counted - waiting to be freed or to leave - maxmemory
//!     evict keys by the policy until they sum up to it, as long as `maxmemory-eviction-tenacity` allows
//!       |- enough:      the command runs
//!       |- out of time: the command runs, and the following turns go on
//!       `- no key may go: commands that need memory are refused
//! ```
//!
//! Invariants
//! - What replicas are still to be sent, the part of the log that is kept in memory, what a snapshot takes until it is
//!   written, and what clients take beyond `maxmemory-clients`, for which some are about to be closed, evict no key.
//! - What evicting itself takes, for the log, for replicas and for clients that are told of keys, evicts no further key
//!   before it can have left: with long keys each would make the next one necessary. As long as keys are evicted, clients
//!   keep no empty buffers for the same reason, and the buffers of I/O threads never count.
//! - Like expiry, only on a master whose writes are not held.
//! - Due values that wait for another region go before any living key. A read-only region evicts no shared key.

mod room;

use store::memory;

use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// The newest records of the log stay in memory for replicas, beside `maxmemory`. They get this part of it.
const TAIL_PART: u64 = 16;
/// But at least this, bytes: the default of Redis for `repl-backlog-size`.
const TAIL_BYTES_MIN: u64 = 1 << 20;
/// The same for a log without a disk, while a replica or a slot move needs older records.
const HELD_PART: u64 = 4;
const HELD_BYTES_MIN: u64 = 64 << 20;

/// How the attempt to stay below `maxmemory` ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Room {
    Enough,
    /// There is no time for more at this place; the next turn goes on.
    Unfinished,
    /// Nothing is left that may go.
    None,
}

/// What evicting remembers from one time to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Eviction {
    pub(crate) is_unfinished: bool,
    /// What evicting keys has itself taken (bytes), in this turn ...
    caused: u64,
    /// ... and before, which leaves when the log has come to an op.
    leaving: (u64, u64),
    /// Keys went since the last beat.
    is_recent: bool,
    /// What clients took beyond `maxmemory-clients` when none was left that might be closed for it (bytes).
    pub(crate) clients_that_stay: u64,
}

impl Eviction {
    /// At the end of a turn that has let everything leave up to op `passed`: what evicting has caused until then counts.
    pub(crate) fn settle(&mut self, passed: u64, newest_op: u64) {
        if (self.caused > 0 || self.leaving.0 > 0) && passed >= self.leaving.1 {
            self.leaving = (std::mem::take(&mut self.caused), newest_op);
        }
    }

    /// Whether no key went since the last call.
    pub(crate) fn was_quiet(&mut self) -> bool {
        !std::mem::take(&mut self.is_recent)
    }
}

/// Memory that causes no eviction: data not yet sent to replicas, data that the log and a snapshot have not yet written, and
/// the rows of running queries.
/// Evicting a key that a snapshot has not reached copies the key. If that copy counted, it would cause the next eviction.
/// Redis also excludes these buffers (`freeMemoryGetNotCountedMemory` in evict.c), and the pages copied for its child process.
pub(crate) fn not_counted(env: &Environment, front: &Frontend, keys: &Keyspace) -> u64 {
    log_tail_bytes(keys) + not_counted_without_log(env, front, keys)
}

/// The log's threads free the tail at any moment, so a report must read this size only once.
pub(crate) fn log_tail_bytes(keys: &Keyspace) -> u64 {
    keys.log().map_or(0, |log| log.log().tail_bytes() as u64)
}

/// [`not_counted`] less [`log_tail_bytes`].
pub(crate) fn not_counted_without_log(env: &Environment, front: &Frontend, keys: &Keyspace) -> u64 {
    let snapshot = keys.store().bytes_kept_for_snapshot() + keys.store().bytes_of_queries();
    let waiting =
        front.replica_buffers() + keys.open_bytes() + snapshot + net::thread_buffer_bytes();
    // An eviction adds a stamp. The config servers bound the stamps, by shutting out a region that is away.
    let timelines =
        keys.global().into_iter().flat_map(|it| std::iter::once(&it.shard).chain(&it.former));
    let stamps: usize = timelines.map(|it| it.stamp_bytes() + it.bytes_kept_for_checkpoint()).sum();
    (waiting + stamps + feed::held_bytes()) as u64 + backlog_beyond_bound(env, keys)
}

/// The bytes of the backlog beyond `repl-backlog-size`. They are kept because a replica needs them, or just needed them.
pub(crate) fn backlog_beyond_bound(env: &Environment, keys: &Keyspace) -> u64 {
    let allocated = keys.stream().backlog().map_or(0, |backlog| backlog.allocated);
    allocated.saturating_sub(env.config.settings().repl_backlog_size)
}

/// Keeps the log's tail in proportion to `maxmemory`. Replicas read older records from the disk, if there is one.
pub(crate) fn limit_log_tail(env: &Environment, keys: &Keyspace) {
    let share = |part: u64, bytes_min: u64| match env.limits.maxmemory {
        0 => usize::MAX,
        maxmemory => usize::try_from((maxmemory / part).max(bytes_min)).unwrap_or(usize::MAX),
    };
    if let Some(log) = keys.log().map(binlog::Appender::log) {
        log.limit_tail(share(TAIL_PART, TAIL_BYTES_MIN));
        log.limit_held(share(HELD_PART, HELD_BYTES_MIN));
    }
}

/// An estimate of the data's size in memory (bytes). An image of the data is smaller.
pub(crate) fn data_bytes(env: &Environment, front: &Frontend, keys: &Keyspace) -> u64 {
    let unfreed = keys.store().graveyard().unfreed_bytes();
    let others = env.facts.startup_bytes + not_counted(env, front, keys) + unfreed as u64;
    memory::used_bytes().saturating_sub(others)
}

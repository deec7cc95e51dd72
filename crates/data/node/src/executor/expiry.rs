//! Active expiry: removing due keys, and due fields of hashes, that nobody asks for, beside the commands.
//!
//! ```text
//!   beat --> a cycle begins, with an allowance of time; each database with deadlines joins the queue
//!   turn --> slices, a millisecond at most   |- much was due: the database joins the queue again
//!                                            |- the queue is empty: over
//!                                            `- allowance spent: the queue waits for the next beat
//! ```
//!
//! Invariants
//! - A turn is held up for about a millisecond at most, however much is due.
//! - The databases take turns, so the keys of one database never delay the expiry of another.
//! - Only a master whose writes are not held expires keys; the others wait for its Deletes, but for what clients of a
//!   writable replica have written.

use std::collections::VecDeque;
use std::time::Duration;

use store::expire::volatile_databases;

use crate::basics::clock::monotonic_clock;
use crate::basics::latency;
use crate::executor::turn::Executor;

/// Time in one turn.
const TURN_TIME_MAX: Duration = Duration::from_millis(1);
/// Due keys that a slice removes: with the least effort, and more for each step of
/// `active-expire-effort` above it.
const SLICE_KEYS: usize = 64;
const SLICE_KEYS_PER_EFFORT: usize = 16;
/// Share of the time (per cent) that a cycle may take, likewise (Redis: the same).
const CYCLE_PERCENT: u32 = 25;
const CYCLE_PERCENT_PER_EFFORT: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct ExpiryCycle {
    /// The time that the running cycle has left; zero: none runs.
    left: Duration,
    /// The databases that get another slice, each at most once.
    queue: VecDeque<u16>,
}

impl ExpiryCycle {
    /// Whether the next turn has something to do here.
    pub(crate) fn is_running(&self) -> bool {
        !self.left.is_zero()
    }
}

impl Executor {
    /// A beat has come.
    pub(crate) fn begin_expiry_cycle(&mut self) {
        if self.keys.is_replica() && self.node.env.is_active_expire_on {
            self.keys.expire_own();
        }
        let (store, mut due, mut volatile) = (self.keys.store(), 0, 0);
        for db in volatile_databases(store) {
            due += store.db(db).due_len(self.node.env.now);
            volatile += store.db(db).volatile_len();
            if !self.expiry.queue.contains(&db) {
                self.expiry.queue.push_back(db);
            }
        }
        self.node.env.counters.expired_stale_percent = 100.0 * due as f64 / volatile.max(1) as f64;
        let percent = CYCLE_PERCENT + CYCLE_PERCENT_PER_EFFORT * self.effort();
        self.expiry.left = Duration::from_secs(1) / self.node.env.limits.hz.max(1) * percent / 100;
    }

    /// The turn's share of the running cycle.
    pub(crate) fn expire(&mut self) {
        let is_allowed = self.node.env.is_active_expire_on
            && !self.node.env.config.settings().import_mode
            && !self.node.env.is_loading
            && self.keys.may_clean_up();
        if !is_allowed {
            self.expiry.left = Duration::ZERO;
        }
        if !self.expiry.is_running() {
            return;
        }
        let budget = SLICE_KEYS + SLICE_KEYS_PER_EFFORT * self.effort() as usize;
        let allowance = self.expiry.left.min(TURN_TIME_MAX);
        let (began, mut spent) = (monotonic_clock(), Duration::ZERO);
        while spent < allowance
            && let Some(db) = self.expiry.queue.pop_front()
        {
            let has_more_keys = self.keys.expire_slice(db, budget).is_rewarding();
            let has_more_fields = self.keys.expire_fields_slice(db, budget).is_rewarding();
            if has_more_keys || has_more_fields {
                self.expiry.queue.push_back(db);
            }
            spent = monotonic_clock().since(began);
        }
        self.node.env.note_latency(latency::EXPIRE_CYCLE, spent);
        if self.expiry.queue.is_empty() {
            self.expiry.left = Duration::ZERO;
        } else {
            self.expiry.left = self.expiry.left.saturating_sub(spent);
            self.node.env.counters.expired_time_cap_reached += u64::from(!self.expiry.is_running());
        }
    }

    /// Steps of `active-expire-effort` above the least.
    fn effort(&self) -> u32 {
        self.node.env.config.settings().active_expire_effort.saturating_sub(1)
    }
}

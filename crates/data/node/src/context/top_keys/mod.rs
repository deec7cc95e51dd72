//! Which keys are used most, and which are largest: known at any time, without MONITOR and without SCAN.
//!
//! ```text
//!   each command --bytes--> Sampler --some of them--> HotKeys    what a key is used for, which fades within seconds
//!                                   `--what writes--> BigKeys    memory and elements
//!   each turn ------------------------a slice-------> BigKeys    walks through all keys that have changed
//! ```
//!
//! Invariants
//! - Without a recording of HOTKEYS, all of this takes less than a hundredth of the executor. A command that is not looked at costs a subtraction, and in
//!   each beat (`BEAT_MS`) there is a bound on samples, on measured values, and on the time of the walk.
//! - Nothing is allocated or freed while commands run.

mod big;
mod hot;
mod name;
pub(crate) mod recording;
mod sampler;
mod sizes;

use std::time::Duration;

use base::UnixMs;
use big::BigKeys;
use catalog::{Args, CommandSpec, Group, KeyFlag};
use hot::{HotKeys, Used};
use protocol::message;
use recording::Recording;
use sampler::Sampler;

use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// Least time between two looks at the lists, ms.
const BEAT_MS: u64 = 20;
/// A beat that comes late has no larger share than this one's, ms.
const BEAT_MS_MAX: u64 = 100;
/// Time that the walk may take of each ms.
const WALK_PER_MS: Duration = Duration::from_micros(4);
/// Keys of one command that are looked at; each then stands for others as well.
const KEYS_PER_COMMAND_MAX: usize = 4;
/// Values that are measured in a beat because a command has written to them.
const MEASURED_MAX: u32 = 10;
/// Who moves so many bytes has its value measured in any case.
const LARGE_BYTES: usize = 64 << 10;
/// Keys that each list tells.
const KEYS_TOLD_MAX: usize = 100;

/// What the node knows of its keys.
#[derive(Debug, Default)]
pub(crate) struct TopKeys {
    sampler: Sampler,
    hot: HotKeys,
    big: BigKeys,
    /// The current or last recording of HOTKEYS.
    pub(crate) recording: Option<Box<Recording>>,
    /// Bytes that the newest command has replied.
    pub(crate) replied: usize,
    /// Values measured in this beat.
    measured: u32,
    beat_at: UnixMs,
}

impl TopKeys {
    /// Counts a command whose reply had `replied` bytes. Returns the bytes of request and reply together.
    #[inline]
    pub(crate) fn count(&mut self, keys: &Keyspace, spec: &CommandSpec, args: &Args<'_>) -> usize {
        let bytes = args.buffer_bytes() + self.replied;
        if !spec.keys.is_empty() && self.sampler.count(bytes) {
            self.look(keys, spec, args, bytes);
        }
        bytes
    }

    /// Notes what a command has used.
    #[cold]
    fn look(&mut self, keys: &Keyspace, spec: &CommandSpec, args: &Args<'_>, bytes: usize) {
        let weight = self.sampler.weigh(bytes);
        let mut count = 0_usize;
        // Arguments that do not say which of them are keys are an error that the command has replied.
        let _ = catalog::keys(spec, args, |_, _| count += 1);
        // What a script uses is counted by the commands that it calls.
        if count == 0 || spec.group == Group::Scripting {
            return;
        }
        let looked = count.min(KEYS_PER_COMMAND_MAX);
        let first = if looked < count { self.sampler.draw_below(count) } else { 0 };
        let share = weight / looked as f64;
        let (ops, moved) = (share * count as f64, share * bytes as f64);
        let used = Used { ops, bytes: moved, heat: self.sampler.heat(ops, moved) };
        let (db, hot) = (keys.db(), &mut self.hot);
        let (mut at, mut written) = (0, None);
        let _ = catalog::keys(spec, args, |position, flags| {
            // So many in a row from `first` on, and round the end.
            if (at + count - first) % count < looked {
                hot.note(db, args.key(position), keys.place(args.key(position)), used);
                written = written.or((!flags.contains(KeyFlag::Ro)).then_some(position));
            }
            at += 1;
        });
        if let Some(position) = written
            && (self.measured < MEASURED_MAX || bytes >= LARGE_BYTES)
        {
            self.measured += 1;
            self.big.meet(keys, db, args.key(position));
        }
    }

    /// Updates the lists if a beat is due. Called in every turn.
    #[inline]
    pub(crate) fn poll(&mut self, env: &Environment, keys: &Keyspace) {
        // A beat is also due if the clock was set back.
        if env.now.0.abs_diff(self.beat_at.0) >= BEAT_MS && !env.is_cron_paused {
            let counters = &env.counters;
            self.beat(keys, env.now, (counters.commands, counters.bytes_in + counters.bytes_out));
        }
    }

    /// Time has passed: forgets, adapts to the load, and walks on. `work`: commands and bytes since the node began.
    fn beat(&mut self, keys: &Keyspace, now: UnixMs, work: (u64, u64)) {
        let passed_ms = now.0.abs_diff(self.beat_at.0);
        (self.beat_at, self.measured) = (now, 0);
        if let Some(recording) = &mut self.recording {
            recording.stop_if_due();
        }
        self.sampler.adapt(work);
        self.hot.fade(passed_ms);
        let share = u32::try_from(passed_ms.min(BEAT_MS_MAX)).expect("it is small");
        self.big.walk(keys, now, WALK_PER_MS * share);
    }

    /// The lines of INFO keysizes, from the last complete walk.
    pub(crate) fn size_lines(&self) -> Vec<String> {
        self.big.sizes.lines()
    }

    /// The lists as they are now. Keys that were removed are in no list of large ones.
    pub(crate) fn report(&mut self, keys: &Keyspace) -> message::TopKeys {
        let (by_ops, by_bytes) = (self.hot.by_ops(), self.hot.by_bytes());
        let (by_memory, by_elements) = self.big.tell(keys);
        message::TopKeys {
            hot: message::HotKeys { by_ops, by_bytes, silent: Vec::new() },
            big: message::BigKeys { by_memory, by_elements, silent: Vec::new() },
        }
    }
}

#[cfg(test)]
mod tests;

//! A recording of HOTKEYS: the time and the traffic of each key between START and STOP, in tables of fixed size.

use std::time::Duration;

use base::{Slot, SlotSet, Tick, UnixMs};
use catalog::{Args, CommandSpec, Group, KeyFlag};
use store::Rng;
use wire::resp::reply::ReplyWriter;

use super::hot::{HotKeys, Used};
use crate::basics::clock::{monotonic_clock, wall_clock};
use crate::basics::process::{self, CpuTime};
use crate::data::keyspace::Keyspace;

/// The arguments of HOTKEYS START.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) has_cpu: bool,
    pub(crate) has_net: bool,
    pub(crate) keys_max: usize,
    pub(crate) duration: Option<Duration>,
    /// One of this many commands counts for its keys.
    pub(crate) sample_ratio: usize,
    /// `None`: all slots.
    pub(crate) slots: Option<SlotSet>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    micros: f64,
    bytes: f64,
}

impl Cost {
    fn add(&mut self, other: Cost) {
        self.micros += other.micros;
        self.bytes += other.bytes;
    }
}

#[derive(Debug)]
pub(crate) struct Recording {
    options: Options,
    started_at: UnixMs,
    started: (Tick, CpuTime),
    stopped: Option<(Tick, CpuTime)>,
    rng: Rng,
    /// The sums for all commands with keys, for the commands in the selected slots, and for the sample of those.
    all: Cost,
    selected: Cost,
    sampled: Cost,
    by_time: HotKeys,
    by_bytes: HotKeys,
}

fn clocks() -> (Tick, CpuTime) {
    (monotonic_clock(), process::cpu())
}

impl Recording {
    pub(crate) fn start(options: Options) -> Box<Recording> {
        Box::new(Recording {
            options,
            started_at: wall_clock(),
            started: clocks(),
            stopped: None,
            rng: Rng::new(1),
            all: Cost::default(),
            selected: Cost::default(),
            sampled: Cost::default(),
            by_time: HotKeys::default(),
            by_bytes: HotKeys::default(),
        })
    }

    pub(crate) fn is_active(&self) -> bool {
        self.stopped.is_none()
    }

    pub(crate) fn stop(&mut self) {
        self.stopped.get_or_insert_with(clocks);
    }

    pub(super) fn stop_if_due(&mut self) {
        if self.options.duration.is_some_and(|it| monotonic_clock().since(self.started.0) >= it) {
            self.stop();
        }
    }

    /// Divides the cost of a command among its keys. A script counts by the commands that it calls.
    #[cold]
    pub(crate) fn count(
        &mut self,
        keyspace: &Keyspace,
        spec: &CommandSpec,
        args: &Args<'_>,
        took: Duration,
        bytes: usize,
    ) {
        if !self.is_active() || spec.group == Group::Scripting {
            return;
        }
        let mut keys = Vec::new();
        // The command has replied with an error if its keys cannot be found.
        let _ = catalog::keys(spec, args, |at, flags| {
            keys.extend((!flags.contains(KeyFlag::NotKey)).then(|| args.key(at)));
        });
        let count = keys.len() as f64;
        let share = Cost { micros: took.as_secs_f64() * 1e6 / count, bytes: bytes as f64 / count };
        let is_sampled = self.rng.index(self.options.sample_ratio) == 0;
        for key in keys {
            self.all.add(share);
            let place = keyspace.place(key);
            if self.options.slots.as_ref().is_some_and(|slots| !slots.contains(place.slot)) {
                continue;
            }
            self.selected.add(share);
            if is_sampled {
                self.sampled.add(share);
                let used = |sum| Used { ops: sum, bytes: 0.0, heat: sum };
                self.by_time.note(0, key, place, used(share.micros));
                self.by_bytes.note(0, key, place, used(share.bytes));
            }
        }
    }

    /// The totals that HOTKEYS GET shows for these options.
    fn totals(&self) -> Vec<(&'static str, f64)> {
        let Options { has_cpu, has_net, sample_ratio, .. } = self.options;
        let has_slots = self.options.slots.is_some();
        let has_sample = has_slots && sample_ratio > 1;
        let ((began, before), (ended, after)) = (self.started, self.stopped.unwrap_or_else(clocks));
        let all = [
            (has_sample, "sampled-commands-selected-slots-us", self.sampled.micros),
            (has_slots, "all-commands-selected-slots-us", self.selected.micros),
            (true, "all-commands-all-slots-us", self.all.micros),
            (has_sample, "net-bytes-sampled-commands-selected-slots", self.sampled.bytes),
            (has_slots, "net-bytes-all-commands-selected-slots", self.selected.bytes),
            (true, "net-bytes-all-commands-all-slots", self.all.bytes),
            (true, "collection-start-time-unix-ms", self.started_at.0 as f64),
            (true, "collection-duration-ms", ended.since(began).as_secs_f64() * 1e3),
            (has_cpu, "total-cpu-time-user-ms", (after.user - before.user) * 1e3),
            (has_cpu, "total-cpu-time-sys-ms", (after.system - before.system) * 1e3),
            (has_net, "total-net-bytes", self.sampled.bytes),
        ];
        all.into_iter()
            .filter_map(|(is_shown, name, sum)| is_shown.then_some((name, sum)))
            .collect()
    }

    /// Writes the entry of HOTKEYS GET. `served`: the slots of this node.
    pub(crate) fn write(&self, reply: &mut ReplyWriter<'_>, served: &SlotSet) {
        let Options { has_cpu, has_net, keys_max, sample_ratio, .. } = self.options;
        let pair = |reply: &mut ReplyWriter<'_>, name: &[u8], number: f64| {
            reply.bulk(name);
            reply.integer(number.round() as i64);
        };
        let totals = self.totals();
        reply.map(3 + totals.len() + usize::from(has_cpu) + usize::from(has_net));
        pair(reply, b"tracking-active", self.is_active().into());
        pair(reply, b"sample-ratio", sample_ratio as f64);
        reply.bulk(b"selected-slots");
        let slots: Vec<u16> =
            self.options.slots.as_ref().unwrap_or(served).iter().map(Slot::get).collect();
        let ranges = slots.chunk_by(|a, b| a + 1 == *b);
        reply.array(ranges.clone().count());
        for range in ranges {
            let ends = [range[0], range[range.len() - 1]];
            let ends = &ends[..range.len().min(2)];
            reply.array(ends.len());
            ends.iter().for_each(|slot| reply.integer((*slot).into()));
        }
        totals.into_iter().for_each(|(name, sum)| pair(reply, name.as_bytes(), sum));
        for (is_shown, name, table) in
            [(has_cpu, "by-cpu-time-us", &self.by_time), (has_net, "by-net-bytes", &self.by_bytes)]
        {
            if is_shown {
                let ranking = table.ranking(keys_max);
                reply.bulk(name.as_bytes());
                reply.array(2 * ranking.len());
                ranking.into_iter().for_each(|(key, sum)| pair(reply, key, sum));
            }
        }
    }
}

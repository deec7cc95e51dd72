//! Runs defragmentation: a look at the allocator each second, and slices of the running pass.

use store::Store;
use store::defrag::Mover;
use store::memory::{self, Slabs, Usage};
use tracing::debug;

use super::{Defrag, LOOK_EVERY, SLICE};
use crate::basics::clock::awake_clock;
use crate::basics::config::DefragSettings;
use crate::basics::{latency, process};
use crate::context::environment::Environment;

/// Steps of a pass between two looks at the clock.
const STEPS: usize = 8;

impl Defrag {
    /// Checks the allocator's waste, once a second. Called at every beat.
    pub(crate) fn check(&mut self, settings: &DefragSettings) {
        let now = awake_clock();
        if !settings.is_on {
            *self = Defrag::default();
        } else if now >= self.next_look {
            self.next_look = now.plus(LOOK_EVERY);
            // The allocator's statistics cost much more than this upper bound of the waste.
            let unused = process::resident_bytes().saturating_sub(memory::used_bytes());
            if self.running.is_some() || unused >= settings.ignore_bytes {
                self.look(settings, Usage::now().unwrap_or_default(), now);
            }
        }
    }

    /// Runs one slice of the pass, if a pass is running.
    pub(crate) fn step(&mut self, env: &mut Environment, store: &mut Store) {
        let Some(running) = &mut self.running else { return };
        let begin = awake_clock();
        if begin < running.rests_until {
            return;
        }
        let counters = &mut env.counters;
        let is_over = Slabs::open().is_none_or(|slabs| {
            let mut mover = Mover::new(&slabs, &mut counters.defrag);
            while running.pass.advance(store, &mut mover, STEPS) {
                if awake_clock().since(begin) >= SLICE {
                    return false;
                }
            }
            true
        });
        let end = awake_clock();
        counters.defrag_time += running.rest(begin, end);
        if is_over {
            let (wasted, left) = (running.wasted, Usage::now().unwrap_or_default().wasted());
            let ms = end.ms_since(running.begun);
            debug!(ms, wasted, left, "defragmentation: a pass is over");
            self.finish(left, end);
        }
        let spent = end.since(begin);
        env.note_latency(latency::DEFRAG_CYCLE, spent);
    }
}

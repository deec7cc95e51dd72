//! The executor's part in defragmentation: a look at the allocator each second, and slices of the running pass.

use store::defrag::Mover;
use store::memory::{Slabs, Usage};
use tracing::debug;

use super::{Defrag, LOOK_EVERY, SLICE};
use crate::clock::awake_clock;
use crate::latency;
use crate::turn::Executor;

/// Steps of a pass between two looks at the clock.
const STEPS: usize = 8;

impl Executor {
    /// A beat has come.
    pub(crate) fn look_at_fragmentation(&mut self) {
        let (settings, defrag) = (&self.node.config.settings().defrag, &mut self.node.defrag);
        let now = awake_clock();
        if !settings.is_on {
            *defrag = Defrag::default();
        } else if now >= defrag.next_look {
            defrag.next_look = now.plus(LOOK_EVERY);
            defrag.look(settings, Usage::now().unwrap_or_default(), now);
        }
    }

    /// The turn's share of the running pass.
    pub(crate) fn defragment(&mut self) {
        let Some(running) = &mut self.node.defrag.running else { return };
        let begin = awake_clock();
        if begin < running.rests_until {
            return;
        }
        let (store, counters) = (self.keys.store_mut(), &mut self.node.counters);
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
            self.node.defrag.finish(left, end);
        }
        let spent = end.since(begin);
        if self.node.limits.latency_threshold.is_some_and(|bound| spent >= bound) {
            let at = self.node.clock.unix_seconds();
            self.node.latency.note(latency::DEFRAG_CYCLE, at, spent);
        }
    }
}

//! Notices cluster-aware clients. They compute plain slots, so the config servers form no key groups under them.
//!
//! A person who looks at a few keys with `redis-cli -c` is no such client.

use std::cell::Cell;

use base::{Grouping, Tick};
use catalog::{Args, CommandSpec};
use protocol::message::DirectClients;

use crate::clients::client::Session;
use crate::server::node::Node;

/// How long a node reports a direct client after its last command, ms.
const REPORTED_MS: u64 = 600_000;

/// This many commands within [`WINDOW_MS`] come from a program.
const COMMANDS_MIN: u32 = 10;
const WINDOW_MS: u64 = 60_000;

/// Commands of one kind. Cells, because admission has only a shared reference to the node.
#[derive(Debug, Default)]
struct Commands {
    /// The start of the present window, and the commands since then.
    window: Cell<(Tick, u32)>,
    /// The last command that came from a program.
    frequent_at: Cell<Option<Tick>>,
}

impl Commands {
    fn note(&self, now: Tick, count: u32) {
        let (start, before) = self.window.get();
        let (start, before) =
            if before > 0 && now.ms_since(start) < WINDOW_MS { (start, before) } else { (now, 0) };
        let total = before.saturating_add(count);
        self.window.set((start, total));
        if total >= COMMANDS_MIN {
            self.frequent_at.set(Some(now));
        }
    }

    fn are_reported(&self, now: Tick) -> bool {
        self.frequent_at.get().is_some_and(|at| now.ms_since(at) < REPORTED_MS)
    }
}

#[derive(Debug, Default)]
pub(super) struct DirectUse {
    served: Commands,
    redirected: Commands,
}

impl Node {
    /// Records a command that has not come through a proxy.
    #[inline(never)]
    pub(crate) fn note_direct_command(
        &self,
        (spec, args): (&CommandSpec, &Args<'_>),
        session: &Session,
        grouping: &Grouping,
    ) {
        // With one shard, the client may be left over from the standard edition.
        let sharding = self.sharding.as_ref().filter(|it| it.routes().shards.len() > 1);
        let Some(sharding) = sharding else { return };
        let reads_map = matches!(spec.name, "cluster|slots" | "cluster|shards");
        let uses_slots = reads_map || !spec.keys.is_empty();
        if !uses_slots || session.introduced.is_some() || session.is_migrator {
            return;
        }
        // A library reads the slot map before its first command, however rare its commands are.
        self.direct_use.served.note(self.env.tick, if reads_map { COMMANDS_MIN } else { 1 });
        let refuses = |it: &Grouping| sharding.refuse(spec, args, session, it, None).is_some();
        if !grouping.is_empty() && refuses(grouping) && !refuses(&Grouping::NONE) {
            // If this node knows of a program, the first redirection counts.
            let count =
                if self.direct_use.served.are_reported(self.env.tick) { COMMANDS_MIN } else { 1 };
            self.direct_use.redirected.note(self.env.tick, count);
        }
    }

    pub(crate) fn direct_clients(&self) -> Option<DirectClients> {
        let DirectUse { served, redirected } = &self.direct_use;
        match redirected.are_reported(self.env.tick) {
            true => Some(DirectClients::Redirected),
            false => served.are_reported(self.env.tick).then_some(DirectClients::Served),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_commands_are_reported_and_only_for_a_while() {
        for (pause_ms, is_reported) in [(1000, true), (10_000, false)] {
            let (commands, mut now) = (Commands::default(), Tick(0));
            for number in 1..=100 {
                now = now.plus_ms(pause_ms);
                commands.note(now, 1);
                assert_eq!(commands.are_reported(now), is_reported && number >= COMMANDS_MIN);
            }
            assert!(!commands.are_reported(now.plus_ms(REPORTED_MS)));
        }
    }
}

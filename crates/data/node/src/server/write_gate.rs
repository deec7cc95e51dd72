//! Whether a write may run. Clients, scripts, steps of transactions and woken clients all ask here.
//!
//! Two tables say how the callers differ: [`Caller::is_refused_by`] and [`Caller::is_held`].
//! A wait for a single key (a lock, a slot that moves, MIGRATE) belongs to the owner of that key.

use base::Tick;
use binlog::Health;
use catalog::{Args, CommandSpec, Flag};
use wire::resp::reply::ErrorReply;

use crate::basics::holds::Holds;
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

pub(crate) const READ_ONLY: ErrorReply =
    ErrorReply::new("READONLY You can't write against a read only replica.");
pub(crate) const OUT_OF_MEMORY: ErrorReply =
    ErrorReply::new("OOM command not allowed when used memory > 'maxmemory'.");
const DISK_SCARCE: ErrorReply = ErrorReply::new(
    "MISCONF The disk of this node is full: commands that add data are refused until there is space. \
     Free space on the disk, or delete keys (DEL, UNLINK, FLUSHALL)",
);
const DISK_FULL: ErrorReply = ErrorReply::new(
    "MISCONF The disk of this node is full: nothing can be written, not even that keys are deleted, until there is \
     space. Free space on the disk",
);

/// The way in which a write reaches the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Caller {
    /// A client's command. EXEC asks for all queued commands before the first command runs.
    Client,
    /// The connection of the migration that has reserved keys.
    Migrator,
    /// The first write of a script.
    Script,
    /// Work that has written already: the rest of a script, or the end of MIGRATE.
    Unfinished,
    /// A step of a transaction over shards. A refusal aborts the transaction.
    Step,
    /// A blocked command whose key has arrived.
    Woken,
}

/// A reason to refuse writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Obstacle {
    /// The disk is full, or fails.
    Log,
    /// The disk has room only for removals.
    DiskSpace,
    ReadOnlyReplica,
    /// A migration or another region writes the key.
    ReservedKey,
    /// The master lacks its lease or replicas, or follows another server.
    Role,
    Memory,
}

impl Caller {
    #[inline(always)]
    fn is_refused_by(self, obstacle: Obstacle) -> bool {
        match self {
            Caller::Client | Caller::Script | Caller::Step => true,
            Caller::Migrator => obstacle != Obstacle::ReservedKey,
            // As in Redis, the state of the node does not stop a script halfway.
            Caller::Unfinished => obstacle == Obstacle::ReservedKey,
            // A woken command only takes or moves elements.
            Caller::Woken => !matches!(obstacle, Obstacle::DiskSpace | Obstacle::Memory),
        }
    }

    /// Whether this caller's writes wait. `is_log_behind`: too much of the log waits for the disk.
    #[inline]
    pub(crate) fn is_held(self, holds: &Holds, is_log_behind: bool) -> bool {
        match self {
            Caller::Client | Caller::Migrator => is_log_behind || holds.hold_writes(),
            // The command that has begun the work has waited.
            Caller::Script | Caller::Unfinished => false,
            // A planned failover refuses steps instead. The coordinator would otherwise turn to the new master without a
            // response, and could not know the outcome of its commit.
            Caller::Step => holds.fence_until.is_none() && (is_log_behind || holds.hold_writes()),
            // The pop belongs to the push that has just run, unless another node relies on the end of the log.
            Caller::Woken => holds.hold_log(),
        }
    }
}

/// A command that may change data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write<'a> {
    pub(crate) spec: &'a CommandSpec,
    pub(crate) args: &'a Args<'a>,
    /// `None`: the command may run in any database.
    pub(crate) db: Option<u16>,
    pub(crate) adds_data: bool,
    /// The script has the flag `allow-oom`.
    pub(crate) allows_oom: bool,
}

impl<'a> Write<'a> {
    /// `None`: the command does not write.
    #[inline]
    pub(crate) fn of(spec: &'a CommandSpec, args: &'a Args<'a>, db: u16) -> Option<Write<'a>> {
        let (db, adds_data) = (Some(db), spec.has(Flag::Denyoom));
        spec.has(Flag::Write).then_some(Write { spec, args, db, adds_data, allows_oom: false })
    }

    /// Why the write may not run now.
    #[inline(always)]
    pub(crate) fn refusal(
        self,
        caller: Caller,
        node: &Node,
        keys: &Keyspace,
        now: Tick,
    ) -> Option<ErrorReply> {
        if caller.is_refused_by(Obstacle::Log) && !keys.is_log_sound() {
            return Some(log_trouble(keys));
        }
        if caller.is_refused_by(Obstacle::DiskSpace) && keys.is_disk_scarce() && self.adds_data {
            return Some(DISK_SCARCE);
        }
        if caller.is_refused_by(Obstacle::ReadOnlyReplica)
            && keys.is_replica()
            && node.env.config.settings().replica_read_only
        {
            return Some(READ_ONLY);
        }
        if keys.has_reserved_keys()
            && caller.is_refused_by(Obstacle::ReservedKey)
            && let Some(refusal) = keys.refuse_reserved(self.db, self.spec, self.args)
        {
            return Some(refusal);
        }
        if caller.is_refused_by(Obstacle::Role)
            && let Some(refusal) = node.refusal_of_role(now)
        {
            return Some(refusal);
        }
        if caller.is_refused_by(Obstacle::Memory)
            && node.is_full
            && self.adds_data
            && !self.allows_oom
        {
            return Some(OUT_OF_MEMORY);
        }
        None
    }
}

#[cold]
fn log_trouble(keys: &Keyspace) -> ErrorReply {
    match keys.log_health() {
        // The disk was full when the turn began, and may have room by now.
        Health::Sound | Health::Full { .. } => DISK_FULL,
        Health::Failed { why } => {
            let text = format!(
                "MISCONF The disk of this node fails ({why}): nothing can be written until it works again. \
                 Reads go on. See to the disk"
            );
            text.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use base::UnixMs;

    use super::*;
    use crate::basics::holds::{Debt, Pause};

    #[test]
    fn each_hold_stops_its_callers() {
        use Caller::{Client, Migrator, Script, Step, Unfinished, Woken};
        let (none, until) = (Holds::default, Some(Tick(1)));
        let pause = Some(Pause { until: UnixMs(1), is_all: false });
        let rows: [(Holds, bool, &[Caller]); 8] = [
            (none(), false, &[]),
            (none(), true, &[Client, Migrator, Step]),
            (Holds { pause, ..none() }, false, &[Client, Migrator, Step]),
            (Holds { is_departing: true, ..none() }, false, &[Client, Migrator, Step]),
            (Holds { is_failing_over: true, ..none() }, false, &[Client, Migrator, Step]),
            (Holds { debts: Debt::Slots as u8, ..none() }, false, &[Client, Migrator, Step]),
            (Holds { cut_until: until, ..none() }, false, &[Client, Migrator, Step, Woken]),
            (Holds { fence_until: until, ..none() }, true, &[Client, Migrator, Woken]),
        ];
        for (holds, is_log_behind, expect) in rows {
            let mut held = vec![Client, Migrator, Script, Unfinished, Step, Woken];
            held.retain(|caller| caller.is_held(&holds, is_log_behind));
            assert_eq!(held, expect, "{holds:?}");
        }
    }
}

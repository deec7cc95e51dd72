//! Commands that removed many keys at once: people hear of each once, with the command that undoes it.
//!
//! Where there are several shards, such a command goes to all of them, and its event waits until all had time to tell.

use std::collections::BTreeMap;

use api::Removal;
use base::{ShardId, Tick};

use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::restore::model::RecoveryChange;
use crate::state::{Command, Instance, State};

/// How long shards may take to tell of the same command, ms.
const TOGETHER_MS: u64 = 2_000;

/// The oldest removal that has no event, as alternative commands, the newest form first.
/// Only the first form that all config servers can read takes effect. The state refuses the later forms as duplicates.
pub(super) fn note(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<Vec<Command>> {
    let known = desired.backups_of(&instance.name).removals;
    let nodes = observed.nodes.values().filter_map(|seen| seen.state.as_ref());
    let its = nodes.filter(|state| instance.shards.contains(&state.shard));
    let told = its.flat_map(|state| state.removals.iter().map(|removal| (state.shard, removal)));
    let is_new = |(shard, removal): &(ShardId, &Removal)| {
        known.get(shard).is_none_or(|known| *known < removal.before)
    };
    let new: Vec<(ShardId, &Removal)> = told.filter(is_new).collect();
    let (shard, first) = *new.iter().min_by_key(|(_, removal)| removal.at_ms)?;
    let is_alone = instance.shards.len() == 1;
    if !is_alone && observed.backups.removal_ms(shard, first.before, now) < TOGETHER_MS {
        return None;
    }
    let (instance, removals) = (instance.name.clone(), together(&new, first));
    let exact =
        RecoveryChange::NoteRemovals { instance: instance.clone(), removals: removals.clone() };
    let global = desired.globals.contains_key(&instance).then(|| Command::NoteGlobalRemovals {
        instance: instance.clone(),
        removals: removals.clone(),
    });
    let in_place = [exact.into(), BackupChange::NoteRemovals { instance, removals }.into()];
    Some(global.into_iter().chain(in_place).collect())
}

/// What one command removed from each shard.
fn together(all: &[(ShardId, &Removal)], first: &Removal) -> BTreeMap<ShardId, Removal> {
    let is_same = |removal: &Removal| {
        (&removal.command, &removal.user) == (&first.command, &first.user)
            && removal.at_ms.0.saturating_sub(first.at_ms.0) < TOGETHER_MS
    };
    let mut removals: BTreeMap<ShardId, Removal> = BTreeMap::new();
    for (shard, removal) in all.iter().filter(|(_, removal)| is_same(removal)) {
        // The first one of each shard: what came after it has an event of its own.
        let known = removals.entry(*shard).or_insert_with(|| (*removal).clone());
        if removal.before < known.before {
            *known = (*removal).clone();
        }
    }
    removals
}

#[cfg(test)]
mod tests {
    use base::{Epoch, Position, UnixMs};

    use super::*;

    fn removal(opid: u64, at: u64, command: &str) -> Removal {
        Removal {
            before: Position { epoch: Epoch(1), opid },
            at_ms: UnixMs(at),
            command: command.into(),
            user: "default".into(),
            client: "10.0.0.9:4711".into(),
            keys: 10,
            keys_before: 10,
        }
    }

    #[test]
    fn a_command_that_went_to_several_shards_is_one() {
        let (flush, later) = (removal(7, 1_000, "FLUSHALL"), removal(9, 1_500, "FLUSHALL"));
        let other = removal(3, 1_010, "FLUSHALL");
        let script = removal(5, 1_020, "EVAL");
        let much_later = removal(8, 9_000, "FLUSHALL");
        let all = [
            (ShardId(0), &later),
            (ShardId(0), &flush),
            (ShardId(1), &other),
            (ShardId(2), &script),
            (ShardId(3), &much_later),
        ];
        let found = together(&all, &flush);
        assert_eq!(
            found,
            BTreeMap::from([(ShardId(0), flush.clone()), (ShardId(1), other.clone())])
        );
    }
}

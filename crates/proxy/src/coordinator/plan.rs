//! What a command needs in a transaction: its locks and its shards.

use base::{ShardId, Slot};
use catalog::routing::{Routing, routing};
use catalog::{Args, CommandSpec, Flag, Group, Property};
use transactions::coordinator::Batch;
use transactions::message::{Failure, Locks};

use crate::map::Map;
use crate::request::Command;
use crate::routing::dispatch::may_take_long;

/// Whether a coordinator can run the command. Changes of settings, users and libraries cannot be undone.
pub(crate) fn is_supported(spec: &CommandSpec) -> bool {
    match routing(spec) {
        _ if spec.name.starts_with("cluster") => false,
        Routing::OneSlot | Routing::Split => true,
        Routing::Session => {
            spec.has(Flag::Blocking) && !spec.keys.is_empty() || spec.name == "unwatch"
        }
        Routing::Connection => matches!(spec.name, "ping" | "echo" | "select"),
        Routing::AnyShard | Routing::AllShards if spec.group == Group::Scripting => {
            matches!(spec.name, "script|load" | "script|exists")
        }
        Routing::AnyShard | Routing::AllShards => !may_take_long(spec) || spec.name == "config|get",
        Routing::Refused(_) => false,
    }
}

/// Whether the command is a SORT with a pattern whose keys may be in any slot.
pub(crate) fn reads_any_key(spec: &CommandSpec, args: &Args<'_>) -> bool {
    spec.is(Property::KeyPatterns) && catalog::tagged_patterns(args, |_| ()).is_some()
}

pub(super) fn locks_of(command: &Command) -> Locks {
    let (mut locks, args) = (Locks::default(), command.args());
    let Some(spec) = command.spec else { return locks };
    if catalog::keys(spec, &args, |at, _| _ = locks.keys.insert(args.key(at).to_vec())).is_err() {
        // The arguments do not say where the keys are, so the command fails at any shard.
        return Locks::default();
    }
    locks.all =
        routing(spec) == Routing::AllShards && (spec.has(Flag::Write) || spec.has(Flag::Readonly));
    if spec.is(Property::KeyPatterns) {
        catalog::tagged_patterns(&args, |_| locks.all = true);
        locks.all |= reads_any_key(spec, &args);
    }
    locks
}

pub(super) fn owner(slot: Slot, map: &Map) -> Result<ShardId, Failure> {
    map.owner(slot).map(|place| map.shard(place).shard).ok_or(Failure::Unavailable)
}

/// Gives each lock to the shard of its key.
pub(super) fn distribute(locks: &Locks, map: &Map) -> Result<Batch, Failure> {
    let mut batch = Batch::new();
    for key in &locks.keys {
        batch.entry(owner(map.slot_of(key), map)?).or_default().locks.keys.insert(key.clone());
    }
    for route in map.shards().iter().filter(|_| locks.all) {
        batch.entry(route.shard).or_default().locks.all = true;
    }
    Ok(batch)
}

/// Whether the text of a script shows that the script uses only its declared keys: each call names a command, and then `KEYS[...]`.
///
/// Such a script may be pipelined. If a script hides its calls from this check, the script is still atomic, but other requests
/// of its pipeline may overtake it.
pub(crate) fn is_confined(script: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(script) else { return false };
    let is_read = |rest: &str| {
        rest.split_once(']').is_some_and(|(_, after)| {
            let after = after.trim_start();
            rest.starts_with('[') && (!after.starts_with('=') || after.starts_with("=="))
        })
    };
    text.split("call").skip(1).all(|rest| is_call_confined(rest) == Some(true))
        && text.split("KEYS").skip(1).all(is_read)
}

/// `text` begins after the word `call`.
fn is_call_confined(text: &str) -> Option<bool> {
    const QUOTES: [char; 2] = ['\'', '"'];
    let (name, rest) =
        text.strip_prefix('(')?.trim_start().strip_prefix(QUOTES)?.split_once(QUOTES)?;
    let spec = catalog::find(name.as_bytes())?;
    if spec.keys.is_empty() {
        return Some(matches!(spec.name, "time" | "publish" | "ping" | "echo"));
    }
    let (_, rest) =
        rest.trim_start().strip_prefix(',')?.trim_start().strip_prefix("KEYS[")?.split_once(']')?;
    let has_one_key = (spec.range.0, spec.range.1) == (1, 1) && !spec.has(Flag::MovableKeys);
    Some(rest.trim_start().starts_with(|next| next == ')' || next == ',' && has_one_key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_confined_if_each_call_names_a_declared_key() {
        for (script, expected) in [
            ("return 1", true),
            (
                "if redis.call('get', KEYS[1]) == ARGV[1] then redis.pcall(\"DEL\",KEYS[1]) end",
                true,
            ),
            ("redis.call('time') redis.call('set', KEYS[i], 1)", true),
            ("redis.call('get', KEYS[1] .. ':a')", false),
            ("redis.call('del', KEYS[1], ARGV[1])", false),
            ("redis.call('sort', KEYS[1], 'store', 'a')", false),
            ("redis.call('dbsize')", false),
            ("KEYS[1] = 'a' redis.call('get', KEYS[1])", false),
            ("local rcall = redis.call", false),
        ] {
            assert_eq!(is_confined(script.as_bytes()), expected, "{script}");
        }
    }
}

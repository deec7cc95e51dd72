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
    if routing(spec) == Routing::AllShards && (spec.has(Flag::Write) || spec.has(Flag::Readonly)) {
        locks.add_prefix(matched_prefix(spec, &args));
    }
    if spec.is(Property::KeyPatterns) {
        catalog::tagged_patterns(&args, |_| locks.all = true);
        locks.all |= reads_any_key(spec, &args);
    }
    locks
}

/// The beginning of all keys that KEYS or SCAN can return. Empty for other commands.
fn matched_prefix<'a>(spec: &CommandSpec, args: &Args<'a>) -> &'a [u8] {
    let at = match spec.name {
        "keys" => Some(1),
        "scan" => (3..args.len()).step_by(2).rfind(|at| args.is(at - 1, "MATCH")),
        _ => None,
    };
    at.and_then(|at| args.key(at).split(|byte| b"*?[\\".contains(byte)).next()).unwrap_or_default()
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
    for route in map.shards().iter().filter(|_| locks.is_wide()) {
        let wide = Locks { all: locks.all, prefixes: locks.prefixes.clone(), ..Locks::default() };
        batch.entry(route.shard).or_default().locks.add(wide);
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
    text.split("call")
        .zip(text.split("call").skip(1))
        .all(|(before, rest)| is_call_confined(before, rest) == Some(true))
        && text.split("KEYS").skip(1).all(is_read)
}

/// Whether a statement certainly begins with the `redis.` at the end of the text.
fn begins_statement(text: &str) -> bool {
    let before = text.trim_end_matches('p').trim_end_matches("redis.").trim_end();
    before.is_empty()
        || [";", ")", "then", "else", "do", "end"].iter().any(|it| before.ends_with(it))
}

/// The word `call` stands between `before` and `text`.
fn is_call_confined(before: &str, text: &str) -> Option<bool> {
    const QUOTES: [char; 2] = ['\'', '"'];
    let (name, rest) =
        text.strip_prefix('(')?.trim_start().strip_prefix(QUOTES)?.split_once(QUOTES)?;
    let spec = catalog::find(name.as_bytes())?;
    if spec.keys.is_empty() {
        // Only the shard of the channel knows the reply to PUBLISH.
        return Some(
            matches!(spec.name, "time" | "ping" | "echo")
                || spec.name == "publish" && begins_statement(before),
        );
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
    fn a_pattern_locks_its_literal_beginning() {
        for (line, expected) in [
            ("KEYS cache:*:x", Some("cache:")),
            ("KEYS a[bc]", Some("a")),
            ("SCAN 0 MATCH a* TYPE match MATCH b?", Some("b")),
            ("KEYS *a", None),
            ("SCAN 0", None),
        ] {
            let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
            let locks = locks_of(&crate::coordinator::run::command_of(&words));
            let expected = (expected.is_none(), expected.map(Vec::from));
            assert_eq!((locks.all, locks.prefixes.first().cloned()), expected, "{line}");
        }
    }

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
            ("if a then redis.call('publish', 'c', 'm') end", true),
            ("return redis.call('publish', 'c', 'm')", false),
            ("KEYS[1] = 'a' redis.call('get', KEYS[1])", false),
            ("local rcall = redis.call", false),
        ] {
            assert_eq!(is_confined(script.as_bytes()), expected, "{script}");
        }
    }
}

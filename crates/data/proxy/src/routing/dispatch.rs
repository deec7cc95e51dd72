//! How each command is dispatched: its class in the catalog, in a table that is cheap to read for each request.

use base::Slot;
use catalog::routing::{Routing, routing};
use catalog::{Args, COMMANDS, Category, CommandSpec, Flag, Property};

use super::impact::Impact;
use crate::map::Map;

/// Where a command goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dispatch {
    /// To the shard of the key, or channel, at this argument.
    Key(u8),
    /// To the shard of its keys, which must be in one slot.
    Keys,
    /// A part to each shard that has some of its keys.
    Split,
    /// To all shards.
    All,
    /// To any shard.
    Any,
    /// The proxy answers.
    Here,
    /// The command needs a dedicated link, or changes state that the proxy keeps for the client.
    Session,
    /// The proxy replies like a server without cluster support.
    NoCluster,
    Refused(&'static str),
}

/// The dispatch of each command, indexed by the command's id.
#[derive(Debug)]
pub(crate) struct DispatchTable(Vec<(Dispatch, Impact)>);

impl DispatchTable {
    pub(crate) fn new() -> DispatchTable {
        DispatchTable(COMMANDS.iter().map(|spec| (dispatch(spec), Impact::of(spec))).collect())
    }

    /// Whether the command needs a transaction if its keys are in several shards.
    pub(crate) fn is_indivisible(&self, spec: &CommandSpec) -> bool {
        match self.of(spec) {
            Dispatch::Keys => true,
            Dispatch::Split => !takes_one_round(spec) || spec.name == "msetex",
            Dispatch::Session => matches!(spec.name, "blmove" | "brpoplpush"),
            _ => false,
        }
    }

    #[inline]
    pub(crate) fn of(&self, spec: &CommandSpec) -> Dispatch {
        self.0[spec.id.index()].0
    }

    #[inline]
    pub(crate) fn impact(&self, spec: &CommandSpec) -> Impact {
        self.0[spec.id.index()].1
    }
}

fn dispatch(spec: &CommandSpec) -> Dispatch {
    let (first, last, _) = spec.range;
    let only_key = u8::try_from(first).ok().filter(|key| {
        *key > 0 && first == last && spec.keys.len() == 1 && !spec.has(Flag::MovableKeys)
    });
    match routing(spec) {
        Routing::Refused(text) => Dispatch::Refused(text),
        _ if spec.name.starts_with("cluster|") || spec.name == "clusterscan" => Dispatch::NoCluster,
        // A channel belongs to the shard of its hash, where its subscribers are.
        _ if spec.is(Property::Publishes) => Dispatch::Key(1),
        Routing::OneSlot => only_key.map_or(Dispatch::Keys, Dispatch::Key),
        Routing::Split => Dispatch::Split,
        Routing::AllShards => Dispatch::All,
        Routing::AnyShard => Dispatch::Any,
        Routing::Connection if matches!(spec.name, "asking" | "readonly" | "readwrite") => {
            Dispatch::NoCluster
        }
        Routing::Connection => Dispatch::Here,
        Routing::Session => Dispatch::Session,
    }
}

/// Whether other requests must not queue after the command, because it may wait for an event, for other nodes, a disk or an index.
/// SCRIPT KILL counts too: it must not queue after the script that it is to end.
pub(crate) fn may_take_long(spec: &CommandSpec) -> bool {
    spec.has(Flag::Admin)
        || spec.has(Flag::Blocking)
        || spec.has(Flag::AllowBusy)
        || spec.is(Property::Searches)
        || matches!(spec.name, "ft.dropindex" | "wait" | "waitaof")
}

/// Whether the command may be carried out twice, as it changes nothing.
#[inline]
pub(crate) fn only_reads(spec: &CommandSpec) -> bool {
    spec.has(Flag::Readonly) || !spec.has(Flag::Write) && is_question(spec)
}

/// Whether a command without the flags `readonly` and `write` has no effect. Scripts, transactions and PUBLISH may have
/// effects.
fn is_question(spec: &CommandSpec) -> bool {
    let has_effects =
        [Category::Scripting, Category::Transaction, Category::Pubsub, Category::Admin];
    !has_effects.iter().any(|category| spec.categories.contains(*category))
}

/// Whether all shards must answer the command with the same key groups. Otherwise a moving key is counted twice or not at all.
pub(crate) fn counts_all_keys(spec: &CommandSpec) -> bool {
    matches!(spec.name, "keys" | "dbsize")
}

/// Whether all parts of a split command are sent at once. Other split commands write in a second round, or may begin again.
pub(crate) fn takes_one_round(spec: &CommandSpec) -> bool {
    let is_plain_write =
        matches!(spec.name, "del" | "flushall" | "flushdb" | "mset" | "msetex" | "unlink");
    !spec.has(Flag::Write) && !spec.is(Property::Searches) && !counts_all_keys(spec)
        || is_plain_write
}

/// Where the keys of a command are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Keys {
    /// The command has no keys, or its key positions are invalid. Any shard can reply.
    #[default]
    None,
    OneSlot(Slot),
    /// In several slots of the shard at this place.
    OneShard(usize),
    /// In several shards, or in slots that no shard serves at present.
    Scattered,
}

impl Keys {
    pub(crate) fn of(spec: &CommandSpec, args: &Args<'_>, map: &Map) -> Keys {
        let mut keys = Keys::None;
        let found = |at: usize, _| keys = keys.with(map.slot_of(args.key(at)), map);
        if catalog::keys(spec, args, found).is_err() {
            return Keys::None;
        }
        if spec.is(Property::KeyPatterns) {
            // The shard refuses patterns whose keys may be in any slot.
            catalog::tagged_patterns(args, |it| keys = keys.with(map.slot_of(it), map));
        }
        keys
    }

    /// Adds another key, which is in `slot`.
    pub(crate) fn with(self, slot: Slot, map: &Map) -> Keys {
        match self {
            Keys::None => Keys::OneSlot(slot),
            Keys::OneSlot(first) if first == slot => self,
            Keys::OneSlot(first) => match map.owner(first) {
                Some(place) if map.owner(slot) == Some(place) => Keys::OneShard(place),
                _ => Keys::Scattered,
            },
            Keys::OneShard(place) if map.owner(slot) == Some(place) => self,
            Keys::OneShard(_) | Keys::Scattered => Keys::Scattered,
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn ways_of_commands() {
        let table = DispatchTable::new();
        let check = |names: &str, expect: Dispatch| {
            for name in names.split(' ') {
                let spec = catalog::find_full(name.as_bytes()).expect(name);
                assert_eq!(table.of(spec), expect, "{name}");
            }
        };
        check("get set incr lpush zadd xadd publish spublish", Dispatch::Key(1));
        check("object|encoding memory|usage", Dispatch::Key(2));
        check("rename smove eval fcall sort copy lmove", Dispatch::Keys);
        check("mget del", Dispatch::Split);
        check("dbsize", Dispatch::All);
        check("time command", Dispatch::Any);
        check("auth ping client|list", Dispatch::Here);
        check("blpop watch subscribe", Dispatch::Session);
        check("readonly cluster|slots cluster|info", Dispatch::NoCluster);
        assert!(matches!(table.of(catalog::find(b"psync").unwrap()), Dispatch::Refused(_)));
    }

    #[test]
    fn what_may_be_carried_out_twice() {
        let is_so = |name: &str| only_reads(catalog::find_full(name.as_bytes()).expect(name));
        for name in ["get", "mget", "scan", "ping", "time", "info", "command", "eval_ro", "xread"] {
            assert!(is_so(name), "{name}");
        }
        for name in ["set", "eval", "fcall", "exec", "publish", "config|set", "blpop", "debug"] {
            assert!(!is_so(name), "{name}");
        }
    }

    #[test]
    fn keys_are_in_one_slot_in_one_shard_or_scattered() {
        let map = Map::new(&routes(3));
        let check = |line: &str, expect: Keys| {
            let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut text, &mut spans).unwrap();
            let args = Args::new(&text, &spans);
            assert_eq!(
                Keys::of(catalog::find(args.key(0)).unwrap(), &args, &map),
                expect,
                "{line}"
            );
        };
        check("eval s 0", Keys::None);
        check("eval s x", Keys::None);
        check("mget foo {foo}.x", Keys::OneSlot(Slot::of(b"foo")));
        // Slots 12182 and 15495.
        check("mget foo a", Keys::OneShard(2));
        // 5061.
        check("mget foo bar", Keys::Scattered);
        check("sort foo by {foo}* get w*", Keys::OneSlot(Slot::of(b"foo")));
        check("sort_ro foo by {a}*", Keys::OneShard(2));
        check("sort foo get {bar}*", Keys::Scattered);
    }
}

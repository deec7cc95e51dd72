//! Commands about all keys, such as KEYS and FLUSHALL, inside a script or a transaction. These run at one shard, which must not
//! answer for all. Clients that connect to a node know that it has only a part of the keys, and may use them.

use base::{Grouping, Slot};
use catalog::routing::{Routing, routing};
use catalog::{Args, CommandSpec, Flag};
use wire::resp::reply::ErrorReply;

use super::Sharding;
use crate::clients::client::Session;

impl Sharding {
    /// Refuses a command that needs keys of other shards, if the client takes this shard for the whole instance.
    pub(super) fn refuse_whole(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        grouping: &Grouping,
    ) -> Option<ErrorReply> {
        let is_about_keys = spec.has(Flag::Readonly) || spec.has(Flag::Write);
        let is_whole = spec.keys.is_empty() && is_about_keys && routing(spec) == Routing::AllShards;
        if !is_whole || !session.scans_all_shards() || self.slots.len() == Slot::COUNT {
            return None;
        }
        if pattern(spec, args)
            .and_then(|it| only_slot(it, grouping))
            .is_some_and(|slot| self.slots.contains(slot))
        {
            return None;
        }
        let name = spec.name.replace('|', " ").to_ascii_uppercase();
        let text = format!(
            "ERR {name} needs all shards, but a script or transaction runs at one. Send {name} by itself. \
             In a script, KEYS and SCAN may use a pattern with the hash tag of a declared key, such as {{tag}}*"
        );
        Some(text.into())
    }
}

/// The pattern of KEYS or SCAN. Of several MATCH options the last one counts.
fn pattern<'a>(spec: &CommandSpec, args: &Args<'a>) -> Option<&'a [u8]> {
    match spec.name {
        "keys" => args.get(1),
        "scan" => args.get((2..args.len()).step_by(2).rfind(|at| args.is(*at, "MATCH"))? + 1),
        _ => None,
    }
}

/// The slot of all keys that match a pattern. There is one if the hash tag is complete before the first wildcard.
fn only_slot(pattern: &[u8], grouping: &Grouping) -> Option<Slot> {
    let mut fixed = Vec::new();
    let mut bytes = pattern.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'*' | b'?' | b'[' => {
                let open = fixed.iter().position(|byte| *byte == b'{')?;
                let length = fixed[open + 1..].iter().position(|byte| *byte == b'}')?;
                return (length > 0).then(|| grouping.slot_of(&fixed));
            }
            b'\\' => fixed.push(*bytes.next().unwrap_or(byte)),
            _ => fixed.push(*byte),
        }
    }
    Some(grouping.slot_of(&fixed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_one_slot_if_its_tag_comes_before_any_wildcard() {
        let tagged = Some(Slot::of(b"tag"));
        for (pattern, slot) in [
            ("{tag}:*", tagged),
            ("a:{tag}?", tagged),
            (r"\{t\ag\}[ab]", tagged),
            ("tag", tagged),
            ("cache:*", None),
            ("?{tag}*", None),
            ("{t[a]g}*", None),
            ("{}{tag}*", None),
        ] {
            assert_eq!(only_slot(pattern.as_bytes(), &Grouping::NONE), slot, "{pattern}");
        }
    }
}

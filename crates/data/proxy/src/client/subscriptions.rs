//! The channels and patterns that a client has subscribed to, and the shards that publish them.

use std::collections::BTreeSet;

use base::Slot;

use crate::map::Map;
use crate::saved::Placement;
use crate::split::KEY_EVENTS;

type Names = BTreeSet<Box<[u8]>>;

/// The channels and patterns of one client.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    pub(crate) channels: Names,
    pub(crate) patterns: Names,
    pub(crate) shard_channels: Names,
    /// A subscription is not confirmed yet: messages wait in `held`.
    pub(crate) is_confirming: bool,
    pub(crate) held: Vec<u8>,
    /// The shards that keep the messages for the next proxy.
    pub(crate) parked: Option<Placement>,
}

impl Subscriptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.count(Scope::Channel) + self.count(Scope::ShardChannel) == 0
    }

    /// The count that Redis reports in the confirmation of a subscription.
    pub(crate) fn count(&self, scope: Scope) -> usize {
        match scope {
            Scope::Channel | Scope::Pattern => self.channels.len() + self.patterns.len(),
            Scope::ShardChannel => self.shard_channels.len(),
        }
    }

    pub(crate) fn names(&self, scope: Scope) -> &Names {
        match scope {
            Scope::Channel => &self.channels,
            Scope::Pattern => &self.patterns,
            Scope::ShardChannel => &self.shard_channels,
        }
    }

    pub(crate) fn names_mut(&mut self, scope: Scope) -> &mut Names {
        match scope {
            Scope::Channel => &mut self.channels,
            Scope::Pattern => &mut self.patterns,
            Scope::ShardChannel => &mut self.shard_channels,
        }
    }

    pub(crate) fn placement(&self, map: &Map) -> Placement {
        let indexes = |place| {
            let names = Scope::ALL.into_iter().flat_map(|scope| {
                self.names(scope).iter().map(move |name| scope.is_at(name, map, place))
            });
            names.enumerate().filter_map(|(index, is_here)| is_here.then_some(index)).collect()
        };
        let mut placement: Placement = map
            .shards()
            .iter()
            .enumerate()
            .map(|(place, route)| (route.shard, indexes(place)))
            .collect();
        placement.retain(|(_, indexes)| !indexes.is_empty());
        placement.sort();
        placement
    }

    /// The subscriptions that the shard at `place` must have for this client.
    pub(crate) fn wanted_at(&self, map: &Map, place: usize) -> Vec<(Scope, Vec<Box<[u8]>>)> {
        let wanted = |scope: Scope| {
            let names = self.names(scope).iter().filter(|name| scope.is_at(name, map, place));
            (scope, names.cloned().collect::<Vec<_>>())
        };
        Scope::ALL.map(wanted).into_iter().filter(|(_, names)| !names.is_empty()).collect()
    }
}

/// The kind of a subscription.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Channel,
    Pattern,
    ShardChannel,
}

impl Scope {
    pub(crate) const ALL: [Scope; 3] = [Scope::Channel, Scope::Pattern, Scope::ShardChannel];

    /// The scope of `subscribe`, `punsubscribe` and the related commands.
    pub(crate) fn of(command: &str) -> Scope {
        match command.as_bytes()[0] {
            b'p' => Scope::Pattern,
            b's' if !command.starts_with("sub") => Scope::ShardChannel,
            _ => Scope::Channel,
        }
    }

    /// The commands that begin and end a subscription.
    pub(crate) fn words(self) -> [&'static [u8]; 2] {
        match self {
            Scope::Channel => [b"SUBSCRIBE", b"UNSUBSCRIBE"],
            Scope::Pattern => [b"PSUBSCRIBE", b"PUNSUBSCRIBE"],
            Scope::ShardChannel => [b"SSUBSCRIBE", b"SUNSUBSCRIBE"],
        }
    }

    /// Whether the shard at `place` publishes messages for this name.
    pub(crate) fn is_at(self, name: &[u8], map: &Map, place: usize) -> bool {
        let is_everywhere = self == Scope::Pattern
            || self == Scope::Channel
                && (name.starts_with(KEY_EVENTS) || name.starts_with(b"__subkey"));
        is_everywhere || map.owner(Slot::of(name)) == Some(place)
    }
}

/// The first string of an array, such as the kind of a push message.
pub(crate) fn first_word(array: &[u8]) -> &[u8] {
    let line = array.split(|byte| *byte == b'\n').nth(2).unwrap_or_default();
    line.strip_suffix(b"\r").unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn names_belong_to_shards() {
        let map = Map::new(&routes(3));
        let check = |command: &str, name: &str, expect: &[usize]| {
            let is_at = |place: &usize| Scope::of(command).is_at(name.as_bytes(), &map, *place);
            let places: Vec<usize> = (0..3).filter(is_at).collect();
            assert_eq!(places, expect, "{command} {name}");
        };
        check("subscribe", "a", &[2]);
        check("ssubscribe", "b", &[0]);
        check("ssubscribe", "__key", &[1]);
        check("psubscribe", "a", &[0, 1, 2]);
        check("subscribe", "__subkeyevent@0__:hset", &[0, 1, 2]);
        check("subscribe", "__keyspace@0__:a", &[0, 1, 2]);
    }

    #[test]
    fn scopes_of_commands() {
        for scope in Scope::ALL {
            for word in scope.words() {
                let name = String::from_utf8(word.to_ascii_lowercase()).unwrap();
                assert_eq!(Scope::of(&name), scope, "{name}");
            }
        }
    }

    #[test]
    fn first_words() {
        assert_eq!(first_word(b">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$0\r\n\r\n"), b"message");
        assert_eq!(first_word(b"*1\r\n$4\r\nPING\r\n"), b"PING");
        assert_eq!(first_word(b"-ERR no\r\n"), b"");
        assert_eq!(first_word(b""), b"");
    }
}

//! The shape of a row: what is known of a command without executing it.
//!
//! ```text
//!   CommandSpec --- name, arity, flags, categories, first/last/step      (asked on the hot path)
//!        |--------- keys: [KeySpec]   begin_search -> find_keys          (see `keys`)
//!        `--------- docs: Docs        summary, history, [Argument] tree  (COMMAND DOCS)
//! ```
//!
//! Source of the facts: the replies of redis-server to COMMAND and COMMAND DOCS.

use std::ops::Range;

use base::metric::Class;

use crate::property::Property;

/// Where a command stands in [`crate::COMMANDS`]; dense, so a table beside ours is indexed with it.
/// Stable within one build only: never write it to disk or wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommandId(pub(crate) u16);

impl CommandId {
    #[inline]
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// One command or subcommand.
#[derive(Clone, Copy, Debug)]
pub struct CommandSpec {
    pub id: CommandId,
    /// Lower case; a subcommand carries its container: `config|get`.
    pub name: &'static str,
    pub group: Group,
    /// Number of arguments with the command's name (and the subcommand's); negative: at least.
    pub arity: i16,
    pub flags: Flags,
    /// One bit for each [`Property`].
    pub(crate) properties: u32,
    /// With the implied ones (`@write` of a writing command, `@slow` of one that is not fast, ...).
    pub categories: Categories,
    /// First key, last key (negative: from the end), step; all 0 when there is no plain range.
    pub range: (i16, i16, i16),
    /// First argument that names an element of the first key's value (a field or member), and the distance to the next one;
    /// (0, 0): none does. Options may stand between: good for a guess, not for a decision.
    pub elements: (u8, u8),
    /// Fewest arguments with which it usually sets an expiry: 5 for `SET key value EX 10`.
    pub(crate) expiry_from: Option<u8>,
    pub keys: &'static [KeySpec],
    pub tips: &'static [&'static str],
    pub docs: Docs,
    pub(crate) subcommands: (u16, u16),
    pub(crate) parent: Option<CommandId>,
}

impl CommandSpec {
    /// Whether `count` arguments (the name included) fit.
    #[inline]
    pub fn accepts(&self, count: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity >= 0 { count == wanted } else { count >= wanted }
    }

    #[inline]
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(flag)
    }

    #[inline]
    pub fn is(&self, property: Property) -> bool {
        self.properties & property.bit() != 0
    }

    /// In alphabetical order; empty for all but containers.
    pub fn subcommands(&self) -> &'static [CommandSpec] {
        let (from, to) = self.subcommands;
        &crate::COMMANDS[Range { start: usize::from(from), end: usize::from(to) }]
    }

    pub fn is_container(&self) -> bool {
        self.subcommands.0 < self.subcommands.1
    }

    /// The container of a subcommand.
    pub fn container(&self) -> Option<&'static CommandSpec> {
        self.parent.map(|id| &crate::COMMANDS[id.index()])
    }

    /// The name without its container: `get` of `config|get`.
    pub fn short_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, short)| short)
    }

    /// Positions of the keys that `range` finds among `count` arguments, the name included: all keys of most commands.
    /// [`keys`](crate::keys) finds those of every command, at a higher cost.
    #[inline]
    pub fn key_positions(&self, count: usize) -> impl Iterator<Item = usize> {
        let (first, last, step) = self.range;
        let [first, step] = [first, step].map(|it| usize::from(it.unsigned_abs()));
        let distance = usize::from(last.unsigned_abs());
        let end =
            if last < 0 { (count + 1).saturating_sub(distance) } else { count.min(distance + 1) };
        positions(first, step, end)
    }

    /// Where `elements` finds fields or members among `count` arguments.
    #[inline]
    pub fn element_positions(&self, count: usize) -> impl Iterator<Item = usize> {
        let (first, step) = self.elements;
        positions(usize::from(first), usize::from(step), count)
    }

    /// Whether it is likely to give its first key an expiry when it has `count` arguments.
    #[inline]
    pub fn may_set_expiry(&self, count: usize) -> bool {
        self.expiry_from.is_some_and(|least| count >= usize::from(least))
    }

    /// With which commands it is counted in metrics.
    #[inline]
    pub fn class(&self) -> Class {
        if self.has(Flag::Write) {
            Class::Write
        } else if self.has(Flag::Readonly) {
            Class::Read
        } else {
            Class::Other
        }
    }
}

/// `first`, `first + step` and so on, below `end`; none if `first` is 0.
#[inline]
fn positions(first: usize, step: usize, end: usize) -> impl Iterator<Item = usize> {
    let first = Some(first).filter(|first| (1..end).contains(first));
    std::iter::successors(first, move |at| Some(at + step).filter(|next| *next < end))
}

/// An enum whose values are bits of a set, in the order and with the names of redis-server.
macro_rules! bit_set {
    (
        $(#[$set_doc:meta])* $set:ident of
        $(#[$doc:meta])* $item:ident { $($variant:ident = $text:literal,)* }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $item { $($variant,)* }

        impl $item {
            /// In the order in which redis-server lists them.
            pub const ALL: &'static [$item] = &[$($item::$variant,)*];

            /// The name on the wire.
            pub const fn name(self) -> &'static str {
                match self { $($item::$variant => $text,)* }
            }
        }

        $(#[$set_doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct $set(u32);

        impl $set {
            pub const NONE: $set = $set(0);

            pub const fn of(items: &[$item]) -> $set {
                let mut bits = 0;
                let mut i = 0;
                while i < items.len() {
                    bits |= 1 << items[i] as u32;
                    i += 1;
                }
                $set(bits)
            }

            #[inline]
            pub const fn contains(self, item: $item) -> bool {
                self.0 & (1 << item as u32) != 0
            }

            #[must_use]
            pub const fn with(self, item: $item) -> $set {
                $set(self.0 | 1 << item as u32)
            }

            pub const fn is_empty(self) -> bool {
                self.0 == 0
            }

            pub fn iter(self) -> impl Iterator<Item = $item> {
                $item::ALL.iter().copied().filter(move |&item| self.contains(item))
            }
        }
    };
}

bit_set! {
    /// Properties of a command.
    Flags of
    /// A property of a command that the executor, ACL or a client acts upon.
    Flag {
        Write = "write",
        Readonly = "readonly",
        Denyoom = "denyoom",
        Admin = "admin",
        Pubsub = "pubsub",
        Noscript = "noscript",
        Blocking = "blocking",
        Loading = "loading",
        Stale = "stale",
        SkipMonitor = "skip_monitor",
        SkipSlowlog = "skip_slowlog",
        Asking = "asking",
        Fast = "fast",
        NoAuth = "no_auth",
        NoMandatoryKeys = "no_mandatory_keys",
        NoAsyncLoading = "no_async_loading",
        NoMulti = "no_multi",
        MovableKeys = "movablekeys",
        AllowBusy = "allow_busy",
    }
}

bit_set! {
    /// ACL categories of a command.
    Categories of
    /// An ACL category, without its `@`.
    Category {
        Keyspace = "keyspace",
        Read = "read",
        Write = "write",
        Set = "set",
        SortedSet = "sortedset",
        List = "list",
        Hash = "hash",
        String = "string",
        Bitmap = "bitmap",
        Hyperloglog = "hyperloglog",
        Geo = "geo",
        Stream = "stream",
        Pubsub = "pubsub",
        Admin = "admin",
        Fast = "fast",
        Slow = "slow",
        Blocking = "blocking",
        Dangerous = "dangerous",
        Connection = "connection",
        Transaction = "transaction",
        Scripting = "scripting",
        Json = "json",
        Search = "search",
        Bloom = "bloom",
    }
}

bit_set! {
    /// What a command does with the keys that a spec finds.
    KeyFlags of
    /// First what happens to the value as a whole (RO, RW, OW, RM: one of them), then to its data.
    KeyFlag {
        Ro = "RO",
        Rw = "RW",
        Ow = "OW",
        Rm = "RM",
        Access = "access",
        Update = "update",
        Insert = "insert",
        Delete = "delete",
        NotKey = "not_key",
        Incomplete = "incomplete",
        VariableFlags = "variable_flags",
    }
}

/// One way in which a command names keys.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    pub flags: KeyFlags,
    pub begin: Begin,
    pub find: Find,
    pub notes: &'static str,
}

/// Where the search for keys starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Begin {
    Index(i16),
    /// Behind `word` (any case), looked for from argument `from`; negative: backwards from the end.
    Keyword {
        word: &'static str,
        from: i16,
    },
    Unknown,
}

/// Which arguments from there on are keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Find {
    /// Up to `last` (relative to the begin; negative: from the end), each `step`-th one; `limit` 2
    /// means only the first half of the rest, and so on (0 and 1: all of it).
    Range {
        last: i16,
        step: i16,
        limit: i16,
    },
    /// The count stands at `count_at`, the first key at `first` (both relative to the begin).
    KeyNum {
        count_at: i16,
        first: i16,
        step: i16,
    },
    Unknown,
}

/// The chapter of the command reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    Bitmap,
    Bloom,
    Cluster,
    Connection,
    Generic,
    Geo,
    Hash,
    Hyperloglog,
    Json,
    List,
    Pubsub,
    Scripting,
    Search,
    Server,
    Set,
    SortedSet,
    Stream,
    String,
    Transactions,
}

impl Group {
    pub fn name(self) -> &'static str {
        match self {
            Group::Bitmap => "bitmap",
            Group::Bloom => "bf",
            Group::Cluster => "cluster",
            Group::Connection => "connection",
            Group::Generic => "generic",
            Group::Geo => "geo",
            Group::Hash => "hash",
            Group::Hyperloglog => "hyperloglog",
            Group::Json => "json",
            Group::List => "list",
            Group::Pubsub => "pubsub",
            Group::Scripting => "scripting",
            Group::Search => "search",
            Group::Server => "server",
            Group::Set => "set",
            Group::SortedSet => "sorted-set",
            Group::Stream => "stream",
            Group::String => "string",
            Group::Transactions => "transactions",
        }
    }
}

/// What COMMAND DOCS says of a command.
#[derive(Clone, Copy, Debug)]
pub struct Docs {
    pub summary: &'static str,
    pub since: &'static str,
    /// Empty if the cost has no useful bound.
    pub complexity: &'static str,
    /// Version and what changed in it.
    pub history: &'static [(&'static str, &'static str)],
    /// Since which version, and what to use instead.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// Meant for the internals of a deployment, not for applications.
    pub is_system: bool,
    pub arguments: &'static [Argument],
}

/// A node of the argument tree.
#[derive(Clone, Copy, Debug)]
pub struct Argument {
    pub name: &'static str,
    pub kind: ArgumentKind,
    /// Index into [`CommandSpec::keys`] for arguments that name keys.
    pub key_spec: Option<u8>,
    pub token: Option<&'static str>,
    /// What a syntax line shows instead of the name.
    pub display: Option<&'static str>,
    pub since: Option<&'static str>,
    pub deprecated_since: Option<&'static str>,
    pub is_optional: bool,
    pub is_multiple: bool,
    /// The token is repeated with each value.
    pub repeats_token: bool,
    pub arguments: &'static [Argument],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArgumentKind {
    Block,
    Double,
    Integer,
    Key,
    OneOf,
    Pattern,
    PureToken,
    String,
    UnixTime,
}

impl ArgumentKind {
    pub fn name(self) -> &'static str {
        match self {
            ArgumentKind::Block => "block",
            ArgumentKind::Double => "double",
            ArgumentKind::Integer => "integer",
            ArgumentKind::Key => "key",
            ArgumentKind::OneOf => "oneof",
            ArgumentKind::Pattern => "pattern",
            ArgumentKind::PureToken => "pure-token",
            ArgumentKind::String => "string",
            ArgumentKind::UnixTime => "unix-time",
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{COMMANDS, find_full};

    #[test]
    fn keys_stand_where_the_range_says() {
        let cases: [(&str, usize, &[usize]); 8] = [
            ("ping", 1, &[]),
            ("get", 2, &[1]),
            ("set", 5, &[1]),
            ("mget", 4, &[1, 2, 3]),
            ("mset", 5, &[1, 3]),
            ("blpop", 4, &[1, 2]),
            ("smove", 4, &[1, 2]),
            ("object|encoding", 3, &[2]),
        ];
        for (name, count, expect) in cases {
            let spec = find_full(name.as_bytes()).expect(name);
            assert_eq!(spec.key_positions(count).collect::<Vec<_>>(), expect, "{name}");
        }
    }

    #[test]
    fn elements_follow_their_key() {
        let cases: [(&str, usize, &[usize]); 5] = [
            ("get", 2, &[]),
            ("hset", 6, &[2, 4]),
            ("hmget", 4, &[2, 3]),
            ("sadd", 3, &[2]),
            ("zadd", 6, &[3, 5]),
        ];
        for (name, count, expect) in cases {
            let spec = find_full(name.as_bytes()).expect(name);
            assert_eq!(spec.element_positions(count).collect::<Vec<_>>(), expect, "{name}");
        }
    }

    #[test]
    fn set_gives_an_expiry_only_with_options() {
        let cases =
            [("set", 3, false), ("set", 5, true), ("expire", 3, true), ("mset", 301, false)];
        for (name, count, expect) in cases {
            let spec = find_full(name.as_bytes()).expect(name);
            assert_eq!(spec.may_set_expiry(count), expect, "{name} {count}");
        }
    }

    #[test]
    fn positions_are_those_of_arguments() {
        for spec in &COMMANDS {
            for count in 1..9 {
                let keys: Vec<usize> = spec.key_positions(count).take(count).collect();
                let elements: Vec<usize> = spec.element_positions(count).take(count).collect();
                for found in [keys, elements] {
                    let is_inside = found.iter().all(|at| (1..count).contains(at));
                    assert!(
                        is_inside && found.is_sorted_by(|a, b| a < b),
                        "{} {found:?}",
                        spec.name
                    );
                }
            }
        }
    }
}

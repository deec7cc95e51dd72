//! How other clients can notice a command. That decides whether the command may overtake earlier commands of its connection.

use catalog::{CommandSpec, Flag};

use crate::settings::Order;

/// Writes on one key that can give an element to a blocked client.
const PUSHES: &[&str] =
    &["linsert", "lpush", "lpushx", "rpush", "rpushx", "xadd", "zadd", "zincrby"];

/// The other writes that can give an element to a blocked client.
const WAKEUPS: &[&str] = &[
    "blmove",
    "brpoplpush",
    "copy",
    "lmove",
    "move",
    "rename",
    "renamenx",
    "rpoplpush",
    "sort",
    "zdiffstore",
    "zinterstore",
    "zrangestore",
    "zunionstore",
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Impact {
    /// The command touches no keys.
    None,
    Read,
    Write,
    Push,
    Wakeup,
    /// PUBLISH and SPUBLISH.
    Message,
}

impl Impact {
    pub(crate) fn of(spec: &CommandSpec) -> Impact {
        match spec.name {
            "publish" | "spublish" => Impact::Message,
            "eval" | "evalsha" | "fcall" | "exec" => Impact::Wakeup,
            name if PUSHES.contains(&name) => Impact::Push,
            name if WAKEUPS.contains(&name) => Impact::Wakeup,
            _ if spec.has(Flag::Write) => Impact::Write,
            _ if spec.has(Flag::Readonly) => Impact::Read,
            _ => Impact::None,
        }
    }

    /// Whether later commands may have to wait for this command.
    #[inline]
    pub(crate) fn is_ordered(self, order: Order) -> bool {
        match order {
            Order::Shard => false,
            Order::DataFirst | Order::Wakeups => self >= Impact::Write,
            Order::Full => self >= Impact::Read,
        }
    }
}

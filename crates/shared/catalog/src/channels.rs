//! Which arguments of a command are channels.

use std::ops::Range;

use crate::spec::{CommandSpec, Flag};

/// Where the channels of a command are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Channels {
    /// Positions among the words of the command.
    pub at: Range<usize>,
    /// Each is a pattern (PSUBSCRIBE).
    pub are_patterns: bool,
}

/// The channels that a command of `count` words publishes or subscribes to. Commands that end a subscription have none.
pub fn channels(spec: &CommandSpec, count: usize) -> Channels {
    let none = Channels { at: 0..0, are_patterns: false };
    if !spec.has(Flag::Pubsub) {
        return none;
    }
    match spec.name {
        "subscribe" | "ssubscribe" => Channels { at: 1..count, are_patterns: false },
        "psubscribe" => Channels { at: 1..count, are_patterns: true },
        "publish" | "spublish" => Channels { at: 1..count.min(2), are_patterns: false },
        _ => none,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_of_commands() {
        let check = |name: &str, count: usize, at: Range<usize>, are_patterns: bool| {
            let spec = crate::find(name.as_bytes()).expect(name);
            assert_eq!(channels(spec, count), Channels { at, are_patterns }, "{name}");
        };
        check("subscribe", 3, 1..3, false);
        check("ssubscribe", 2, 1..2, false);
        check("psubscribe", 3, 1..3, true);
        check("publish", 3, 1..2, false);
        check("spublish", 3, 1..2, false);
        check("unsubscribe", 2, 0..0, false);
        check("get", 2, 0..0, false);
    }
}

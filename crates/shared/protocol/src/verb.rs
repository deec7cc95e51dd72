//! The verbs of the internal command `POLLUX`. A node's `command/internal.rs` and a proxy's `agent_port.rs` list their arguments.

use wire::resp::reply::{Protocol, ReplyWriter};

macro_rules! verbs {
    ($($verb:ident = $name:literal,)*) => {
        /// The second word of an internal command.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Verb {
            $($verb,)*
        }

        impl Verb {
            const ALL: &[Verb] = &[$(Verb::$verb,)*];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Verb::$verb => $name,)*
                }
            }
        }
    };
}

verbs! {
    Hello = "HELLO",
    // From a proxy to a node.
    Position = "POSITION", Read = "READ", Serve = "SERVE", Unblock = "UNBLOCK", Missed = "MISSED",
    Rejoin = "REJOIN", Counts = "COUNTS",
    Denied = "DENIED", Map = "MAP", Probe = "PROBE", Script = "SCRIPT", Learn = "LEARN",
    Notes = "NOTES", Caller = "CALLER", Join = "JOIN", Ask = "ASK", Answer = "ANSWER",
    Confirm = "CONFIRM", Delivered = "DELIVERED", Park = "PARK", Resume = "RESUME", Grouping = "GROUPING",
    Rewind = "REWIND",
    // From a proxy or a node to a node: see the crate `transactions`.
    Transaction = "TRANSACTION",
    // From a proxy to a node: see the crate `cache`.
    Cache = "CACHE",
    // Between nodes.
    Publish = "PUBLISH", Listens = "LISTENS", Sync = "SYNC", Slots = "SLOTS", Serves = "SERVES",
    Owns = "OWNS", Ready = "READY", Hold = "HOLD", Release = "RELEASE", Definitions = "DEFINITIONS",
    Changes = "CHANGES",
    // From an agent to a node or a proxy. Only a proxy takes DRAIN.
    State = "STATE", Metrics = "METRICS", Settings = "SETTINGS", Routes = "ROUTES", Access = "ACCESS",
    Drain = "DRAIN", Shutdown = "SHUTDOWN",
    // From an agent to a node. A config server may send CLIENT as well.
    Lease = "LEASE", Role = "ROLE", Fence = "FENCE", Unfence = "UNFENCE", Moves = "MOVES",
    Source = "SOURCE", Resync = "RESYNC", Scrub = "SCRUB", Keep = "KEEP", Settled = "SETTLED",
    TopKeys = "TOPKEYS", Client = "CLIENT",
    // From a worker to a node: see `crate::feeds::ArchiveWant`.
    Archive = "ARCHIVE",
    // From an agent or a config server to a node: see `crate::global::Call`.
    Global = "GLOBAL",
    // For tests.
    Flip = "FLIP", Clock = "CLOCK",
}

impl Verb {
    /// The first word of every internal command.
    pub const COMMAND: &str = "POLLUX";

    /// The option of STATE that asks a node for one [`Verb::CHANGED`]. Nodes before 0.5.0 ignore the option.
    pub const NOTIFY: &str = "NOTIFY";
    /// The simple string that a node sends between replies when its last state is outdated.
    pub const CHANGED: &str = "CHANGED";

    /// Reads a verb in any case.
    pub fn parse(word: &[u8]) -> Option<Verb> {
        Verb::ALL.iter().copied().find(|verb| verb.name().as_bytes().eq_ignore_ascii_case(word))
    }

    /// The words of the whole command.
    pub fn words(self, args: impl IntoIterator<Item: ToString>) -> Vec<String> {
        let args = args.into_iter().map(|arg| arg.to_string());
        [Verb::COMMAND, self.name()].map(str::to_owned).into_iter().chain(args).collect()
    }

    /// Appends the whole command as RESP.
    pub fn encode(self, out: &mut Vec<u8>, args: &[&[u8]]) {
        let mut writer = ReplyWriter::new(out, Protocol::Resp2);
        writer.array(2 + args.len());
        let head = [Verb::COMMAND.as_bytes(), self.name().as_bytes()];
        head.iter().chain(args).for_each(|word| writer.bulk(word));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_verb_is_read_back() {
        for verb in Verb::ALL {
            assert_eq!(Verb::parse(verb.name().to_lowercase().as_bytes()), Some(*verb));
        }
        assert_eq!(Verb::parse(b"SERV"), None);
        assert_eq!(Verb::Keep.words([7]), ["POLLUX", "KEEP", "7"]);
    }
}

//! Relates keyspace events to the commands that cause them, and counts the events of a master.
//!
//! The tables follow the calls of `notifyKeyspaceEvent` in Redis 7.0 to 8.4. A write that no table lists counts as a write
//! without an event.

use remote::Info;

/// The events that one letter of `notify-keyspace-events` switches on.
#[derive(Debug)]
pub(super) struct Class {
    pub(super) name: &'static str,
    /// Each of these events proves that the class is on.
    events: &'static str,
    /// These commands cause an event for each key that they change. The event of a removal may belong to [`GENERIC`].
    commands: &'static str,
    /// The field of INFO that counts the removals by the server itself.
    pub(super) counter: Option<&'static str>,
}

const fn class(name: &'static str, events: &'static str, commands: &'static str) -> Class {
    Class { name, events, commands, counter: None }
}

/// The row of [`CLASSES`] for the commands that work on keys of any type.
pub(super) const GENERIC: usize = 0;

pub(super) const CLASSES: [Class; 10] = [
    class(
        "generic",
        "del expire persist rename_from move_from copy_to restore",
        "del unlink delex expire expireat pexpire pexpireat persist rename renamenx move copy \
         restore getdel getex",
    ),
    class(
        "string",
        "set incrby incrbyfloat append setrange pfadd",
        "set setnx setex psetex getset mset msetnx msetex append setrange incr incrby incrbyfloat \
         decr decrby pfadd pfmerge",
    ),
    // Releases after Redis 8.4 have a class for bitmaps.
    class("bitmap", "setbit", "setbit bitfield bitop"),
    class(
        "list",
        "lpush rpush lpop rpop linsert lset lrem ltrim sortstore",
        "lpush rpush lpushx rpushx lpop rpop lmpop blpop brpop blmpop linsert lset lrem ltrim \
         lmove blmove rpoplpush brpoplpush sort",
    ),
    class(
        "set",
        "sadd srem spop sinterstore sunionstore sdiffstore",
        "sadd srem spop smove sinterstore sunionstore sdiffstore",
    ),
    class(
        "hash",
        "hset hdel hincrby hincrbyfloat hexpire hpersist",
        "hset hmset hsetnx hsetex hdel hgetdel hgetex hincrby hincrbyfloat hexpire hexpireat \
         hpexpire hpexpireat hpersist",
    ),
    class(
        "sorted set",
        "zadd zincr zrem zpopmin zpopmax zremrangebyscore zremrangebyrank zunionstore zinterstore",
        "zadd zincrby zrem zremrangebyscore zremrangebyrank zremrangebylex zpopmin zpopmax zmpop \
         bzpopmin bzpopmax bzmpop zunionstore zinterstore zdiffstore zrangestore geoadd georadius \
         georadiusbymember geosearchstore",
    ),
    class(
        "stream",
        "xadd xdel xtrim xsetid xgroup-create xgroup-createconsumer",
        "xadd xdel xtrim xsetid xgroup xdelex xackdel",
    ),
    Class { counter: Some("expired_keys"), ..class("expired", "expired", "") },
    Class { counter: Some("evicted_keys"), ..class("evicted", "evicted", "") },
];

/// These commands may change consumer groups without an event.
const GROUP_COMMANDS: &str = "xreadgroup xack xclaim xautoclaim xackdel xdelex";

/// Events, each with the commands that cause the event whenever they succeed.
pub(super) const SURE_EVENTS: [(&str, &str); 7] = [
    ("set", "setex psetex mset"),
    ("incrby", "incr incrby"),
    ("hset", "hset"),
    ("hincrby", "hincrby"),
    ("lpush", "lpush"),
    ("rpush", "rpush"),
    ("xadd", "xadd"),
];

pub(super) fn lists(names: &str, name: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

/// The row of [`CLASSES`] that lists the command.
pub(super) fn class_of(command: &str) -> Option<usize> {
    CLASSES.iter().position(|class| lists(class.commands, command))
}

pub(super) fn changes_groups(command: &str) -> bool {
    lists(GROUP_COMMANDS, command)
}

/// The calls of these commands without an error, from `INFO commandstats`.
pub(super) fn successes(statistics: &Info, commands: &str) -> u64 {
    let of = |command: &str| {
        let counts = statistics.field(&format!("cmdstat_{command}")).unwrap_or_default();
        let count = |name| Info::part(counts, name).and_then(|it| it.parse().ok()).unwrap_or(0u64);
        count("calls").saturating_sub(count("failed_calls"))
    };
    commands.split(' ').map(of).fold(0, u64::saturating_add)
}

/// The events that have come from one master.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Events {
    /// Without the events that no client has caused.
    pub(super) count: u64,
    /// For each row of [`SURE_EVENTS`].
    pub(super) sure: [u64; SURE_EVENTS.len()],
    /// A bit for each row of [`CLASSES`].
    classes: u16,
}

impl Events {
    pub(super) fn add(&mut self, name: &str) {
        self.count += u64::from(!matches!(name, "expired" | "evicted"));
        if let Some(row) = SURE_EVENTS.iter().position(|(event, _)| *event == name) {
            self.sure[row] += 1;
        }
        if let Some(row) = CLASSES.iter().position(|class| lists(class.events, name)) {
            self.classes |= 1 << row;
        }
    }

    pub(super) fn merge(&mut self, new: Events) {
        self.count += new.count;
        self.sure.iter_mut().zip(new.sure).for_each(|(count, new)| *count += new);
        self.classes |= new.classes;
    }

    pub(super) fn has_class(&self, row: usize) -> bool {
        self.classes >> row & 1 == 1
    }

    /// After a change of the setting, earlier events do not prove that their class is on.
    pub(super) fn forget_classes(&mut self) {
        self.classes = 0;
    }
}

#[cfg(test)]
mod tests {
    use catalog::Flag;

    use super::*;

    #[test]
    fn each_listed_command_is_a_write_of_one_class() {
        for (row, class) in CLASSES.iter().enumerate() {
            for name in class.commands.split_whitespace() {
                let spec = catalog::find(name.as_bytes());
                assert!(spec.is_some_and(|it| it.has(Flag::Write) || it.is_container()), "{name}");
                assert_eq!(class_of(name), Some(row), "{name}");
            }
        }
    }
}

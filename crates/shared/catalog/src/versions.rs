//! How the releases of Redis differ for clients: which commands exist, and which replies have changed.
//!
//! Nodes and proxies shape their replies by these tables, and the check before a change of `redis-version` reads them.
//! Source of the facts: the replies of redis-server 2.8.24, 3.0.7, 3.2.13, 4.0.14, 5.0.14, 6.0.20, 6.2.6, 7.0.15 and newer.

use std::sync::LazyLock;

use base::RedisVersion;
use base::number::{DoubleText, format_double, format_double_17};
use wire::resp::reply::ErrorReply;

use crate::{Args, COMMANDS, CommandSpec, unknown_command, unknown_subcommand};

macro_rules! reply_changes {
    ($($variant:ident = $major:literal, $minor:literal, $topic:literal, $commands:expr;)*) => {
        /// A change that a release of Redis made to the replies of existing commands.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum ReplyChange {
            $(#[doc = $topic] $variant,)*
        }

        /// In the order of the enum: the first release with the change, its topic, and the affected commands.
        const CHANGES: &[(RedisVersion, &str, &str)] =
            &[$((RedisVersion::new($major, $minor), $topic, $commands),)*];
    };
}

const WITH_SCORES: &str = "bzmpop bzpopmax bzpopmin zadd zdiff zincrby zinter zmpop zmscore zpopmax zpopmin \
                           zrandmember zrange zrangebyscore zrevrange zrevrangebyscore zscan zscore zunion";

reply_changes! {
    BusyKeyError = 3, 0, "the error for an existing key", "restore";
    EmbeddedStrings = 3, 0, "the names of encodings", "object|encoding";
    Quicklists = 3, 2, "the names of encodings", "object|encoding";
    DbIndexError = 4, 0, "the error for a wrong database", "select";
    SlowlogClients = 4, 0, "the number of fields", "slowlog|get";
    UnsortedInScripts = 5, 0, "the order of SMEMBERS, KEYS and similar replies", "eval evalsha";
    LoginErrors = 6, 0, "the errors of a login", "auth";
    CommandCategories = 6, 0, "the number of fields", "command command|info";
    UserChannels = 6, 2, "the number of fields", "acl|getuser";
    UserSelectors = 7, 0, "the form of keys and channels", "acl|getuser";
    CommandKeySpecs = 7, 0, "the number of fields", "command command|info";
    ScriptErrors = 7, 0, "the errors of scripts", "eval evalsha";
    Listpacks = 7, 0, "the names of encodings", "object|encoding";
    StreamCounters = 7, 0, "the number of fields", "xinfo|groups xinfo|stream";
    AutoclaimDeleted = 7, 0, "the number of fields", "xautoclaim";
    ShortScores = 7, 2, "the digits of scores", WITH_SCORES;
    ShortScriptNumbers = 7, 2, "the digits of numbers that scripts pass to commands", "eval eval_ro evalsha evalsha_ro fcall fcall_ro";
    PayloadFlag = 7, 2, "the flags of users", "acl|getuser";
    SmallListsAndSets = 7, 2, "the names of encodings", "object|encoding";
    ConsumerActivity = 7, 2, "the number of fields", "xinfo|consumers xinfo|stream";
    BitRangeErrors = 7, 4, "the reply to a wrong range", "bitcount bitpos";
    TrimmedLag = 7, 4, "the lag of groups in trimmed streams", "xinfo|groups xinfo|stream";
    // This change came with Valkey 8.0.
    OptionalBitEnd = 8, 0, "the reply to a start without an end", "bitcount";
    EntriesReadCut = 8, 6, "the bound of ENTRIESREAD", "xgroup|create xgroup|setid";
    StreamIdmpFields = 8, 6, "the number of fields", "xinfo|stream";
    // These two came with 8.8, for which the highest offered version stands in.
    ReleasedCount = 8, 6, "the number of fields", "xinfo|stream";
    PastSetEvents = 8, 6, "the events for a deadline in the past", "set";
}

impl ReplyChange {
    #[inline]
    pub fn is_in(self, version: RedisVersion) -> bool {
        version >= CHANGES[self as usize].0
    }
}

/// The first release of each command, by its id.
static FIRST_RELEASES: LazyLock<Vec<RedisVersion>> = LazyLock::new(|| {
    let since = |spec: &CommandSpec| RedisVersion::parse(spec.docs.since);
    COMMANDS.iter().map(|spec| since(spec).expect("each row names a release")).collect()
});

/// Whether clients can use the command. From the baseline on, each version has all commands.
#[inline]
pub fn exists(spec: &CommandSpec, version: RedisVersion) -> bool {
    // Replicas of Redis need the system commands.
    !version.is_legacy() || spec.docs.is_system || FIRST_RELEASES[spec.id.index()] <= version
}

/// The reply to a command that the version lacks.
#[cold]
pub fn missing(spec: &CommandSpec, args: &Args<'_>, version: RedisVersion) -> ErrorReply {
    match spec.container().filter(|container| exists(container, version)) {
        Some(container) => unknown_subcommand(container, args),
        None => unknown_command(args),
    }
}

/// The error in the words of the version. Only errors that client libraries recognize by their text are translated.
#[cold]
pub fn error_in(version: RedisVersion, error: ErrorReply) -> ErrorReply {
    let (change, older) = if error == ErrorReply::WRONG_PASSWORD {
        (ReplyChange::LoginErrors, "ERR invalid password")
    } else if error == ErrorReply::NO_PASSWORD_SET {
        (ReplyChange::LoginErrors, "ERR Client sent AUTH, but no password is set")
    } else if error == ErrorReply::DB_OUT_OF_RANGE {
        (ReplyChange::DbIndexError, "ERR invalid DB index")
    } else if error.as_bytes().starts_with(b"BUSYKEY ") {
        (ReplyChange::BusyKeyError, "ERR Target key name is busy.")
    } else {
        return error;
    };
    if change.is_in(version) { error } else { ErrorReply::new(older) }
}

/// The text of a score in a reply.
#[inline]
pub fn score_in(version: RedisVersion, score: f64) -> DoubleText {
    if ReplyChange::ShortScores.is_in(version) {
        format_double(score)
    } else {
        format_double_17(score)
    }
}

/// Describes how the `used` commands behave differently after a change of the version.
pub fn differences(from: RedisVersion, to: RedisVersion, used: &[&CommandSpec]) -> Vec<String> {
    let names = |is_affected: &dyn Fn(&CommandSpec) -> bool| {
        let affected = used.iter().filter(|spec| exists(spec, from) && is_affected(spec));
        let names: Vec<_> =
            affected.map(|spec| spec.name.replace('|', " ").to_uppercase()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let release = to.release();
    let lost = names(&|spec| !exists(spec, to));
    let mut found = Vec::from_iter(
        lost.map(|names| format!("clients use {names}, which Redis {release} lacks")),
    );
    for (since, topic, commands) in CHANGES {
        let is_listed = |spec: &CommandSpec| commands.split(' ').any(|name| name == spec.name);
        if (from >= *since) != (to >= *since)
            && let Some(names) = names(&|spec| exists(spec, to) && is_listed(spec))
            && let text = format!("clients use {names}, where Redis {release} differs in {topic}")
            && !found.contains(&text)
        {
            found.push(text);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn specs(names: &str) -> Vec<&'static CommandSpec> {
        names.split(' ').map(|name| crate::find_full(name.as_bytes()).expect(name)).collect()
    }

    #[test]
    fn a_change_names_commands_that_are_older_than_the_change() {
        for (since, _, commands) in CHANGES {
            for spec in specs(commands) {
                assert!(FIRST_RELEASES[spec.id.index()] < *since, "{}", spec.name);
            }
        }
    }

    #[test]
    fn the_changes_of_scripts_and_bitcount_are_named() {
        let [from, to] = [RedisVersion::new(8, 0), RedisVersion::new(6, 2)];
        let found = differences(from, to, &specs("eval bitcount"));
        for topic in ["errors of scripts", "numbers that scripts pass", "a start without an end"] {
            assert!(found.iter().any(|text| text.contains(topic)), "{topic}: {found:?}");
        }
    }

    #[test]
    fn only_used_commands_that_change_are_named() {
        let used = specs("get hello zscore zpopmin object|encoding");
        let check = |from: &str, to: &str, expected: &[&str]| {
            let [from, to] = [from, to].map(|text| RedisVersion::parse(text).unwrap());
            assert_eq!(differences(from, to, &used), expected);
        };
        check("7.4", "8.4", &[]);
        check("6.0", "6.2", &[]);
        check(
            "7.4",
            "4.0",
            &[
                "clients use HELLO, ZPOPMIN, which Redis 4.0 lacks",
                "clients use OBJECT ENCODING, where Redis 4.0 differs in the names of encodings",
                "clients use ZSCORE, where Redis 4.0 differs in the digits of scores",
            ],
        );
        check(
            "3.0",
            "3.2",
            &["clients use OBJECT ENCODING, where Redis 3.2 differs in the names of encodings"],
        );
    }
}

//! Change feeds as both planes know them: the parameter `feeds`, and the state that a master reports.
//!
//! ```text
//!   orders@1799000000000=order:*,cart:* users+snapshot=user:*
//!   name   begins at     patterns       a second feed, whose readers begin with the present keys
//! ```

use std::fmt;
use std::str::FromStr;

use base::patterns::selects;
use base::{Position, ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Clients read the feed `NAME` as the stream `pollux:feed:NAME`. That key stores the positions of the groups.
pub const KEY_PREFIX: &str = "pollux:feed:";
/// The version of the format of entries, which each entry has in its field `v`.
pub const ENTRY_VERSION: &str = "1";
/// The second number of an ID has this bit if the entry belongs to a snapshot.
pub const SNAPSHOT_BIT: u32 = 62;

const SNAPSHOT: &str = "+snapshot";
const FEEDS_MAX: usize = 16;
const PATTERNS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 256;
/// The year 2500. A stamp in the log has 44 bits for its milliseconds.
const SINCE_MS_MAX: u64 = 16_725_225_600_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Feed {
    pub name: String,
    /// The feed has the changes from this time on. 0: from the first op of the log.
    pub since: UnixMs,
    pub patterns: Vec<String>,
    /// A reader at the beginning of the feed gets the present keys first.
    pub has_snapshot: bool,
}

impl Feed {
    /// Checks the parts. The error is a sentence for users.
    pub fn new(name: &str, since: UnixMs, patterns: Vec<String>) -> Result<Feed, String> {
        let is_fit = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_fit) {
            return Err(format!(
                "the name of a feed has 1 to {NAME_BYTES_MAX} letters, digits, '-', '_' or '.'"
            ));
        }
        if !(1..=PATTERNS_MAX).contains(&patterns.len()) {
            return Err(format!("the feed '{name}' needs 1 to {PATTERNS_MAX} patterns"));
        }
        if patterns.iter().any(|it| !(1..=PATTERN_BYTES_MAX).contains(&it.len())) {
            return Err(format!("a pattern of a feed has 1 to {PATTERN_BYTES_MAX} bytes"));
        }
        let is_separator = |char: char| char == ',' || char.is_whitespace() || char.is_control();
        if patterns.iter().any(|it| it.contains(is_separator)) {
            return Err(
                "a pattern of a feed has no space, comma or control character: write '?' in its place"
                    .to_owned(),
            );
        }
        if since.0 > SINCE_MS_MAX {
            return Err(format!("the feed '{name}' begins too late: give Unix milliseconds"));
        }
        Ok(Feed { name: name.to_owned(), since, patterns, has_snapshot: false })
    }

    /// The stream that clients read.
    pub fn key(&self) -> String {
        format!("{KEY_PREFIX}{}", self.name)
    }

    /// The literal beginning of each pattern. Every key of the feed begins with one of these.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.patterns.iter().filter_map(|pattern| pattern.split(['*', '?', '[', '\\']).next())
    }

    pub fn selects(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| selects(pattern, key))
    }
}

/// The value of the parameter `feeds`, in the order of the names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Feeds(Vec<Feed>);

impl Feeds {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Feed> {
        self.0.iter()
    }

    pub fn get(&self, name: &str) -> Option<&Feed> {
        self.iter().find(|feed| feed.name == name)
    }

    /// The feed that clients read under this key.
    #[inline]
    pub fn of_key(&self, key: &[u8]) -> Option<&Feed> {
        self.iter().find(|it| key.strip_prefix(KEY_PREFIX.as_bytes()) == Some(it.name.as_bytes()))
    }

    pub fn insert(&mut self, feed: Feed) -> Result<(), String> {
        let Err(at) = self.0.binary_search_by(|other| other.name.cmp(&feed.name)) else {
            return Err(format!("there is already a feed '{}'", feed.name));
        };
        if self.0.len() == FEEDS_MAX {
            return Err(format!("an instance has at most {FEEDS_MAX} feeds"));
        }
        self.0.insert(at, feed);
        Ok(())
    }

    pub fn remove(&mut self, name: &str) -> Option<Feed> {
        self.0.extract_if(.., |feed| feed.name == name).next()
    }
}

impl FromStr for Feeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Feeds, String> {
        let mut feeds = Feeds::default();
        for word in text.split_whitespace() {
            let (head, patterns) =
                word.split_once('=').ok_or("write a feed as NAME=PATTERN, such as users=user:*")?;
            let (head, has_snapshot) =
                head.strip_suffix(SNAPSHOT).map_or((head, false), |it| (it, true));
            let (name, since) = head.split_once('@').unwrap_or((head, "0"));
            let since = since.parse().map_err(|_| "the time after '@' is in Unix milliseconds")?;
            let patterns = patterns.split(',').map(str::to_owned).collect();
            feeds.insert(Feed { has_snapshot, ..Feed::new(name, UnixMs(since), patterns)? })?;
        }
        Ok(feeds)
    }
}

impl fmt::Display for Feeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.iter().map(|Feed { name, since, patterns, has_snapshot }| {
            let since = if since.0 == 0 { String::new() } else { format!("@{}", since.0) };
            let snapshot = if *has_snapshot { SNAPSHOT } else { "" };
            format!("{name}{since}{snapshot}={}", patterns.join(","))
        });
        f.write_str(&Vec::from_iter(words).join(" "))
    }
}

/// A consumer group of a feed, as the master with the feed's key sees that group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FeedGroup {
    pub feed: String,
    pub name: String,
    /// The group has acknowledged all entries up to this ID.
    pub position: String,
    /// Consumers that have asked for entries in the last minutes.
    pub consumers: u64,
    /// Entries that are delivered and not acknowledged.
    pub pending: u64,
    /// The time of the oldest change that the group has not acknowledged. Absent: there is no such change.
    pub waiting_since: Option<UnixMs>,
    /// Why the group cannot read on.
    pub error: Option<String>,
}

/// What a master reports about its log for the sake of feeds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FeedLog {
    /// The log has lost its changes up to this time, or loses them soon.
    pub expiring_until: Option<UnixMs>,
    /// The stamp of the oldest position among the readers whose home is this master.
    pub oldest_reader: Option<u64>,
    /// Of a shard without slots.
    pub end: Option<LogEnd>,
    pub wants: Vec<ArchiveWant>,
}

/// The end of the changes of a shard that has given all its slots away.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogEnd {
    /// The version of the routes by which the shard has no slots.
    pub routes: u64,
    /// The stamp of the last change.
    pub last_change: u64,
    /// An op after that change, which no failover loses.
    pub position: Position,
}

/// A reader needs the archive of a shard. A worker answers with `POLLUX ARCHIVE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveWant {
    pub id: u64,
    pub shard: ShardId,
    /// The worker begins with the last record that is not newer than this stamp.
    pub after: u64,
}

impl ArchiveWant {
    /// `POLLUX ARCHIVE <id> NONE <after>`: no archive has the records.
    pub const NONE: &str = "NONE";
    /// The replies to `POLLUX ARCHIVE <id> <records>`. An error says that the records belong to another history.
    pub const MORE: &str = "MORE";
    pub const WAIT: &str = "WAIT";
    pub const OVER: &str = "OVER";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feeds_are_read_and_printed_in_the_order_of_their_names() {
        let feeds: Feeds = " users+snapshot=user:*\torders@17=order:*,a=b@c ".parse().unwrap();
        assert_eq!(feeds.to_string(), "orders@17=order:*,a=b@c users+snapshot=user:*");
        let orders = feeds.of_key(b"pollux:feed:orders").unwrap();
        assert!(
            orders.selects(b"order:7") && orders.selects(b"a=b@c") && !orders.selects(b"user:1")
        );
        assert_eq!(feeds.of_key(b"pollux:feed:order"), None);
    }

    #[test]
    fn a_mistake_is_named() {
        let many = Vec::from_iter((0..=FEEDS_MAX).map(|number| format!("f{number}=*"))).join(" ");
        for (text, expect) in [
            ("users", "NAME=PATTERN"),
            ("a:b=*", "letters, digits"),
            ("a=", "1 to 256 bytes"),
            ("a=x,,y", "1 to 256 bytes"),
            ("a@noon=*", "Unix milliseconds"),
            ("a@99999999999999999=*", "too late"),
            ("a=* a=x", "already"),
            (&many, "at most 16"),
        ] {
            let error = text.parse::<Feeds>().unwrap_err();
            assert!(error.contains(expect), "{text}: {error}");
        }
    }
}

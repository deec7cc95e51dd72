//! Looking at data: keys by pattern, values page by page, commands, Pub/Sub messages.
//!
//! Keys in a URL are percent-encoded bytes (`?key=a%00b`); in JSON they are [`Bytes`].

use base64::prelude::{BASE64_STANDARD, Engine as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Any bytes: as text where they are UTF-8, otherwise in base 64.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Bytes {
    Text(String),
    Base64(String),
}

impl Bytes {
    pub fn of(bytes: &[u8]) -> Bytes {
        match str::from_utf8(bytes) {
            Ok(text) => Bytes::Text(text.to_owned()),
            Err(_) => Bytes::Base64(BASE64_STANDARD.encode(bytes)),
        }
    }

    /// `None`: it is no base 64.
    pub fn to_vec(&self) -> Option<Vec<u8>> {
        match self {
            Bytes::Text(text) => Some(text.clone().into_bytes()),
            Bytes::Base64(text) => BASE64_STANDARD.decode(text).ok(),
        }
    }
}

/// `GET /v1/instances/{name}/keys?db=0&match=user:*&type=hash&cursor=&limit=100`. A page may have fewer keys and still a cursor: each
/// request looks at a bounded number. It may also have some more.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyPage {
    pub keys: Vec<KeyInfo>,
    /// Goes into the next request; empty: that was all.
    pub cursor: String,
    /// Keys that were looked at for this page, and all that there are in the database.
    pub scanned: u64,
    pub total: u64,
    /// The nodes that were asked: replicas where there are some.
    #[serde(default)]
    pub from: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyInfo {
    pub key: Bytes,
    #[serde(rename = "type")]
    pub kind: String,
    /// `None`: it does not expire.
    #[serde(default)]
    pub ttl_ms: Option<u64>,
    #[serde(default)]
    pub memory_bytes: Option<u64>,
}

/// `GET /v1/instances/{name}/value?db=0&key=...&cursor=&limit=100`. `limit` counts elements; strings come in parts of 64 KiB.
///
/// With `find=BYTES` the page has only elements that contain these bytes; for a string, the next match with its context.
/// Such a page may be empty and still have a cursor. `newest=true` reads a stream from its end.
/// `path` names the value in a JSON document whose members or elements are listed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ValuePage {
    #[serde(flatten)]
    pub info: KeyInfo,
    pub encoding: String,
    /// Elements; bytes of a string.
    pub length: u64,
    pub items: Items,
    /// Goes into the next request; empty: that was all.
    pub cursor: String,
    /// Items of this page of which only the beginning is here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut: Vec<CutItem>,
    /// The consumer groups of a stream. Only the first page has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<StreamGroup>,
    /// How many elements were read for this page, matching or not. For a string, how many bytes.
    #[serde(default)]
    pub scanned: u64,
}

/// A consumer group of a stream.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StreamGroup {
    pub name: Bytes,
    pub consumers: u64,
    /// Entries that were delivered and are not yet acknowledged.
    pub pending: u64,
    pub last_delivered_id: String,
    /// Entries that are not yet delivered. Unknown after entries were deleted from the middle of the stream.
    #[serde(default)]
    pub lag: Option<u64>,
}

/// An element that is too long to be shown in a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CutItem {
    /// Its place on the page, from 0.
    pub item: u32,
    /// So many bytes of it were left out.
    pub bytes: u64,
}

/// A part of a value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Items {
    /// From the byte `offset` on.
    String {
        offset: u64,
        value: Bytes,
    },
    List(Vec<ListItem>),
    Set(Vec<Bytes>),
    /// Also the figures of a Bloom filter.
    Hash(Vec<HashItem>),
    /// By score.
    Zset(Vec<ScoredItem>),
    Stream(Vec<StreamItem>),
    /// The members or elements of the value at `path`, or that value itself if it is neither an object nor an array.
    Json(Vec<JsonItem>),
}

/// A value in a JSON document.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JsonItem {
    /// The name of a member, or the index of an element.
    pub name: String,
    /// The JSONPath of the value.
    pub path: String,
    /// As JSON.TYPE says it.
    #[serde(rename = "type")]
    pub kind: String,
    pub memory_bytes: u64,
    /// JSON text. A large value has no text here: ask for its `path`.
    pub value: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListItem {
    pub index: u64,
    pub value: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HashItem {
    pub field: Bytes,
    pub value: Bytes,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScoredItem {
    pub member: Bytes,
    /// As the server writes it: `1.5`, `inf`.
    pub score: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StreamItem {
    pub id: String,
    pub fields: Vec<HashItem>,
}

/// Body of `POST /v1/instances/{name}/command`. What the person's role does not allow is refused (403).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    #[serde(default)]
    pub db: u16,
    pub words: Vec<Bytes>,
    /// The name of the instance again: needed for commands that remove much at once (FLUSHALL).
    #[serde(default)]
    pub confirm: String,
}

/// The answer to it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CommandAnswer {
    pub reply: Reply,
    /// The node that has answered.
    pub node: String,
    pub took_us: u64,
}

/// A reply of a server.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Reply {
    Nil,
    Status(String),
    Error(String),
    Integer(i64),
    Double(String),
    Boolean(bool),
    Bulk(Bytes),
    Array(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
    /// The rest was left out: it had so many bytes or elements more.
    Cut(u64),
}

/// `GET /v1/instances/{name}/commands`: for completion and help; those that the person may use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CommandHelp {
    /// `SET`, `CLIENT LIST`.
    pub name: String,
    pub group: String,
    pub summary: String,
    /// `key value [NX | XX] [GET] [EX seconds | ...]`
    pub arguments: String,
    pub writes: bool,
    /// Needs `confirm`.
    pub dangerous: bool,
}

/// Body of `POST /v1/instances/{name}/keys/delete`: a job. With `dry_run` it counts, and shows examples.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeleteKeys {
    #[serde(default)]
    pub db: u16,
    #[serde(rename = "match")]
    pub pattern: String,
    #[serde(default)]
    pub dry_run: bool,
    /// The name of the instance again; not needed with `dry_run`.
    #[serde(default)]
    pub confirm: String,
}

/// Result of that job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeysDeleted {
    pub keys: u64,
    pub examples: Vec<Bytes>,
    /// The command that brings them back; empty after a dry run, and where no backups are kept.
    #[serde(default)]
    pub undo: String,
}

/// `GET /v1/instances/{name}/slowlog?limit=100`: of all nodes and proxies, the newest first.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SlowCommand {
    pub node: String,
    pub id: u64,
    pub at_ms: u64,
    pub took_us: u64,
    pub words: Vec<Bytes>,
    pub client: String,
    pub client_name: String,
}

/// `GET /v1/instances/{name}/clients?limit=1000`: of all masters, replicas and proxies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClientInfo {
    pub node: String,
    pub id: u64,
    pub address: String,
    pub name: String,
    pub user: String,
    pub db: u16,
    pub age_seconds: u64,
    pub idle_seconds: u64,
    pub command: String,
    pub memory_bytes: u64,
    pub library: String,
}

/// Body of `POST /v1/instances/{name}/clients/close`
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloseClient {
    pub node: String,
    pub id: u64,
}

/// `POST /v1/instances/{name}/prefixes {"db":0,"separator":":","depth":1}`: a job that samples keys; its result.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Prefixes {
    /// Keys that were looked at, and all.
    pub sampled: u64,
    pub total: u64,
    /// The largest first, at most 200; estimates from the sample.
    pub prefixes: Vec<Prefix>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Prefix {
    pub prefix: Bytes,
    pub keys: u64,
    pub memory_bytes: u64,
    pub without_expiry: u64,
}

impl Default for Bytes {
    fn default() -> Bytes {
        Bytes::Text(String::new())
    }
}

/// Body of that request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FindPrefixes {
    #[serde(default)]
    pub db: u16,
    /// Where names are split: `:` unless something else is said.
    #[serde(default = "colon")]
    pub separator: String,
    /// Parts of a name that make a prefix, 1 to 8.
    #[serde(default = "one")]
    pub depth: u8,
}

fn colon() -> String {
    ":".to_owned()
}

fn one() -> u8 {
    1
}

/// Body of `POST /v1/instances/{name}/subscriptions`: 1 to 32 names of at most 1024 bytes each.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSubscription {
    /// As in SUBSCRIBE.
    #[serde(default)]
    pub channels: Vec<Bytes>,
    /// As in PSUBSCRIBE.
    #[serde(default)]
    pub patterns: Vec<Bytes>,
}

/// A subscription that the leader holds for the caller. The subscription ends after 90 s without a request for its
/// messages, and when the leader changes. Requests then get 404.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Subscription {
    pub id: String,
}

/// `GET /v1/instances/{name}/subscriptions/{id}?after=CURSOR`. The leader keeps the newest 1000 entries, up to 1 MiB.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MessagePage {
    /// The oldest entry comes first.
    pub entries: Vec<SubscriptionEntry>,
    /// The value of `after` for the next request.
    pub cursor: u64,
    /// How many entries between `after` and this page are no longer kept.
    pub dropped: u64,
    /// False during a gap.
    pub connected: bool,
}

/// A message, or a place where messages may be missing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SubscriptionEntry {
    Message(ChannelMessage),
    /// The subscription was interrupted, for example by a failover.
    Gap {
        at_ms: u64,
        reason: String,
    },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelMessage {
    /// When the config server received the message.
    pub at_ms: u64,
    /// The first 4 KiB of the channel's name.
    pub channel: Bytes,
    /// The pattern that matched. A message comes once for each matching channel and pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<Bytes>,
    /// The first 4 KiB of the message.
    pub payload: Bytes,
    /// The length of the whole message.
    pub payload_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_text_where_they_can_be() {
        for (bytes, json) in [
            (b"user:1".as_slice(), r#"{"text":"user:1"}"#),
            (b"", r#"{"text":""}"#),
            (b"a\0\"", r#"{"text":"a\u0000\""}"#),
            (b"\xff\x00", r#"{"base64":"/wA="}"#),
        ] {
            let shown = Bytes::of(bytes);
            assert_eq!(serde_json::to_string(&shown).unwrap(), json);
            assert_eq!(shown.to_vec().as_deref(), Some(bytes));
        }
        assert_eq!(Bytes::Base64("*".to_owned()).to_vec(), None);
    }
}

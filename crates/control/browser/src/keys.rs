//! Finding keys by pattern, in small steps.
//!
//! ```text
//!   cursor  | slot: 14 bits | position in the slot: 48 bits |      the same at every node of an instance
//! ```
//!
//! A walk visits the slots in order. Each step goes to the shard that has the cursor's slot, and ends where the slots
//! of another shard begin. So a key that exists throughout is never skipped, even while slots move or masters change.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use api::{ApiError, Bytes, ErrorCode, KeyInfo, KeyPage};
use base::number::parse_cursor;
use base::{NodeId, Slot, patterns};
use catalog::routing::ACROSS_SHARDS;
use wire::resp::response::Response;

use crate::client::{InstanceClient, SendOptions};
use crate::link::Batch;
use crate::reply::number;
use crate::target::{Access, Selector};

/// Keys that a node looks at in one step. Its clients wait meanwhile.
const STEP_KEYS_MAX: usize = 500;
const STEP_KEYS_MIN: usize = 10;
/// Names of keys can be long.
const STEP_BYTES_MAX: usize = 64 << 20;
/// A request ends after scanning this many keys or after this time, even with few results.
const REQUEST_KEYS_MAX: u64 = 200_000;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(1);
/// Keys whose type, expiry and size are asked at once.
const INFO_KEYS_MAX: usize = 50;
const LIMIT_MAX: usize = 1000;

/// The types that `type` can name.
const KINDS: [&str; 8] =
    ["string", "list", "set", "zset", "hash", "stream", "ReJSON-RL", "MBbloom--"];

/// A search for keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Search {
    pub db: u16,
    /// A pattern as for KEYS. Empty matches every key.
    pub pattern: Vec<u8>,
    /// Empty: of every type.
    pub kind: String,
    /// Empty: from the beginning.
    pub cursor: String,
    pub limit: usize,
}

/// A walk through the keys of a database.
#[derive(Debug)]
pub(crate) struct Walk<'a> {
    db: u16,
    pattern: &'a [u8],
    kind: &'a str,
    /// `None`: the walk is finished.
    cursor: Option<u64>,
    /// The approximate number of keys that were scanned.
    pub(crate) scanned: u64,
}

/// The keys that one step of a walk has found.
#[derive(Debug)]
pub(crate) struct FoundKeys {
    /// The shard that has these keys.
    pub(crate) selector: Selector,
    pub(crate) node: NodeId,
    pub(crate) keys: Vec<Vec<u8>>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(db: u16, pattern: &'a [u8], kind: &'a str, cursor: u64) -> Walk<'a> {
        Walk { db, pattern, kind, cursor: Some(cursor), scanned: 0 }
    }

    /// `None`: every key was looked at.
    pub(crate) async fn step(
        &mut self,
        client: &InstanceClient,
        count: usize,
    ) -> Result<Option<FoundKeys>, ApiError> {
        let place = self.cursor.and_then(|cursor| Some((cursor, Slot::of_cursor(cursor)?)));
        let Some((cursor, slot)) = place else { return Ok(None) };
        let (cursor, count) = (cursor.to_string(), count.clamp(STEP_KEYS_MIN, STEP_KEYS_MAX));
        let count_text = count.to_string();
        let mut words = vec![b"SCAN".as_slice(), cursor.as_bytes()];
        words.extend(ACROSS_SHARDS);
        words.extend([b"COUNT".as_slice(), count_text.as_bytes()]);
        if !self.pattern.is_empty() {
            words.extend([b"MATCH".as_slice(), self.pattern]);
        }
        if !self.kind.is_empty() {
            words.extend([b"TYPE".as_slice(), self.kind.as_bytes()]);
        }
        let selector = Selector::Slot(slot);
        let options =
            SendOptions { bytes_max: STEP_BYTES_MAX, ..SendOptions::new(self.db, Access::Read) };
        let received = client.send(selector, options, &Batch::of(&words)).await?;
        let node = received.node;
        let (next, keys) = scanned(received.first())?;
        self.cursor = Some(next).filter(|next| *next != 0);
        self.scanned += count as u64;
        Ok(Some(FoundKeys { selector, node, keys }))
    }

    /// The cursor for the next request; empty at the end.
    fn cursor(&self) -> String {
        let cursor = self.cursor.filter(|cursor| Slot::of_cursor(*cursor).is_some());
        cursor.map(|cursor| cursor.to_string()).unwrap_or_default()
    }

    /// Whether the scan has reached `slot`. With `None`: whether the scan has ended.
    pub(crate) fn has_passed(&self, slot: Option<Slot>) -> bool {
        match self.cursor.and_then(Slot::of_cursor) {
            None => true,
            Some(at) => slot.is_some_and(|slot| at >= slot),
        }
    }

    /// The progress of the walk, from 0 to 100.
    pub(crate) fn percent(&self) -> u8 {
        let slot = self.cursor.and_then(Slot::of_cursor).map_or(Slot::COUNT, Slot::index);
        u8::try_from(slot * 100 / Slot::COUNT).unwrap_or(100)
    }
}

/// Cursor and elements of a SCAN, HSCAN or SSCAN.
pub(crate) fn scanned(reply: Response) -> Result<(u64, Vec<Vec<u8>>), ApiError> {
    let (next, items) = scanned_parts(reply)?;
    let bytes = |item| match item {
        Response::Bulk(bytes) => Some(bytes),
        _ => None,
    };
    Ok((next, items.into_iter().filter_map(bytes).collect()))
}

/// Like [`scanned`], but the elements stay replies, and may be truncated.
pub(crate) fn scanned_parts(reply: Response) -> Result<(u64, Vec<Response>), ApiError> {
    let parts = match reply {
        Response::Array(parts) => <[Response; 2]>::try_from(parts).ok(),
        Response::Error(text) => return Err(refused(&text)),
        _ => None,
    };
    match parts {
        Some([cursor, Response::Array(items)]) => {
            let next = cursor.as_bytes().and_then(parse_cursor).unwrap_or(0);
            Ok((next, items))
        }
        _ => Err(refused("its answer is not that of a scan")),
    }
}

/// The error for a command that a node refused.
pub(crate) fn refused(text: &str) -> ApiError {
    ApiError::new(ErrorCode::NotEligible, format!("the node answers: {text}"))
}

/// A page of keys.
pub async fn find(client: &InstanceClient, search: &Search) -> Result<KeyPage, ApiError> {
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    if !search.kind.is_empty() && !KINDS.contains(&search.kind.as_str()) {
        return Err(invalid(format!("type: one of {}", KINDS.join(", "))));
    }
    if !(1..=LIMIT_MAX).contains(&search.limit) {
        return Err(invalid(format!("limit: 1 to {LIMIT_MAX}")));
    }
    let cursor = match search.cursor.as_str() {
        "" => Some(0),
        text => parse_cursor(text.as_bytes()).filter(|it| Slot::of_cursor(*it).is_some()),
    };
    let cursor = cursor.ok_or_else(|| invalid("cursor: take it from the page before".into()))?;
    let mut page = if is_name(&search.pattern) {
        by_name(client, search).await?
    } else {
        walk(client, search, cursor).await?
    };
    page.total = client.total(search.db).await;
    // The last step of a shard finds fewer keys than it would look at.
    page.scanned = page.scanned.min(page.total);
    Ok(page)
}

/// The patterns that match no key in any database. Empty also if the instance has too many keys to look at all of them.
pub async fn unmatched_patterns(
    client: &InstanceClient,
    all: &[String],
) -> Result<Vec<String>, ApiError> {
    let (mut unmatched, mut scanned) = (all.to_vec(), 0);
    if unmatched.is_empty() {
        return Ok(unmatched);
    }
    for db in used_databases(client).await? {
        let mut walk = Walk::new(db, b"", "", 0);
        while let Some(FoundKeys { keys, .. }) = walk.step(client, STEP_KEYS_MAX).await? {
            unmatched.retain(|pattern| !keys.iter().any(|key| patterns::selects(pattern, key)));
            if unmatched.is_empty() || scanned + walk.scanned >= REQUEST_KEYS_MAX {
                return Ok(Vec::new());
            }
        }
        scanned += walk.scanned;
    }
    Ok(unmatched)
}

/// The databases in which a master has keys.
pub(crate) async fn used_databases(client: &InstanceClient) -> Result<BTreeSet<u16>, ApiError> {
    let (mut used, info) = (BTreeSet::new(), Batch::of(&[b"INFO", b"keyspace"]));
    for shard in client.shards()? {
        let reply = client
            .send(Selector::Shard(shard), SendOptions::new(0, Access::Write), &info)
            .await?
            .first();
        let Response::Bulk(text) = reply else {
            return Err(refused("its answer is not that of INFO"));
        };
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse::<u16>().ok();
        used.extend(String::from_utf8_lossy(&text).lines().filter_map(number));
    }
    Ok(used)
}

/// Whether a pattern has no wildcards, so that the key can be looked up directly.
fn is_name(pattern: &[u8]) -> bool {
    !pattern.is_empty() && !pattern.iter().any(|byte| matches!(byte, b'*' | b'?' | b'[' | b'\\'))
}

async fn by_name(client: &InstanceClient, search: &Search) -> Result<KeyPage, ApiError> {
    let (selector, keys) =
        (Selector::Slot(client.grouping()?.slot_of(&search.pattern)), [search.pattern.clone()]);
    let mut page = KeyPage { scanned: 1, ..KeyPage::default() };
    describe(client, search.db, selector, &keys, &mut page).await?;
    page.keys.retain(|info| search.kind.is_empty() || info.kind == search.kind);
    Ok(page)
}

async fn walk(client: &InstanceClient, search: &Search, cursor: u64) -> Result<KeyPage, ApiError> {
    let begun = Instant::now();
    let mut walk = Walk::new(search.db, &search.pattern, &search.kind, cursor);
    let (mut page, mut seen) = (KeyPage::default(), HashSet::new());
    let mut count = search.limit;
    while page.keys.len() < search.limit
        && walk.scanned < REQUEST_KEYS_MAX
        && begun.elapsed() < REQUEST_TIME_MAX
    {
        let Some(mut step) = walk.step(client, count).await? else { break };
        // A scan may meet a key twice.
        step.keys.retain(|key| seen.insert(key.clone()));
        count = next_count(count, step.keys.len(), search.limit - page.keys.len());
        note_node(&mut page, step.node);
        describe(client, search.db, step.selector, &step.keys, &mut page).await?;
    }
    (page.cursor, page.scanned) = (walk.cursor(), walk.scanned);
    Ok(page)
}

/// How many keys the next step looks at, so that the page gets little more than it has room for.
fn next_count(count: usize, found: usize, wanted: usize) -> usize {
    let left = wanted.saturating_sub(found);
    match found {
        0 => STEP_KEYS_MAX,
        found => (left * count).div_ceil(found),
    }
}

/// Adds keys of one shard to `page`, with type, expiry and size. Keys that no longer exist are left out.
async fn describe(
    client: &InstanceClient,
    db: u16,
    selector: Selector,
    keys: &[Vec<u8>],
    page: &mut KeyPage,
) -> Result<(), ApiError> {
    for keys in keys.chunks(INFO_KEYS_MAX) {
        let mut batch = Batch::default();
        for key in keys {
            batch.add(&[b"TYPE", key]);
            batch.add(&[b"PTTL", key]);
            batch.add(&[b"MEMORY", b"USAGE", key]);
        }
        let received = client.send(selector, SendOptions::new(db, Access::Read), &batch).await?;
        note_node(page, received.node);
        let answers = received.replies.as_chunks::<3>().0;
        page.keys.extend(keys.iter().zip(answers).filter_map(|(key, answers)| info(key, answers)));
    }
    Ok(())
}

fn note_node(page: &mut KeyPage, node: NodeId) {
    let name = node.to_string();
    if !page.from.contains(&name) {
        page.from.push(name);
    }
}

/// From the answers to TYPE, PTTL and MEMORY USAGE. `None`: there is no such key.
pub(crate) fn info(key: &[u8], answers: &[Response]) -> Option<KeyInfo> {
    let [Response::Simple(kind), ttl, memory] = answers else { return None };
    let ttl_ms = match ttl {
        Response::Integer(ms @ 0..) => Some(ms.cast_unsigned()),
        _ => None,
    };
    (kind != "none").then(|| KeyInfo {
        key: Bytes::of(key),
        kind: kind.clone(),
        ttl_ms,
        memory_bytes: Some(number(memory)).filter(|bytes| *bytes > 0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_without_wildcards_is_a_name() {
        for (pattern, expect) in
            [("user:1", true), ("user:*", false), ("a?", false), ("[ab]", false), ("", false)]
        {
            assert_eq!(is_name(pattern.as_bytes()), expect, "{pattern}");
        }
        assert!(!is_name(br"a\*"));
    }

    #[test]
    fn steps_grow_while_little_is_found() {
        // Every key fits: the next step fills the page.
        assert_eq!(next_count(100, 100, 100), 0);
        assert_eq!(next_count(100, 90, 100), 12);
        // One of fifty.
        assert_eq!(next_count(100, 2, 100), 4900);
        assert_eq!(next_count(100, 0, 100), STEP_KEYS_MAX);
    }

    #[test]
    fn a_walk_knows_how_far_it_is() {
        let at = |slot: u16| Slot::new(slot).unwrap().cursor() + 5;
        let mut walk = Walk::new(0, b"", "", at(8192));
        assert_eq!((walk.percent(), walk.cursor()), (50, at(8192).to_string()));
        walk.cursor = None;
        assert_eq!((walk.percent(), walk.cursor()), (100, String::new()));
    }

    #[test]
    fn infos_are_of_keys_that_are_there() {
        let answers = |kind: &str, ttl, memory| {
            [Response::Simple(kind.to_owned()), Response::Integer(ttl), memory]
        };
        let found = info(b"k", &answers("hash", 1500, Response::Integer(90))).unwrap();
        assert_eq!((found.ttl_ms, found.memory_bytes), (Some(1500), Some(90)));
        let found = info(b"k", &answers("hash", -1, Response::Null)).unwrap();
        assert_eq!((found.ttl_ms, found.memory_bytes), (None, None));
        assert_eq!(info(b"k", &answers("none", -2, Response::Null)), None);
        assert_eq!(info(b"k", &[]), None);
    }

    #[test]
    fn answers_of_scans() {
        let bulk = |text: &str| Response::Bulk(text.into());
        let reply = Response::Array(vec![bulk("7"), Response::Array(vec![bulk("a"), bulk("b")])]);
        assert_eq!(scanned(reply).unwrap(), (7, vec![b"a".to_vec(), b"b".to_vec()]));
        let refusal = scanned(Response::Error("ERR no".to_owned())).unwrap_err();
        assert!(refusal.message.contains("ERR no"), "{refusal}");
        assert!(scanned(Response::Null).is_err());
    }
}

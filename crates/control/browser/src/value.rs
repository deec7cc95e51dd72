//! A part of a value: some elements, or some bytes of a string. No command here reads the whole of it.
//!
//! | type | read by | the cursor is |
//! |---|---|---|
//! | string | GETRANGE | a byte |
//! | list, sorted set | LRANGE, ZRANGE | a place in it |
//! | hash, set | HSCAN, SSCAN | that of the scan |
//! | stream | XRANGE, XREVRANGE | the last ID |
//! | JSON document | JSON.OBJKEYS, and JSON.GET of small values | a place in an object or an array |
//!
//! A search reads the same pages and filters them here, so each step costs a node no more than a page does.

mod json;

use std::time::{Duration, Instant};

use api::{
    ApiError, Bytes, CutItem, ErrorCode, HashItem, Items, ListItem, ScoredItem, StreamGroup,
    StreamItem, ValuePage,
};
use wire::resp::response::Response;

use crate::client::{InstanceClient, NodeReplies, SendOptions};
use crate::keys::{info, refused, scanned_parts};
use crate::link::Batch;
use crate::reply::{double, number, text, whole_characters};
use crate::target::{Access, Selector};

/// Bytes of a string on one page.
const STRING_BYTES: u64 = 64 << 10;
/// Of longer elements only the beginning is shown.
const ELEMENT_BYTES_MAX: usize = 16 << 10;
/// The largest reply for one page. If the reply is larger, the page has fewer elements.
const PAGE_BYTES_MAX: usize = 2 << 20;
const LIMIT_MAX: usize = 1000;
const FIND_BYTES_MAX: usize = 256;
/// A search returns a cursor after this time, even without a match.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);
/// Bytes of a string that are shown on each side of a match.
const CONTEXT_BYTES: usize = 60;

/// The requested part of a value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Part {
    pub db: u16,
    pub key: Vec<u8>,
    /// Empty: from the beginning.
    pub cursor: String,
    /// Elements.
    pub limit: usize,
    /// Only elements that contain these bytes are returned. Empty: all elements.
    pub find: Vec<u8>,
    /// Whether a stream is read from its end.
    pub is_newest_first: bool,
    /// The value in a JSON document. Empty: the root.
    pub path: String,
}

pub async fn page(client: &InstanceClient, part: &Part) -> Result<ValuePage, ApiError> {
    if !(1..=LIMIT_MAX).contains(&part.limit) {
        return Err(ApiError::new(ErrorCode::Invalid, format!("limit: 1 to {LIMIT_MAX}")));
    }
    if part.find.len() > FIND_BYTES_MAX {
        let text = format!("find: at most {FIND_BYTES_MAX} bytes");
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    let mut reader = Reader { client, part, cursor: part.cursor.clone() };
    let key = part.key.as_slice();
    let mut about = Batch::of(&[b"TYPE", key]);
    about.add(&[b"PTTL", key]);
    about.add(&[b"MEMORY", b"USAGE", key]);
    about.add(&[b"OBJECT", b"ENCODING", key]);
    let received = reader.send(&about).await?;
    let found = info(key, received.replies.get(..3).unwrap_or_default());
    let found = found.ok_or_else(|| {
        let key = String::from_utf8_lossy(key);
        ApiError::new(ErrorCode::NotFound, format!("there is no key {key:?}"))
    })?;
    let encoding = received.replies.get(3).map(text).unwrap_or_default();
    let length: &[u8] = match found.kind.as_str() {
        "string" => b"STRLEN",
        "list" => b"LLEN",
        "set" => b"SCARD",
        "zset" => b"ZCARD",
        "hash" => b"HLEN",
        "stream" => b"XLEN",
        "MBbloom--" => b"BF.CARD",
        _ => b"",
    };
    let (length, container) = match length {
        b"" => reader.container().await.map(|it| (it.length, Some(it)))?,
        command => (number(&reader.send(&Batch::of(&[command, key])).await?.first()), None),
    };
    let has_groups = found.kind == "stream" && part.cursor.is_empty();
    let groups = if has_groups { reader.groups().await? } else { Vec::new() };
    let (begun, mut scanned) = (Instant::now(), 0);
    loop {
        let mut read = match found.kind.as_str() {
            _ if let Some(container) = &container => reader.json(container).await?,
            "string" => reader.string(length).await?,
            "list" => reader.list(length).await?,
            "set" => reader.set().await?,
            "zset" => reader.sorted_set(length).await?,
            "hash" => reader.hash().await?,
            "MBbloom--" => reader.filter().await?,
            _ => reader.stream().await?,
        };
        let (count, has_match) = read.keep_matches(&part.find);
        scanned += count as u64;
        let Read { items, cursor, cut } = read;
        if has_match || cursor.is_empty() || begun.elapsed() >= SEARCH_TIME_MAX {
            let info = found;
            return Ok(ValuePage { info, encoding, length, items, cursor, cut, groups, scanned });
        }
        reader.cursor = cursor;
    }
}

/// What a page has besides the description of the key.
#[derive(Debug)]
struct Read {
    items: Items,
    cursor: String,
    cut: Vec<CutItem>,
}

impl Read {
    /// Removes the elements that do not contain `find`. Returns how many elements were searched, and whether one of them matches.
    /// An empty `find` matches every page.
    fn keep_matches(&mut self, find: &[u8]) -> (usize, bool) {
        let has = |bytes: &Bytes| {
            find.is_empty() || position(&bytes.to_vec().unwrap_or_default(), find).is_some()
        };
        let pair_has = |pair: &HashItem| has(&pair.field) || has(&pair.value);
        let cut = &mut self.cut;
        let (count, kept) = match &mut self.items {
            Items::String { offset, value } => {
                return keep_first_match(offset, value, &mut self.cursor, find);
            }
            Items::List(items) => retain(items, cut, |item| has(&item.value)),
            Items::Set(items) => retain(items, cut, has),
            Items::Hash(items) => retain(items, cut, pair_has),
            Items::Zset(items) => retain(items, cut, |item| has(&item.member)),
            Items::Stream(items) => retain(items, cut, |item| {
                has(&Bytes::of(item.id.as_bytes())) || item.fields.iter().any(pair_has)
            }),
            Items::Json(items) => retain(items, cut, |item| {
                [&item.name]
                    .into_iter()
                    .chain(&item.value)
                    .any(|text| has(&Bytes::of(text.as_bytes())))
            }),
        };
        (count, find.is_empty() || kept > 0)
    }
}

/// `find` must not be empty.
fn position(bytes: &[u8], find: &[u8]) -> Option<usize> {
    bytes.windows(find.len()).position(|window| window == find)
}

/// Keeps the matching items, and adjusts the indexes in `cut`. Returns the number of items before and after.
fn retain<T>(
    items: &mut Vec<T>,
    cut: &mut Vec<CutItem>,
    is_match: impl Fn(&T) -> bool,
) -> (usize, usize) {
    let (all, all_cut) = (std::mem::take(items), std::mem::take(cut));
    let count = all.len();
    for (index, item) in all.into_iter().enumerate().filter(|(_, item)| is_match(item)) {
        let own = all_cut.iter().find(|known| known.item == place(index));
        cut.extend(own.map(|own| CutItem { item: place(items.len()), bytes: own.bytes }));
        items.push(item);
    }
    (count, items.len())
}

/// Shortens a part of a string to the first match with its surroundings, and moves the cursor to where the search continues. Returns
/// how many bytes the cursor has passed, and whether there is a match.
fn keep_first_match(
    offset: &mut u64,
    value: &mut Bytes,
    cursor: &mut String,
    find: &[u8],
) -> (usize, bool) {
    let bytes = value.to_vec().unwrap_or_default();
    if find.is_empty() {
        return (bytes.len(), true);
    }
    let Some(at) = position(&bytes, find) else {
        *value = Bytes::of(b"");
        if cursor.is_empty() {
            return (bytes.len(), false);
        }
        // A match may begin in this part and end in the next.
        let passed = bytes.len().saturating_sub(find.len() - 1).max(1);
        *cursor = offset.saturating_add(passed as u64).to_string();
        return (passed, false);
    };
    let (first, end) = (at.saturating_sub(CONTEXT_BYTES), at + find.len());
    let is_inside_character = |index: &usize| bytes[*index] & 0xc0 == 0x80;
    let first = (first..at).find(|index| !is_inside_character(index)).unwrap_or(at);
    let after = whole_characters(&bytes[end..bytes.len().min(end + CONTEXT_BYTES)]);
    *value = Bytes::of(&bytes[first..end + after.len()]);
    *cursor = offset.saturating_add(end as u64).to_string();
    *offset = offset.saturating_add(first as u64);
    (end, true)
}

/// One element of the reply to XINFO GROUPS. `None` if the reply was cut off before the element's end.
fn stream_group(reply: &Response) -> Option<StreamGroup> {
    let lag = reply.get("lag")?;
    Some(StreamGroup {
        name: Bytes::of(reply.get("name")?.as_bytes()?),
        consumers: number(reply.get("consumers")?),
        pending: number(reply.get("pending")?),
        last_delivered_id: text(reply.get("last-delivered-id")?),
        lag: matches!(lag, Response::Integer(_)).then(|| number(lag)),
    })
}

#[derive(Debug)]
struct Reader<'a> {
    client: &'a InstanceClient,
    part: &'a Part,
    /// Where the next read begins.
    cursor: String,
}

impl Reader<'_> {
    async fn send(&self, batch: &Batch) -> Result<NodeReplies, ApiError> {
        let options = SendOptions {
            bytes_max: PAGE_BYTES_MAX,
            ..SendOptions::new(self.part.db, Access::Read)
        };
        self.client
            .send(Selector::Slot(self.client.grouping()?.slot_of(&self.part.key)), options, batch)
            .await
    }

    /// A cursor that is a number.
    fn place(&self) -> Result<u64, ApiError> {
        match self.cursor.as_str() {
            "" => Ok(0),
            text => text.parse().map_err(|_| wrong_cursor()),
        }
    }

    async fn string(&self, length: u64) -> Result<Read, ApiError> {
        let offset = self.place()?;
        let last = offset.saturating_add(STRING_BYTES - 1).to_string();
        let first = offset.to_string();
        let words = [b"GETRANGE".as_slice(), &self.part.key, first.as_bytes(), last.as_bytes()];
        let bytes = match self.send(&Batch::of(&words)).await?.first() {
            Response::Bulk(bytes) => bytes,
            other => return Err(unexpected(&other)),
        };
        let is_last = offset.saturating_add(bytes.len() as u64) >= length;
        let shown = if is_last { bytes.as_slice() } else { whole_characters(&bytes) };
        let next = offset + shown.len() as u64;
        Ok(Read {
            items: Items::String { offset, value: Bytes::of(shown) },
            cursor: if is_last || shown.is_empty() { String::new() } else { next.to_string() },
            cut: Vec::new(),
        })
    }

    /// The elements of a range, with the place after them.
    async fn range(
        &self,
        command: &[u8],
        options: &[&[u8]],
        length: u64,
    ) -> Result<(u64, Vec<Response>, String), ApiError> {
        let start = self.place()?;
        let last = start.saturating_add(self.part.limit as u64 - 1).to_string();
        let (first, key) = (start.to_string(), self.part.key.as_slice());
        let mut words = vec![command, key, first.as_bytes(), last.as_bytes()];
        words.extend(options);
        let items = whole_items(self.send(&Batch::of(&words)).await?.first())?;
        let next = start.saturating_add(items.len() as u64);
        let is_last = items.is_empty() || next >= length;
        Ok((start, items, if is_last { String::new() } else { next.to_string() }))
    }

    async fn list(&self, length: u64) -> Result<Read, ApiError> {
        let (start, items, cursor) = self.range(b"LRANGE", &[], length).await?;
        let mut page = Elements::default();
        let values = items.into_iter().map(|item| page.take_one(item)).collect::<Vec<_>>();
        let items = (start..).zip(values).map(|(index, value)| ListItem { index, value });
        Ok(Read { items: Items::List(items.collect()), cursor, cut: page.cut })
    }

    async fn sorted_set(&self, length: u64) -> Result<Read, ApiError> {
        let (_, items, cursor) = self.range(b"ZRANGE", &[b"WITHSCORES"], length).await?;
        let mut page = Elements::default();
        let mut scored = Vec::with_capacity(items.len());
        for item in items {
            let Response::Array(parts) = item else { return Err(unexpected(&item)) };
            let mut parts = parts.into_iter();
            let member = page.take_one(parts.next().unwrap_or(Response::Null));
            let score = match parts.next() {
                Some(Response::Double(score)) => double(score),
                other => other.as_ref().map(text).unwrap_or_default(),
            };
            scored.push(ScoredItem { member, score });
        }
        Ok(Read { items: Items::Zset(scored), cursor, cut: page.cut })
    }

    /// One call of HSCAN or SSCAN, with as many elements as there is room for.
    async fn scan(&self, command: &[u8]) -> Result<(String, Vec<Response>), ApiError> {
        let cursor = self.place()?.to_string();
        let mut count = self.part.limit;
        loop {
            let count_text = count.to_string();
            let words = [
                command,
                self.part.key.as_slice(),
                cursor.as_bytes(),
                b"COUNT",
                count_text.as_bytes(),
            ];
            let received = self.send(&Batch::of(&words)).await?;
            if received.is_cut && count > 1 {
                count = count.div_ceil(10);
                continue;
            }
            let (next, items) = scanned_parts(received.first())?;
            let next = if next == 0 { String::new() } else { next.to_string() };
            return Ok((next, items));
        }
    }

    async fn set(&self) -> Result<Read, ApiError> {
        let (cursor, items) = self.scan(b"SSCAN").await?;
        let mut page = Elements::default();
        let items = items.into_iter().filter(is_there);
        let items = items.map(|item| page.take_one(item)).collect();
        Ok(Read { items: Items::Set(items), cursor, cut: page.cut })
    }

    async fn hash(&self) -> Result<Read, ApiError> {
        let (cursor, items) = self.scan(b"HSCAN").await?;
        let mut page = Elements::default();
        let items = page.take_pairs(items);
        Ok(Read { items: Items::Hash(items), cursor, cut: page.cut })
    }

    /// A Bloom filter cannot list its items, so its figures are shown like the fields of a hash.
    async fn filter(&self) -> Result<Read, ApiError> {
        let figures = match self.send(&Batch::of(&[b"BF.INFO", &self.part.key])).await?.first() {
            Response::Map(pairs) => pairs.into_iter().flat_map(<[Response; 2]>::from),
            other => return Err(unexpected(&other)),
        };
        let shown = |figure: Response| match figure {
            Response::Integer(number) => Response::Bulk(number.to_string().into_bytes()),
            other => Response::Bulk(text(&other).into_bytes()),
        };
        let items = Elements::default().take_pairs(figures.map(shown).collect());
        Ok(Read { items: Items::Hash(items), cursor: String::new(), cut: Vec::new() })
    }

    async fn groups(&self) -> Result<Vec<StreamGroup>, ApiError> {
        let words = [b"XINFO".as_slice(), b"GROUPS", &self.part.key];
        let groups = whole_items(self.send(&Batch::of(&words)).await?.first())?;
        Ok(groups.iter().take(LIMIT_MAX).filter_map(stream_group).collect())
    }

    async fn stream(&self) -> Result<Read, ApiError> {
        let (command, first, end) = match self.part.is_newest_first {
            true => ("XREVRANGE", "+", "-"),
            false => ("XRANGE", "-", "+"),
        };
        let start = match self.cursor.as_str() {
            "" => first.to_owned(),
            id if id.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') => format!("({id}"),
            _ => return Err(wrong_cursor()),
        };
        let (key, count) = (self.part.key.as_slice(), self.part.limit.to_string());
        let words =
            [command.as_bytes(), key, start.as_bytes(), end.as_bytes(), b"COUNT", count.as_bytes()];
        let received = self.send(&Batch::of(&words)).await?;
        let is_cut = received.is_cut;
        let entries = whole_items(received.first())?;
        let is_last = !is_cut && entries.len() < self.part.limit;
        let (mut items, mut cut) = (Vec::with_capacity(entries.len()), Vec::new());
        for (index, entry) in entries.into_iter().enumerate() {
            let Response::Array(parts) = entry else { return Err(unexpected(&entry)) };
            let mut parts = parts.into_iter();
            let id = parts.next().as_ref().map(text).unwrap_or_default();
            let fields = match parts.next() {
                Some(Response::Array(fields)) => fields,
                _ => Vec::new(),
            };
            let mut entry = Elements::default();
            items.push(StreamItem { id, fields: entry.take_pairs(fields) });
            let bytes: u64 = entry.cut.iter().map(|cut| cut.bytes).sum();
            if bytes > 0 {
                cut.push(CutItem { item: place(index), bytes });
            }
        }
        let last = items.last().filter(|_| !is_last).map(|item| item.id.clone());
        Ok(Read { items: Items::Stream(items), cursor: last.unwrap_or_default(), cut })
    }
}

fn wrong_cursor() -> ApiError {
    ApiError::new(ErrorCode::Invalid, "cursor: take it from the page before")
}

fn unexpected(reply: &Response) -> ApiError {
    match reply {
        // Another client has replaced the value since its type was read.
        Response::Error(text) => refused(text),
        _ => refused("something else than it should"),
    }
}

/// The items of a reply that may be truncated. An incomplete last item is dropped, unless it is the only item.
fn whole_items(reply: Response) -> Result<Vec<Response>, ApiError> {
    let Response::Array(mut items) = reply else { return Err(unexpected(&reply)) };
    items.retain(is_there);
    if items.len() > 1 && items.last().is_some_and(|last| !is_whole(last)) {
        items.pop();
    }
    Ok(items)
}

fn is_there(item: &Response) -> bool {
    !matches!(item, Response::Cut(_))
}

fn is_whole(item: &Response) -> bool {
    match item {
        Response::Array(items) => items.iter().all(is_whole),
        other => is_there(other),
    }
}

fn place(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Collects the elements of a page, and how many bytes were cut from each.
#[derive(Debug, Default)]
struct Elements {
    count: usize,
    cut: Vec<CutItem>,
}

impl Elements {
    fn take_one(&mut self, item: Response) -> Bytes {
        let (bytes, missing) = beginning(item);
        self.note(missing);
        bytes
    }

    /// Fields with their values. A field whose value is missing has an empty one, and is noted as cut.
    fn take_pairs(&mut self, items: Vec<Response>) -> Vec<HashItem> {
        let mut items = items.into_iter();
        let mut pairs = Vec::with_capacity(items.len() / 2);
        while let Some(field) = items.next().filter(is_there) {
            let (field, of_field) = beginning(field);
            let (value, of_value) = beginning(items.next().unwrap_or(Response::Cut(1)));
            self.note(of_field + of_value);
            pairs.push(HashItem { field, value });
        }
        pairs
    }

    fn note(&mut self, missing: u64) {
        if missing > 0 {
            self.cut.push(CutItem { item: place(self.count), bytes: missing });
        }
        self.count += 1;
    }
}

/// An element as it is shown, and how many bytes of it are left out.
fn beginning(item: Response) -> (Bytes, u64) {
    let (bytes, missing) = match item {
        Response::Bulk(bytes) => (bytes, 0),
        Response::Cut(missing) => (Vec::new(), missing),
        Response::Array(parts) => match <[Response; 2]>::try_from(parts) {
            Ok([Response::Bulk(bytes), Response::Cut(missing)]) => (bytes, missing),
            _ => (Vec::new(), 0),
        },
        other => (text(&other).into_bytes(), 0),
    };
    let shown = &bytes[..bytes.len().min(ELEMENT_BYTES_MAX)];
    let is_cut = missing > 0 || shown.len() < bytes.len();
    let shown = if is_cut { whole_characters(shown) } else { shown };
    (Bytes::of(shown), missing + (bytes.len() - shown.len()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Response {
        Response::Bulk(text.into())
    }

    #[test]
    fn long_elements_are_shown_in_part() {
        let long = "\u{20ac}".repeat(10_000);
        let (shown, missing) = beginning(bulk(&long));
        let shown = shown.to_vec().unwrap();
        // 16 KiB end in the middle of a character.
        assert_eq!((shown.len(), missing), (16_383, 30_000 - 16_383));
        assert_eq!(beginning(bulk("a")), (Bytes::of(b"a"), 0));
        let part = Response::Array(vec![bulk("ab"), Response::Cut(7)]);
        assert_eq!(beginning(part), (Bytes::of(b"ab"), 7));
        assert_eq!(beginning(Response::Bulk(vec![0xff])), (Bytes::of(&[0xff]), 0));
    }

    #[test]
    fn an_item_that_is_cut_off_comes_with_the_next_page() {
        let entry = Response::Array;
        let cut = Response::Cut;
        let whole = entry(vec![bulk("1-1"), entry(vec![bulk("f"), bulk("v")])]);
        let part = entry(vec![bulk("1-2"), entry(vec![bulk("f"), cut(1)])]);
        let page = entry(vec![whole.clone(), part.clone(), cut(5)]);
        assert_eq!(whole_items(page).unwrap(), [whole]);
        // If there is no other, the next page would be the same.
        assert_eq!(whole_items(entry(vec![part.clone(), cut(5)])).unwrap(), [part]);
        assert!(whole_items(Response::Error("WRONGTYPE".to_owned())).is_err());
    }

    #[test]
    fn a_search_keeps_matching_elements_and_renumbers_those_that_are_cut() {
        let set = |members: &[&str]| {
            Items::Set(members.iter().map(|member| Bytes::of(member.as_bytes())).collect())
        };
        let cut = vec![CutItem { item: 0, bytes: 5 }, CutItem { item: 2, bytes: 7 }];
        let mut read = Read { items: set(&["a", "xb", "bx"]), cursor: String::new(), cut };
        assert_eq!(read.keep_matches(b""), (3, true));
        assert_eq!(read.keep_matches(b"b"), (3, true));
        assert_eq!(read.items, set(&["xb", "bx"]));
        assert_eq!(read.cut, [CutItem { item: 1, bytes: 7 }]);
        assert_eq!(read.keep_matches(b"xbx"), (2, false));
    }

    #[test]
    fn a_search_in_a_string_misses_no_match_between_two_parts() {
        let part =
            |offset: u64, text: &str| Items::String { offset, value: Bytes::of(text.as_bytes()) };
        let search = |text: &str, cursor: &str| {
            let mut read = Read { items: part(100, text), cursor: cursor.to_owned(), cut: vec![] };
            let (_, has_match) = read.keep_matches(b"pin");
            (has_match, read.items, read.cursor)
        };
        assert_eq!(search("a hairpi", "108"), (false, part(100, ""), "106".to_owned()));
        assert_eq!(search("a hairpi", ""), (false, part(100, ""), String::new()));
        assert_eq!(search("a pin, a pin", ""), (true, part(100, "a pin, a pin"), "105".to_owned()));
        // The text around a match begins and ends with whole characters.
        let around = |count: usize| format!("{0}-pin-{0}", "\u{20ac}".repeat(count));
        assert_eq!(search(&around(30), ""), (true, part(133, &around(19)), "194".to_owned()));
    }

    #[test]
    fn pairs_tell_what_is_missing() {
        let mut page = Elements::default();
        let items = vec![bulk("a"), bulk("1"), bulk("b"), Response::Cut(3)];
        let pairs = page.take_pairs(items);
        let pair = |field: &[u8], value: &[u8]| HashItem {
            field: Bytes::of(field),
            value: Bytes::of(value),
        };
        assert_eq!(pairs, [pair(b"a", b"1"), pair(b"b", b"")]);
        assert_eq!(page.cut, [CutItem { item: 1, bytes: 3 }]);
    }
}

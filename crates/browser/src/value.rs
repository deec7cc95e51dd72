//! A part of a value: some elements, or some bytes of a string. No command here reads the whole of it.
//!
//! | type | read by | the cursor is |
//! |---|---|---|
//! | string | GETRANGE | a byte |
//! | list, sorted set | LRANGE, ZRANGE | a place in it |
//! | hash, set | HSCAN, SSCAN | that of the scan |
//! | stream | XRANGE | the last ID |

use api::{
    ApiError, Bytes, CutItem, ErrorCode, HashItem, Items, ListItem, ScoredItem, StreamItem,
    ValuePage,
};
use base::Slot;
use wire::resp::response::Response;

use super::asker::{Asker, Heard, Terms};
use super::keys::{info, refused, scanned_parts};
use super::link::Batch;
use super::reply::{double, number, text, whole_characters};
use super::target::{Access, Whom};

/// Bytes of a string on one page.
const STRING_BYTES: u64 = 64 << 10;
/// Of longer elements only the beginning is shown.
const ELEMENT_BYTES_MAX: usize = 16 << 10;
/// What a node may say for one page; if that is not enough, the page has fewer elements.
const PAGE_BYTES_MAX: usize = 2 << 20;
const LIMIT_MAX: usize = 1000;

/// Which part is wanted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Part {
    pub db: u16,
    pub key: Vec<u8>,
    /// Empty: from the beginning.
    pub cursor: String,
    /// Elements.
    pub limit: usize,
}

pub async fn page(asker: &Asker, part: &Part) -> Result<ValuePage, ApiError> {
    if !(1..=LIMIT_MAX).contains(&part.limit) {
        return Err(ApiError::new(ErrorCode::Invalid, format!("limit: 1 to {LIMIT_MAX}")));
    }
    let reader = Reader { asker, part };
    let key = part.key.as_slice();
    let mut about = Batch::of(&[b"TYPE", key]);
    about.add(&[b"PTTL", key]);
    about.add(&[b"MEMORY", b"USAGE", key]);
    about.add(&[b"OBJECT", b"ENCODING", key]);
    let heard = reader.ask(&about).await?;
    let found = info(key, heard.replies.get(..3).unwrap_or_default());
    let found = found.ok_or_else(|| {
        let key = String::from_utf8_lossy(key);
        ApiError::new(ErrorCode::NotFound, format!("there is no key {key:?}"))
    })?;
    let encoding = heard.replies.get(3).map(text).unwrap_or_default();
    let length: &[u8] = match found.kind.as_str() {
        "string" => b"STRLEN",
        "list" => b"LLEN",
        "set" => b"SCARD",
        "zset" => b"ZCARD",
        "hash" => b"HLEN",
        _ => b"XLEN",
    };
    let length = number(&reader.ask(&Batch::of(&[length, key])).await?.first());
    let Read { items, cursor, cut } = match found.kind.as_str() {
        "string" => reader.string(length).await?,
        "list" => reader.list(length).await?,
        "set" => reader.set().await?,
        "zset" => reader.sorted_set(length).await?,
        "hash" => reader.hash().await?,
        _ => reader.stream().await?,
    };
    Ok(ValuePage { info: found, encoding, length, items, cursor, cut })
}

/// What a page has besides the description of the key.
#[derive(Debug)]
struct Read {
    items: Items,
    cursor: String,
    cut: Vec<CutItem>,
}

#[derive(Debug)]
struct Reader<'a> {
    asker: &'a Asker,
    part: &'a Part,
}

impl Reader<'_> {
    async fn ask(&self, batch: &Batch) -> Result<Heard, ApiError> {
        let terms = Terms { bytes_max: PAGE_BYTES_MAX, ..Terms::new(self.part.db, Access::Read) };
        self.asker.ask(Whom::Slot(Slot::of(&self.part.key)), terms, batch).await
    }

    /// A cursor that is a number.
    fn place(&self) -> Result<u64, ApiError> {
        match self.part.cursor.as_str() {
            "" => Ok(0),
            text => text.parse().map_err(|_| wrong_cursor()),
        }
    }

    async fn string(&self, length: u64) -> Result<Read, ApiError> {
        let offset = self.place()?;
        let last = offset.saturating_add(STRING_BYTES - 1).to_string();
        let first = offset.to_string();
        let words = [b"GETRANGE".as_slice(), &self.part.key, first.as_bytes(), last.as_bytes()];
        let bytes = match self.ask(&Batch::of(&words)).await?.first() {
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
        let items = whole_items(self.ask(&Batch::of(&words)).await?.first())?;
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
            let heard = self.ask(&Batch::of(&words)).await?;
            if heard.is_cut && count > 1 {
                count = count.div_ceil(10);
                continue;
            }
            let (next, items) = scanned_parts(heard.first())?;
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

    async fn stream(&self) -> Result<Read, ApiError> {
        let start = match self.part.cursor.as_str() {
            "" => "-".to_owned(),
            id if id.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') => format!("({id}"),
            _ => return Err(wrong_cursor()),
        };
        let (key, count) = (self.part.key.as_slice(), self.part.limit.to_string());
        let words = [b"XRANGE".as_slice(), key, start.as_bytes(), b"+", b"COUNT", count.as_bytes()];
        let heard = self.ask(&Batch::of(&words)).await?;
        let is_cut = heard.is_cut;
        let entries = whole_items(heard.first())?;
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
        // Somebody has replaced the value since its type was asked.
        Response::Error(text) => refused(text),
        _ => refused("something else than it should"),
    }
}

/// The items of a list that was perhaps cut off. The last one is left out if it is there in part only, unless there is no other.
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

/// Elements on their way to a page, with what was left out of them.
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

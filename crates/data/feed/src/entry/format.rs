//! The public format of entries, which `docs/reference/feed-entries.md` lists. Effects stay private.
//!
//! Invariant: within a version, ops and fields are only added.

use std::borrow::Cow;

use base::number::format_double;
use base::patterns::selects;
use base::{Slot, Times, UnixMs};
use json::{Change, Changes, Json};
use protocol::feeds::{ENTRY_VERSION, KEY_PREFIX};
use wire::bloom::Step;
use wire::data_type::DataType;
use wire::effect::{Effect, End, Expiry, Scope, only_key};
use wire::listpack::Listpack;
use wire::record::{Flags, Record};
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::stream::node::Node;
use wire::stream::{IdText, StreamId};

use crate::message::{Entries, Span};

/// The type of an entry whose op applies to a key of any type, and of an entry about whole databases.
const ANY: &str = "any";
pub(super) const DATABASE: &str = "database";

/// Writes an entry that only moves the reader's position.
pub fn put_progress(reply: &mut ReplyWriter<'_>, position: StreamId) {
    reply.array(2);
    reply.bulk(IdText::of(position).as_bytes());
    reply.array(6);
    for word in ["v", ENTRY_VERSION, "op", "progress", "time"] {
        reply.bulk(word.as_bytes());
    }
    reply.bulk(itoa::Buffer::new().format(position.ms).as_bytes());
}

/// The first and the last entry of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SnapshotMark {
    Begin,
    End,
}

impl SnapshotMark {
    pub(super) fn fields(self, time: UnixMs) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut entry = Writer::at_home(&mut bytes, (0, b""), time);
        match self {
            SnapshotMark::Begin => entry.begin(DATABASE, "flushall", 1).text("cause", b"snapshot"),
            SnapshotMark::End => entry.begin(DATABASE, "snapshot-end", 0),
        };
        bytes
    }
}

/// The entries for records that build the keys of an image. The first record has the number `first`.
pub fn keys_of_image<'r>(
    records: impl Iterator<Item = Record<'r>>,
    first: u64,
    (patterns, times): (&[String], Times),
) -> Entries {
    let (translator, mut bytes) = (Translator { patterns, times }, Vec::new());
    let spans =
        records.zip(first..).filter_map(|(it, number)| translator.put(&it, number, &mut bytes));
    Entries { spans: spans.collect(), bytes }
}

/// Turns the records of one shard into the entries of one feed.
#[derive(Debug)]
pub(crate) struct Translator<'a> {
    pub(crate) patterns: &'a [String],
    /// Converts the shard's times to Unix time.
    pub(crate) times: Times,
}

impl Translator<'_> {
    fn selects(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|it| selects(it, key)) && !key.starts_with(KEY_PREFIX.as_bytes())
    }

    /// Appends the entry of a record, if the feed has one.
    pub(crate) fn put(&self, record: &Record<'_>, order: u64, out: &mut Vec<u8>) -> Option<Span> {
        let start = out.len();
        let lane = self.write(record, out);
        (out.len() > start).then_some(Span { order, lane, start, end: out.len() })
    }

    /// Returns the entry's lane, which is `None` for several keys.
    fn write(&self, record: &Record<'_>, out: &mut Vec<u8>) -> Option<u16> {
        if only_key(record.payload).is_some_and(|key| !self.selects(key)) {
            return None;
        }
        let effect = Effect::decode(record.payload).expect("a log has sound effects");
        let (reply, head) = (ReplyWriter::new(out, Protocol::Resp2), record.head);
        let (times, db, time, flags) = (self.times, head.db, head.time, head.flags);
        let mut entry = Writer { reply, times, db, key: b"", time, flags };
        match effect.scope() {
            Scope::Key(key, _) => {
                entry.key = key;
                entry.of_key(&effect);
            }
            Scope::Transfer { from, to, to_db, keeps_source } => {
                let to_db = to_db.unwrap_or(record.head.db);
                let are_shown = (self.selects(from), self.selects(to));
                entry.of_transfer(from, (to_db, to), keeps_source, are_shown)?;
            }
            Scope::Flush { is_all } => {
                entry.begin(DATABASE, if is_all { "flushall" } else { "flushdb" }, 0);
                return None;
            }
            Scope::Swap(a, b) if a != b => {
                entry.db = a;
                entry.begin(DATABASE, "swapdb", 1).number("with", b);
                return None;
            }
            Scope::Swap(..) | Scope::Grouping | Scope::NoKey => return None,
        }
        Some(Slot::of(entry.key).get())
    }
}

pub(super) struct Writer<'a> {
    reply: ReplyWriter<'a>,
    /// Converts `time` and the times in effects to Unix time.
    times: Times,
    db: u16,
    key: &'a [u8],
    time: UnixMs,
    flags: Flags,
}

impl<'a> Writer<'a> {
    /// For an entry that no record gives.
    pub(super) fn at_home(
        out: &'a mut Vec<u8>,
        (db, key): (u16, &'a [u8]),
        time: UnixMs,
    ) -> Writer<'a> {
        let (reply, times) =
            (ReplyWriter::new(out, Protocol::Resp2), Times { now: time, lead_ms: 0 });
        Writer { reply, times, db, key, time, flags: Flags::NONE }
    }

    /// Writes the fields that all entries have. `more` fields must follow.
    fn begin(&mut self, kind: &str, op: &str, more: usize) -> &mut Self {
        let Writer { db, key, time, .. } = *self;
        self.reply.array(2 * (6 + more));
        // Each entry has these names, so they are copied as they are in RESP.
        self.raw(b"$1\r\nv\r\n").bulk(ENTRY_VERSION.as_bytes());
        self.raw(b"$2\r\ndb\r\n").bulk(itoa::Buffer::new().format(db).as_bytes());
        self.raw(b"$3\r\nkey\r\n").bulk(key);
        self.raw(b"$4\r\ntype\r\n").bulk(kind.as_bytes());
        self.raw(b"$2\r\nop\r\n").bulk(op.as_bytes());
        self.time("time", time)
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) -> &mut ReplyWriter<'a> {
        self.reply.buffer().extend_from_slice(bytes);
        &mut self.reply
    }

    #[inline]
    fn text(&mut self, name: &str, value: &[u8]) -> &mut Self {
        self.reply.bulk(name.as_bytes());
        self.reply.bulk(value);
        self
    }

    #[inline]
    fn number(&mut self, name: &str, value: impl itoa::Integer) -> &mut Self {
        self.text(name, itoa::Buffer::new().format(value).as_bytes())
    }

    fn time(&mut self, name: &str, at: UnixMs) -> &mut Self {
        self.number(name, self.times.to_system(at).0)
    }

    /// A field whose name has a user's bytes after a prefix.
    fn named(&mut self, prefix: &[u8], name: &[u8], value: &[u8]) {
        let mut room = itoa::Buffer::new();
        let length = room.format(prefix.len() + name.len()).as_bytes();
        for part in [b"$", length, b"\r\n", prefix, name, b"\r\n"] {
            self.reply.buffer().extend_from_slice(part);
        }
        self.reply.bulk(value);
    }

    fn names(&mut self, prefix: &[u8], names: &[&[u8]]) {
        names.iter().for_each(|name| self.named(prefix, name, b""));
    }

    fn fields(&mut self, pairs: &[&[u8]]) {
        pairs.as_chunks().0.iter().for_each(|[name, value]| self.named(b"field:", name, value));
    }

    fn items(&mut self, items: &[impl AsRef<[u8]>]) {
        for (index, item) in items.iter().enumerate() {
            self.named(b"item:", itoa::Buffer::new().format(index).as_bytes(), item.as_ref());
        }
    }

    fn cause(&mut self) -> &mut Self {
        let cause = match self.flags {
            flags if flags.contains(Flags::EXPIRED) => "expiry",
            flags if flags.contains(Flags::EVICTED) => "eviction",
            _ => "client",
        };
        self.text("cause", cause.as_bytes())
    }

    /// A rename or a copy. `are_shown`: whether the reader sees the source, and the target.
    /// Returns `None` unless the entry is about one key.
    pub(super) fn of_transfer(
        &mut self,
        from: &'a [u8],
        to: (u16, &'a [u8]),
        keeps_source: bool,
        are_shown: (bool, bool),
    ) -> Option<()> {
        let from_db = self.db;
        match are_shown {
            (true, true) => {
                (self.db, self.key) = to;
                let op = if keeps_source { "copy" } else { "rename" };
                self.begin(ANY, op, 2).text("from", from).number("from-db", from_db);
                return None;
            }
            // A master logs the value of a key that enters a feed, but knows nothing of the reader's rights.
            (false, true) => {
                (self.db, self.key) = to;
                self.begin(ANY, "reload", 0);
            }
            (true, false) if !keeps_source => {
                self.key = from;
                self.begin(ANY, "del", 1).cause();
            }
            _ => return None,
        }
        Some(())
    }

    fn of_key(&mut self, effect: &Effect<'_>) {
        match effect {
            Effect::Delete { .. } => _ = self.begin(ANY, "del", 1).cause(),
            Effect::ExpireAt { at, .. } => _ = self.begin(ANY, "expire", 1).time("expires", *at),
            Effect::Persist { .. } => _ = self.begin(ANY, "expire", 1).text("expires", b"never"),
            Effect::SetString { value, expiry, .. } => {
                self.begin("string", "set", 2).text("value", value);
                match expiry {
                    Expiry::Clear => self.text("expires", b"never"),
                    Expiry::Keep => self.text("expires", b"keep"),
                    Expiry::At(at) => self.time("expires", *at),
                };
            }
            Effect::Append { value, .. } => {
                _ = self.begin("string", "append", 1).text("value", value)
            }
            Effect::SetRange { offset, value, .. } => {
                self.begin("string", "setrange", 2).number("offset", *offset).text("value", value);
            }
            Effect::IncrBy { delta, .. } => {
                _ = self.begin("string", "incrby", 1).number("by", *delta)
            }
            Effect::HashSet { pairs, .. } | Effect::HashSetAndKeep { pairs, .. } => {
                let expires =
                    if matches!(effect, Effect::HashSet { .. }) { "never" } else { "keep" };
                self.begin("hash", "hset", 1 + pairs.len() / 2).fields(pairs);
                self.text("fields-expire", expires.as_bytes());
            }
            Effect::HashDelete { fields, .. } => {
                self.begin("hash", "hdel", 1 + fields.len()).cause().names(b"field:", fields);
            }
            Effect::HashExpire { fields, .. } => {
                self.begin("hash", "hexpire", fields.len());
                for (at, field) in fields {
                    let at = self.times.to_system(*at).0;
                    self.named(b"field:", field, itoa::Buffer::new().format(at).as_bytes());
                }
            }
            Effect::HashPersist { fields, .. } => {
                self.begin("hash", "hexpire", fields.len());
                fields.iter().for_each(|field| self.named(b"field:", field, b"never"));
            }
            Effect::SetAdd { members, .. } => {
                self.begin("set", "sadd", members.len()).names(b"member:", members);
            }
            Effect::SetRemove { members, .. } => {
                self.begin("set", "srem", members.len()).names(b"member:", members);
            }
            Effect::ZsetAdd { members, .. } => {
                self.begin("zset", "zadd", members.len());
                for (score, member) in members {
                    self.named(b"member:", member, &format_double(*score));
                }
            }
            Effect::ZsetRemove { members, .. } => {
                self.begin("zset", "zrem", members.len()).names(b"member:", members);
            }
            Effect::Typed { kind: DataType::Json, edit, .. } => self.of_document(edit),
            Effect::Typed { kind: DataType::Bloom, edit, .. } => self.of_filter(edit),
            _ => self.of_list(effect),
        }
    }

    fn of_list(&mut self, effect: &Effect<'_>) {
        match effect {
            Effect::ListPush { end, values, .. } => {
                let op = if *end == End::Head { "lpush" } else { "rpush" };
                self.begin("list", op, values.len()).items(values);
            }
            Effect::ListPop { end, count, .. } => {
                let op = if *end == End::Head { "lpop" } else { "rpop" };
                self.begin("list", op, 1).number("count", *count);
            }
            Effect::ListSet { index, value, .. } => {
                self.begin("list", "lset", 2).number("index", *index).text("value", value);
            }
            Effect::ListInsert { index, value, .. } => {
                self.begin("list", "linsert", 2).number("index", *index).text("value", value);
            }
            Effect::ListTrim { start, count, .. } => {
                self.begin("list", "ltrim", 2).number("index", *start).number("count", *count);
            }
            Effect::ListRemove { count, value, .. } => {
                self.begin("list", "lrem", 2).number("count", *count).text("value", value);
            }
            _ => self.of_stream(effect),
        }
    }

    /// Only the messages of a stream are in a feed. Its groups and producers are not, nor is a key's clock for eviction.
    fn of_stream(&mut self, effect: &Effect<'_>) {
        match effect {
            Effect::StreamAdd { id, pairs, .. } | Effect::StreamInsert { id, pairs, .. } => {
                self.begin("stream", "xadd", 1 + pairs.len() / 2);
                self.text("message", IdText::of(*id).as_bytes()).fields(pairs);
            }
            Effect::StreamAddNode { first, listpack, .. } => self.of_node(*first, listpack),
            Effect::StreamDelete { ids, .. } => {
                let ids = Vec::from_iter(ids.iter().map(|id| IdText::of(*id).as_bytes().to_vec()));
                self.begin("stream", "xdel", ids.len()).items(&ids);
            }
            Effect::StreamTrim { count, .. } => {
                self.begin("stream", "xtrim", 1).number("count", *count);
            }
            Effect::StreamSet { last_id, .. } => {
                self.begin("stream", "xsetid", 1).text("message", IdText::of(*last_id).as_bytes());
            }
            _ => {}
        }
    }

    fn of_node(&mut self, first: StreamId, listpack: &[u8]) {
        let node = Listpack::from_bytes(listpack).and_then(|it| Node::from_listpack(first, it));
        let node = node.expect("the node was applied");
        let view = node.view(first);
        let messages = std::iter::successors(view.entry(view.first()), |it| view.entry(it.end()));
        let messages = Vec::from_iter(messages.filter(|message| !message.is_deleted));
        self.begin("stream", "xload", messages.iter().map(|message| message.len()).sum());
        for message in messages {
            let prefix = [b"field:", IdText::of(message.id).as_bytes(), b":"].concat();
            for (name, value) in message.pairs() {
                self.named(&prefix, &name.to_vec(), &value.to_vec());
            }
        }
    }

    fn of_document(&mut self, edit: &[u8]) {
        let changes = Changes::of(edit).expect("the edit was applied");
        let whole = changes.whole().and_then(|packed| Change::Set(packed).values().next());
        if let Some((_, document)) = whole {
            self.begin("json", "json.set", 1).text("value", &document.text());
            return;
        }
        let mut steps = Vec::new();
        for (location, change) in changes {
            let mut step = |op: &str, name: Option<&[u8]>, rest: &[Cow<'_, [u8]>]| {
                let path = Json::String(&location.to_path(name)).text();
                let head = [br#"{"op":""#, op.as_bytes(), br#"","path":"#, &path].concat();
                steps.push([head, rest.concat(), b"}".to_vec()].concat());
            };
            let value = Cow::from(br#","value":"#);
            match change {
                Change::Set(_) | Change::Add { .. } => change
                    .values()
                    .for_each(|(name, it)| step("set", name, &[value.clone(), it.text().into()])),
                Change::Remove => step("del", None, &[]),
                Change::Insert { at, .. } => {
                    let values = Vec::from_iter(change.values().map(|(_, value)| value.text()));
                    let index = format!(r#","index":{at},"values":["#).into_bytes();
                    step("insert", None, &[index.into(), values.join(&b',').into(), b"]".into()]);
                }
                Change::Keep { start, count } => {
                    let range = format!(r#","index":{start},"count":{count}"#);
                    step("trim", None, &[range.into_bytes().into()]);
                }
                Change::Append(text) => {
                    step("append", None, &[value, Json::String(text).text().into()]);
                }
            }
        }
        self.begin("json", "json.edit", steps.len()).items(&steps);
    }

    fn of_filter(&mut self, edit: &[u8]) {
        let (mut op, mut items) = ("bf.add", Vec::new());
        for step in Step::all(edit).expect("the edit was applied") {
            match step {
                Step::Create(_) => op = "bf.create",
                Step::Add(item) => items.push(item),
                Step::Reshape(_) => {}
                // Bits without their items, as from RESTORE or in a snapshot.
                Step::Write { .. } => {
                    self.begin("bloom", "reload", 0);
                    return;
                }
            }
        }
        self.begin("bloom", op, items.len()).items(&items);
    }
}

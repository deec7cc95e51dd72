//! XREAD and XREADGROUP.
//!
//! ```text
//!   XREAD        entries behind an ID                                         nothing there: wait for the key
//!   XREADGROUP   `>`  entries behind the group's last ID become pending       nothing there: wait for key or group
//!                     with CLAIM, idle pending entries come first
//!                id   what is pending for the consumer already                always answers
//! ```

use base::UnixMs;
use catalog::versions::ReplyChange;
use store::Stream;
use store::stream::Group;
use wire::effect::{Claim, Effect};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::stream::node::Entry;
use wire::stream::{IdText, StreamId};

use super::claim::{give, once_more};
use super::delete::acknowledge;
use super::{
    feed, ids, put_counted, put_entries, put_entry, put_header, put_id, put_id_and_fields,
};
use crate::data::keyspace::{Class, Keyspace, try_in_parts};
use crate::execution::command::replication::timeout_ms;
use crate::execution::command::{
    Args, Awaited, BlockOn, CmdResult, CommandContext, Stop, TimeoutReply,
};

/// How `>` is written among IDs, as in Redis: nothing is ever behind the largest ID.
const NEW: StreamId = StreamId::MAX;

/// Arguments of both commands.
#[derive(Default)]
pub(super) struct Read<'a> {
    /// Entries of each stream; `None`: all.
    pub(super) count: Option<usize>,
    /// `BLOCK`, with the deadline.
    pub(super) blocks: Option<Option<UnixMs>>,
    pub(super) group: Option<(&'a [u8], &'a [u8])>,
    pub(super) is_noack: bool,
    /// `CLAIM`: pending entries that are idle this long are delivered too.
    pub(super) claim_idle_ms: Option<u64>,
    pub(super) keys: Vec<&'a [u8]>,
    /// The argument of the first ID.
    pub(super) ids_at: usize,
}

impl<'a> Read<'a> {
    fn parse(args: &Args<'a>, is_group: bool, now: UnixMs) -> Result<Read<'a>, Stop> {
        let mut read = Read::default();
        let mut at = 1;
        while at < args.len() {
            let more = args.len() - 1 - at;
            if args.is(at, "BLOCK") && more > 0 {
                let ms = timeout_ms(args, at + 1, now)?;
                read.blocks = Some((ms > 0).then(|| now.plus_ms(ms)));
                at += 1;
            } else if args.is(at, "COUNT") && more > 0 {
                let count = usize::try_from(args.int(at + 1)?).unwrap_or(0);
                read.count = (count > 0).then_some(count);
                at += 1;
            } else if args.is(at, "STREAMS") && more > 0 {
                read.streams(args, at + 1, is_group)?;
                break;
            } else if args.is(at, "GROUP") && more >= 2 {
                only_with_groups("GROUP", is_group)?;
                read.group = Some((args.key(at + 1), args.key(at + 2)));
                at += 2;
            } else if args.is(at, "CLAIM") && more > 0 {
                only_with_groups("CLAIM", is_group)?;
                read.claim_idle_ms = Some(claim_idle_ms(args, at + 1)?);
                at += 1;
            } else if args.is(at, "NOACK") {
                only_with_groups("NOACK", is_group)?;
                read.is_noack = true;
            } else {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        if read.keys.is_empty() {
            return Err(ErrorReply::SYNTAX.into());
        }
        if is_group && read.group.is_none() {
            return Err(ErrorReply::new("ERR Missing GROUP option for XREADGROUP").into());
        }
        Ok(read)
    }

    fn streams(&mut self, args: &Args<'a>, at: usize, is_group: bool) -> Result<(), Stop> {
        let count = args.len() - at;
        if !count.is_multiple_of(2) {
            let (name, symbol) = if is_group { ("xreadgroup", '>') } else { ("xread", '$') };
            let text = format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' \
                 must be specified."
            );
            return Err(ErrorReply::from(text).into());
        }
        self.keys = args.iter_from(at).take(count / 2).collect();
        self.ids_at = at + count / 2;
        Ok(())
    }

    fn has_feed(&self, keys: &Keyspace) -> bool {
        self.keys.iter().any(|key| keys.feeds.all.of_key(key).is_some())
    }

    /// Nothing to read: waits if the client wants to.
    fn wait(&self, cx: &mut CommandContext<'_>, again: Option<Vec<Vec<u8>>>) -> CmdResult {
        let Some(deadline) = self.blocks else {
            cx.reply.null_array();
            return Ok(());
        };
        Err(Stop::Block(BlockOn {
            keys: self.keys.iter().map(|key| key.to_vec()).collect(),
            awaited: match self.group {
                Some(_) => Awaited::Group { claims: self.claim_idle_ms.is_some() },
                None => Awaited::Stream,
            },
            deadline,
            on_timeout: TimeoutReply::NullArray,
            again,
        }))
    }
}

fn claim_idle_ms(args: &Args<'_>, at: usize) -> Result<u64, ErrorReply> {
    let no_number = |_| ErrorReply::new("ERR min-idle-time is not an integer or out of range");
    let negative = |_| ErrorReply::new("ERR min-idle-time must be a positive integer");
    u64::try_from(args.int(at).map_err(no_number)?).map_err(negative)
}

fn only_with_groups(option: &str, is_group: bool) -> Result<(), Stop> {
    if is_group {
        return Ok(());
    }
    let text = format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    );
    Err(ErrorReply::from(text).into())
}

/// The streams of a reply: a map of their names, in RESP2 an array of pairs.
struct Served {
    /// Bytes of the buffer in front of it.
    at: usize,
    count: usize,
}

impl Served {
    fn begin(reply: &mut ReplyWriter<'_>) -> Served {
        Served { at: reply.buffer().len(), count: 0 }
    }

    /// The entries of `key` follow.
    fn stream(&mut self, reply: &mut ReplyWriter<'_>, key: &[u8]) {
        self.count += 1;
        if reply.protocol() == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
    }

    /// `false`, and no reply, when no stream had anything.
    fn finish(self, reply: &mut ReplyWriter<'_>) -> bool {
        let is_any = self.count > 0;
        if is_any {
            put_header(reply, self.at, |reply| match reply.protocol() {
                Protocol::Resp2 => reply.array(self.count),
                Protocol::Resp3 => reply.map(self.count),
            });
        }
        is_any
    }
}

/// `XREAD [COUNT count] [BLOCK ms] STREAMS key ... id ...`
pub(super) fn xread(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let read = Read::parse(args, false, cx.keys.now())?;
    if read.has_feed(cx.keys) {
        return feed::read(cx, args, &read);
    }
    let mut from = Vec::with_capacity(read.keys.len());
    let mut again = None;
    for (at, key) in (read.ids_at..).zip(&read.keys) {
        let stream = cx.keys.read_stream(key)?;
        let id = match args.key(at) {
            b"$" => stream.map_or(StreamId::MIN, Stream::last_id),
            // The last entry itself, so what is behind the ID before it.
            b"+" => stream
                .and_then(Stream::last_entry_id)
                .map_or(StreamId::MIN, |id| id.previous().expect("no entry has the first ID")),
            b">" => {
                return Err(ErrorReply::new(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                     <group> <consumer> option.",
                )
                .into());
            }
            _ => ids::strict(args, at, 0)?,
        };
        if matches!(args.key(at), b"$" | b"+") {
            // A later run must not begin where the stream ends then.
            let words = again.get_or_insert_with(|| {
                args.iter_from(0).map(<[u8]>::to_vec).collect::<Vec<Vec<u8>>>()
            });
            words[at] = IdText::of(id).as_bytes().to_vec();
        }
        from.push(id);
    }
    let mut served = Served::begin(&mut cx.reply);
    for (key, after) in read.keys.iter().zip(from) {
        let stream = cx.keys.view_stream(key)?;
        let Some(stream) = stream.filter(|stream| has_behind(stream, after)) else { continue };
        let start = after.next().expect("an entry is behind it");
        served.stream(&mut cx.reply, key);
        put_entries(&mut cx.reply, stream.range(start, StreamId::MAX), read.count);
    }
    if served.finish(&mut cx.reply) { Ok(()) } else { read.wait(cx, again) }
}

fn has_behind(stream: &Stream, id: StreamId) -> bool {
    stream.last_entry_id().is_some_and(|last| last > id)
}

/// `XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM ms] [NOACK] STREAMS key ... id ...`
pub(super) fn xreadgroup(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let read = Read::parse(args, true, cx.keys.now())?;
    if read.has_feed(cx.keys) {
        return feed::read(cx, args, &read);
    }
    let (group, consumer) = read.group.expect("parsed for this command");
    let mut from = Vec::with_capacity(read.keys.len());
    for (at, key) in (read.ids_at..).zip(&read.keys) {
        let stream = cx.keys.read_stream(key)?;
        if stream.and_then(|stream| stream.group(group)).is_none() {
            let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
            let text = format!(
                "NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option"
            );
            return Err(ErrorReply::from(text).into());
        }
        from.push(match args.key(at) {
            b">" => NEW,
            symbol @ (b"$" | b"+") => return Err(meaningless(symbol)),
            _ => ids::strict(args, at, 0)?,
        });
    }
    let mut served = Served::begin(&mut cx.reply);
    for (key, after) in read.keys.iter().zip(from) {
        let Read { is_noack, claim_idle_ms, .. } = read;
        let count = read.count.unwrap_or(usize::MAX);
        let reader = Reader { key, group, consumer, count, is_noack, claim_idle_ms };
        match after {
            NEW => reader.read_next(cx, &mut served)?,
            _ => reader.read_pending(cx, &mut served, after)?,
        }
    }
    if served.finish(&mut cx.reply) { Ok(()) } else { read.wait(cx, None) }
}

fn meaningless(symbol: &[u8]) -> Stop {
    let symbol = String::from_utf8_lossy(symbol);
    let text = format!(
        "ERR The {symbol} ID is meaningless in the context of XREADGROUP: you want to read the \
         history of this consumer by specifying a proper ID, or use the > ID to get new messages. \
         The {symbol} ID would just return an empty result set."
    );
    ErrorReply::from(text).into()
}

/// One consumer at one stream, whose group was found there.
struct Reader<'a> {
    key: &'a [u8],
    group: &'a [u8],
    consumer: &'a [u8],
    count: usize,
    is_noack: bool,
    claim_idle_ms: Option<u64>,
}

impl Reader<'_> {
    fn look<'k>(&self, keys: &'k Keyspace) -> Result<Option<(&'k Stream, &'k Group)>, Stop> {
        let stream = keys.view_stream(self.key)?;
        Ok(stream.and_then(|stream| Some((stream, stream.group(self.group)?))))
    }

    /// Whether entries wait below the position. They outlast a leave from the global instance, and a clone has them too.
    fn has_waiting(&self, keys: &Keyspace) -> Result<bool, Stop> {
        Ok(self.look(keys)?.is_some_and(|(_, group)| merge::waiting(group).next().is_some()))
    }

    /// Creates the consumer, or notes that it was here.
    fn meet(&self, keys: &mut Keyspace) -> Result<(), Stop> {
        let Reader { key, group, consumer, .. } = *self;
        let is_there =
            self.look(keys)?.is_some_and(|(_, found)| found.consumer(consumer).is_some());
        if is_there {
            keys.see_consumer(key, group, consumer);
        } else {
            let seen = keys.now();
            keys.apply(Effect::StreamSetConsumer { key, group, consumer, seen, active: None })?;
            keys.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        Ok(())
    }

    /// Serves `>`: the entries that CLAIM takes over, and then new entries.
    fn read_next(mut self, cx: &mut CommandContext<'_>, served: &mut Served) -> CmdResult {
        let at = cx.reply.buffer().len();
        let mut count = self.claim_idle_ms.map_or(Ok(0), |idle_ms| self.claim(cx, idle_ms))?;
        self.count -= count;
        if self.count > 0 {
            count += match cx.keys.is_global() || self.has_waiting(cx.keys)? {
                true => self.read_new_in_region(cx)?,
                false => self.read_new(cx)?,
            };
        }
        if count > 0 {
            put_header(&mut cx.reply, at, |reply| {
                served.stream(reply, self.key);
                reply.array(count);
            });
        }
        Ok(())
    }

    /// Takes over the entries that have been pending for at least `idle_ms`, oldest first. Returns their number.
    fn claim(&self, cx: &mut CommandContext<'_>, idle_ms: u64) -> Result<usize, Stop> {
        let Reader { key, group, consumer, .. } = *self;
        let now = cx.keys.now();
        self.meet(cx.keys)?;
        let Some((stream, found)) = self.look(cx.keys)? else { return Ok(0) };
        let idle =
            found.pending_by_time().take_while(|(at, _)| at.0 <= now.0.saturating_sub(idle_ms));
        // Trimmed entries may stay pending for ever, so they are skipped without a look-up.
        let idle = idle.filter(|(_, id)| *id >= stream.first_id());
        let idle = idle.filter_map(|(_, id)| Some((stream.entry(id)?, found.find_pending(id)?)));
        let mut claims = Vec::new();
        for (entry, pending) in idle.take(self.count) {
            put_with_history(&mut cx.reply, &entry, now.0 - pending.at.0, pending.count);
            claims.push(Claim { id: entry.id, at: now, count: once_more(pending.count) });
        }
        cx.keys.check_room(claims.iter().map(|_| size_of::<Claim>()))?;
        if !claims.is_empty() {
            cx.keys.apply(Effect::StreamSetConsumer {
                key,
                group,
                consumer,
                seen: now,
                active: Some(now),
            })?;
        }
        give(cx.keys, [key, group, consumer], claims.iter().copied())?;
        Ok(claims.len())
    }

    fn put_new(&self, reply: &mut ReplyWriter<'_>, entry: &Entry<'_>) {
        match self.claim_idle_ms {
            Some(_) => put_with_history(reply, entry, 0, 0),
            None => put_entry(reply, entry),
        }
    }

    /// Writes the entries that nobody in the group has got, and returns their number.
    fn read_new(&self, cx: &mut CommandContext<'_>) -> Result<usize, Stop> {
        let Reader { key, group, consumer, .. } = *self;
        let at = cx.keys.now();
        let found = self.look(cx.keys)?.filter(|(stream, found)| has_behind(stream, found.last_id));
        let Some((stream, found)) = found else { return self.meet(cx.keys).map(|()| 0) };
        let is_new = found.consumer(consumer).is_none();
        let start = found.last_id.next().expect("an entry is behind it");
        let (mut position, mut read) = (found.last_id, found.entries_read);
        // Each with how many the group has read when it has got this one.
        let mut got = Vec::new();
        for entry in stream.range(start, StreamId::MAX).take(self.count) {
            (position, read) =
                (entry.id, read_after(&cx.reply, stream, (position, read), entry.id));
            got.push((entry.id, read));
            self.put_new(&mut cx.reply, &entry);
        }
        let count = got.len();
        if self.is_noack {
            self.meet(cx.keys)?;
            let (last_id, entries_read) = *got.last().expect("an entry is behind the last ID");
            cx.keys.apply(Effect::StreamSetGroup { key, group, last_id, entries_read })?;
            return Ok(count);
        }
        try_in_parts(
            got.into_iter(),
            |_| size_of::<StreamId>(),
            |part| {
                let (last_id, entries_read) = *part.last().expect("a part is not empty");
                let ids = part.iter().map(|(id, _)| *id).collect();
                cx.keys.apply(Effect::StreamDeliver {
                    key,
                    group,
                    consumer,
                    at,
                    last_id,
                    entries_read,
                    ids,
                })
            },
        )?;
        if is_new {
            cx.keys.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        Ok(count)
    }

    /// As `read_new`, in a global instance. The entries that wait below the position come first, and NOACK is an
    /// acknowledgement: to other regions a new position would be a SETID.
    #[inline(never)]
    fn read_new_in_region(&self, cx: &mut CommandContext<'_>) -> Result<usize, Stop> {
        let Reader { key, group, consumer, .. } = *self;
        let at = cx.keys.now();
        self.meet(cx.keys)?;
        let Some((stream, found)) = self.look(cx.keys)? else { return Ok(0) };
        let (mut got, mut done) = (Vec::new(), Vec::new());
        let waiting = merge::waiting(found).filter_map(|id| {
            let entry = stream.entry(id);
            done.extend(entry.is_none().then_some(id));
            entry
        });
        let new = found.last_id.next().into_iter().flat_map(|id| stream.range(id, StreamId::MAX));
        let (mut last_id, mut read) = (found.last_id, found.entries_read);
        for entry in waiting.chain(new).take(self.count) {
            if entry.id > last_id {
                (last_id, read) =
                    (entry.id, read_after(&cx.reply, stream, (last_id, read), entry.id));
            }
            got.push((entry.id, last_id, read));
            self.put_new(&mut cx.reply, &entry);
        }
        let count = got.len();
        if self.is_noack {
            done.extend(got.iter().map(|(id, ..)| *id));
        }
        try_in_parts(
            got.into_iter(),
            |_| size_of::<StreamId>(),
            |part| {
                let (_, last_id, entries_read) = *part.last().expect("a part is not empty");
                let ids = part.iter().map(|(id, ..)| *id).collect();
                cx.keys.apply(Effect::StreamDeliver {
                    key,
                    group,
                    consumer,
                    at,
                    last_id,
                    entries_read,
                    ids,
                })
            },
        )?;
        acknowledge(cx.keys, key, group, done)?;
        Ok(count)
    }

    /// What is pending for the consumer behind an ID: it is delivered once more. Of entries that were deleted
    /// meanwhile only the ID is left.
    fn read_pending(
        &self,
        cx: &mut CommandContext<'_>,
        served: &mut Served,
        after: StreamId,
    ) -> Result<(), Stop> {
        let Reader { key, group, consumer, .. } = *self;
        let at = cx.keys.now();
        self.meet(cx.keys)?;
        let Some((stream, found)) = self.look(cx.keys)? else { return Ok(()) };
        let Some(owner) = found.consumer(consumer) else { return Ok(()) };
        served.stream(&mut cx.reply, key);
        let start = after.next().expect("the largest ID means new entries");
        let mut claims = Vec::new();
        put_counted(&mut cx.reply, |reply| {
            let pending = owner.pending_from(start).take(self.count);
            pending.map(|id| claims.extend(put_again(reply, stream, found, id, at))).count()
        });
        // The same stream may be named many times.
        cx.keys.check_room(claims.iter().map(|_| size_of::<Claim>()))?;
        give(cx.keys, [key, group, consumer], claims.into_iter())?;
        Ok(())
    }
}

/// An entry as CLAIM returns it: with its idle time and the number of earlier deliveries.
fn put_with_history(reply: &mut ReplyWriter<'_>, entry: &Entry<'_>, idle_ms: u64, deliveries: u64) {
    reply.array(4);
    put_id_and_fields(reply, entry);
    reply.integer(idle_ms.cast_signed());
    reply.integer(deliveries.cast_signed());
}

/// Writes a pending entry; how it counts from now on, if it is still there.
fn put_again(
    reply: &mut ReplyWriter<'_>,
    stream: &Stream,
    group: &Group,
    id: StreamId,
    at: UnixMs,
) -> Option<Claim> {
    let Some(entry) = stream.entry(id) else {
        reply.array(2);
        put_id(reply, id);
        reply.null_array();
        return None;
    };
    put_entry(reply, &entry);
    let count = group.find_pending(id).map_or(0, |pending| pending.count);
    Some(Claim { id, at, count: once_more(count) })
}

/// The `entries-read` of a group that goes from `position` to the entry `id`.
fn read_after(
    reply: &ReplyWriter<'_>,
    stream: &Stream,
    (position, read): (StreamId, Option<u64>),
    id: StreamId,
) -> Option<u64> {
    let is_stale = ReplyChange::TrimmedLag.is_in(reply.version()) && stream.has_gap_after(position);
    stream.read_with(read.filter(|_| !is_stale), id)
}

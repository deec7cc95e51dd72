//! Reports of all shards as one: what was slow or denied, latencies, advice.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::is_nothing;
use super::merge::Merge;
use super::raw::{Piece, Raw, UNEXPECTED, check_all};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Report {
    /// SLOWLOG GET: the newest `count` entries.
    SlowCommands { count: usize },
    /// ACL LOG: the newest `count` entries.
    Denials { count: usize },
    /// FUNCTION STATS: of the shard where a function runs.
    Running,
    /// HOTKEYS GET: an entry for each shard that has a recording.
    Recordings,
    /// LATENCY LATEST
    Latest,
    /// LATENCY HISTORY
    History,
    /// LATENCY HISTOGRAM
    Histograms,
    /// Text for people: that of each shard under its number.
    Texts,
}

impl Report {
    pub(super) fn write(
        self,
        replies: &[Vec<u8>],
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), ErrorReply> {
        match self {
            Report::SlowCommands { count } => slow_commands(replies, reply, count),
            Report::Denials { count } => denials(replies, reply, count),
            Report::Running => running(replies, reply),
            Report::Recordings => recordings(replies, reply),
            Report::Latest => latest(replies, reply),
            Report::History => history(replies, reply),
            Report::Histograms => histograms(replies, reply),
            Report::Texts => texts(replies, reply),
        }
    }
}

/// Entries `[id, unix seconds, ...]`. Clients know an entry by its id, so those of different shards must differ.
fn slow_commands(
    replies: &[Vec<u8>],
    reply: &mut ReplyWriter<'_>,
    count: usize,
) -> Result<(), ErrorReply> {
    let shards = i64::try_from(replies.len()).unwrap_or(i64::MAX);
    let mut entries = Vec::new();
    for (shard, bytes) in (0_i64..).zip(replies) {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? {
            let fields = raw.group()?;
            let (id, at) = (raw.integer()?, raw.integer()?);
            let rest = raw.replies(fields.saturating_sub(2))?;
            entries.push((at, id.saturating_mul(shards).saturating_add(shard), fields, rest));
        }
    }
    entries.sort_by_key(|(at, ..)| Reverse(*at));
    entries.truncate(count);
    reply.array(entries.len());
    for (at, id, fields, rest) in entries {
        reply.array(fields);
        reply.integer(id);
        reply.integer(at);
        reply.buffer().extend_from_slice(rest);
    }
    Ok(())
}

fn denials(
    replies: &[Vec<u8>],
    reply: &mut ReplyWriter<'_>,
    count: usize,
) -> Result<(), ErrorReply> {
    let mut entries = Vec::new();
    for bytes in replies {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? {
            let entry = raw.replies(1)?;
            entries.push((updated_at(entry)?, entry));
        }
    }
    entries.sort_by_key(|(at, _)| Reverse(*at));
    entries.truncate(count);
    reply.array(entries.len());
    entries.into_iter().for_each(|(_, entry)| reply.buffer().extend_from_slice(entry));
    Ok(())
}

/// When the same was denied last, as an entry of ACL LOG says.
fn updated_at(entry: &[u8]) -> Result<i64, ErrorReply> {
    let mut raw = Raw(entry);
    let fields = raw.group()? / 2;
    for _ in 0..fields {
        if raw.text()? == b"timestamp-last-updated" {
            return raw.integer();
        }
        raw.replies(1)?;
    }
    Err(UNEXPECTED)
}

fn running(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    check_all(replies)?;
    // The first field, `running_script`, is null where nothing runs.
    let is_busy = |bytes: &&Vec<u8>| {
        let mut raw = Raw(bytes);
        let is_read = raw.group().is_ok() && raw.text().is_ok();
        is_read && matches!(raw.piece(), Ok(Piece::Group(_)))
    };
    let told = replies.iter().find(is_busy).or(replies.first()).ok_or(UNEXPECTED)?;
    reply.buffer().extend_from_slice(told);
    Ok(())
}

fn recordings(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let present: Vec<Vec<u8>> = replies.iter().filter(|it| !is_nothing(it)).cloned().collect();
    if present.is_empty() {
        reply.null();
        return Ok(());
    }
    Merge::Join.write(&present, reply)
}

/// Events `[name, unix seconds, ms, longest ms]`.
fn latest(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut events: BTreeMap<&[u8], ((i64, i64), i64)> = BTreeMap::new();
    for bytes in replies {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? {
            raw.group()?;
            let name = raw.text()?;
            let (sample, longest) = ((raw.integer()?, raw.integer()?), raw.integer()?);
            let event = events.entry(name).or_insert((sample, longest));
            *event = (event.0.max(sample), event.1.max(longest));
        }
    }
    reply.array(events.len());
    for (name, ((at, ms), longest)) in events {
        reply.array(4);
        reply.bulk(name);
        [at, ms, longest].into_iter().for_each(|number| reply.integer(number));
    }
    Ok(())
}

/// Samples `[unix seconds, ms]`, at most one a second.
fn history(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut samples: BTreeMap<i64, i64> = BTreeMap::new();
    for bytes in replies {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? {
            raw.group()?;
            let (at, ms) = (raw.integer()?, raw.integer()?);
            let longest = samples.entry(at).or_insert(ms);
            *longest = ms.max(*longest);
        }
    }
    reply.array(samples.len());
    for (at, ms) in samples {
        reply.array(2);
        reply.integer(at);
        reply.integer(ms);
    }
    Ok(())
}

/// By command: `calls`, and `histogram_usec`, in which each bound has the calls up to it.
fn histograms(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut commands: Vec<(&[u8], i64, BTreeMap<i64, i64>)> = Vec::new();
    for bytes in replies {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? / 2 {
            let name = raw.text()?;
            let known = commands.iter().position(|(known, ..)| *known == name);
            let at = known.unwrap_or(commands.len());
            if known.is_none() {
                commands.push((name, 0, BTreeMap::new()));
            }
            let (_, calls, by_bound) = &mut commands[at];
            raw.group()?;
            raw.text()?;
            *calls += raw.integer()?;
            raw.text()?;
            let mut before = 0;
            for _ in 0..raw.group()? / 2 {
                let (bound, up_to) = (raw.integer()?, raw.integer()?);
                *by_bound.entry(bound).or_default() += up_to - before;
                before = up_to;
            }
        }
    }
    reply.map(commands.len());
    for (name, calls, by_bound) in commands {
        reply.bulk(name);
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(calls);
        reply.bulk(b"histogram_usec");
        reply.map(by_bound.len());
        let mut up_to = 0;
        for (bound, calls) in by_bound {
            up_to += calls;
            reply.integer(bound);
            reply.integer(up_to);
        }
    }
    Ok(())
}

/// An error is the reply only if all shards have one: LATENCY GRAPH has nothing to draw where nothing was slow.
fn texts(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut report = String::new();
    let mut failed = Vec::new();
    for (shard, bytes) in replies.iter().enumerate() {
        let said = Raw(bytes).text().map(String::from_utf8_lossy);
        let text = said.unwrap_or_else(|error| {
            let text = error.to_string();
            failed.push(error);
            text.into()
        });
        report += &format!("shard {shard}:\n{}\n", text.trim_end());
    }
    if failed.len() == replies.len() {
        return Err(failed.into_iter().next().unwrap_or(UNEXPECTED));
    }
    reply.verbatim("txt", report.as_bytes());
    Ok(())
}

//! Reads a stream in parts: its entries, its counters, and its groups with their consumers and pending entries.

use base::UnixMs;
use base::clock::unix_ms;
use store::Store as Data;
use wire::effect::{Claim, Effect};
use wire::resp::response::Response;
use wire::stream::{Sequence, StreamId};

use super::{Call, KEY, Pace, add, texts};

pub(super) fn fetch<E>(
    call: &mut Call<'_, E>,
    key: &[u8],
    pace: Pace,
    data: &mut Data,
) -> Result<(), E> {
    let facts = call(&[b"XINFO", b"STREAM", key])?;
    let Some(last_id) = id(facts.get("last-generated-id")) else { return Ok(()) };
    pages(call, (&[b"XRANGE", key], &[b"COUNT"]), pace, |id, entry| {
        let pairs = entry.first().map(texts).unwrap_or_default();
        if !pairs.is_empty() && pairs.len().is_multiple_of(2) {
            add(data, &Effect::StreamAdd { key: KEY, id, pairs });
        }
    })?;
    let max_deleted = id(facts.get("max-deleted-entry-id")).unwrap_or_default();
    let entries_added = number(facts.get("entries-added").or(facts.get("length"))).unwrap_or(0);
    add(data, &Effect::StreamSet { key: KEY, last_id, max_deleted, entries_added });
    let groups = call(&[b"XINFO", b"GROUPS", key])?;
    items(&groups).iter().try_for_each(|group| fetch_group(call, (key, group), pace, data))
}

fn fetch_group<E>(
    call: &mut Call<'_, E>,
    (key, facts): (&[u8], &Response),
    pace: Pace,
    data: &mut Data,
) -> Result<(), E> {
    let Some(group) = facts.get("name").and_then(Response::as_bytes) else { return Ok(()) };
    let last_id = id(facts.get("last-delivered-id")).unwrap_or_default();
    let entries_read = number(facts.get("entries-read"));
    add(data, &Effect::StreamSetGroup { key: KEY, group, last_id, entries_read });
    for facts in items(&call(&[b"XINFO", b"CONSUMERS", key, group])?) {
        let name = facts.get("name").and_then(Response::as_bytes);
        if let Some((consumer, seen)) = name.zip(ago(facts.get("idle"))) {
            let active = ago(facts.get("inactive"));
            add(data, &Effect::StreamSetConsumer { key: KEY, group, consumer, seen, active });
        }
    }
    pages(call, (&[b"XPENDING", key, group], &[]), pace, |id, pending| {
        if let [Response::Bulk(consumer), idle, count] = pending
            && let Some((at, count)) = ago(Some(idle)).zip(number(Some(count)))
        {
            let claims = vec![Claim { id, at, count }];
            add(data, &Effect::StreamClaim { key: KEY, group, consumer, claims });
        }
    })
}

/// Sends `head FIRST + option COUNT` until all rows have come. Each row begins with an ID.
fn pages<E>(
    call: &mut Call<'_, E>,
    (head, option): (&[&[u8]], &[&[u8]]),
    mut pace: Pace,
    mut each: impl FnMut(StreamId, &[Response]),
) -> Result<(), E> {
    let mut next = Some(StreamId::MIN);
    while let Some(first) = next.take() {
        let (from, count) = (first.to_string(), pace.count.to_string());
        let page = call(&[head, &[from.as_bytes(), b"+"], option, &[count.as_bytes()]].concat())?;
        for row in items(&page).iter().map(items) {
            if let Some(id) = id(row.first()).filter(|id| *id >= first) {
                each(id, &row[1..]);
                next = id.next().filter(|_| items(&page).len() >= pace.count);
            }
        }
        pace.adapt(&page);
    }
    Ok(())
}

fn items(reply: &Response) -> &[Response] {
    if let Response::Array(items) = reply { items } else { &[] }
}

fn id(reply: Option<&Response>) -> Option<StreamId> {
    let (ms, Sequence::Given(seq)) = StreamId::parse(reply?.as_bytes()?)? else { return None };
    Some(StreamId { ms, seq })
}

fn number(reply: Option<&Response>) -> Option<u64> {
    let Response::Integer(number) = reply? else { return None };
    u64::try_from(*number).ok()
}

fn ago(ms: Option<&Response>) -> Option<UnixMs> {
    Some(UnixMs(unix_ms().0.saturating_sub(number(ms)?)))
}

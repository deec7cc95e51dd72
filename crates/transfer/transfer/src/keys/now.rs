//! What keys of the running instance are like now.

use api::ShardMemory;
use base::{Grouping, ShardId, Times, UnixMs};
use image::{decode, encode};
use store::{Entry, Thresholds, digest};
use wire::rdb::dump;
use wire::resp::response::Response;

use super::link::Link;
use super::parts;
use crate::error::TransferError;

/// Values that take more memory are read and written in parts (bytes).
pub(super) const LARGE_BYTES: usize = 1 << 20;

/// By which two keys are compared. Times are those of people's clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Print {
    /// Of the value.
    digest: u64,
    deadline: Option<UnixMs>,
}

/// What a key is to become: its print, and a payload for RESTORE, if it is not too large.
pub(super) fn wanted(entry: &Entry, times: Times) -> (Print, Vec<u8>) {
    let payload = encode::dump(entry.value(), times);
    let digest = of_payload(&payload).unwrap_or_else(|| digest::of_value(entry.value()));
    (Print { digest, deadline: entry.expiry().map(|at| times.to_system(at)) }, payload)
}

/// The digest of the value in a payload.
pub(super) fn of_payload(payload: &[u8]) -> Option<u64> {
    let mut value = dump::open(payload).ok()?;
    let body = decode::body(&mut value, &Thresholds::default())?;
    Some(digest::of_value(body.value()))
}

/// The memory of a shard before the restore. `None`: it has no `maxmemory`.
pub(super) fn memory(
    link: &mut Link,
    shard: ShardId,
) -> Result<Option<ShardMemory>, TransferError> {
    let info = link.call(&[b"INFO", b"memory"])?;
    let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
    let field =
        |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let number = |name: &str| field(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
    let max_bytes = number("maxmemory");
    Ok((max_bytes > 0).then(|| ShardMemory {
        shard,
        used_bytes: number("used_memory").saturating_sub(number("mem_not_counted_for_evict")),
        max_bytes,
        added_bytes: 0,
        freed_bytes: 0,
        evicts: field("maxmemory_policy").is_some_and(|policy| policy != "noeviction"),
    }))
}

/// The key groups that are in force at the master.
pub(super) fn grouping(link: &mut Link) -> Result<Grouping, TransferError> {
    let info = link.call(&[b"INFO"])?;
    let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
    let text =
        info.lines().find_map(|line| line.strip_prefix(Grouping::INFO_FIELD)?.strip_prefix(':'));
    Ok(text.and_then(|it| Grouping::parse(it.as_bytes())).unwrap_or_default())
}

/// The bytes in a reply to MEMORY USAGE.
pub(super) fn bytes_of(usage: &Response) -> u64 {
    match usage {
        Response::Integer(bytes) => u64::try_from(*bytes).unwrap_or(0),
        _ => 0,
    }
}

/// What these keys are like, and the memory that each takes; `None`: it is not there.
pub(super) fn look(
    link: &mut Link,
    keys: &[&[u8]],
) -> Result<Vec<Option<(Print, u64)>>, TransferError> {
    for key in keys {
        link.queue(&[b"MEMORY", b"USAGE", key]);
        link.queue(&[b"PEXPIRETIME", key]);
    }
    let facts = link.exchange()?;
    let (facts, _) = facts.as_chunks::<2>();
    let is_large = |size: &Response| bytes_of(size) > LARGE_BYTES as u64;
    for (key, [size, _]) in keys.iter().zip(facts) {
        if !is_large(size) {
            link.queue(&[b"DUMP", key]);
        }
    }
    let mut payloads = link.exchange()?.into_iter();
    let mut prints = Vec::with_capacity(keys.len());
    for (key, [size, deadline]) in keys.iter().zip(facts) {
        let digest = if is_large(size) {
            parts::fetch(link, key)?
        } else {
            payloads.next().as_ref().and_then(Response::as_bytes).and_then(of_payload)
        };
        let deadline = match deadline {
            Response::Integer(at) => u64::try_from(*at).ok().map(UnixMs),
            _ => None,
        };
        prints.push(digest.map(|digest| (Print { digest, deadline }, bytes_of(size))));
    }
    Ok(prints)
}

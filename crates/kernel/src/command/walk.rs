//! Walks through the keys of a database: SCAN, KEYS, RANDOMKEY.
//!
//! Due keys are passed over; RANDOMKEY removes those that it draws. SCAN removes those that it met when the step is done: a walk is no place to change the table
//! that is walked.
//!
//! Proxies and config servers ask for `SCAN cursor ACROSS SHARDS ...`. Such a call stops at the first slot that this shard does not
//! serve, and returns the cursor of that slot. So they skip no slot, even if their routes are old. For all other clients SCAN visits the
//! keys of this node, and then returns 0. Their cursors are short, so that they fit a double.

use base::{Slot, UnixMs, glob};
use catalog::routing::{ACROSS_SHARDS, full_cursor, short_cursor};
use store::Entry;
use wire::listpack::Element;

use super::scan::{Body, Scan};
use super::{Args, Binding, CmdResult, CommandContext, Handler};

pub(crate) const COMMANDS: &[Binding] = &[
    ("scan", Handler::Data(scan)),
    ("keys", Handler::Data(keys)),
    ("randomkey", Handler::Data(randomkey)),
];

/// Keys drawn before RANDOMKEY gives up finding one that is not due.
const DRAWS_MAX: usize = 100;

fn is_alive(entry: &Entry, now: UnixMs) -> bool {
    entry.expiry().is_none_or(|at| at > now)
}

fn scan(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (mut kind, mut is_across) = (None, false);
    let may_cross = cx.session.scans_all_shards();
    let mut scan = Scan::parse_with(args, 1, None, |at| {
        if args.is(at, "type") {
            kind = Some(args.key(at + 1));
            return true;
        }
        is_across = at == 2 && may_cross && [args.key(at), args.key(at + 1)] == ACROSS_SHARDS;
        is_across
    })?;
    if !is_across {
        scan.cursor = full_cursor(scan.cursor);
    }
    let (keys, now) = (&*cx.keys, cx.keys.now());
    // Who asks goes on at another shard from there.
    let end = if is_across { keys.first_unseen(scan.cursor) } else { None };
    let is_wanted = |entry: &Entry| {
        let is_kind = |kind: &[u8]| kind.eq_ignore_ascii_case(entry.kind().name().as_bytes());
        kind.is_none_or(is_kind) && scan.takes(Element::Bytes(entry.key()))
    };
    let mut body = Body::new(cx.reply.protocol());
    let mut due: Vec<Box<[u8]>> = Vec::new();
    let cursor = scan.run(|cursor| {
        let mut visited = 0;
        let visit = |entry: &Entry| {
            visited += 1;
            if !is_alive(entry, now) {
                due.push(Box::from(entry.key()));
            } else if is_wanted(entry) {
                body.add(|reply| reply.bulk(entry.key()));
            }
        };
        let next = match end {
            None => keys.scan_seen(keys.db(), cursor, visit),
            Some(end) => keys.store().db(keys.db()).scan_before(end, cursor, visit),
        };
        // A step that does not change the short cursor must not be the last one: the scan would stand still.
        (next, if short_cursor(next) > short_cursor(scan.cursor) { visited } else { 0 })
    });
    let cursor = if cursor == 0 { end.map_or(0, Slot::cursor) } else { cursor };
    body.finish(&mut cx.reply, if is_across { cursor } else { short_cursor(cursor) });
    due.iter().for_each(|key| cx.keys.settle(key));
    Ok(())
}

fn keys(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (pattern, now) = (args.key(1), cx.keys.now());
    let is_wanted = |entry: &&Entry| {
        is_alive(entry, now) && (pattern == b"*" || glob::matches(pattern, entry.key(), false))
    };
    let found: Vec<&Entry> = cx.keys.iter_seen(cx.keys.db()).filter(is_wanted).collect();
    cx.reply.array(found.len());
    for entry in found {
        cx.reply.bulk(entry.key());
    }
    Ok(())
}

/// Due keys that are drawn are removed. A database that seems full of them is answered like an empty one.
fn randomkey(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    let (number, now) = (cx.keys.db(), cx.keys.now());
    for _ in 0..DRAWS_MAX {
        let Some(entry) = cx.keys.draw_seen(number) else { break };
        if is_alive(entry, now) {
            cx.reply.bulk(entry.key());
            return Ok(());
        }
        let key = entry.key().to_vec();
        cx.keys.settle(&key);
    }
    cx.reply.null();
    Ok(())
}

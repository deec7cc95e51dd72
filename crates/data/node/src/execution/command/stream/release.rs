//! XNACK: a consumer gives pending entries back, so that other consumers can claim them at once.

use std::collections::BTreeMap;

use base::UnixMs;
use wire::effect::{Claim, Effect};
use wire::resp::reply::ErrorReply;
use wire::stream::StreamId;

use super::claim::{DELIVERIES_MAX, give};
use super::ids;
use super::pending::no_group;
use crate::execution::command::{Args, CmdResult, CommandContext, Stop, bounds};

/// How a release changes the count of deliveries.
#[derive(Clone, Copy)]
enum Deliveries {
    OneLess,
    Unchanged,
    Exactly(u64),
}

struct Release {
    deliveries: Deliveries,
    ids: Vec<StreamId>,
    /// Entries that are not pending are released as well.
    is_forced: bool,
}

impl Release {
    fn parse(args: &Args<'_>) -> Result<Release, Stop> {
        let error = |text| Stop::Error(ErrorReply::new(text));
        let mut deliveries = match () {
            () if args.is(3, "SILENT") => Deliveries::OneLess,
            () if args.is(3, "FAIL") => Deliveries::Unchanged,
            () if args.is(3, "FATAL") => Deliveries::Exactly(DELIVERIES_MAX),
            () => return Err(error("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let (mut at, mut listed, mut is_forced) = (4, None, false);
        while at < args.len() {
            let has_value = at + 1 < args.len();
            if args.is(at, "IDS") && has_value {
                let count =
                    bounds::at_least(args, at + 1, 1, "ERR numids must be a positive integer")?;
                at += 2;
                if count > args.len() - at {
                    return Err(error("ERR number of IDs doesn't match numids"));
                }
                listed = Some(at..at + count);
                at += count;
            } else if args.is(at, "RETRYCOUNT") && has_value {
                let count = u64::try_from(args.int(at + 1)?);
                let count =
                    count.map_err(|_| error("ERR Invalid RETRYCOUNT value, must be >= 0"))?;
                deliveries = Deliveries::Exactly(count);
                at += 2;
            } else if args.is(at, "FORCE") {
                is_forced = true;
                at += 1;
            } else {
                let option = String::from_utf8_lossy(args.key(at));
                return Err(Stop::Error(
                    format!("ERR Unrecognized XNACK option '{option}'").into(),
                ));
            }
        }
        let listed = listed.ok_or_else(|| error("ERR syntax error, expected IDS keyword"))?;
        Ok(Release { deliveries, ids: ids::list(args, listed)?, is_forced })
    }
}

/// `XNACK key group SILENT|FAIL|FATAL IDS count id ... [RETRYCOUNT count] [FORCE]`
pub(super) fn xnack(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, group) = (args.key(1), args.key(2));
    // A released entry has no owner. The store records that as the consumer with the empty name, and the time 0.
    let (consumer, at) = (b"".as_slice(), UnixMs(0));
    let found = cx.keys.peek_stream(key)?.and_then(|stream| Some((stream, stream.group(group)?)));
    let (stream, found) = found.ok_or_else(|| no_group(key, group))?;
    let release = Release::parse(args)?;
    let (mut counts, mut released) = (BTreeMap::<StreamId, u64>::new(), 0);
    for id in release.ids {
        let pending = || found.find_pending(id).map(|pending| pending.count);
        let forced = || (release.is_forced && stream.entry(id).is_some()).then_some(0);
        let Some(before) = counts.get(&id).copied().or_else(pending).or_else(forced) else {
            continue;
        };
        let count = match release.deliveries {
            Deliveries::OneLess => before.saturating_sub(1),
            Deliveries::Unchanged => before,
            Deliveries::Exactly(count) => count,
        };
        counts.insert(id, count);
        released += 1;
    }
    let has_placeholder = found.consumer(consumer).is_some();
    cx.keys.check_room(counts.values().map(|_| size_of::<Claim>()))?;
    if released > 0 {
        if !has_placeholder {
            cx.keys.apply(Effect::StreamSetConsumer {
                key,
                group,
                consumer,
                seen: at,
                active: None,
            })?;
        }
        let claims = counts.into_iter().map(|(id, count)| Claim { id, at, count });
        give(cx.keys, [key, group, consumer], claims)?;
        let db = cx.keys.db();
        cx.keys.interest.arrived(db, key);
    }
    cx.reply.count(released);
    Ok(())
}

//! The commands that read an index.

use std::sync::Arc;

use catalog::KeyFlag;
use catalog::routing::{PARTS_DO_NOT_FIT, SearchRound};
use search::{Halt, Index, Kind, Part, Request, Schema, Selected, Selection, resolve};
use wire::resp::reply::ErrorReply;

use super::{Call, await_index, begin_wait, check_rights, may_park, park};
use crate::clock::awake_clock;
use crate::command::{Args, CmdResult, NodeContext, Stop};
use crate::searches::{SLICE, Wait};

/// After this many selections whose hits have changed meanwhile, the executor selects by itself.
const ATTEMPTS_MAX: u8 = 3;
/// Libraries compare the error of FT.INFO with these words.
const UNKNOWN_INDEX: ErrorReply = ErrorReply::new("Unknown index name");

/// The serial and the schema of an index that the user may read.
fn open(
    cx: &mut NodeContext<'_>,
    args: &Args<'_>,
    name: &[u8],
) -> Result<(u64, Arc<Schema>), Stop> {
    let db = cx.command.keys.db();
    let (serial, schema) =
        cx.node.searches.indexes.schema(cx.command.keys.store_mut(), db, name)?;
    check_rights(cx, args, &schema, KeyFlag::Access).map(|()| (serial, schema))
}

pub(super) fn run(cx: &mut NodeContext<'_>, args: &Args<'_>, kind: Kind) -> CmdResult {
    let call = Call::of(cx, args)?;
    let (request, db) = (Request::parse(kind, &call.words)?, cx.command.keys.db());
    let mut wait = begin_wait(cx, request.timeout_ms);
    if kind == Kind::Info && resolve(cx.command.keys.store().db(db), request.index).is_err() {
        return Err(UNKNOWN_INDEX.into());
    }
    let ((serial, schema), until) = (open(cx, args, request.index)?, wait.until);
    wait.index = serial;
    let parts = if call.round == Some(SearchRound::Finish) {
        fitting_parts(&call)?
    } else {
        let grouping = if call.round.is_some() { steady_grouping(cx, &mut wait)? } else { 0 };
        let (mut part, has_counts) = own_part(cx, (&call, &request, &schema), wait)?;
        if call.round.is_some() {
            part.grouping = grouping;
            if has_counts {
                cx.command.reply.array(1);
            }
            cx.command.reply.bulk(&cx.command.keys.temporary(part.encode()));
            part.discard(cx.command.keys.store().graveyard());
            return Ok(());
        }
        vec![part]
    };
    let (store, reply) = (cx.command.keys.store(), &mut cx.command.reply);
    let index = (&resolve(store.db(db), request.index)?, &*schema);
    if let Some(rows) = search::finish(
        &request,
        index,
        parts,
        (store.graveyard(), &|| awake_clock() >= until),
        reply,
    )? {
        let moment = (cx.command.keys.rng().next_u64(), cx.command.keys.now());
        cx.node.searches.cursors.open(serial, rows, moment, reply)?;
    }
    Ok(())
}

/// The parts in the messages of a round.
fn fitting_parts(call: &Call<'_>) -> Result<Vec<Part>, ErrorReply> {
    let parts =
        call.messages.iter().map(|message| Part::decode(message)).collect::<Option<Vec<_>>>();
    let parts = parts.ok_or(ErrorReply::new("ERR the part of a shard is malformed"))?;
    if Part::fit(&parts) { Ok(parts) } else { Err(PARTS_DO_NOT_FIT) }
}

/// The checksum of the key groups, unless they have changed during this query, or in a transaction that is still open.
/// Such a transaction may have taken keys out of one shard, and not yet put these keys into another shard.
fn steady_grouping(cx: &mut NodeContext<'_>, wait: &mut Wait) -> Result<u64, ErrorReply> {
    let (keys, settled) = (&*cx.command.keys, &mut cx.node.searches.settled_grouping);
    let grouping = keys.grouping();
    let checksum =
        if grouping.is_empty() { 0 } else { wire::rdb::crc64(grouping.to_string().as_bytes()) };
    if !keys.transactions.table.is_all_locked() {
        *settled = checksum;
    }
    let is_steady = checksum == *settled && checksum == *wait.grouping.get_or_insert(checksum);
    if is_steady { Ok(checksum) } else { Err(PARTS_DO_NOT_FIT) }
}

/// Also returns whether the part has only the counts of words.
fn own_part(
    cx: &mut NodeContext<'_>,
    (call, request, schema): (&Call<'_>, &Request<'_>, &Schema),
    wait: Wait,
) -> Result<(Part, bool), Stop> {
    let (db, until) = (cx.command.keys.db(), wait.until);
    if let Kind::Info | Kind::TagValues = request.kind {
        let is_enough = match request.kind {
            Kind::Info => |status: &search::Status| status.is_current || status.scan.is_some(),
            _ => |status: &search::Status| status.is_current,
        };
        let Some(status) = await_index(cx, request.index, &wait, is_enough)? else {
            return Err(park(cx, wait));
        };
        let resolved = resolve(cx.command.keys.store().db(db), request.index)?;
        let part = match request.kind {
            Kind::Info => Part::of_info(&resolved, &status),
            _ => Part::of_tags(request, &resolved, &status.index)?,
        };
        return Ok((part, false));
    }
    let plan = || {
        let mut selection = request.selection(schema)?;
        if call.round.is_some() && selection.needs_counts() {
            selection.only_counts = call.messages.is_empty();
            if !selection.only_counts {
                selection.counts = Some(Part::counts(&fitting_parts(call)?));
            }
        }
        Ok(selection)
    };
    let selection = plan()?;
    let (index, selected) = select(cx, request.index, (&selection, &plan), wait)?;
    if let Some(counts) = Part::of_counts(&selected) {
        return Ok((counts, true));
    }
    let data = (cx.command.keys.store().db(db), cx.command.keys.now());
    let resolved = resolve(data.0, request.index)?;
    let is_over = &|| awake_clock() >= until;
    Ok((Part::of_hits((request, &selection, selected), (&resolved, &index), data, is_over)?, false))
}

/// Hits that agree with the store at this moment. `plan` makes the selection again, for the thread.
fn select(
    cx: &mut NodeContext<'_>,
    name: &[u8],
    (selection, plan): (&Selection, &dyn Fn() -> Result<Selection, Stop>),
    mut wait: Wait,
) -> Result<(Arc<Index>, Selected), Stop> {
    if let Some(running) = wait.running.take() {
        let (keys, result) = (&*cx.command.keys, running.result.try_recv());
        let (resolved, own) =
            (resolve(keys.store().db(keys.db()), name)?, &cx.node.searches.indexes);
        match result {
            Ok(Ok(selected))
                if own.has(&resolved, &running.index)
                    && resolved.is_fresh(&running.index, &selected, keys.now()) =>
            {
                return Ok((Arc::clone(&running.index), selected));
            }
            Ok(Err(Halt::Refused(error))) => return Err(error.into()),
            _ if awake_clock() >= wait.until => return Err(search::TIMEOUT.into()),
            _ => {}
        }
    }
    let Some(status) = await_index(cx, name, &wait, |status| status.is_current)? else {
        return Err(park(cx, wait));
    };
    let may_hand_over =
        may_park(cx) && wait.attempts < ATTEMPTS_MAX && !selection.reads_all_matches();
    let until = if may_hand_over { awake_clock().plus(SLICE).min(wait.until) } else { wait.until };
    match status.index.select(selection, &|| awake_clock() >= until) {
        Ok(selected) => Ok((status.index, selected)),
        Err(Halt::Refused(error)) => Err(error.into()),
        Err(Halt::Overtime) if until == wait.until => Err(search::TIMEOUT.into()),
        Err(Halt::Overtime) => {
            let running =
                cx.node.searches.submit(status.index, plan()?, cx.node.front.net.wake_handle());
            let running = running.map_err(|why| {
                ErrorReply::from(format!("ERR the thread of search cannot start: {why}"))
            })?;
            Err(park(cx, Wait { attempts: wait.attempts + 1, running: Some(running), ..wait }))
        }
    }
}

/// `FT.CURSOR READ index cursor [COUNT count]`
pub(super) fn read_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (serial, _) = open(cx, args, args.key(2))?;
    Ok(cx.node.searches.cursors.read(
        serial,
        &args.from(3),
        cx.command.keys.now(),
        &mut cx.command.reply,
    )?)
}

/// `FT.CURSOR DEL index cursor`
pub(super) fn delete_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (serial, _) = open(cx, args, args.key(2))?;
    cx.node.searches.cursors.delete(serial, args.key(3), cx.command.keys.now())?;
    cx.command.reply.ok();
    Ok(())
}

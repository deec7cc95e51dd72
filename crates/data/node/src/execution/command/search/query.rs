//! The commands that read an index.

use std::sync::Arc;

use base::Awake;
use catalog::KeyFlag;
use catalog::routing::{CONTINUE_CURSOR, PARTS_DO_NOT_FIT, SearchRound};
use search::{
    Finisher, Halt, IsOver, Kind, Opened, Part, Peers, Progress, Reader, Request, Status, resolve,
};
use store::indexes::QueryMemory;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::{
    Call, NEEDS_PROXY, await_index, begin_wait, check_rights, collect, hand_over, may_park, park,
    send, steady_grouping,
};
use crate::basics::clock::awake_clock;
use crate::clients::searches::{SLICE, Stage, Wait};
use crate::execution::command::{Args, CmdResult, NodeContext, Stop};

/// A thread makes the answer of rows that take more memory.
const SHORT_ANSWER_BYTES_MAX: usize = 128 << 10;
/// A write copies no larger value for a query that is in its first attempt. Most such values are no hits.
const KEPT_VALUE_BYTES_MAX: usize = 1 << 20;
/// Libraries compare the error of FT.INFO with these words.
const UNKNOWN_INDEX: ErrorReply = ErrorReply::new("Unknown index name");
const NO_ROOM: ErrorReply = ErrorReply::new(
    "ERR Timeout limit was reached while other queries used the memory for queries. Send fewer large queries at once, or use a larger TIMEOUT",
);

/// An index that the user may read.
fn open(cx: &mut NodeContext<'_>, args: &Args<'_>, name: &[u8]) -> Result<Opened, Stop> {
    let db = cx.command.keys.db();
    let index = cx.node.searches.indexes.open(cx.command.keys.store_mut(), db, name)?;
    check_rights(cx, args, &index.schema, KeyFlag::Access).map(|()| index)
}

/// A parsed command, and the index that the command reads.
struct Query<'q> {
    call: &'q Call<'q>,
    request: &'q Request<'q>,
    index: Opened,
}

/// The rows of an answer.
enum Input {
    Info(Part),
    Hits(Box<Reader>),
    /// The parts of all shards, as a proxy has sent these parts.
    Parts(Vec<Vec<u8>>),
}

/// All that an answer needs beside its rows.
struct Answer {
    finisher: Finisher,
    protocol: Protocol,
    /// A proxy has asked for the part of this shard.
    is_part: bool,
}

pub(super) fn run(cx: &mut NodeContext<'_>, args: &Args<'_>, kind: Kind) -> CmdResult {
    run_call(cx, args, &Call::of(cx, args)?, kind)
}

fn run_call(cx: &mut NodeContext<'_>, args: &Args<'_>, call: &Call<'_>, kind: Kind) -> CmdResult {
    let (request, db) = (&Request::parse(kind, &call.words)?, cx.command.keys.db());
    if kind == Kind::Info && resolve(cx.command.keys.store().db(db), request.index).is_err() {
        return Err(UNKNOWN_INDEX.into());
    }
    let index = open(cx, args, request.index)?;
    let mut wait = begin_wait(cx, index.serial, request.timeout_ms);
    let (query, memory) = (Query { call, request, index }, wait.memory.clone());
    loop {
        let next = match &mut wait.stage {
            Stage::Selecting(task) | Stage::Answering(task) => collect(task, wait.until)?,
            Stage::Reading(_) => memory.measure(|| query.read(cx, &mut wait))?,
            Stage::Answered(..) => break,
            Stage::Begin | Stage::Deleting(_) => memory.measure(|| query.begin(cx, &mut wait))?,
        };
        let Some(next) = next else { return Err(park(cx, wait)) };
        // After a step in a thread, the budget decides when reading goes on.
        let must_ask = wait.is_long
            && matches!((&wait.stage, &next), (Stage::Answering(_), Stage::Reading(_)));
        wait.stage = next;
        if must_ask {
            return Err(park(cx, wait));
        }
    }
    let Stage::Answered(reply, rest) = std::mem::take(&mut wait.stage) else {
        unreachable!("the loop ends with an answer")
    };
    if let Some(rest) = rest {
        cx.node.searches.cursors.keep(
            query.index.id,
            *rest,
            cx.command.keys.now(),
            &mut cx.command.reply,
        )?;
    }
    send(cx, reply);
    Ok(())
}

/// Marks a query as long. Returns whether the budget lets the query begin.
fn is_admitted(cx: &NodeContext<'_>, wait: &mut Wait) -> Result<bool, Stop> {
    wait.is_long = true;
    match cx.node.searches.budget(&cx.node.env, cx.command.keys).admits() {
        false if awake_clock() >= wait.until => Err(NO_ROOM.into()),
        admits => Ok(admits),
    }
}

/// Each step returns the next stage. `None`: the command must be parked.
impl Query<'_> {
    fn begin(&self, cx: &mut NodeContext<'_>, wait: &mut Wait) -> Result<Option<Stage>, Stop> {
        let Query { call, request, .. } = *self;
        let is_finish = call.round == Some(SearchRound::Finish);
        let is_long =
            wait.is_long || is_finish && decoded_bytes(&call.messages) > SHORT_ANSWER_BYTES_MAX;
        if is_long && may_park(cx) && !is_admitted(cx, wait)? {
            return Ok(None);
        } else if is_finish {
            let parts = call.messages.iter().map(|message| message.to_vec()).collect();
            return self.answer(cx, Input::Parts(parts), wait).map(Some);
        }
        let selection = (request.kind != Kind::Info).then(|| self.selection(cx)).transpose()?;
        let fields =
            selection.as_ref().map(|selection| selection.fields_needed(&self.index.schema));
        let is_enough = |status: &Status| match fields {
            None => status.is_current || status.build.is_some(),
            Some(fields) => status.is_current && fields <= status.index.filled_fields(),
        };
        let Some(status) = await_index(cx, request.index, wait, is_enough)? else {
            return Ok(None);
        };
        let grouping = if call.round.is_some() { steady_grouping(cx)? } else { 0 };
        let keys = &*cx.command.keys;
        let resolved = resolve(keys.store().db(keys.db()), request.index)?;
        let Some(selection) = selection else {
            let mut part =
                Part::of_info(&resolved, &status, cx.node.searches.cursors.counts(self.index.id));
            part.grouping = grouping;
            return self.answer(cx, Input::Info(part), wait).map(Some);
        };
        let index = status.index;
        let reader = Reader::new((request, selection), (&resolved, &index), (grouping, keys.now()));
        let (mut reader, until) = (Box::new(reader?), slice_end(cx, wait));
        let is_trial = until < wait.until;
        match reader.select(&index, is_trial, &|| awake_clock() >= until) {
            Ok(()) => Ok(Some(Stage::Reading(reader))),
            Err(Halt::Overtime) if is_trial && !is_admitted(cx, wait)? => Ok(None),
            Err(Halt::Overtime) if is_trial => {
                self.keep_values(cx, &mut reader, wait.is_repeated, &wait.memory)?;
                let task = hand_over(cx, wait, move |is_over| {
                    reader.select(&index, false, is_over)?;
                    Ok(Stage::Reading(reader))
                });
                Ok(Some(Stage::Selecting(task?)))
            }
            Err(halt) => Err(ErrorReply::from(halt).into()),
        }
    }

    fn selection(&self, cx: &NodeContext<'_>) -> Result<search::Selection, ErrorReply> {
        let is_current = cx.command.keys.has_unicode_search;
        let peers = match self.call.round {
            None => Peers::CURRENT,
            // The data browser sends rounds too, but does not continue at a position.
            Some(_) => Peers {
                merge_groups: is_current,
                follow_positions: is_current && cx.command.session.is_proxied,
            },
        };
        let mut selection = self.request.selection(&self.index.schema, peers)?;
        if self.call.round.is_some() && selection.needs_counts() {
            selection.only_counts = self.call.messages.is_empty();
            if !selection.only_counts {
                selection.counts = Some(Part::counts(&fitting_parts(&self.call.messages)?));
            }
        }
        Ok(selection)
    }

    /// Lets the store keep the present values for a query that is about to be parked.
    fn keep_values(
        &self,
        cx: &mut NodeContext<'_>,
        reader: &mut Reader,
        is_repeated: bool,
        memory: &QueryMemory,
    ) -> Result<(), ErrorReply> {
        if reader.view.is_none() {
            let (db, store) = (cx.command.keys.db(), cx.command.keys.store_mut());
            let name = resolve(store.db(db), self.request.index)?.name.to_vec();
            let bytes_max = if is_repeated { usize::MAX } else { KEPT_VALUE_BYTES_MAX };
            reader.view = store.view(db, &name, bytes_max, memory.clone());
        }
        Ok(())
    }

    fn read(&self, cx: &mut NodeContext<'_>, wait: &mut Wait) -> Result<Option<Stage>, Stop> {
        let Stage::Reading(mut reader) = std::mem::take(&mut wait.stage) else {
            unreachable!("the caller checks")
        };
        let (until, keys) = (slice_end(cx, wait), &*cx.command.keys);
        let progress = reader.read(keys.store().db(keys.db()), &|| awake_clock() >= until);
        if progress == Ok(Progress::Done) {
            return self.answer(cx, Input::Hits(reader), wait).map(Some);
        } else if progress == Ok(Progress::Batch) && !may_park(cx) {
            reader.reduce(self.request, &|| awake_clock() >= until)?;
            return Ok(Some(Stage::Reading(reader)));
        }
        self.keep_values(cx, &mut reader, wait.is_repeated, &wait.memory)?;
        // From here on, the wait frees the reader in the background.
        wait.stage = Stage::Reading(reader);
        let progress = progress?;
        if awake_clock() >= wait.until {
            return Err(search::TIMEOUT.into());
        }
        wait.is_repeated |= progress == Progress::Outdated;
        if progress == Progress::Outdated || !wait.is_long && !is_admitted(cx, wait)? {
            wait.restart();
        } else if progress == Progress::Batch
            && let Stage::Reading(mut reader) = std::mem::take(&mut wait.stage)
        {
            let reduce = move |request: &Request<'_>, is_over: IsOver<'_>| {
                reader.reduce(request, is_over).map(|()| Stage::Reading(reader))
            };
            return self.in_thread(cx, wait, reduce).map(Some);
        }
        Ok(None)
    }

    /// Hands a step to a thread, which parses the request again.
    fn in_thread(
        &self,
        cx: &mut NodeContext<'_>,
        wait: &Wait,
        step: impl FnOnce(&Request<'_>, IsOver<'_>) -> Result<Stage, ErrorReply> + Send + 'static,
    ) -> Result<Stage, Stop> {
        let (kind, words) =
            (self.request.kind, Vec::from_iter(self.call.words.iter().map(|word| word.to_vec())));
        let task = hand_over(cx, wait, move |is_over| {
            let words = Vec::from_iter(words.iter().map(Vec::as_slice));
            step(&Request::parse(kind, &words)?, is_over)
        });
        Ok(Stage::Answering(task?))
    }

    fn answer(&self, cx: &mut NodeContext<'_>, input: Input, wait: &Wait) -> Result<Stage, Stop> {
        let (random, keys) = (cx.command.keys.rng().next_u64(), &*cx.command.keys);
        let resolved = resolve(keys.store().db(keys.db()), self.request.index)?;
        let finisher = Finisher {
            name: resolved.name.to_vec(),
            checksum: resolved.checksum(),
            schema: Arc::clone(&self.index.schema),
            graveyard: wait.graveyard.clone(),
            random,
            spent: awake_clock().since(wait.began),
        };
        let is_part = self.call.round == Some(SearchRound::Part);
        let answer = Answer { finisher, protocol: cx.command.reply.protocol(), is_part };
        let (bytes, is_reducing) = match &input {
            Input::Info(_) => (0, false),
            Input::Hits(reader) => (reader.bytes(), reader.is_reducing()),
            Input::Parts(parts) => (decoded_bytes(parts), false),
        };
        let has_steps = is_reducing || self.request.may_finish_slowly() && !is_part;
        if !may_park(cx) || bytes <= SHORT_ANSWER_BYTES_MAX && !has_steps {
            let until = wait.until;
            return Ok(answer.make(self.request, input, &|| awake_clock() >= until)?);
        }
        self.in_thread(cx, wait, move |request, is_over| answer.make(request, input, is_over))
    }
}

/// Decoded rows take about four times the memory of their message.
fn decoded_bytes(messages: &[impl AsRef<[u8]>]) -> usize {
    messages.iter().map(|message| 4 * message.as_ref().len()).sum()
}

/// A command that cannot be parked has only one slice.
fn slice_end(cx: &NodeContext<'_>, wait: &Wait) -> Awake {
    if may_park(cx) { awake_clock().plus(SLICE).min(wait.until) } else { wait.until }
}

impl Answer {
    fn make(
        &self,
        request: &Request<'_>,
        input: Input,
        is_over: IsOver<'_>,
    ) -> Result<Stage, ErrorReply> {
        let mut out = Vec::new();
        let reply = &mut ReplyWriter::new(&mut out, self.protocol);
        let parts = match input {
            Input::Info(part) => vec![part],
            Input::Hits(reader) => {
                if reader.has_only_counts() {
                    reply.array(1);
                }
                vec![reader.into_part(request, is_over)?]
            }
            Input::Parts(parts) => fitting_parts(&parts)?,
        };
        if self.is_part {
            parts.iter().for_each(|part| reply.bulk(&part.encode()));
            return Ok(Stage::Answered(out, None));
        }
        let rest = search::finish(request, &self.finisher, parts, is_over, reply)?;
        Ok(Stage::Answered(out, rest.map(Box::new)))
    }
}

/// The parts in the messages of a round.
fn fitting_parts(messages: &[impl AsRef<[u8]>]) -> Result<Vec<Part>, ErrorReply> {
    let parts = messages.iter().map(|it| Part::decode(it.as_ref())).collect::<Option<Vec<_>>>();
    let parts = parts.ok_or(search::MALFORMED_PART)?;
    if Part::fit(&parts) { Ok(parts) } else { Err(PARTS_DO_NOT_FIT) }
}

/// `FT.CURSOR READ index cursor [COUNT count]`
pub(super) fn read_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let index = open(cx, args, args.key(2))?.id;
    let (now, reply) = (cx.command.keys.now(), &mut cx.command.reply);
    let Some(rest) = cx.node.searches.cursors.read(index, &args.from(3), now, reply)? else {
        return Ok(());
    };
    let words = Vec::from_iter([args.key(2)].into_iter().chain(rest.iter().map(Vec::as_slice)));
    if cx.command.keys.serves_all_slots() {
        return run_call(
            cx,
            args,
            &Call { round: None, messages: Vec::new(), words },
            Kind::Aggregate,
        );
    } else if !cx.command.session.is_proxied {
        return Err(NEEDS_PROXY.into());
    }
    cx.command.reply.array(2 + words.len());
    [CONTINUE_CURSOR, b"FT.AGGREGATE"]
        .iter()
        .chain(&words)
        .for_each(|word| cx.command.reply.bulk(word));
    Ok(())
}

/// `FT.CURSOR DEL index cursor`
pub(super) fn delete_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let index = open(cx, args, args.key(2))?.id;
    cx.node.searches.cursors.delete(index, args.key(3), cx.command.keys.now())?;
    cx.command.reply.ok();
    Ok(())
}

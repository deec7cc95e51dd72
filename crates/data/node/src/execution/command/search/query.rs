//! The commands that read an index.

use std::sync::Arc;

use base::Awake;
use catalog::KeyFlag;
use catalog::routing::{PARTS_DO_NOT_FIT, SearchRound};
use search::{
    Halt, IsOver, Kind, Opened, Part, Progress, Reader, Request, Schema, Status, resolve,
};
use store::Graveyard;
use store::indexes::QueryMemory;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::{
    Call, await_index, begin_wait, check_rights, collect, hand_over, may_park, park, send,
    steady_grouping,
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

/// An index that the user may read.
fn open(cx: &mut NodeContext<'_>, args: &Args<'_>, name: &[u8]) -> Result<Opened, Stop> {
    let db = cx.command.keys.db();
    let index = cx.node.searches.indexes.open(cx.command.keys.store_mut(), db, name)?;
    check_rights(cx, args, &index.schema, KeyFlag::Access).map(|()| index)
}

/// A parsed command, and the schema of the index that the command reads.
struct Query<'q> {
    call: &'q Call<'q>,
    request: &'q Request<'q>,
    schema: Arc<Schema>,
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
    kind: Kind,
    /// The own name of the index, and the checksum of its definition.
    index: (Vec<u8>, u64),
    schema: Arc<Schema>,
    protocol: Protocol,
    graveyard: Graveyard,
    /// A proxy has asked for the part of this shard.
    is_part: bool,
}

pub(super) fn run(cx: &mut NodeContext<'_>, args: &Args<'_>, kind: Kind) -> CmdResult {
    let call = &Call::of(cx, args)?;
    let (request, db) = (&Request::parse(kind, &call.words)?, cx.command.keys.db());
    if kind == Kind::Info && resolve(cx.command.keys.store().db(db), request.index).is_err() {
        return Err(UNKNOWN_INDEX.into());
    }
    let Opened { id, serial, schema } = open(cx, args, request.index)?;
    let (query, mut wait) =
        (Query { call, request, schema }, begin_wait(cx, serial, request.timeout_ms));
    let memory = wait.memory.clone();
    loop {
        let next = match &mut wait.stage {
            Stage::Selecting(task) | Stage::Answering(task) => collect(task, wait.until)?,
            Stage::Reading(_) => memory.measure(|| query.read(cx, &mut wait))?,
            Stage::Answered(..) => break,
            Stage::Begin | Stage::Deleting(_) => memory.measure(|| query.begin(cx, &wait))?,
        };
        let Some(next) = next else { return Err(park(cx, wait)) };
        wait.stage = next;
    }
    match std::mem::take(&mut wait.stage) {
        Stage::Answered(_, Some(rows)) => {
            let moment = (cx.command.keys.rng().next_u64(), cx.command.keys.now());
            cx.node.searches.cursors.open(id, rows, moment, &mut cx.command.reply)?;
        }
        Stage::Answered(reply, None) => send(cx, reply),
        _ => unreachable!("the loop ends with an answer"),
    }
    Ok(())
}

/// Each step returns the next stage. `None`: the command must be parked.
impl Query<'_> {
    fn begin(&self, cx: &mut NodeContext<'_>, wait: &Wait) -> Result<Option<Stage>, Stop> {
        let Query { call, request, .. } = *self;
        if call.round == Some(SearchRound::Finish) {
            let parts = call.messages.iter().map(|message| message.to_vec()).collect();
            return self.answer(cx, Input::Parts(parts), wait).map(Some);
        }
        let selection = match request.kind {
            Kind::Info => None,
            _ => Some(self.selection()?),
        };
        let fields = selection.as_ref().map(|selection| selection.fields_needed(&self.schema));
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
            let mut part = Part::of_info(&resolved, &status);
            part.grouping = grouping;
            return self.answer(cx, Input::Info(part), wait).map(Some);
        };
        let index = status.index;
        let reader = Reader::new((request, selection), (&resolved, &index), (grouping, keys.now()));
        let (mut reader, until) = (Box::new(reader?), slice_end(cx, wait));
        let is_trial = until < wait.until;
        match reader.select(&index, is_trial, &|| awake_clock() >= until) {
            Ok(()) => Ok(Some(Stage::Reading(reader))),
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

    fn selection(&self) -> Result<search::Selection, ErrorReply> {
        let mut selection = self.request.selection(&self.schema)?;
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
        let (until, keys) = (slice_end(cx, wait), &*cx.command.keys);
        let Stage::Reading(reader) = &mut wait.stage else { unreachable!("the caller checks") };
        match reader.read(keys.store().db(keys.db()), &|| awake_clock() >= until)? {
            Progress::Done => {
                let Stage::Reading(reader) = std::mem::take(&mut wait.stage) else {
                    unreachable!("the stage is the same")
                };
                return self.answer(cx, Input::Hits(reader), wait).map(Some);
            }
            _ if awake_clock() >= wait.until => return Err(search::TIMEOUT.into()),
            Progress::Unfinished => self.keep_values(cx, reader, wait.is_repeated, &wait.memory)?,
            Progress::Outdated => {
                wait.is_repeated = true;
                wait.restart();
            }
        }
        Ok(None)
    }

    fn answer(&self, cx: &mut NodeContext<'_>, input: Input, wait: &Wait) -> Result<Stage, Stop> {
        let keys = &*cx.command.keys;
        let resolved = resolve(keys.store().db(keys.db()), self.request.index)?;
        let answer = Answer {
            kind: self.request.kind,
            index: (resolved.name.to_vec(), resolved.checksum()),
            schema: Arc::clone(&self.schema),
            protocol: cx.command.reply.protocol(),
            graveyard: wait.graveyard.clone(),
            is_part: self.call.round == Some(SearchRound::Part),
        };
        let bytes = match &input {
            Input::Info(_) => 0,
            Input::Hits(reader) => reader.bytes(),
            // Decoded rows take about four times the memory of their message.
            Input::Parts(parts) => parts.iter().map(|part| 4 * part.len()).sum(),
        };
        // Even few rows can take long in the expressions of an aggregation.
        let has_steps = answer.kind == Kind::Aggregate && !answer.is_part;
        if !may_park(cx) || bytes <= SHORT_ANSWER_BYTES_MAX && !has_steps {
            let until = wait.until;
            return Ok(answer.make(self.request, input, &|| awake_clock() >= until)?);
        }
        let words = Vec::from_iter(self.call.words.iter().map(|word| word.to_vec()));
        let task = hand_over(cx, wait, move |is_over| {
            let words = Vec::from_iter(words.iter().map(Vec::as_slice));
            answer.make(&Request::parse(answer.kind, &words)?, input, is_over)
        });
        Ok(Stage::Answering(task?))
    }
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
                vec![reader.into_part()]
            }
            Input::Parts(parts) => fitting_parts(&parts)?,
        };
        if self.is_part {
            parts.iter().for_each(|part| reply.bulk(&part.encode()));
            return Ok(Stage::Answered(out, None));
        }
        let index = (&self.index.0[..], self.index.1, &*self.schema);
        let rows = search::finish(request, index, parts, (&self.graveyard, is_over), reply)?;
        Ok(Stage::Answered(out, rows))
    }
}

/// The parts in the messages of a round.
fn fitting_parts(messages: &[impl AsRef<[u8]>]) -> Result<Vec<Part>, ErrorReply> {
    let parts = messages.iter().map(|it| Part::decode(it.as_ref())).collect::<Option<Vec<_>>>();
    let parts = parts.ok_or(ErrorReply::new("ERR the part of a shard is malformed"))?;
    if Part::fit(&parts) { Ok(parts) } else { Err(PARTS_DO_NOT_FIT) }
}

/// `FT.CURSOR READ index cursor [COUNT count]`
pub(super) fn read_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let index = open(cx, args, args.key(2))?.id;
    Ok(cx.node.searches.cursors.read(
        index,
        &args.from(3),
        cx.command.keys.now(),
        &mut cx.command.reply,
    )?)
}

/// `FT.CURSOR DEL index cursor`
pub(super) fn delete_cursor(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let index = open(cx, args, args.key(2))?.id;
    cx.node.searches.cursors.delete(index, args.key(3), cx.command.keys.now())?;
    cx.command.reply.ok();
    Ok(())
}

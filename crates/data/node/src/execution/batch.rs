//! The commands of one turn: parsed first, executed afterwards, so that the memory which they will
//! touch can be fetched ahead.
//!
//! ```text
//!   inputs    [ client A: bytes ----------------- ] [ client B: bytes ---- ] ...
//!   requests    |GET k|SET k v|INCR n|GET (cut off)   |PING|
//!   spans        . .   .  . .   .   .                   .
//! ```
//!
//! Memory is fetched for groups of requests, in stages. Each stage reads what the one before it has asked for; that comes
//! while the oldest group runs:
//!
//! ```text
//!   requests    | 16 run    | 16         | 16         | 16         | ...
//!   asked for     elements    entries      buckets      tables
//! ```
//!
//! Invariants
//! - Requests of one input are neighbours, in the order in which they arrived.
//! - `consumed` of an input covers exactly the requests that need not run again.

use std::ops::Range;

use base::Slot;
use base::limits::INLINE_BYTES_MAX;
use catalog::Flag;
use net::Token;
use store::Place;
use store::dict::{Elements, hash_of};
use wire::resp::request::{Progress, RequestLimits, RequestParser, Span};

use crate::basics::input::{Input, Rest};
use crate::data::keyspace::Keyspace;
use crate::execution::command::Args;
use crate::execution::command::table::{self, Resolved};

/// Arguments after which no further command of a client is parsed for a turn: what its share of time does not suffice for
/// is parsed again in the next one.
const CLIENT_ARGS_MAX: usize = 4096;
/// Commands of a group: enough for their cache misses to overlap, few enough that what was fetched is still in the
/// first-level cache when they run.
const GROUP_COMMANDS: usize = 16;
/// Arguments of these commands: the group ends with the command that reaches this number.
const GROUP_ARGS: usize = 64;
/// The group that runs next, and those for which there are stages left.
const GROUPS: usize = 4;
/// Keys of one command whose memory is fetched ahead, and fields or members: about 64 KiB, which the second-level cache
/// has room for.
const COMMAND_KEYS_MAX: usize = 256;
/// Requests and arguments for which an empty batch has room at least.
const ROOM_MIN: usize = 64;
/// A batch takes no further client beyond this.
const BATCH_COMMANDS_MAX: usize = 4096;
/// Room for arguments that an empty batch keeps: a request of a million arguments is rare.
const SPANS_KEPT_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) inputs: Vec<Input>,
    requests: Vec<Request>,
    spans: Vec<Span>,
    /// What is being fetched, the newest group first.
    groups: [Group; GROUPS],
    /// Where the first group ends: before the request there runs, the groups go on to their next stages.
    fetched: usize,
    /// The last collections that were looked at were large.
    has_met_large: bool,
    /// How often one collection was looked at for all of its group.
    probes: usize,
    /// Requests and arguments of the largest batch since the last [`Batch::trim`].
    most: (usize, usize),
}

/// One parsed command.
#[derive(Clone, Debug)]
struct Request {
    /// Place of its input.
    input: usize,
    /// Its bytes in the input.
    bytes: Range<usize>,
    /// Its arguments in the batch; their places count from `bytes.start`.
    spans: Range<usize>,
    resolved: Resolved,
    /// Of its first key, once its memory was asked for.
    slot: Option<Slot>,
}

/// Requests in a row whose memory is fetched together.
#[derive(Debug, Default)]
struct Group {
    /// Database and place of each key; in the last stage only of those in overflow buckets.
    keys: Vec<(u16, Place)>,
    /// Requests that name fields or members, and the place of their key.
    collections: Vec<(usize, Place)>,
    /// The request after the last one.
    end: usize,
}

/// A request whose turn it is.
#[derive(Debug)]
pub(crate) struct Next<'b> {
    pub(crate) resolved: Resolved,
    pub(crate) args: Args<'b>,
    /// Slot of its first key, if that is known already.
    pub(crate) slot: Option<Slot>,
    /// Where its bytes end in the input.
    pub(crate) end: usize,
    /// The inputs behind its own.
    pub(crate) later: &'b mut [Input],
}

impl Batch {
    /// Commands so far.
    pub(crate) fn count(&self) -> usize {
        self.requests.len()
    }

    /// Whether another client fits.
    pub(crate) fn has_room(&self) -> bool {
        self.requests.len() < BATCH_COMMANDS_MAX
    }

    pub(crate) fn has_input_of(&self, token: Token) -> bool {
        self.inputs.iter().any(|input| input.token == token)
    }

    pub(crate) fn clear(&mut self) {
        self.most = (self.most.0.max(self.requests.len()), self.most.1.max(self.spans.len()));
        self.inputs.clear();
        self.requests.clear();
        self.spans.clear();
        if self.spans.capacity() > SPANS_KEPT_MAX {
            self.spans = Vec::new();
        }
        self.groups.iter_mut().for_each(Group::clear);
        self.fetched = 0;
    }

    /// Gives back the room that no batch has needed since the last call, but for a small one's: after a burst of large
    /// pipelines the memory belongs to the data again. Between batches.
    pub(crate) fn trim(&mut self) {
        self.clear();
        let (requests, spans) = std::mem::take(&mut self.most);
        self.requests.shrink_to(requests.max(ROOM_MIN));
        self.spans.shrink_to(spans.max(ROOM_MIN));
        self.inputs.shrink_to(requests.max(ROOM_MIN));
    }

    /// Requests that fit without asking for memory.
    #[cfg(test)]
    pub(crate) fn room(&self) -> usize {
        self.requests.capacity()
    }

    /// What `args` name. Most pipelines repeat one command, so this looks first at the request before it in `bytes`, whose
    /// requests are those from `first` on.
    #[inline]
    fn resolve(&self, args: &Args<'_>, first: usize, bytes: &[u8]) -> Resolved {
        if let Some(last) = self.requests[first..].last()
            && let Resolved::Known { spec, .. } = last.resolved
            // The name of a subcommand has two words.
            && spec.container().is_none()
            && last.spans.len() == args.len()
            && self.spans[last.spans.start].of(&bytes[last.bytes.clone()]) == args.key(0)
        {
            return last.resolved;
        }
        table::resolve(args)
    }

    /// Adds the complete commands at the front of `bytes`: `commands_max` at most, before the client has logged in only
    /// the first.
    pub(crate) fn add(
        &mut self,
        token: Token,
        db: u16,
        mut bytes: Vec<u8>,
        parser: &mut RequestParser,
        limits: &RequestLimits,
        commands_max: usize,
    ) {
        // Before AUTH succeeded, the next command decides about the limits of the one behind it.
        let commands_max = if limits.unauthenticated { 1 } else { commands_max };
        let first = self.requests.len();
        let args_max = self.spans.len() + CLIENT_ARGS_MAX;
        let (mut at, mut quoted) = (0, Vec::new());
        let rest = loop {
            if self.requests.len() - first == commands_max || self.spans.len() >= args_max {
                break Rest::More;
            }
            if let Some(line) = quoted_line(&bytes[at..]) {
                quoted.push((at, line.to_vec()));
            }
            let spans = self.spans.len();
            match parser.parse_into(&mut bytes[at..], limits, &mut self.spans) {
                Ok(Progress::Incomplete) => break Rest::Partial(bytes.len() - at),
                Ok(Progress::Request { consumed }) => {
                    let spans = spans..self.spans.len();
                    let request = at..at + consumed;
                    if !spans.is_empty() {
                        let args = Args::new(&bytes[request.clone()], &self.spans[spans.clone()]);
                        let resolved = self.resolve(&args, first, &bytes);
                        let input = self.inputs.len();
                        self.requests.push(Request {
                            input,
                            bytes: request,
                            spans,
                            resolved,
                            slot: None,
                        });
                    }
                    at += consumed;
                }
                Err(error) => break Rest::Broken(error),
            }
        };
        let requests = first..self.requests.len();
        self.inputs.push(Input {
            token,
            db,
            bytes,
            consumed: 0,
            parsed: at,
            requests,
            rest,
            quoted,
        });
    }

    /// Before request `index` runs: asks for the memory that it and the next ones will touch, unless that was done. Only a
    /// hint: nothing changes.
    #[inline]
    pub(crate) fn prefetch(&mut self, index: usize, keys: &Keyspace) {
        while index >= self.fetched {
            self.prefetch_groups(index, keys);
        }
    }

    /// Takes each group to its next stage, and begins one. Requests before `index` run no more.
    fn prefetch_groups(&mut self, index: usize, keys: &Keyspace) {
        if self.requests.len() == 1 && !self.requests[0].names_several() {
            // Its cache misses follow from one another: fetching ahead saves nothing.
            self.fetched = 1;
            return;
        }
        self.groups.rotate_right(1);
        self.prefetch_element_buckets(keys);
        self.begin_group(index.max(self.groups[1].end), keys);
        for (db, place) in &self.groups[1].keys {
            keys.prefetch_bucket(*db, *place);
        }
        for (db, place) in &self.groups[3].keys {
            keys.store().db(*db).prefetch_overflow_entry(*place);
        }
        self.groups[2].keys.retain(|(db, place)| keys.prefetch_entry(*db, *place));
        for (index, place) in &self.groups[3].collections {
            self.prefetch_elements(*index, *place, keys, |elements, hash| {
                elements.prefetch_item(hash);
            });
        }
        self.fetched = self.groups[3].end;
    }

    /// Makes a group of the requests from `first` on, in the place of the one that has run.
    fn begin_group(&mut self, first: usize, keys: &Keyspace) {
        let mut group = std::mem::take(&mut self.groups[0]);
        group.clear();
        group.end = first;
        let last = self.requests.len().min(first + GROUP_COMMANDS);
        let args = self.requests.get(first).map_or(0, |request| request.spans.start);
        while group.end < last && self.requests[group.end].spans.start < args + GROUP_ARGS {
            self.prefetch_tables(&mut group, keys);
            group.end += 1;
        }
        self.groups[0] = group;
    }

    /// Stage one for the next request of a new group: computes where its keys belong, and asks for the heads of the tables.
    #[inline]
    fn prefetch_tables(&mut self, group: &mut Group, keys: &Keyspace) {
        let request = &mut self.requests[group.end];
        let Resolved::Known { spec, .. } = request.resolved else { return };
        let Some(args) = request.args_ahead(&self.inputs, &self.spans) else { return };
        let (db, first) = (self.inputs[request.input].db, group.keys.len());
        for position in spec.key_positions(args.len()).take(COMMAND_KEYS_MAX) {
            group.keys.push((db, keys.prefetch_table(db, args.key(position))));
        }
        if group.keys.len() == first && spec.has(Flag::MovableKeys) {
            // Scripts, ZUNION and others count their keys in an argument. A wrong count is told when the command runs.
            let _ = catalog::keys(spec, &args, |position, _| {
                if group.keys.len() < first + COMMAND_KEYS_MAX {
                    group.keys.push((db, keys.prefetch_table(db, args.key(position))));
                }
            });
            return;
        }
        let first = group.keys.get(first).map(|(_, place)| *place);
        // A grouping may change before the request runs.
        request.slot = first.filter(|_| keys.grouping().is_empty()).map(|place| place.slot);
        let Some(place) = first else { return };
        if spec.elements != (0, 0) {
            group.collections.push((group.end, place));
        } else if spec.may_set_expiry(args.len()) {
            keys.store().db(db).prefetch_volatile(place);
        }
    }

    /// Stage four, for the group that runs next: the buckets of large collections in which its fields or members stand. The
    /// entries of the collections have come.
    fn prefetch_element_buckets(&mut self, keys: &Keyspace) {
        if self.groups[3].collections.is_empty() {
            return;
        }
        let mut collections = std::mem::take(&mut self.groups[3].collections);
        if !self.has_met_large {
            // Most collections are small: one of the group, each time another, tells whether to look at all.
            self.probes = self.probes.wrapping_add(1);
            let probe = self.probes % collections.len();
            collections.swap(0, probe);
            collections.truncate(1);
        }
        collections.retain(|(index, place)| {
            self.prefetch_elements(*index, *place, keys, |elements, hash| elements.prefetch(hash))
        });
        self.has_met_large = !collections.is_empty();
        self.groups[3].collections = collections;
    }

    /// Calls `fetch` for each field or member that request `index` names, if their collection is a large one; else `false`.
    fn prefetch_elements(
        &self,
        index: usize,
        place: Place,
        keys: &Keyspace,
        fetch: impl Fn(Elements<'_>, u64),
    ) -> bool {
        let request = &self.requests[index];
        let Resolved::Known { spec, .. } = request.resolved else { return false };
        let Some(args) = request.args_ahead(&self.inputs, &self.spans) else { return false };
        let Some(key) = spec.key_positions(args.len()).next() else { return false };
        let db = keys.store().db(self.inputs[request.input].db);
        let entry = db.get_at(place, args.key(key));
        let Some(elements) = entry.and_then(|entry| Elements::of(entry.value())) else {
            return false;
        };
        for position in spec.element_positions(args.len()).take(COMMAND_KEYS_MAX) {
            fetch(elements, hash_of(args.key(position)));
        }
        true
    }

    /// As [`Batch::request`], where `bytes` were taken out of the input.
    pub(crate) fn request_in<'b>(&'b mut self, index: usize, bytes: &'b [u8]) -> Next<'b> {
        let request = &self.requests[index];
        let args = Args::new(&bytes[request.bytes.clone()], &self.spans[request.spans.clone()]);
        let later = &mut self.inputs[request.input + 1..];
        Next { resolved: request.resolved, args, slot: request.slot, end: request.bytes.end, later }
    }

    /// Request `index`.
    #[inline]
    pub(crate) fn request(&mut self, index: usize) -> Next<'_> {
        let request = &self.requests[index];
        let (inputs, later) = self.inputs.split_at_mut(request.input + 1);
        let args = request.args(inputs, &self.spans);
        Next { resolved: request.resolved, args, slot: request.slot, end: request.bytes.end, later }
    }
}

impl Group {
    fn clear(&mut self) {
        self.keys.clear();
        self.collections.clear();
        self.end = 0;
    }
}

impl Request {
    #[inline]
    fn args<'b>(&self, inputs: &'b [Input], spans: &'b [Span]) -> Args<'b> {
        let bytes = &inputs[self.input].bytes[self.bytes.clone()];
        Args::new(bytes, &spans[self.spans.clone()])
    }

    /// The same before its turn has come; `None` if its input was withdrawn.
    #[inline]
    fn args_ahead<'b>(&self, inputs: &'b [Input], spans: &'b [Span]) -> Option<Args<'b>> {
        let bytes = inputs[self.input].bytes.get(self.bytes.clone())?;
        Some(Args::new(bytes, &spans[self.spans.clone()]))
    }

    /// Whether it names several keys, or several fields or members.
    #[inline]
    fn names_several(&self) -> bool {
        let Resolved::Known { spec, .. } = self.resolved else { return false };
        let count = self.spans.len();
        spec.key_positions(count).nth(1).is_some() || spec.element_positions(count).nth(1).is_some()
    }
}

/// The line at the front of `input`, if it is a whole inline request with quotes.
#[inline]
fn quoted_line(input: &[u8]) -> Option<&[u8]> {
    if input.first().is_none_or(|first| *first == b'*') {
        return None;
    }
    let end = input.iter().take(INLINE_BYTES_MAX + 1).position(|byte| *byte == b'\n')?;
    let line = &input[..=end];
    line.iter().any(|byte| matches!(byte, b'"' | b'\'')).then_some(line)
}

#[cfg(test)]
mod tests;

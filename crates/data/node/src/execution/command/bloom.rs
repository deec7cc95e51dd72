//! The commands on Bloom filters. Each new item is one effect.

use base::number::{parse_double, parse_i64};
use store::bloom::Filter;
use store::{Typed, Value};
use wire::bloom::{Header, Step};
use wire::data_type::DataType;
use wire::effect::Effect;
use wire::resp::reply::{ErrorReply, Protocol};

use super::{Args, Binding, CmdResult, CommandContext, Handler, Stop};
use crate::data::keyspace::{Class, Keyspace};

pub(crate) const COMMANDS: &[Binding] = &[
    ("bf.add", Handler::Data(add)),
    ("bf.card", Handler::Data(count)),
    ("bf.debug", Handler::Data(debug)),
    ("bf.exists", Handler::Data(exists)),
    ("bf.info", Handler::Data(info)),
    ("bf.insert", Handler::Data(insert)),
    ("bf.loadchunk", Handler::Data(load_chunk)),
    ("bf.madd", Handler::Data(|cx, args| add_all(cx, args, 2, &Options::DEFAULT))),
    ("bf.mexists", Handler::Data(exist_all)),
    ("bf.reserve", Handler::Data(reserve)),
    ("bf.scandump", Handler::Data(scan_dump)),
];

const CHUNK_BYTES: usize = 1 << 20;
const EXPANSION_MAX: i64 = 32_768;

const NOT_FOUND: ErrorReply = ErrorReply::new("ERR not found");
const EXISTS: ErrorReply = ErrorReply::new("ERR item exists");
const FULL: ErrorReply = ErrorReply::new("ERR non scaling filter is full");
const TOO_LARGE: ErrorReply = ErrorReply::new(
    "ERR a Bloom filter has at most 256 MiB and 1000 layers. Use several keys, or a higher error rate",
);
const NOT_ENABLED: ErrorReply = ErrorReply::new(
    "ERR this instance takes no Bloom filters yet. Finish an open upgrade, or use: pollux instance set NAME enable-bloom=yes",
);

/// Refuses a new filter while a process of the instance might not be able to read that filter.
pub(super) fn check_enabled(keys: &Keyspace) -> CmdResult {
    if keys.takes_filters { Ok(()) } else { Err(NOT_ENABLED.into()) }
}

fn filter_of(value: Option<Value<'_>>) -> Result<Option<&Filter>, Stop> {
    match value {
        None => Ok(None),
        Some(Value::Typed(Typed::Bloom(filter))) => Ok(Some(filter)),
        Some(_) => Err(ErrorReply::WRONG_TYPE.into()),
    }
}

/// How a missing filter is created.
struct Options {
    capacity: u64,
    error: f64,
    /// 0: the filter does not grow.
    expansion: Option<u32>,
    is_non_scaling: bool,
    may_create: bool,
}

impl Options {
    const DEFAULT: Options = Options {
        capacity: 100,
        error: 0.01,
        expansion: None,
        is_non_scaling: false,
        may_create: true,
    };

    fn set_error(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        let error = parse_double(word).ok_or(ErrorReply::new("ERR bad error rate"))?;
        self.error = Some(error)
            .filter(|it| *it > 0.0 && *it < 1.0)
            .ok_or(ErrorReply::new("ERR (0 < error rate range < 1)"))?;
        Ok(())
    }

    fn set_capacity(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        let capacity = parse_i64(word).ok_or(ErrorReply::new("ERR bad capacity"))?;
        let capacity = u64::try_from(capacity).ok().filter(|it| *it > 0);
        self.capacity =
            capacity.ok_or(ErrorReply::new("ERR (capacity should be larger than 0)"))?;
        Ok(())
    }

    /// Takes options from argument `at` on, and returns the position of the first other word.
    fn parse(
        &mut self,
        args: &Args<'_>,
        mut at: usize,
        is_insert: bool,
    ) -> Result<usize, ErrorReply> {
        loop {
            let (is, value) =
                (|word| at < args.len() && args.is(at, word), args.get(at + 1).unwrap_or_default());
            if is("nonscaling") {
                self.is_non_scaling = true;
            } else if is("nocreate") && is_insert {
                self.may_create = false;
            } else {
                if is("expansion") {
                    let expansion = parse_i64(value).filter(|it| (0..=EXPANSION_MAX).contains(it));
                    self.expansion =
                        Some(expansion.ok_or(ErrorReply::new("ERR bad expansion"))? as u32);
                } else if is("capacity") && is_insert {
                    self.set_capacity(value)?;
                } else if is("error") && is_insert {
                    self.set_error(value)?;
                } else {
                    return Ok(at);
                }
                at += 1;
            }
            at += 1;
        }
    }

    fn create(&self, keys: &Keyspace) -> Result<Step<'static>, Stop> {
        self.may_create.then_some(()).ok_or(NOT_FOUND)?;
        check_enabled(keys)?;
        let expansion =
            Some(self.expansion.unwrap_or(2)).filter(|it| *it > 0 && !self.is_non_scaling);
        Ok(Step::Create(Header::new(self.capacity, self.error, expansion).ok_or(TOO_LARGE)?))
    }
}

fn commit<'a>(
    keys: &mut Keyspace,
    key: &[u8],
    steps: impl IntoIterator<Item = Step<'a>>,
) -> CmdResult {
    let edit = &mut Vec::new();
    steps.into_iter().for_each(|step| step.put(edit));
    keys.apply(Effect::Typed { key, kind: DataType::Bloom, edit })?;
    Ok(())
}

/// Whether the item is new. The inner error: the filter has no room for the item.
fn add_one(
    keys: &mut Keyspace,
    key: &[u8],
    item: &[u8],
    options: &Options,
) -> Result<Result<bool, ErrorReply>, Stop> {
    let first = match filter_of(keys.peek_value(key))? {
        None => Some(options.create(keys)?),
        Some(filter) if filter.may_have(item) => return Ok(Ok(false)),
        Some(filter) if !filter.header().is_full() => None,
        Some(filter) if !filter.header().is_scaling() => return Ok(Err(FULL)),
        Some(filter) => match filter.header().grown() {
            Some(header) => Some(Step::Reshape(header)),
            None => return Ok(Err(TOO_LARGE)),
        },
    };
    commit(keys, key, first.into_iter().chain([Step::Add(item)])).map(|()| Ok(true))
}

/// `BF.ADD key item`
fn add(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_new = add_one(cx.keys, args.key(1), args.key(2), &Options::DEFAULT)??;
    if is_new {
        cx.keys.notify(Class::Module, "bf.add", args.key(1));
    }
    cx.reply.boolean(is_new);
    Ok(())
}

/// Adds the items from argument `first` on. The reply ends with the first item for which the filter has no room.
fn add_all(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    first: usize,
    options: &Options,
) -> CmdResult {
    let (key, mut results) = (args.key(1), Vec::new());
    cx.keys.check_room(args.iter_from(first).map(|item| key.len() + item.len()))?;
    for item in args.iter_from(first) {
        results.push(add_one(cx.keys, key, item, options)?);
        if let Some(Err(_)) = results.last() {
            break;
        }
    }
    if results.iter().any(|result| matches!(result, Ok(true))) {
        cx.keys.notify(Class::Module, "bf.add", key);
    }
    cx.reply.array(results.len());
    for result in results {
        match result {
            Ok(is_new) => cx.reply.boolean(is_new),
            Err(error) => cx.reply.error(&error),
        }
    }
    Ok(())
}

/// `BF.INSERT key [option ...] ITEMS item ...`
fn insert(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let mut options = Options::DEFAULT;
    match options.parse(args, 2, true)? {
        at if at + 1 < args.len() && args.is(at, "items") => add_all(cx, args, at + 1, &options),
        _ => Err(ErrorReply::SYNTAX.into()),
    }
}

/// `BF.RESERVE key error capacity [EXPANSION expansion] [NONSCALING]`
fn reserve(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, mut options) = (args.key(1), Options::DEFAULT);
    options.set_error(args.key(2))?;
    options.set_capacity(args.key(3))?;
    if options.parse(args, 4, false)? < args.len() {
        return Err(ErrorReply::SYNTAX.into());
    } else if options.is_non_scaling && options.expansion.is_some_and(|it| it > 0) {
        return Err(ErrorReply::new("ERR Nonscaling filters cannot expand").into());
    } else if filter_of(cx.keys.peek_value(key))?.is_some() {
        return Err(EXISTS.into());
    }
    let step = options.create(cx.keys)?;
    commit(cx.keys, key, [step])?;
    cx.keys.notify(Class::Module, "bf.reserve", key);
    cx.reply.ok();
    Ok(())
}

/// `BF.EXISTS key item`
fn exists(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let filter = filter_of(cx.keys.value(args.key(1)))?;
    cx.reply.boolean(filter.is_some_and(|it| it.may_have(args.key(2))));
    Ok(())
}

/// `BF.MEXISTS key item ...`
fn exist_all(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let filter = filter_of(cx.keys.value(args.key(1)))?;
    cx.reply.array(args.len() - 2);
    args.iter_from(2).for_each(|item| cx.reply.boolean(filter.is_some_and(|it| it.may_have(item))));
    Ok(())
}

/// The header of a loaded filter may have any number.
fn integer(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// `BF.CARD key`
fn count(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.reply
        .integer(filter_of(cx.keys.value(args.key(1)))?.map_or(0, |it| integer(it.header().items)));
    Ok(())
}

/// `BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]`
fn info(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let filter = filter_of(cx.keys.value(args.key(1)))?.ok_or(NOT_FOUND)?;
    let header = filter.header();
    let mut figures = vec![
        (
            "capacity",
            "Capacity",
            Some(header.layers.iter().map(|it| it.capacity).fold(0, u64::saturating_add)),
        ),
        ("size", "Size", Some(filter.memory_bytes() as u64)),
        ("filters", "Number of filters", Some(header.layers.len() as u64)),
        ("items", "Number of items inserted", Some(header.items)),
        ("expansion", "Expansion rate", header.is_scaling().then_some(header.expansion.into())),
    ];
    figures.retain(|(option, ..)| args.len() == 2 || args.len() == 3 && args.is(2, option));
    // RESP2 has no name before a single figure.
    let has_names = match figures.len() {
        0 => return Err(ErrorReply::new("ERR Invalid information value").into()),
        count => count > 1 || cx.reply.protocol() == Protocol::Resp3,
    };
    if has_names {
        cx.reply.map(figures.len())
    } else {
        cx.reply.array(1)
    }
    for (_, name, figure) in figures {
        if has_names {
            cx.reply.simple(name);
        }
        match figure {
            Some(figure) => cx.reply.integer(integer(figure)),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

/// `BF.DEBUG key`
fn debug(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let header = filter_of(cx.keys.value(args.key(1)))?.ok_or(NOT_FOUND)?.header();
    cx.reply.array(1 + header.layers.len());
    cx.reply.bulk(format!("size:{}", header.items).as_bytes());
    for wire::bloom::Layer { bytes, bits, hashes, capacity, items, error, .. } in &header.layers {
        let line = format!(
            "bytes:{bytes} bits:{bits} hashes:{hashes} hashwidth:64 capacity:{capacity} size:{items} ratio:{error}"
        );
        cx.reply.bulk(line.as_bytes());
    }
    Ok(())
}

fn iterator(args: &Args<'_>) -> Result<u64, ErrorReply> {
    u64::try_from(args.int(2)?).map_err(|_| ErrorReply::new("ERR invalid iterator"))
}

/// `BF.SCANDUMP key iterator`
fn scan_dump(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let filter = filter_of(cx.keys.value(args.key(1)))?.ok_or(NOT_FOUND)?;
    let (next, bytes) = filter.chunk(iterator(args)?, CHUNK_BYTES).unwrap_or_default();
    cx.reply.array(2);
    cx.reply.integer(integer(next));
    cx.reply.bulk(&bytes);
    Ok(())
}

/// `BF.LOADCHUNK key iterator data`
fn load_chunk(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, iterator) = (args.key(1), iterator(args)?);
    check_enabled(cx.keys)?;
    let filter = filter_of(cx.keys.peek_value(key))?;
    let refusal = if filter.is_none() && iterator != 1 {
        NOT_FOUND
    } else {
        ErrorReply::new("ERR received bad data")
    };
    let edit = &Filter::edit_of_chunk(filter, iterator, args.key(3)).ok_or(refusal)?;
    cx.keys.apply(Effect::Typed { key, kind: DataType::Bloom, edit })?;
    cx.keys.notify(Class::Module, "bf.loadchunk", key);
    cx.reply.ok();
    Ok(())
}

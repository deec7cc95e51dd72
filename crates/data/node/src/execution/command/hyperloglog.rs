//! HyperLogLogs: strings in the format of `wire::hyperloglog`.
//!
//! Invariants
//! - A change is an effect on the bytes that change: a register of a dense sketch costs two bytes in the log, not 12 KiB.
//! - Between regions, a change names registers and ranks, and `merge` makes the bytes.
//! - A string that a client damaged is answered with an error, and stays as it was.

use store::StringRef;
use wire::effect::{Effect, Expiry};
use wire::hyperloglog::{
    self as sketch, Corrupt, Encoding, NOT_A_SKETCH, REGISTERS, Registers, sparse,
};
use wire::resp::reply::ErrorReply;
use wire::vector::first_other;

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext, Stop};
use crate::data::keyspace::{Class, Keyspace};

pub(crate) const COMMANDS: &[Binding] = &[
    ("pfadd", Handler::Node(pfadd)),
    ("pfcount", Handler::Data(pfcount)),
    ("pfmerge", Handler::Node(pfmerge)),
    ("pfdebug", Handler::Data(pfdebug)),
    ("pfselftest", Handler::Data(pfselftest)),
];

fn corrupt(why: Corrupt) -> Stop {
    Stop::Error(why.into())
}

/// The bytes of a sketch, and how it is encoded.
fn form(string: StringRef<'_>) -> Result<(&[u8], Encoding), Stop> {
    let bytes = match string {
        StringRef::Int(_) => None,
        StringRef::Bytes { bytes, .. } => Some(bytes),
    };
    let found = bytes.and_then(|bytes| Some((bytes, sketch::encoding(bytes)?)));
    found.ok_or(Stop::Error(NOT_A_SKETCH))
}

/// Looks at a sketch that is going to be changed.
fn peek<'k>(keys: &'k mut Keyspace, key: &[u8]) -> Result<Option<(&'k [u8], Encoding)>, Stop> {
    keys.peek_string(key)?.map(form).transpose()
}

fn sparse_bytes_max(cx: &NodeContext<'_>) -> usize {
    usize::try_from(cx.node.env.config.settings().hll_sparse_max_bytes).unwrap_or(usize::MAX)
}

// --- PFADD

fn pfadd(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, bytes_max) = (args.key(1), sparse_bytes_max(cx));
    let keys = &mut *cx.command.keys;
    let encoding = peek(keys, key)?.map(|(_, encoding)| encoding);
    let ranks = args.iter_from(2).map(sketch::place);
    let is_changed = keys.raise(key, ranks, |keys| match encoding {
        Some(Encoding::Dense) => add_to_dense(keys, key, args),
        Some(Encoding::Sparse) | None => add_to_copy(keys, key, args, bytes_max),
    })?;
    if is_changed {
        cx.command.keys.notify(Class::String, "pfadd", key);
    } else {
        cx.command.keys.make_editable(key);
    }
    cx.command.reply.integer(i64::from(is_changed));
    Ok(())
}

/// Register by register, where it stands.
fn add_to_dense(keys: &mut Keyspace, key: &[u8], args: &Args<'_>) -> Result<bool, Stop> {
    let mut is_changed = false;
    for element in args.iter_from(2) {
        let (index, rank) = sketch::place(element);
        let Some((bytes, Encoding::Dense)) = peek(keys, key)? else {
            unreachable!("raising registers leaves a dense sketch")
        };
        if sketch::dense_register(bytes, index) < rank {
            let (at, value) = sketch::dense_written(bytes, index, rank);
            keys.apply(Effect::SetRange { key, offset: at as u64, value: &value })?;
            is_changed = true;
        }
    }
    if is_changed && let Some((bytes, _)) = peek(keys, key)? {
        let flag = bytes[sketch::CACHE_FLAG_AT];
        let stale = sketch::stale_flag(flag);
        if stale != flag {
            let offset = sketch::CACHE_FLAG_AT as u64;
            keys.apply(Effect::SetRange { key, offset, value: &[stale] })?;
        }
    }
    Ok(is_changed)
}

/// A sparse sketch is small: it is changed as a copy, and the difference is written.
fn add_to_copy(
    keys: &mut Keyspace,
    key: &[u8],
    args: &Args<'_>,
    bytes_max: usize,
) -> Result<bool, Stop> {
    let old = peek(keys, key)?.map(|(bytes, _)| bytes.to_vec());
    let mut is_changed = old.is_none();
    let mut new = old.unwrap_or_else(|| {
        let mut bytes = sketch::empty();
        sketch::invalidate(&mut bytes);
        bytes
    });
    for element in args.iter_from(2) {
        let (index, rank) = sketch::place(element);
        is_changed |= sketch::raise(&mut new, index, rank, bytes_max).map_err(corrupt)?;
    }
    if is_changed {
        write(keys, key, &new)?;
    }
    Ok(is_changed)
}

/// Makes `new` the sketch of the key, and logs only the bytes that change.
fn write(keys: &mut Keyspace, key: &[u8], new: &[u8]) -> Result<(), Stop> {
    let old = peek(keys, key)?.map_or(&[][..], |(bytes, _)| bytes);
    if new.len() < old.len() {
        // In two parts, as a string that was appended to stays one that can be edited.
        let (last, start) = new.split_last().expect("a sketch has a header");
        keys.apply(Effect::SetString { key, value: start, expiry: Expiry::Keep })?;
        keys.apply(Effect::Append { key, value: &[*last] })?;
        return Ok(());
    }
    let blocks = old.as_chunks::<32>().0.iter().zip(new.as_chunks::<32>().0);
    let mut same = 32 * blocks.take_while(|(old, new)| old == new).count();
    same += old[same..].iter().zip(&new[same..]).take_while(|(old, new)| old == new).count();
    let mut changed = &new[same..];
    if old.len() == new.len() {
        let tail = old[same..].iter().rev().zip(changed.iter().rev());
        changed = &changed[..changed.len() - tail.take_while(|(old, new)| old == new).count()];
    }
    keys.apply(Effect::SetRange { key, offset: same as u64, value: changed })?;
    Ok(())
}

// --- PFCOUNT

fn pfcount(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let count = if args.len() == 2 { count_one(cx, args.key(1))? } else { count_all(cx, args)? };
    cx.reply.integer(count.cast_signed());
    Ok(())
}

/// The count of one sketch, which remembers it.
fn count_one(cx: &mut CommandContext<'_>, key: &[u8]) -> Result<u64, Stop> {
    let Some((bytes, _)) = cx.keys.string(key)?.map(form).transpose()? else { return Ok(0) };
    if let Some(count) = sketch::cached_count(bytes) {
        return Ok(count);
    }
    let count = sketch::count(bytes).map_err(corrupt)?;
    let (at, value) = sketch::cache(count);
    cx.keys.cache_result(&Effect::SetRange { key, offset: at as u64, value: &value });
    Ok(count)
}

fn count_all(cx: &mut CommandContext<'_>, args: &Args<'_>) -> Result<u64, Stop> {
    let mut registers = Box::new([0; REGISTERS]);
    for key in args.iter_from(1) {
        if let Some((bytes, _)) = cx.keys.string(key)?.map(form).transpose()? {
            sketch::merge(&mut registers, bytes).map_err(corrupt)?;
        }
    }
    Ok(sketch::count_registers(&registers))
}

// --- PFMERGE

fn pfmerge(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let bytes_max = sparse_bytes_max(cx);
    let keys = &mut *cx.command.keys;
    let mut registers: Box<Registers> = Box::new([0; REGISTERS]);
    let mut has_dense = false;
    for key in args.iter_from(1) {
        if let Some((bytes, encoding)) = keys.string(key)?.map(form).transpose()? {
            has_dense |= encoding == Encoding::Dense;
            sketch::merge(&mut registers, bytes).map_err(corrupt)?;
        }
    }
    let key = args.key(1);
    keys.raise(key, registers.iter().copied().enumerate(), |keys| {
        merge_into(keys, key, &registers, has_dense, bytes_max).map(|()| true)
    })?;
    // It is told as what happened to the registers.
    cx.command.keys.notify(Class::String, "pfadd", key);
    cx.command.reply.ok();
    Ok(())
}

/// `registers` include those of `key`. `has_dense`: one of the sketches that the registers come from is dense.
fn merge_into(
    keys: &mut Keyspace,
    key: &[u8],
    registers: &Registers,
    has_dense: bool,
    bytes_max: usize,
) -> Result<(), Stop> {
    let mut new = peek(keys, key)?.map_or_else(sketch::empty, |(bytes, _)| bytes.to_vec());
    if has_dense {
        new = sketch::with_registers(&new, registers);
    } else {
        let mut index = 0;
        while let Some(zeros) = first_other(&registers[index..], 0) {
            index += zeros;
            sketch::raise(&mut new, index, registers[index], bytes_max).map_err(corrupt)?;
            index += 1;
        }
    }
    sketch::invalidate(&mut new);
    // Also when nothing changes: who watches the destination is told, as in Redis.
    write(keys, key, &new)
}

// --- looking inside

fn pfdebug(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(2);
    let missing = ErrorReply::new("ERR The specified key does not exist");
    let (bytes, encoding) = peek(cx.keys, key)?.ok_or(Stop::Error(missing))?;
    if args.is(1, "getreg") {
        let dense = match encoding {
            Encoding::Dense => bytes.to_vec(),
            Encoding::Sparse => make_dense(cx.keys, key)?,
        };
        cx.reply.array(REGISTERS);
        for index in 0..REGISTERS {
            cx.reply.integer(i64::from(sketch::dense_register(&dense, index)));
        }
    } else if args.is(1, "decode") {
        if encoding == Encoding::Dense {
            return Err(ErrorReply::new("ERR HLL encoding is not sparse").into());
        }
        let runs = sparse::runs(&bytes[sketch::HEADER_BYTES..]);
        let words: Vec<String> = runs.map(describe).collect();
        cx.reply.bulk(words.join(" ").as_bytes());
    } else if args.is(1, "encoding") {
        cx.reply.simple(if encoding == Encoding::Dense { "dense" } else { "sparse" });
    } else if args.is(1, "todense") {
        if encoding == Encoding::Sparse {
            make_dense(cx.keys, key)?;
        }
        cx.reply.integer(i64::from(encoding == Encoding::Sparse));
    } else {
        let name = String::from_utf8_lossy(args.key(1));
        return Err(ErrorReply::from(format!("ERR Unknown PFDEBUG subcommand '{name}'")).into());
    }
    Ok(())
}

/// Makes the sketch of a key dense, and returns its bytes.
fn make_dense(keys: &mut Keyspace, key: &[u8]) -> Result<Vec<u8>, Stop> {
    let (bytes, _) = peek(keys, key)?.expect("the caller has looked");
    let dense = sketch::to_dense(bytes).map_err(corrupt)?;
    keys.apply_unheard(keys.db(), &Effect::SetString { key, value: &dense, expiry: Expiry::Keep })?;
    Ok(dense)
}

fn describe(run: sparse::Run) -> String {
    match run {
        sparse::Run { rank: 0, length, is_wide: false } => format!("z:{length}"),
        sparse::Run { rank: 0, length, is_wide: true } => format!("Z:{length}"),
        sparse::Run { rank, length, .. } => format!("v:{rank},{length}"),
    }
}

/// Elements that the self-test adds; few enough not to hold up the clients.
const SELF_TEST_ELEMENTS: u64 = 20_000;

fn pfselftest(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    let (mut sparse, mut dense) = (sketch::empty(), Vec::new());
    let failed = |what: &'static str| Stop::Error(ErrorReply::new(what));
    let seed = cx.keys.rng().next_u64();
    for element in 1..=SELF_TEST_ELEMENTS {
        let (index, rank) = sketch::place(&(element ^ seed).to_le_bytes());
        if dense.is_empty() {
            dense = sketch::to_dense(&sparse).map_err(corrupt)?;
        }
        sketch::raise(&mut sparse, index, rank, 3000).map_err(corrupt)?;
        sketch::raise(&mut dense, index, rank, 0).map_err(corrupt)?;
        if element.is_power_of_two() || element == SELF_TEST_ELEMENTS {
            let count = sketch::count(&dense).map_err(corrupt)?;
            if sketch::count(&sparse) != Ok(count) {
                return Err(failed("ERR TESTFAILED dense/sparse disagree"));
            }
            // Six times the standard error, 1.04 / sqrt(16,384).
            let error_max = (element as f64 * 6.0 * 1.04 / 128.0).ceil() as u64;
            if count.abs_diff(element) > error_max.max(2) {
                return Err(failed("ERR TESTFAILED Too big error."));
            }
        }
    }
    cx.reply.ok();
    Ok(())
}

//! Turns a command of a replication stream into changes of single keys, so that shards and filters can divide the command.
//!
//! Only the commands that are listed here are replayed. Each has the same result on every server, whatever its other keys.
//! The keys that any other command writes are copied by value.

use catalog::{Args, CommandSpec, KeyFlag, replicated};
use remote::psync::TRY;

use super::side::{Command, command};

#[derive(Debug)]
pub(super) enum Change<'a> {
    Select(Option<u16>),
    Write(Write),
    Rename {
        from: &'a [u8],
        to: &'a [u8],
    },
    /// An element moves between lists.
    Move {
        from: &'a [u8],
        to: &'a [u8],
        pops_left: bool,
        pushes_left: bool,
    },
    /// The key must be copied by value. `db` is set if the key is not in the selected database.
    Value {
        db: Option<u16>,
        key: &'a [u8],
    },
    /// Any key may have changed.
    All,
    /// A script was sent as text, and may write keys that it does not declare.
    Script,
    /// Of libraries of functions, or of search indexes.
    Definitions,
}

/// A command that changes one key.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) words: Command,
    pub(super) key_at: usize,
    pub(super) kind: Kind,
    /// The command gives a deadline to the key.
    pub(super) deadline: Option<Deadline>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The former value and deadline do not matter.
    Overwrite,
    Remove,
    /// Changes the value. The key exists afterwards.
    Add,
    /// As `Add`, and depends on the former value of a field.
    CountField,
    /// Gives a pending entry of a stream to a consumer, and replies its ID.
    Claim,
    /// Changes the value, and may remove the key.
    Update,
    RemoveFields,
    /// Sets or removes the deadline, and replies 1.
    Expire,
    /// Sets or removes deadlines of fields, and replies a positive number for each field.
    ExpireFields,
    /// Changes details of a stream that an older server does not have.
    Optional,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Deadline {
    Date,
    /// Counts from the time of the command. Only Redis before 7 sends such deadlines.
    Relative,
}

impl Write {
    pub(super) fn new(kind: Kind, words: &[&[u8]]) -> Write {
        Write { words: command(words), key_at: 1, kind, deadline: None }
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.words[self.key_at]
    }
}

/// The commands with one key that are replayed as they come.
fn kind_of(name: &str) -> Option<(Kind, Option<Deadline>)> {
    let kind = match name {
        "setex" | "psetex" => return Some((Kind::Overwrite, Some(Deadline::Relative))),
        "expire" | "pexpire" => return Some((Kind::Expire, Some(Deadline::Relative))),
        "expireat" | "pexpireat" => return Some((Kind::Expire, Some(Deadline::Date))),
        "persist" => Kind::Expire,
        "append" | "setrange" | "setbit" | "bitfield" | "pfadd" => Kind::Add,
        "incr" | "incrby" | "decr" | "decrby" => Kind::Add,
        "lpush" | "rpush" | "lpushx" | "rpushx" | "linsert" | "lset" => Kind::Add,
        "hset" | "hmset" | "hsetnx" | "sadd" | "zadd" | "zincrby" | "geoadd" => Kind::Add,
        "xadd" | "xdel" | "xtrim" | "xsetid" | "xack" => Kind::Add,
        "xclaim" => Kind::Claim,
        "xackdel" | "xdelex" | "xgroup|create" | "xgroup|destroy" | "xgroup|setid" => Kind::Add,
        "xgroup|createconsumer" | "xgroup|delconsumer" => Kind::Add,
        "hincrby" => Kind::CountField,
        "lpop" | "rpop" | "lrem" | "ltrim" | "srem" => Kind::Update,
        "zrem" | "zpopmin" | "zpopmax" => Kind::Update,
        "zremrangebyscore" | "zremrangebyrank" | "zremrangebylex" => Kind::Update,
        "hdel" => Kind::RemoveFields,
        "hpexpireat" | "hpersist" | "hsetex" => Kind::ExpireFields,
        "xcfgset" | "xidmprecord" => Kind::Optional,
        _ => return None,
    };
    Some((kind, None))
}

pub(super) fn of_command<'a>(args: &Args<'a>) -> Vec<Change<'a>> {
    if let Some(change) = replicated::index_change(args) {
        let all = change.deletes_documents.then_some(Change::All);
        return [Change::Definitions].into_iter().chain(all).collect();
    }
    let words = args.from(0);
    let spec = spec_of(&words);
    let name = spec.map_or("", |spec| spec.name);
    let write = |kind, words: &[&[u8]]| Change::Write(Write::new(kind, words));
    let value = |db, key| Change::Value { db, key };
    match (name.split('|').next().unwrap_or(name), &words[1..]) {
        ("ping" | "replconf" | "multi" | "exec", _) => Vec::new(),
        ("publish" | "spublish" | "script" | "cluster", _) => Vec::new(),
        ("select", &[db]) => vec![Change::Select(number(db))],
        ("flushall" | "flushdb" | "swapdb", _) => vec![Change::All],
        ("function", _) => vec![Change::Definitions],
        ("del" | "unlink", keys) => {
            keys.iter().map(|key| write(Kind::Remove, &[b"UNLINK", key])).collect()
        }
        ("mset" | "msetnx" | "setnx" | "getset", pairs) => {
            let pairs = pairs.as_chunks().0.iter();
            pairs.map(|[key, text]| write(Kind::Overwrite, &[b"SET", key, text])).collect()
        }
        ("set", &[key, text, ref options @ ..]) => {
            vec![set(key, text, options).map_or(value(None, key), Change::Write)]
        }
        ("smove", &[from, to, member]) => vec![
            write(Kind::Update, &[b"SREM", from, member]),
            write(Kind::Add, &[b"SADD", to, member]),
        ],
        ("rename" | "renamenx", &[from, to]) => vec![Change::Rename { from, to }],
        ("rpoplpush", &[from, to]) => {
            vec![Change::Move { from, to, pops_left: false, pushes_left: true }]
        }
        ("lmove", &[from, to, _, _]) => {
            let (pops_left, pushes_left) = (args.is(3, "left"), args.is(4, "left"));
            vec![Change::Move { from, to, pops_left, pushes_left }]
        }
        // The key counts as read-only, but the command has stored a new count in the value.
        ("pfcount", &[key]) => vec![value(None, key)],
        ("move", &[key, db, ..]) => vec![value(None, key), value(number(db), key)],
        ("copy", &[_, to, ref options @ ..]) => {
            let db = options.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"));
            vec![value(db.and_then(|pair| number(pair[1])), to)]
        }
        ("eval", &[TRY, _, key, name, ref rest @ ..]) => {
            let words = [&[name, key], rest].concat();
            vec![as_it_comes(spec_of(&words), &words).unwrap_or(value(None, key))]
        }
        ("eval" | "evalsha", _) => [Change::Script].into_iter().chain(values(spec, args)).collect(),
        _ => as_it_comes(spec, &words).map_or_else(|| values(spec, args), |change| vec![change]),
    }
}

/// `words`: `pmessage`, the pattern, `__keyevent@<db>__:<event>`, and the key. Also returns the name of the event.
pub(super) fn of_event<'a>(words: &Args<'a>) -> Option<(Change<'a>, &'a str)> {
    let (db, event) = str::from_utf8(words.get(2)?).ok()?.split_once('@')?.1.split_once("__:")?;
    let change = Change::Value { db: Some(db.parse().ok()?), key: words.get(3)? };
    // The reads of the migration itself cause misses.
    (event != "keymiss").then_some((change, event))
}

/// `None`: the command is unknown, or has a wrong number of arguments.
pub(super) fn spec_of(words: &[impl AsRef<[u8]>]) -> Option<&'static CommandSpec> {
    let mut spec = catalog::find(words.first()?.as_ref())?;
    if spec.is_container() {
        spec = catalog::find_subcommand(spec, words.get(1)?.as_ref())?;
    }
    spec.accepts(words.len()).then_some(spec)
}

fn as_it_comes(spec: Option<&CommandSpec>, words: &[&[u8]]) -> Option<Change<'static>> {
    let (kind, deadline) = kind_of(spec?.name)?;
    let key_at = 1 + usize::from(spec?.name.contains('|'));
    Some(Change::Write(Write { words: command(words), key_at, kind, deadline }))
}

/// Leaves the conditions out, because they have held at the sending side. `None`: an option is unknown.
fn set(key: &[u8], text: &[u8], options: &[&[u8]]) -> Option<Write> {
    let mut write = Write::new(Kind::Overwrite, &[b"SET", key, text]);
    let mut options = options.iter().map(|word| word.to_ascii_uppercase());
    while let Some(option) = options.next() {
        write.deadline = match option.as_slice() {
            b"NX" | b"XX" | b"GET" => continue,
            b"EXAT" | b"PXAT" => Some(Deadline::Date),
            b"EX" | b"PX" => Some(Deadline::Relative),
            b"KEEPTTL" => None,
            _ => return None,
        };
        write.words.push(option);
        match write.deadline {
            Some(_) => write.words.push(options.next()?),
            None => write.kind = Kind::Add,
        }
    }
    Some(write)
}

/// Any argument of an unknown command may be a key. Copying a key that does not exist is harmless.
fn values<'a>(spec: Option<&CommandSpec>, args: &Args<'a>) -> Vec<Change<'a>> {
    let mut written = Vec::new();
    let add = |at, flags: catalog::KeyFlags| {
        written.extend((!flags.contains(KeyFlag::Ro)).then_some(at));
    };
    if spec.is_none_or(|spec| catalog::keys(spec, args, add).is_err()) {
        written = (1..args.len()).collect();
    }
    written.into_iter().map(|at| Change::Value { db: None, key: args.key(at) }).collect()
}

pub(super) fn number(text: &[u8]) -> Option<u16> {
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    fn changes(line: &str) -> String {
        let (mut line, mut spans) = (line.as_bytes().to_vec(), Vec::new());
        split_line(&mut line, &mut spans).unwrap();
        let text = |change| match change {
            Change::Write(it) => {
                format!("{}: {}", it.key().escape_ascii(), it.words.join(&b' ').escape_ascii())
            }
            Change::Value { db: None, key } => key.escape_ascii().to_string(),
            Change::Value { db: Some(db), key } => format!("{} in {db}", key.escape_ascii()),
            other => format!("{other:?}"),
        };
        Vec::from_iter(of_command(&Args::new(&line, &spans)).into_iter().map(text)).join(", ")
    }

    #[test]
    fn each_written_key_is_replayed_or_copied() {
        for (line, expect) in [
            ("PUBLISH d e", ""),
            ("MSETNX b 1 c 2", "b: SET b 1, c: SET c 2"),
            ("SET a 1 nx pxat 7 GET", "a: SET a 1 PXAT 7"),
            ("SET a 1 IFEQ 0", "a"),
            ("SET a 1 PX", "a"),
            ("SMOVE a b m", "a: SREM a m, b: SADD b m"),
            ("XGROUP CREATE s g 0", "s: XGROUP CREATE s g 0"),
            ("SORT l STORE m", "m"),
            ("ZUNIONSTORE a 2 b c", "a"),
            ("PFCOUNT a", "a"),
            ("MOVE a 1", "a, a in 1"),
            ("COPY b c DB 2", "c in 2"),
            ("NEW.COMMAND a b", "a, b"),
            ("XGROUP", ""),
            ("SET c", "c"),
            ("EVAL text 1 a b", "Script, a"),
            (
                "EVAL redis.pcall(ARGV[1],KEYS[1],unpack(ARGV,2)) 1 h HPERSIST FIELDS 1 f",
                "h: HPERSIST h FIELDS 1 f",
            ),
            ("SWAPDB 0 1", "All"),
            ("FT._CREATEIFNX i SCHEMA t TAG", "Definitions"),
            ("FT.DROPINDEX dd", "Definitions"),
            ("_FT._DROPINDEXIFX i dd", "Definitions, All"),
            ("ft.drop i", "Definitions, All"),
        ] {
            assert_eq!(changes(line), expect, "{line}");
        }
    }
}

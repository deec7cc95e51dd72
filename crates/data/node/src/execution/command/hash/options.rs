//! The arguments of the commands that name `FIELDS count field ...`. As in Redis 8.8, options may also follow the fields.

use base::UnixMs;
use wire::effect::Expiry;
use wire::resp::reply::ErrorReply;

use crate::data::keyspace::Keyspace;
use crate::execution::command::expiry::{Unit, invalid_time};
use crate::execution::command::{Args, Stop, bounds};

/// Latest deadline (unix ms), as in Redis.
const DEADLINE_MS_MAX: i64 = (1 << 46) - 1;

fn error(text: &'static str) -> Stop {
    ErrorReply::new(text).into()
}

/// The deadline of a field. Unlike that of a key, its time may be 0.
pub(super) fn deadline(time: i64, unit: Unit, keys: &Keyspace, name: &str) -> Result<UnixMs, Stop> {
    if time < 0 {
        return Err(error("ERR invalid expire time, must be >= 0"));
    }
    let ms = unit.shard_ms(time, keys.times()).filter(|ms| *ms <= DEADLINE_MS_MAX);
    // Valkey accepts later deadlines, and a refusal would end the replication.
    let ms = ms.or(keys.sees_due.then_some(DEADLINE_MS_MAX));
    // In an RDB file, 0 stands for a field without a deadline.
    Ok(UnixMs(ms.ok_or_else(|| invalid_time(name))?.max(1).unsigned_abs()))
}

/// The fields of a command without options.
pub(super) fn only_fields<'a>(args: &Args<'a>) -> Result<Vec<&'a [u8]>, Stop> {
    if !args.is(2, "fields") {
        return Err(error("ERR Mandatory argument FIELDS is missing or not at the right position"));
    }
    let count = bounds::at_least(args, 3, 1, "ERR Number of fields must be a positive integer")?;
    if count != args.len() - 4 {
        return Err(error("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(args.from(4))
}

/// Returns the list after FIELDS, which has `width` words for each field.
///
/// `option` gets the position of every other word from `at` on, and returns how many words it has used; 0 if the word is unknown.
fn fields_among_options<'a>(
    args: &Args<'a>,
    (mut at, width): (usize, usize),
    wrong_count: &'static str,
    mut option: impl FnMut(usize) -> Result<usize, Stop>,
) -> Result<Vec<&'a [u8]>, Stop> {
    let mut list = None;
    while at < args.len() {
        if !args.is(at, "fields") {
            let used = option(at)?;
            if used == 0 {
                let word = String::from_utf8_lossy(args.key(at));
                return Err(Stop::Error(format!("ERR unknown argument: {word:.128}").into()));
            }
            at += used;
            continue;
        }
        if list.is_some() {
            return Err(error("ERR FIELDS keyword specified multiple times"));
        }
        let too_few = || error("ERR wrong number of arguments");
        let left = args.len().checked_sub(at + 2).ok_or_else(too_few)?;
        let words = bounds::at_least(args, at + 1, 1, wrong_count)?.saturating_mul(width);
        if words > left {
            return Err(too_few());
        }
        list = Some(args.iter_from(at + 2).take(words).collect());
        at += 2 + words;
    }
    list.ok_or_else(|| error("ERR missing FIELDS argument"))
}

/// Stores the value of an option, unless an option of its kind came before.
fn once<T>(slot: &mut Option<T>, value: T, twice: &'static str) -> Result<(), Stop> {
    slot.replace(value).map_or(Ok(()), |_| Err(error(twice)))
}

/// When a deadline may be set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    /// NX
    Without,
    /// XX
    With,
    /// GT
    Later,
    /// LT: no deadline is the latest.
    Earlier,
    /// XX and LT
    WithAndEarlier,
}

impl Condition {
    pub(super) fn allows(self, old: Option<UnixMs>, new: UnixMs) -> bool {
        match self {
            Condition::Always => true,
            Condition::Without => old.is_none(),
            Condition::With => old.is_some(),
            Condition::Later => old.is_some_and(|old| new > old),
            Condition::Earlier => old.is_none_or(|old| new < old),
            Condition::WithAndEarlier => old.is_some_and(|old| new < old),
        }
    }

    /// Both conditions in one. Only a master may combine XX with GT or LT: Valkey accepts that, and Redis does not.
    fn and(self, other: Condition, is_of_master: bool) -> Option<Condition> {
        use Condition::{Always, Earlier, Later, With, WithAndEarlier};
        match (self, other) {
            _ if self == Always || self == other => Some(other),
            _ if !is_of_master => None,
            (With, Later) | (Later, With) => Some(Later),
            (With | Earlier | WithAndEarlier, With | Earlier) => Some(WithAndEarlier),
            _ => None,
        }
    }
}

/// The condition and the fields of HEXPIRE and its relatives.
pub(super) fn of_expire<'a>(
    args: &Args<'a>,
    keys: &Keyspace,
) -> Result<(Condition, Vec<&'a [u8]>), Stop> {
    let named = [
        ("nx", Condition::Without),
        ("xx", Condition::With),
        ("gt", Condition::Later),
        ("lt", Condition::Earlier),
    ];
    let mut condition = Condition::Always;
    let wrong_count = "ERR Parameter `numFields` should be greater than 0";
    let fields = fields_among_options(args, (3, 1), wrong_count, |at| {
        let Some((_, new)) = named.iter().find(|(name, _)| args.is(at, name)) else { return Ok(0) };
        let both = condition.and(*new, keys.sees_due);
        condition = both.ok_or_else(|| error("ERR Multiple condition flags specified"))?;
        Ok(1)
    })?;
    Ok((condition, fields))
}

const WRONG_COUNT: &str = "ERR invalid number of fields";

/// The options by which a command changes deadlines: EX and its relatives, and one option without a time.
struct ExpiryOptions {
    command: &'static str,
    untimed: (&'static str, Expiry),
    /// The error for a second such option.
    twice: &'static str,
}

const OF_GET: ExpiryOptions = ExpiryOptions {
    command: "hgetex",
    untimed: ("persist", Expiry::Clear),
    twice: "ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified",
};
const OF_SET: ExpiryOptions = ExpiryOptions {
    command: "hsetex",
    untimed: ("keepttl", Expiry::Keep),
    twice: "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified",
};

impl ExpiryOptions {
    /// Parses the option at argument `at` into `expiry`, and returns how many words it has; 0 for another word.
    fn parse(
        &self,
        args: &Args<'_>,
        at: usize,
        keys: &Keyspace,
        expiry: &mut Option<Expiry>,
    ) -> Result<usize, Stop> {
        let (new, words) = match Unit::named(args, at) {
            None if !args.is(at, self.untimed.0) => return Ok(0),
            _ if expiry.is_some() => return Err(error(self.twice)),
            None => (self.untimed.1, 1),
            Some(_) if at + 1 == args.len() => return Err(error("ERR missing expire time")),
            Some(unit) => (Expiry::At(deadline(args.int(at + 1)?, unit, keys, self.command)?), 2),
        };
        *expiry = Some(new);
        Ok(words)
    }
}

/// The new deadline and the fields of HGETEX.
pub(super) fn of_get<'a>(
    args: &Args<'a>,
    keys: &Keyspace,
) -> Result<(Expiry, Vec<&'a [u8]>), Stop> {
    let mut expiry = None;
    let fields = fields_among_options(args, (2, 1), WRONG_COUNT, |at| {
        OF_GET.parse(args, at, keys, &mut expiry)
    })?;
    Ok((expiry.unwrap_or(Expiry::Keep), fields))
}

/// The arguments of HSETEX.
pub(super) struct SetFields<'a> {
    /// Whether the key must exist (XX) or must not (NX). Only Valkey has these options.
    pub(super) key_exists: Option<bool>,
    /// The same for each field: FXX, FNX.
    pub(super) fields_exist: Option<bool>,
    pub(super) expiry: Expiry,
    pub(super) pairs: Vec<&'a [u8]>,
}

pub(super) fn of_set<'a>(args: &Args<'a>, keys: &Keyspace) -> Result<SetFields<'a>, Stop> {
    let (mut key_exists, mut fields_exist, mut expiry) = (None, None, None);
    let pairs = fields_among_options(args, (2, 2), WRONG_COUNT, |at| {
        if args.is(at, "fxx") || args.is(at, "fnx") {
            let twice = "ERR Only one of FXX or FNX arguments can be specified";
            once(&mut fields_exist, args.is(at, "fxx"), twice).map(|()| 1)
        } else if args.is(at, "xx") || args.is(at, "nx") {
            once(&mut key_exists, args.is(at, "xx"), "ERR syntax error").map(|()| 1)
        } else {
            OF_SET.parse(args, at, keys, &mut expiry)
        }
    })?;
    Ok(SetFields { key_exists, fields_exist, expiry: expiry.unwrap_or(Expiry::Clear), pairs })
}

//! INCREX: an increment with bounds and a deadline, as rate limiters need.

use base::UnixMs;
use base::extended::Extended;
use base::number::parse_i64;
use store::StringRef;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::{add_float, delete};
use crate::basics::clock::Times;
use crate::data::keyspace::{Class, Keyspace};
use crate::execution::command::expiry::{self, Unit};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// `INCREX key [BYINT n|BYFLOAT n] [LBOUND n] [UBOUND n] [SATURATE] [EX n|PX n|EXAT n|PXAT n|PERSIST] [ENX]`
pub(super) fn increx(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let options = Options::parse(args)?;
    match options.amount.unwrap_or(Amount::Integer(1)) {
        Amount::Integer(amount) => increment(cx, args.key(1), amount, &options),
        Amount::Float(amount) => increment(cx, args.key(1), amount, &options),
    }
}

fn increment<N: Number>(
    cx: &mut CommandContext<'_>,
    key: &[u8],
    amount: N,
    options: &Options<'_>,
) -> CmdResult {
    let lower = options.lower.map_or(Ok(N::MIN), |text| N::argument("LBOUND", text))?;
    let upper = options.upper.map_or(Ok(N::MAX), |text| N::argument("UBOUND", text))?;
    if upper.is_below(lower) {
        return Err(ErrorReply::new("ERR LBOUND can't be greater than UBOUND").into());
    }
    let deadline = options.deadline(cx.keys.times())?;
    let stored = cx.keys.peek_string(key)?.map(N::stored).transpose()?;
    let old = stored.unwrap_or(N::ZERO);
    let bounded = match old.plus(amount) {
        Some(sum) if sum.is_below(lower) => Err(lower),
        Some(sum) if upper.is_below(sum) => Err(upper),
        Some(sum) => Ok(sum),
        None => Err(if amount.is_below(N::ZERO) { lower } else { upper }),
    };
    cx.reply.array(2);
    let mut new = match bounded {
        Err(_) if !options.saturates => {
            old.reply(&mut cx.reply);
            N::ZERO.reply(&mut cx.reply);
            return Ok(());
        }
        Ok(new) | Err(new) => new,
    };
    let applied = new.minus(old).ok_or(ErrorReply::new("ERR applied increment would overflow"))?;
    let has_deadline = cx.keys.peek_expiry(key).flatten().is_some();
    let deadline = deadline.filter(|_| !(options.keeps_deadline && has_deadline));
    if deadline.is_none_or(|at| !cx.keys.is_past(at)) {
        // Regions add exactly, so they get the amount without the rounding of this sum.
        new = N::store(cx.keys, key, if bounded.is_ok() { amount } else { applied }, new)?;
        if let Some(at) = deadline {
            expiry::expire_at(cx.keys, key, at)?;
        } else if options.persists {
            expiry::persist(cx.keys, key)?;
        }
    } else if stored.is_some() {
        delete(cx.keys, key)?;
    }
    new.reply(&mut cx.reply);
    applied.reply(&mut cx.reply);
    Ok(())
}

#[derive(Clone, Copy)]
enum Amount {
    Integer(i64),
    Float(Extended),
}

#[derive(Default)]
struct Options<'a> {
    amount: Option<Amount>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// A sum beyond a bound becomes the bound. Otherwise such a sum changes nothing.
    saturates: bool,
    time: Option<(Unit, &'a [u8])>,
    persists: bool,
    /// ENX: the time applies only to a key without a deadline.
    keeps_deadline: bool,
}

impl<'a> Options<'a> {
    fn parse(args: &Args<'a>) -> Result<Options<'a>, Stop> {
        let (mut options, mut at) = (Options::default(), 2);
        while at < args.len() {
            if args.is(at, "SATURATE") && !options.saturates {
                options.saturates = true;
            } else if args.is(at, "ENX") && !options.keeps_deadline {
                options.keeps_deadline = true;
            } else if args.is(at, "PERSIST") && !options.persists {
                options.persists = true;
            } else {
                options.parse_with_value(args, at)?;
                at += 1;
            }
            if options.persists && (options.keeps_deadline || options.time.is_some()) {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        Ok(options)
    }

    fn parse_with_value(&mut self, args: &Args<'a>, at: usize) -> Result<(), ErrorReply> {
        let value = args.get(at + 1).ok_or(ErrorReply::SYNTAX)?;
        if args.is(at, "BYINT") && self.amount.is_none() {
            self.amount = Some(Amount::Integer(i64::argument("Increment", value)?));
        } else if args.is(at, "BYFLOAT") && self.amount.is_none() {
            let amount = Extended::argument("Increment", value)?;
            if amount.is_infinite() {
                return Err(ErrorReply::new("ERR BYFLOAT increment cannot be Infinity"));
            }
            self.amount = Some(Amount::Float(amount));
        } else if args.is(at, "LBOUND") && self.lower.is_none() {
            self.lower = Some(value);
        } else if args.is(at, "UBOUND") && self.upper.is_none() {
            self.upper = Some(value);
        } else {
            let unit = Unit::named(args, at).filter(|_| self.time.is_none());
            self.time = Some((unit.ok_or(ErrorReply::SYNTAX)?, value));
        }
        Ok(())
    }

    fn deadline(&self, times: Times) -> Result<Option<UnixMs>, Stop> {
        match self.time {
            Some((unit, text)) => {
                let number = parse_i64(text).ok_or(ErrorReply::NOT_AN_INTEGER)?;
                unit.deadline(number, times, "increx").map(Some)
            }
            None if self.keeps_deadline => {
                Err(ErrorReply::new("ERR ENX flag requires an expiration").into())
            }
            None => Ok(None),
        }
    }
}

/// The arithmetic of BYINT or of BYFLOAT.
trait Number: Copy {
    const MIN: Self;
    const ZERO: Self;
    const MAX: Self;
    /// `name` is for the error.
    fn argument(name: &str, text: &[u8]) -> Result<Self, ErrorReply>;
    fn stored(string: StringRef<'_>) -> Result<Self, ErrorReply>;
    fn is_below(self, other: Self) -> bool;
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    /// Adds to the key as INCRBY or INCRBYFLOAT does, and returns the key's new value.
    fn store(keys: &mut Keyspace, key: &[u8], amount: Self, sum: Self) -> Result<Self, Stop>;
    fn reply(self, reply: &mut ReplyWriter<'_>);
}

impl Number for i64 {
    const MIN: i64 = i64::MIN;
    const ZERO: i64 = 0;
    const MAX: i64 = i64::MAX;

    fn argument(name: &str, text: &[u8]) -> Result<i64, ErrorReply> {
        parse_i64(text)
            .ok_or_else(|| format!("ERR {name} is not an integer or out of range").into())
    }

    fn stored(string: StringRef<'_>) -> Result<i64, ErrorReply> {
        string.integer().ok_or(ErrorReply::NOT_AN_INTEGER)
    }

    fn is_below(self, other: i64) -> bool {
        self < other
    }

    fn plus(self, other: i64) -> Option<i64> {
        self.checked_add(other)
    }

    fn minus(self, other: i64) -> Option<i64> {
        self.checked_sub(other)
    }

    fn store(keys: &mut Keyspace, key: &[u8], delta: i64, sum: i64) -> Result<i64, Stop> {
        let new = keys.add_integer(key, delta, sum)?;
        keys.notify(Class::String, "incrby", key);
        Ok(new)
    }

    fn reply(self, reply: &mut ReplyWriter<'_>) {
        reply.integer(self);
    }
}

impl Number for Extended {
    const MIN: Extended = Extended::MAX.negated();
    const ZERO: Extended = Extended::ZERO;
    const MAX: Extended = Extended::MAX;

    fn argument(name: &str, text: &[u8]) -> Result<Extended, ErrorReply> {
        Extended::parse(text).ok_or_else(|| format!("ERR {name} is not a valid float").into())
    }

    fn stored(string: StringRef<'_>) -> Result<Extended, ErrorReply> {
        match Extended::parse(string.text(&mut itoa::Buffer::new())) {
            Some(number) if number.is_infinite() => {
                Err(ErrorReply::new("ERR value cannot be Infinity"))
            }
            number => number.ok_or(ErrorReply::NOT_A_FLOAT),
        }
    }

    fn is_below(self, other: Extended) -> bool {
        Extended::is_below(self, other)
    }

    fn plus(self, other: Extended) -> Option<Extended> {
        Extended::plus(self, other)
    }

    fn minus(self, other: Extended) -> Option<Extended> {
        Extended::plus(self, other.negated())
    }

    fn store(
        keys: &mut Keyspace,
        key: &[u8],
        amount: Extended,
        sum: Extended,
    ) -> Result<Extended, Stop> {
        let text = add_float(keys, key, amount.to_text().as_bytes(), sum)?;
        Ok(Extended::parse(&text).unwrap_or(sum))
    }

    fn reply(self, reply: &mut ReplyWriter<'_>) {
        reply.double_text(self.to_text().as_bytes());
    }
}

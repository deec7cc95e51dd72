//! The options of SET and MSETEX, and the conditions that SET shares with DELEX.

use store::StringRef;
use twox_hash::XxHash3_64;
use wire::effect::Expiry;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::Times;
use crate::data::keyspace::Keyspace;
use crate::execution::command::expiry::Unit;
use crate::execution::command::{Args, Stop};

const DIGEST_DIGITS: usize = 16;

/// The condition on a key under which a command writes.
#[derive(Clone, Copy)]
pub(super) enum When<'a> {
    Always,
    Missing,
    Present,
    Compared(Comparison, &'a [u8]),
}

impl When<'_> {
    /// Also removes the key if it is due, so that KEEPTTL keeps no deadline that has passed.
    #[inline]
    pub(super) fn holds(self, keys: &mut Keyspace, key: &[u8]) -> Result<bool, Stop> {
        let is_there = keys.peek_entry(key).is_some();
        match self {
            When::Always => Ok(true),
            When::Missing => Ok(!is_there),
            When::Present => Ok(is_there),
            When::Compared(comparison, operand) => {
                comparison.holds(keys.peek_string(key)?, operand)
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Unequal,
    EqualDigest,
    UnequalDigest,
}

impl Comparison {
    /// The comparison that argument `at` names, if an operand follows.
    pub(super) fn parse(args: &Args<'_>, at: usize) -> Option<Comparison> {
        let named = [
            ("ifeq", Comparison::Equal),
            ("ifne", Comparison::Unequal),
            ("ifdeq", Comparison::EqualDigest),
            ("ifdne", Comparison::UnequalDigest),
        ];
        let (_, comparison) = named.into_iter().find(|(name, _)| args.is(at, name))?;
        (at + 1 < args.len()).then_some(comparison)
    }

    /// A missing key equals no operand.
    fn holds(self, value: Option<StringRef<'_>>, operand: &[u8]) -> Result<bool, Stop> {
        let is_equal = match (self, value) {
            (_, None) => false,
            (Comparison::Equal | Comparison::Unequal, Some(value)) => {
                value.text(&mut itoa::Buffer::new()) == operand
            }
            _ if operand.len() != DIGEST_DIGITS => {
                return Err(ErrorReply::new("ERR must be exactly 16 hexadecimal characters").into());
            }
            (_, Some(value)) => digest(value).as_bytes().eq_ignore_ascii_case(operand),
        };
        Ok(is_equal == matches!(self, Comparison::Equal | Comparison::EqualDigest))
    }
}

/// The reply of DIGEST. Clients compute the same text themselves.
pub(super) fn digest(value: StringRef<'_>) -> String {
    let hash = XxHash3_64::oneshot(value.text(&mut itoa::Buffer::new()));
    format!("{hash:0DIGEST_DIGITS$x}")
}

pub(super) struct SetOptions<'a> {
    /// NX or XX.
    when: When<'a>,
    /// As in Redis, NX or XX may follow a comparison, but not precede it.
    compared: Option<(Comparison, &'a [u8])>,
    pub(super) expiry: Expiry,
    pub(super) returns_old: bool,
}

impl<'a> SetOptions<'a> {
    /// Whether all conditions hold for the key.
    #[inline]
    pub(super) fn allow(&self, keys: &mut Keyspace, key: &[u8]) -> Result<bool, Stop> {
        match (self.when.holds(keys, key)?, self.compared) {
            (true, Some((comparison, operand))) => {
                comparison.holds(keys.peek_string(key)?, operand)
            }
            (holds, _) => Ok(holds),
        }
    }

    /// Parses from argument `at` to the end. An option may be repeated. Only SET takes GET and comparisons.
    #[inline]
    pub(super) fn parse(
        args: &Args<'a>,
        mut at: usize,
        times: Times,
        command: &str,
    ) -> Result<SetOptions<'a>, Stop> {
        let (mut when, mut expiry, mut returns_old) = (When::Always, Expiry::Clear, false);
        let (mut time, mut compared) = (None, None);
        while at < args.len() {
            let is_first = matches!(when, When::Always);
            if args.is(at, "nx") && (is_first || matches!(when, When::Missing)) {
                when = When::Missing;
            } else if args.is(at, "xx") && (is_first || matches!(when, When::Present)) {
                when = When::Present;
            } else if args.is(at, "get") && command == "set" {
                returns_old = true;
            } else if args.is(at, "keepttl") && time.is_none() {
                expiry = Expiry::Keep;
            } else if let Some(unit) = Unit::option(args, at, time.map(|(unit, _)| unit))
                && expiry != Expiry::Keep
            {
                at += 1;
                time = Some((unit, at));
            } else if let Some(new) = Comparison::parse(args, at).filter(|_| command == "set")
                && is_first
                && compared.is_none_or(|(old, _)| old == new)
            {
                at += 1;
                compared = Some((new, args.key(at)));
            } else {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        if let Some((unit, at)) = time {
            expiry = Expiry::At(unit.deadline(args.int(at)?, times, command)?);
        }
        Ok(SetOptions { when, compared, expiry, returns_old })
    }
}

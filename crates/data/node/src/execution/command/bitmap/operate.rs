//! BITOP.

use wire::effect::Effect;
use wire::resp::reply::ErrorReply;
use wire::vector;

use crate::data::keyspace::{Class, Stored};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// An effect holds so many bytes of the result.
const BYTES_PER_EFFECT: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// Bits of the first source that no other source has.
    Diff,
    /// Bits of the other sources that the first source lacks.
    Diff1,
    /// Bits of the first source that another source has too.
    AndOr,
    /// Bits that exactly one source has.
    One,
}

impl Operation {
    fn parse(args: &Args<'_>) -> Result<Operation, Stop> {
        let named = [
            ("and", Operation::And),
            ("or", Operation::Or),
            ("xor", Operation::Xor),
            ("not", Operation::Not),
            ("diff", Operation::Diff),
            ("diff1", Operation::Diff1),
            ("andor", Operation::AndOr),
            ("one", Operation::One),
        ];
        let found = named.into_iter().find(|(name, _)| args.is(1, name));
        let (name, operation) = found.ok_or(Stop::Error(ErrorReply::SYNTAX))?;
        if operation == Operation::Not && args.len() != 4 {
            let text = "ERR BITOP NOT must be called with a single source key.";
            return Err(ErrorReply::new(text).into());
        }
        let needs_two = matches!(operation, Operation::Diff | Operation::Diff1 | Operation::AndOr);
        if needs_two && args.len() == 4 {
            let name = name.to_ascii_uppercase();
            let text = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Err(Stop::Error(text.into()));
        }
        Ok(operation)
    }

    /// Takes in a source after the first. `mask` collects the bits of these sources; for ONE, the bits that several sources have.
    fn fold(self, result: &mut Vec<u8>, mask: &mut Vec<u8>, source: &[u8]) {
        match self {
            Operation::And => combine(result, source, |a, b| a & b),
            Operation::Or => combine(result, source, |a, b| a | b),
            Operation::Xor => combine(result, source, |a, b| a ^ b),
            Operation::Diff | Operation::Diff1 | Operation::AndOr => {
                combine(mask, source, |a, b| a | b);
            }
            Operation::One => {
                mask.resize(result.len(), 0);
                mask.iter_mut().zip(&*result).zip(source).for_each(|((to, a), b)| *to |= a & b);
                combine(result, source, |a, b| a | b);
            }
            Operation::Not => unreachable!("it has one source"),
        }
    }

    fn finish(self, result: &mut Vec<u8>, mask: &[u8]) {
        match self {
            Operation::And | Operation::Or | Operation::Xor => {}
            Operation::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
            Operation::Diff | Operation::One => combine(result, mask, |a, b| a & !b),
            Operation::Diff1 => combine(result, mask, |a, b| !a & b),
            Operation::AndOr => combine(result, mask, |a, b| a & b),
        }
    }
}

/// Combines two strings byte by byte. The shorter string goes on in zeros, which either keep a byte of `result` or clear it.
fn combine(result: &mut Vec<u8>, source: &[u8], of: impl Fn(u8, u8) -> u8) {
    if result.len() < source.len() {
        result.resize(source.len(), 0);
    }
    let (common, rest) = result.split_at_mut(source.len());
    vector::combine(common, source, &of);
    if of(u8::MAX, 0) == 0 {
        rest.fill(0);
    }
}

pub(super) fn bitop(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let operation = Operation::parse(args)?;
    let (mut result, mut mask) = (Vec::new(), Vec::new());
    for (at, key) in args.iter_from(3).enumerate() {
        let mut room = itoa::Buffer::new();
        let string = cx.keys.string(key)?;
        let bytes = string.as_ref().map_or(b"".as_slice(), |string| string.text(&mut room));
        if at == 0 {
            result = bytes.to_vec();
        } else {
            operation.fold(&mut result, &mut mask, bytes);
        }
    }
    operation.finish(&mut result, &cx.keys.temporary(mask));
    let result = cx.keys.temporary(result);
    let key = args.key(2);
    cx.keys.check_room([result.len()].into_iter())?;
    let was_there = cx.keys.make_way(key, result.is_empty())?;
    // What is made by SetRange is a string with room to grow, as SETBIT likes it.
    for (number, value) in result.chunks(BYTES_PER_EFFECT).enumerate() {
        let offset = (number * BYTES_PER_EFFECT) as u64;
        cx.keys.apply_part(&Effect::SetRange { key, offset, value })?;
    }
    let stored = Stored::of(result.is_empty(), was_there);
    cx.keys.notify_stored(Class::String, "set", key, stored);
    cx.reply.count(result.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_of_different_lengths() {
        let check = |operation: Operation, sources: &[&[u8]], expect: &[u8]| {
            let mut result = sources[0].to_vec();
            sources[1..].iter().for_each(|source| operation.fold(&mut result, &mut vec![], source));
            assert_eq!(result, expect, "{operation:?}");
        };
        let (long, short) = ([0b1100, 0xff, 0x0f].as_slice(), [0b1010].as_slice());
        for sources in [[long, short], [short, long]] {
            check(Operation::And, &sources, &[0b1000, 0, 0]);
            check(Operation::Or, &sources, &[0b1110, 0xff, 0x0f]);
            check(Operation::Xor, &sources, &[0b0110, 0xff, 0x0f]);
        }
        check(Operation::And, &[long, b"", long], &[0, 0, 0]);
        check(Operation::Xor, &[b"", b""], b"");
    }
}

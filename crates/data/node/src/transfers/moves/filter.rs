//! What the log of a shard says of some slots.
//!
//! | op | passed on |
//! |---|---|
//! | on a key of these slots | as it is |
//! | RENAME, COPY within them | as it is |
//! | RENAME out of them | the deletion |
//! | RENAME, COPY into them | no: the log does not have the value. An image that is newer has |
//! | on whole databases, on libraries of functions | as it is; it is done to these slots alone |
//! | marks, and anything else | no |

use std::ops::RangeInclusive;

use base::{Grouping, Position, Slot, SlotSet};
use wire::effect::{Effect, only_key};
use wire::record::{self, HEADER_BYTES, Head};

/// This op brings a value into the slots that was in another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Untold(pub(super) u64);

/// Appends what `records`, whole ones of the log, say of these slots. Only `ops` count. Returns the position of the last
/// record that counted.
pub(super) fn pass(
    records: &[u8],
    slots: &SlotSet,
    grouping: &Grouping,
    ops: RangeInclusive<u64>,
    out: &mut Vec<u8>,
) -> Result<Option<Position>, Untold> {
    let is_in = |key: &[u8]| slots.contains(grouping.slot_of(key));
    let (mut rest, mut position) = (records, None);
    while !rest.is_empty() {
        let length = record::length(rest).expect("a log has whole records");
        let (found, behind) = rest.split_at(length);
        rest = behind;
        let head = record::head(found).expect("a log has sound records");
        let opid = head.opid.get();
        if !ops.contains(&opid) {
            continue;
        }
        position = Some(Position { epoch: head.epoch, opid });
        let payload = &found[HEADER_BYTES..];
        if let Some(key) = only_key(payload) {
            if is_in(key) {
                out.extend_from_slice(found);
            }
            continue;
        }
        match Effect::decode(payload).expect("a log has sound effects") {
            Effect::Rename { from, to } => match (is_in(from), is_in(to)) {
                (true, true) => out.extend_from_slice(found),
                (true, false) => put(out, &head, &Effect::Delete { key: from }),
                (false, true) => return Err(Untold(opid)),
                (false, false) => {}
            },
            Effect::Copy { from, to, .. } => match (is_in(from), is_in(to)) {
                (true, true) => out.extend_from_slice(found),
                (false, true) => return Err(Untold(opid)),
                (_, false) => {}
            },
            Effect::Note { bytes } if is_offer(bytes, slots) => out.extend_from_slice(found),
            Effect::SetGrouping { .. } => return Err(Untold(opid)),
            // What the fence writes.
            Effect::SwapDb { a, b } if a == b => {}
            Effect::DigestBegin { .. }
            | Effect::DigestEnd { .. }
            | Effect::Owns { .. }
            | Effect::Cut { .. }
            | Effect::Transaction { .. }
            | Effect::Tick
            | Effect::Note { .. } => {}
            _ => out.extend_from_slice(found),
        }
    }
    Ok(position)
}

/// Whether a note has the stamps of some of these slots for the taking shard.
fn is_offer(note: &[u8], slots: &SlotSet) -> bool {
    matches!(merge::Note::decode(note), Ok(merge::Note::Offer { slots: offered, .. })
        if Slot::new(offered.start).is_some_and(|first| slots.contains(first)))
}

/// Appends a sealed record.
pub(super) fn put(out: &mut Vec<u8>, head: &Head, effect: &Effect<'_>) {
    let start = record::open(out, head);
    effect.encode(out);
    record::close(out, start);
    record::seal(&mut out[start..]);
}

#[cfg(test)]
mod tests {
    use base::{Epoch, OpId, UnixMs};
    use wire::record::{Flags, Label, Record};

    use super::*;

    fn log(effects: &[Effect<'_>]) -> Vec<u8> {
        let mut records = Vec::new();
        for (effect, opid) in effects.iter().zip(1..) {
            let head = Head {
                opid: OpId::new(opid).unwrap(),
                epoch: Epoch(3),
                time: UnixMs(7),
                label: Label::default(),
                flags: Flags::NONE,
                db: 2,
            };
            put(&mut records, &head, effect);
        }
        records
    }

    /// Keys with their slots: `bar` 5061, `hello` 866, `foo` 12182. Slots up to 8191 move.
    fn passed(effects: &[Effect<'_>]) -> Result<Vec<String>, Untold> {
        let mut out = Vec::new();
        let end = pass(
            &log(effects),
            &"0-8191".parse().unwrap(),
            &Grouping::NONE,
            1..=u64::MAX,
            &mut out,
        )?;
        assert_eq!(end, Some(Position { epoch: Epoch(3), opid: effects.len() as u64 }));
        let (mut rest, mut told) = (out.as_slice(), Vec::new());
        while !rest.is_empty() {
            let (record, length) = Record::decode(rest).unwrap();
            assert_eq!(record.head.db, 2);
            told.push(format!("{:?}", Effect::decode(record.payload).unwrap()));
            rest = &rest[length..];
        }
        Ok(told)
    }

    #[test]
    fn what_concerns_the_slots_is_passed_on() {
        let (bar, hello, foo) = (b"bar".as_slice(), b"hello".as_slice(), b"foo".as_slice());
        let inside = [
            Effect::IncrBy { key: bar, delta: 1 },
            Effect::Rename { from: bar, to: hello },
            Effect::Copy { from: bar, to_db: 1, to: hello },
            Effect::Move { key: bar, to_db: 1 },
            Effect::FlushDb,
            Effect::FlushAll,
            Effect::SwapDb { a: 0, b: 1 },
            Effect::FunctionDelete { name: b"lib" },
        ];
        let expect: Vec<String> = inside.iter().map(|effect| format!("{effect:?}")).collect();
        assert_eq!(passed(&inside), Ok(expect));
        let outside = [
            Effect::IncrBy { key: foo, delta: 1 },
            Effect::Copy { from: bar, to_db: 1, to: foo },
            Effect::SwapDb { a: 0, b: 0 },
            Effect::DigestBegin { at: 1, order: 0 },
            Effect::Owns { version: 1, slots: b"0-8191" },
            Effect::Cut { number: 1 },
        ];
        assert_eq!(passed(&outside), Ok(Vec::new()));
        let deletion = format!("{:?}", Effect::Delete { key: bar });
        assert_eq!(passed(&[Effect::Rename { from: bar, to: foo }]), Ok(vec![deletion]));
    }

    #[test]
    fn nothing_after_the_last_op_is_passed_on() {
        let (write, fence) =
            (Effect::IncrBy { key: b"bar", delta: 1 }, Effect::SwapDb { a: 0, b: 0 });
        let records = log(&[write.clone(), fence, Effect::Delete { key: b"bar" }]);
        let mut out = Vec::new();
        let end = pass(&records, &SlotSet::all(), &Grouping::NONE, 1..=2, &mut out);
        assert_eq!((end, &out), (Ok(Some(Position { epoch: Epoch(3), opid: 2 })), &log(&[write])));
        assert_eq!(pass(&records, &SlotSet::all(), &Grouping::NONE, 4..=9, &mut out), Ok(None));
    }

    #[test]
    fn a_value_from_elsewhere_is_not_told() {
        let (bar, foo) = (b"bar".as_slice(), b"foo".as_slice());
        let first = Effect::Delete { key: bar };
        for effect in
            [Effect::Rename { from: foo, to: bar }, Effect::Copy { from: foo, to_db: 0, to: bar }]
        {
            assert_eq!(passed(&[first.clone(), effect]), Err(Untold(2)));
        }
    }
}

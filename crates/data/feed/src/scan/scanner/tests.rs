//! Which records become entries, and where an answer ends.

use base::{Epoch, OpId, UnixMs};
use transactions::message::{Header, Locks, encode};
use wire::record::{Head, Label, Stamp};

use super::*;
use crate::message::Start;

/// A record, or the end of a group.
#[derive(Clone, Copy)]
enum Step {
    Write(Purpose),
    Wrote(u64),
    Ended(u64),
    EndOfGroup,
}

const WRITE: Step = Step::Write(Purpose::WRITE);
const TENTATIVE: Step = Step::Write(Purpose::TENTATIVE);
const UNDO: Step = Step::Write(Purpose::UNDO);
const END: Step = Step::EndOfGroup;

/// Scans records whose ops and stamps count from 1. Returns the stamps of the entries, the op reached, and the rest.
fn scan(steps: &[Step], bytes_max: u32) -> (Vec<u64>, u64, Part) {
    let start = Place::default();
    let (patterns, shards) = (vec!["*".to_owned()], vec![ShardId(1), ShardId(2)]);
    let ask = Ask { patterns, after: 0, start: Start::After(start), seal: 0, shards, bytes_max };
    let times = Times { now: UnixMs(0), lead_ms: 0 };
    let (mut scanner, mut op) = (Scanner::new(&ask, (ShardId(1), times), start), 0);
    for (at, step) in steps.iter().enumerate() {
        let id = |number| Id { issuer: 1, number };
        let (purpose, mark) = match *step {
            Step::EndOfGroup => continue,
            Step::Write(purpose) => (purpose, None),
            Step::Wrote(number) => {
                let header = Header { id: id(number), primary: ShardId(1), routes: 1 };
                let record = transactions::Record::Wrote {
                    header,
                    locks: Locks::default(),
                    undo: Vec::new(),
                };
                (Purpose::INTERNAL, Some(encode(&record)))
            }
            Step::Ended(number) => {
                (Purpose::INTERNAL, Some(encode(&transactions::Record::Ended(id(number)))))
            }
        };
        let mut payload = Vec::new();
        mark.as_deref()
            .map_or(Effect::Delete { key: b"k" }, |bytes| Effect::Transaction { bytes })
            .encode(&mut payload);
        op += 1;
        let flags = if matches!(steps.get(at + 1), Some(Step::EndOfGroup)) {
            Flags::NONE
        } else {
            Flags::MORE
        };
        let (opid, label) = (OpId::new(op).unwrap(), Label { purpose, stamp: Stamp(op) });
        let head = Head { opid, epoch: Epoch(1), time: UnixMs(0), label, flags, db: 0 };
        if scanner.push(&Record { head, payload: &payload }).is_break() {
            break;
        }
    }
    let part = scanner.finish(Part::default());
    (part.entries.spans.iter().map(|span| span.order).collect(), part.reached.unwrap().op, part)
}

#[test]
fn a_tentative_write_counts_only_after_its_commit() {
    let begun = [WRITE, END, TENTATIVE, Step::Wrote(7), END, WRITE, END];
    for (end, entries, reached) in [
        (&[][..], &[1][..], 1),
        (&[Step::Ended(7), END], &[1, 2, 4], 5),
        (&[UNDO, Step::Ended(7), END], &[1, 4], 6),
        // The abort of another transaction, and a trial that was undone.
        (&[UNDO, Step::Ended(8), Step::Ended(7), END], &[1, 2, 4], 7),
        (&[UNDO, END, Step::Ended(7), END], &[1, 2, 4], 6),
    ] {
        let (found, op, _) = scan(&[&begun, end].concat(), u32::MAX);
        assert_eq!((&found[..], op), (entries, reached));
    }
}

#[test]
fn an_abort_takes_back_all_steps_of_its_transaction_and_no_others() {
    let step = |number| [TENTATIVE, Step::Wrote(number), END];
    let ends = [UNDO, UNDO, Step::Ended(7), END, Step::Ended(8), END];
    assert_eq!(scan(&[&step(7)[..], &step(8), &step(7), &ends].concat(), u32::MAX).0, [3]);
}

#[test]
fn a_full_answer_still_learns_the_outcome_of_its_entries() {
    let begun = [TENTATIVE, TENTATIVE, Step::Wrote(7), END, WRITE, END];
    let (entries, op, part) = scan(&[&begun[..], &[Step::Ended(7), END]].concat(), 1);
    assert_eq!((entries, op, part.has_more), (vec![1], 1, true));
    let (entries, op, part) = scan(&[&begun[..], &[UNDO, Step::Ended(7), END]].concat(), 1);
    assert_eq!((entries, op, part.has_more), (vec![], 1, true));
    let (entries, op, part) = scan(&begun, 1);
    assert_eq!((entries, op, part.has_more), (vec![], 0, false));
}

#[test]
fn an_answer_ends_with_a_gap_before_a_record_that_hides_changes() {
    for (purpose, is_gap) in [
        (Purpose::UNKNOWN, true),
        (Purpose::handover(ShardId(3)), true),
        (Purpose::handover(ShardId(2)), false),
        (Purpose::INTERNAL, false),
    ] {
        let (entries, op, part) =
            scan(&[WRITE, END, Step::Write(purpose), END, WRITE, END], u32::MAX);
        let expect = if is_gap { (vec![1], 1) } else { (vec![1, 3], 3) };
        assert_eq!(((entries, op), part.gap.is_some()), (expect, is_gap), "{purpose:?}");
    }
}

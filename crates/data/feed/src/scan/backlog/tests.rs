//! A reader of a shard that is gone, and the records that workers bring.

use base::{OpId, UnixMs};
use wire::effect::Effect;
use wire::record::{Flags, Head, Label, Purpose, Stamp};

use super::*;
use crate::scan::scan_former;

const SHARD: ShardId = ShardId(3);

/// Writes whose stamps are ten times their ops.
fn records(ops: std::ops::RangeInclusive<u64>, epoch: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for op in ops {
        let (opid, label) =
            (OpId::new(op).unwrap(), Label { purpose: Purpose::WRITE, stamp: Stamp(10 * op) });
        let head =
            Head { opid, epoch: Epoch(epoch), time: UnixMs(0), label, flags: Flags::NONE, db: 0 };
        let start = record::open(&mut bytes, &head);
        Effect::Delete { key: b"k" }.encode(&mut bytes);
        record::close(&mut bytes, start);
    }
    record::seal(&mut bytes);
    bytes
}

/// The stamps of the entries after a stamp, and whether a gap follows. The shard's last change is at 90.
fn read(backlogs: &Backlogs, after: u64, is_record: bool) -> (Vec<u64>, bool) {
    let (patterns, start) = (vec!["*".to_owned()], Start::Search { is_record });
    let ask = Ask { patterns, after, start, seal: 0, shards: Vec::new(), bytes_max: 1 << 20 };
    let part =
        scan_former(backlogs, (SHARD, Stamp(90)), Times { now: UnixMs(0), lead_ms: 0 }, &ask);
    (part.entries.spans.iter().map(|span| span.order).collect(), part.gap.is_some())
}

/// A backlog whose reader waits at this stamp, with a function that pushes records of the epochs 1 (ops 1 to 5) and 2.
fn wanted(after: u64) -> (Backlogs, u64, impl Fn(&[u8]) -> Pushed) {
    let backlogs = Backlogs::default();
    assert_eq!(read(&backlogs, after, false), (vec![], false));
    let [want] = backlogs.wants()[..] else { panic!("one want") };
    assert_eq!((want.shard, want.after), (SHARD, after));
    let (own, history) = (backlogs.clone(), "1:1,2:6".parse().unwrap());
    (backlogs, want.id, move |bytes: &[u8]| own.push(want.id, bytes, (SHARD, &history)))
}

#[test]
fn several_workers_continue_one_backlog_up_to_the_last_change() {
    let (backlogs, id, push) = wanted(25);
    assert_eq!((push(&records(2..=4, 1)), backlogs.wants()), (Pushed::More, vec![]));
    assert_eq!(read(&backlogs, 25, false), (vec![30, 40], false));
    assert_eq!(read(&backlogs, 40, true), (vec![], false));
    assert_eq!(backlogs.wants()[0].after, 40);
    // This worker has had an older report.
    backlogs.miss(id, 25);
    assert_eq!(push(&[records(3..=5, 1), records(6..=9, 2)].concat()), Pushed::More);
    assert_eq!(read(&backlogs, 40, true), (vec![50, 60, 70, 80, 90], false));
    assert_eq!(push(b""), Pushed::Over);
}

#[test]
fn a_hole_and_the_writes_that_a_failover_has_discarded_give_no_entries() {
    let mut damaged = records(2..=3, 1);
    *damaged.last_mut().unwrap() ^= 1;
    for (bytes, expect) in [
        (records(3..=4, 1), vec![]),
        ([records(2..=3, 1), records(5..=5, 1)].concat(), vec![30]),
        (records(2..=7, 1), vec![30, 40, 50]),
        (damaged, vec![]),
    ] {
        let (backlogs, id, push) = wanted(25);
        assert_eq!(push(&bytes), Pushed::Foreign);
        let last = *expect.last().unwrap_or(&25);
        assert_eq!(read(&backlogs, 25, false), (expect, false));
        assert_eq!(read(&backlogs, last, false), (vec![], false));
        backlogs.miss(id, last);
        assert_eq!(read(&backlogs, last, false), (vec![], true));
    }
}

#[test]
fn the_first_op_needs_no_record_before_it_and_an_unknown_record_is_a_gap() {
    let (backlogs, _, push) = wanted(5);
    push(&records(1..=2, 1));
    assert_eq!(read(&backlogs, 5, false), (vec![10, 20], false));
    assert_eq!(read(&backlogs, 15, true), (vec![], true));
    backlogs.tend(Tick(0).plus_ms(UNUSED_MS));
    assert_eq!(push(b""), Pushed::Over);
}

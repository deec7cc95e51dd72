//! How consumers share entries.

use base::ShardId;
use wire::record::Stamp;

use super::*;
use crate::id;
use crate::window::tests::{answer, feed, part};

const CLIENT: u64 = 7;

/// A group with one entry for each lane. The stamps count from 1.
fn group(lanes: &[Option<u16>]) -> Group {
    let mut group = Group::new(StreamId::MIN, &feed("f=*"));
    let entries = Vec::from_iter((1..).zip(lanes.iter().copied()));
    answer(&mut group.window, 1, vec![Some(part("0-16383", &entries, 99))]);
    group
}

fn read(group: &mut Group, consumer: &str, count: usize) -> Vec<u64> {
    read_at(group, (consumer, CLIENT), count)
}

fn read_at(group: &mut Group, (consumer, client): (&str, u64), count: usize) -> Vec<u64> {
    let (owner, mut stamps) =
        (group.meet(consumer.as_bytes(), client, Tick(0)).unwrap(), Vec::new());
    group.deliver(owner, (count, false), Tick(0), |entry| stamps.push(id::stamp_of(entry.id).0));
    stamps
}

fn acknowledge(group: &mut Group, stamps: &[u64]) -> usize {
    group.acknowledge(&Vec::from_iter(stamps.iter().map(|it| id::of_entry(Stamp(*it), ShardId(1)))))
}

#[test]
fn a_key_goes_to_another_consumer_only_when_its_earlier_entries_are_done() {
    let mut group = group(&[Some(1), Some(2), Some(1), Some(2), Some(1)]);
    assert_eq!(read(&mut group, "a", 1), [1]);
    assert_eq!(read(&mut group, "b", 9), [2, 4]);
    assert_eq!(read(&mut group, "a", 1), [3]);
    assert_eq!(acknowledge(&mut group, &[3, 3, 5]), 1);
    assert_eq!((read(&mut group, "b", 9), group.position()), (vec![], StreamId::MIN));
    acknowledge(&mut group, &[1, 2]);
    assert_eq!((read(&mut group, "b", 9), id::stamp_of(group.position()).0), (vec![5], 3));
}

#[test]
fn an_entry_about_several_keys_follows_all_earlier_entries_and_precedes_all_later_entries() {
    let mut group = group(&[Some(1), Some(1), None, Some(2), Some(3)]);
    assert_eq!(read(&mut group, "a", 1), [1]);
    assert!(read(&mut group, "b", 9).is_empty());
    assert_eq!(read(&mut group, "a", 3), [2, 3, 4]);
    assert!(read(&mut group, "b", 9).is_empty());
    acknowledge(&mut group, &[1, 2, 3]);
    assert_eq!(read(&mut group, "b", 9), [5]);
}

#[test]
fn a_slow_consumer_loses_its_entries_and_its_late_acknowledgement_counts() {
    let mut group = group(&[Some(1), Some(1), Some(1)]);
    assert_eq!(read(&mut group, "a", 2), [1, 2]);
    assert!(!group.tend(Tick(0).plus_ms(PENDING_MS_MAX - 1)));
    assert!(group.tend(Tick(0).plus_ms(PENDING_MS_MAX)));
    assert_eq!(acknowledge(&mut group, &[1]), 1);
    assert_eq!(read(&mut group, "b", 9), [2, 3]);
    assert_eq!((group.remove_consumer(b"b"), read(&mut group, "a", 9)), (2, vec![2, 3]));
}

#[test]
fn a_lost_reply_is_not_overtaken_on_the_next_connection_of_its_consumer() {
    let mut group = group(&[Some(1), Some(1), Some(2), Some(1)]);
    assert_eq!(read_at(&mut group, ("a", 1), 1), [1]);
    assert_eq!((read_at(&mut group, ("a", 2), 9), group.consumers()), (vec![3], 1));
    let owner = group.meet(b"a", 3, Tick(0)).unwrap();
    assert_eq!(group.redeliver(owner, (StreamId::MIN, 9), Tick(0), |_| {}), 2);
    assert_eq!(read_at(&mut group, ("a", 3), 9), [2, 4]);
}

#[test]
fn the_position_passes_the_changes_of_other_keys_only_when_all_entries_are_done() {
    let mut group = Group::new(StreamId::MIN, &feed("f=*"));
    let part = crate::Part { changed: 90, ..part("0-16383", &[(1, Some(1))], 99) };
    answer(&mut group.window, 1, vec![Some(part)]);
    for count in [0, 1] {
        read(&mut group, "a", count);
        group.tend(Tick(0));
        assert_eq!((group.position(), group.waiting_since()), (StreamId::MIN, Some(UnixMs(0))));
    }
    acknowledge(&mut group, &[1]);
    group.tend(Tick(0));
    assert_eq!((id::stamp_of(group.position()).0, group.waiting_since()), (99, None));
}

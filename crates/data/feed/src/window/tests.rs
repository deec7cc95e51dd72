//! When the entries of several shards become ready.

use base::SlotSet;

use super::*;
use crate::message::{Place, Span};

const SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];
const HALVES: [&str; 2] = ["0-8191", "8192-16383"];
const READING: Demand = Demand::Reading { since: Tick(0) };

/// An answer with an entry for each stamp and lane.
pub(crate) fn part(slots: &str, entries: &[(u64, Option<u16>)], through: u64) -> Part {
    let spans =
        entries.iter().map(|&(stamp, lane)| Span { stamp, lane, start: 0, end: 1 }).collect();
    let changed = entries.last().map_or(0, |(stamp, _)| *stamp);
    let (slots, reached): (SlotSet, _) =
        (slots.parse().unwrap(), Some(Place { op: through, stamp: through }));
    Part { slots, changed, reached, spans, bytes: vec![0], ..Part::default() }
}

/// Asks all shards at this second, and gives the window their answers. Returns the questions.
pub(crate) fn answer(window: &mut Window, second: u64, parts: Vec<Option<Part>>) -> Vec<Ask> {
    window.set_shards(&SHARDS[..parts.len()]);
    let asks = window.asks(&[], READING, Tick(0).plus_ms(1000 * second));
    SHARDS.into_iter().zip(parts).for_each(|(shard, part)| window.receive(shard, part));
    asks.into_iter().map(|(_, ask)| ask).collect()
}

fn both(slots: [&str; 2], stamps: [&[u64]; 2], through: [u64; 2]) -> Vec<Option<Part>> {
    let entries = |at: usize| Vec::from_iter(stamps[at].iter().map(|stamp| (*stamp, Some(0))));
    Vec::from_iter((0..2).map(|at| Some(part(slots[at], &entries(at), through[at]))))
}

fn taken(window: &mut Window) -> Vec<u64> {
    std::iter::from_fn(|| window.take()).map(|entry| id::stamp_of(entry.id).0).collect()
}

fn new() -> Window {
    Window::new(StreamId::MIN, UnixMs(0))
}

#[test]
fn an_entry_waits_until_every_shard_has_reached_its_stamp() {
    let mut window = new();
    answer(&mut window, 1, both(HALVES, [&[1, 4, 9], &[2, 5]], [9, 6]));
    assert_eq!(taken(&mut window), [1, 2, 4, 5]);
    assert!(!window.is_complete(Tick(0).plus_ms(1000)));
    let asks = answer(&mut window, 2, both(HALVES, [&[], &[7]], [9, 10]));
    assert_eq!((asks[1].after, asks[1].seal), (6, 9));
    assert_eq!(taken(&mut window), [7, 9]);
    assert!(
        window.is_complete(Tick(0).plus_ms(2000)) && !window.is_complete(Tick(0).plus_ms(2001))
    );
}

#[test]
fn nothing_is_ready_while_a_slot_is_in_no_answer() {
    let mut window = new();
    answer(&mut window, 1, both(["0-8190", HALVES[1]], [&[1], &[2]], [5, 5]));
    answer(&mut window, 2, vec![None, Some(part(HALVES[1], &[], 6))]);
    assert!(taken(&mut window).is_empty());
    answer(&mut window, 3, both(HALVES, [&[], &[]], [6, 6]));
    assert_eq!(taken(&mut window), [1, 2]);
}

#[test]
fn a_shard_with_a_full_queue_is_still_asked_for_its_slots() {
    let mut window = new();
    let mut fenced = part("0-8190", &[(1, Some(0))], 1);
    (fenced.bytes, fenced.spans[0].end) = (vec![0; PART_BYTES as usize], PART_BYTES as usize);
    answer(&mut window, 1, vec![Some(fenced), Some(part(HALVES[1], &[], 5))]);
    let asks = answer(&mut window, 2, both(HALVES, [&[], &[]], [1, 5]));
    assert_eq!((asks[0].bytes_max, taken(&mut window)), (0, vec![1]));
}

#[test]
fn a_gap_shows_after_the_entries_before_it() {
    let mut window = new();
    let stopped = Part { gap: Some(Gap("why".to_owned())), ..part(HALVES[0], &[(3, Some(0))], 4) };
    answer(&mut window, 1, vec![Some(stopped), Some(part(HALVES[1], &[], 2))]);
    assert_eq!((taken(&mut window), window.gap()), (vec![], None));
    answer(&mut window, 2, both(HALVES, [&[], &[7]], [0, 7]));
    assert_eq!(window.gap(), None);
    assert_eq!(taken(&mut window), [3]);
    assert!(window.gap().is_some());
}

#[test]
fn a_position_of_another_history_is_a_gap() {
    let stamp = Stamp(Stamp::before(UnixMs(50)).0 + 1);
    for (shard, since, is_gap) in [(1, 50, false), (3, 50, true), (1, 51, true)] {
        let mut window = Window::new(id::of_entry(stamp, ShardId(shard)), UnixMs(since));
        window.set_shards(&SHARDS);
        assert_eq!(window.gap().is_some(), is_gap, "{shard} {since}");
    }
    let mut window = new();
    window.set_shards(&SHARDS);
    window.set_shards(&SHARDS[..1]);
    assert!(window.gap().is_some());
}

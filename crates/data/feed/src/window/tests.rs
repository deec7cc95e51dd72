//! When the entries of several shards become ready.

use base::SlotSet;

use super::*;
use crate::message::{Entries, Place, Span};

pub(crate) const SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];
pub(crate) const HALVES: [&str; 2] = ["0-8191", "8192-16383"];
const READING: Demand = Demand::Reading { since: Tick(0) };

/// An answer with an entry for each stamp and lane.
pub(crate) fn part(slots: &str, entries: &[(u64, Option<u16>)], through: u64) -> Part {
    let spans =
        entries.iter().map(|&(order, lane)| Span { order, lane, start: 0, end: 1 }).collect();
    let changed = entries.last().map_or(0, |(stamp, _)| *stamp);
    let (slots, reached): (SlotSet, _) =
        (slots.parse().unwrap(), Some(Place { op: through, stamp: through }));
    Part { slots, changed, reached, entries: Entries { spans, bytes: vec![0] }, ..Part::default() }
}

pub(crate) fn feed(text: &str) -> Feed {
    text.parse::<protocol::feeds::Feeds>().unwrap().iter().next().unwrap().clone()
}

fn serving(count: usize) -> Shards {
    Shards { serving: SHARDS[..count].to_vec(), former: Vec::new() }
}

/// The questions that are due at this second.
pub(crate) fn ask(window: &mut Window, shards: &Shards, second: u64) -> Vec<(ShardId, Question)> {
    window.set_shards(shards);
    let (now, time) = (Tick(0).plus_ms(1000 * second), &mut UnixMs(second));
    window.asks((&feed("f=*"), shards), READING, (now, time))
}

/// Asks all shards at this second, and gives the window their answers. Returns the questions.
pub(crate) fn answer(window: &mut Window, second: u64, parts: Vec<Option<Part>>) -> Vec<Ask> {
    answer_of(window, (&serving(parts.len()), second), parts)
}

fn answer_of(
    window: &mut Window,
    (shards, second): (&Shards, u64),
    parts: Vec<Option<Part>>,
) -> Vec<Ask> {
    let asks = ask(window, shards, second);
    SHARDS
        .into_iter()
        .zip(parts)
        .for_each(|(shard, it)| window.receive(shard, it.map(Answer::from)));
    let changes = |(_, it)| if let Question::Changes(ask) = it { ask } else { panic!("{it:?}") };
    asks.into_iter().map(changes).collect()
}

pub(crate) fn both(slots: [&str; 2], stamps: [&[u64]; 2], through: [u64; 2]) -> Vec<Option<Part>> {
    let entries = |at: usize| Vec::from_iter(stamps[at].iter().map(|stamp| (*stamp, Some(0))));
    Vec::from_iter((0..2).map(|at| Some(part(slots[at], &entries(at), through[at]))))
}

fn taken(window: &mut Window) -> Vec<u64> {
    std::iter::from_fn(|| window.take()).map(|entry| id::stamp_of(entry.id).0).collect()
}

fn new() -> Window {
    Window::new(StreamId::MIN, &feed("f=*"))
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
    fenced.entries.bytes = vec![0; PART_BYTES as usize];
    fenced.entries.spans[0].end = PART_BYTES as usize;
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
        let feed = feed(&format!("f@{since}=*"));
        let mut window = Window::new(id::of_entry(stamp, ShardId(shard)), &feed);
        window.set_shards(&serving(2));
        assert_eq!(window.gap().is_some(), is_gap, "{shard} {since}");
    }
    let mut window = new();
    window.set_shards(&serving(2));
    window.set_shards(&serving(1));
    assert!(window.gap().is_some());
}

#[test]
fn a_former_shard_is_read_up_to_its_last_change_and_no_further() {
    let with_end = |end| Shards { former: vec![(SHARDS[1], end)], ..serving(1) };
    let (mut window, slots) = (new(), ["0-16383", ""]);
    answer_of(&mut window, (&with_end(None), 1), both(slots, [&[3, 20], &[2]], [20, 4]));
    assert_eq!(taken(&mut window), [2, 3]);
    let shards = with_end(Some(Stamp(7)));
    answer_of(&mut window, (&shards, 2), both(slots, [&[], &[7]], [20, 8]));
    assert_eq!(taken(&mut window), [7]);
    let asks = answer_of(&mut window, (&shards, 3), vec![Some(part(slots[0], &[], 21))]);
    assert_eq!((asks.len(), &asks[0].shards[..], taken(&mut window)), (1, &SHARDS[..], vec![20]));
    assert!(window.has_passed_former_shard(id::of_entry(Stamp(6), SHARDS[0])));

    for (stamp, asked) in [(6, 2), (7, 1)] {
        let mut window = Window::new(id::of_entry(Stamp(stamp), SHARDS[1]), &feed("f=*"));
        assert_eq!((ask(&mut window, &shards, 1).len(), window.gap()), (asked, None));
    }
}

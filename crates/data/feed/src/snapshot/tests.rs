//! Which questions a snapshot asks, and which entries it gives.

use super::*;
use crate::Window;
use crate::message::{Entries, Span};
use crate::window::tests::{HALVES, SHARDS, ask, feed, part};

/// The stamps of the images, and of all changes, count from here.
const BASE: u64 = 100 << Stamp::COUNTER_BITS;

fn window(position: StreamId) -> Window {
    Window::new(position, &feed("f+snapshot=*"))
}

fn ready(slots: &str, stamp: u64) -> Answer {
    Answer::Image(ImageState::Ready {
        stamp: BASE + stamp,
        slots: Box::new(slots.parse().unwrap()),
    })
}

/// Shard 1 has its image at stamp 2, and shard 2 at stamp 6. Each image has two keys.
fn shard_answers(shard: usize, question: &Question) -> Answer {
    match question {
        Question::Image(ImageAsk { step: ImageStep::Read { from, .. }, .. }) => {
            let spans =
                (*from..2).take(1).map(|order| Span { order, lane: Some(0), start: 0, end: 1 });
            let entries = Entries { spans: spans.collect(), bytes: vec![0] };
            Answer::Keys { entries, next: Some(from + 1).filter(|next| *next < 2) }
        }
        Question::Image(_) => ready(HALVES[shard], [2, 6][shard]),
        Question::Changes(ask) => {
            let stamps = [[1, 3, 5, 7], [2, 4, 6, 8]][shard].map(|it| (BASE + it, Some(0)));
            let later = Vec::from_iter(stamps.into_iter().filter(|(it, _)| *it > ask.after));
            part(HALVES[shard], &later, BASE + 9).into()
        }
    }
}

/// Runs ten rounds. Returns the IDs of the entries.
fn read(window: &mut Window, mut answer: impl FnMut(usize, &Question) -> Answer) -> Vec<StreamId> {
    let shards = Shards { serving: SHARDS.to_vec(), former: Vec::new() };
    for second in 1..=10 {
        for (shard, question) in ask(window, &shards, second) {
            window.receive(shard, Some(answer(shard.0 as usize - 1, &question)));
        }
    }
    std::iter::from_fn(|| window.take()).map(|entry| entry.id).collect()
}

fn shown(ids: &[StreamId]) -> String {
    let word = |id: &StreamId| match InSnapshot::of(*id) {
        Some(InSnapshot { section: InSnapshot::FIRST, taken, .. }) => format!("begin@{}", taken.0),
        Some(InSnapshot { section: InSnapshot::LAST, number, .. }) => format!("late{number}"),
        Some(InSnapshot { section, number, .. }) => format!("key{section}.{number}"),
        None => (id::stamp_of(*id).0 - BASE).to_string(),
    };
    Vec::from_iter(ids.iter().map(word)).join(" ")
}

#[test]
fn the_keys_come_first_and_a_reader_can_go_on_after_each_entry() {
    let ids = read(&mut window(StreamId::MIN), shard_answers);
    // The changes 3 and 5 are missing in the first image. The entry at 6 is the end of the snapshot.
    assert_eq!(shown(&ids), "begin@1 key1.0 key1.1 key2.0 key2.1 late0 late1 6 7 8");
    assert!(ids.is_sorted());
    for (at, id) in ids.iter().enumerate() {
        let without_new_images = |shard, question: &Question| {
            assert!(!matches!(
                question,
                Question::Image(ImageAsk { step: ImageStep::Make { .. }, .. })
            ));
            shard_answers(shard, question)
        };
        assert_eq!(read(&mut window(*id), without_new_images), ids[at + 1..]);
    }
}

#[test]
fn a_snapshot_begins_again_unless_its_images_fit_together_and_last() {
    let is_read = |it: &Question| {
        matches!(it, Question::Image(ImageAsk { step: ImageStep::Read { .. }, .. }))
    };
    let overtaken = ImageState::Overtaken(Stamp::before(UnixMs(50)).0);
    for (wrong, at_read, expect) in [
        (ready("8193-16383", 6), false, "begin@2 key1.0"),
        (ready("8191-16383", 6), false, "begin@2 key1.0"),
        (Answer::Image(ImageState::Waiting), false, "begin@1 key1.0"),
        (Answer::Image(overtaken), false, "begin@50 key1.0"),
        (Answer::Image(ImageState::Unknown), true, "begin@1 key1.0 key1.1 begin@5 key1.0"),
    ] {
        let mut wrong = Some(wrong);
        let ids = read(&mut window(StreamId::MIN), |shard, question| {
            let once = wrong.take_if(|_| shard == 1 && is_read(question) == at_read);
            once.unwrap_or_else(|| shard_answers(shard, question))
        });
        assert!(shown(&ids).starts_with(expect) && ids.is_sorted(), "{}", shown(&ids));
    }
}

#[test]
fn a_reader_learns_why_no_image_can_be_made() {
    let mut window = window(StreamId::MIN);
    let ids = read(&mut window, |_, _| Answer::Image(ImageState::Failed("no room".to_owned())));
    assert_eq!((ids, window.failure()), (vec![], Some("no room")));
}

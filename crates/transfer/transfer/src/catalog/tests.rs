use base::OpId;
use proptest::prelude::*;

use super::*;
use crate::sum::Sum;

fn log(first: u64, last: u64, epoch: u64, from: u64, to: u64) -> LogName {
    let opid = |number| OpId::new(number).unwrap();
    let (first, last, epoch) = (opid(first), opid(last), Epoch(epoch));
    LogName { first, last, epoch, from: UnixMs(from), to: UnixMs(to) }
}

fn image(opid: u64, epoch: u64, at: u64) -> Image {
    let sum = Sum { bytes: 1000, sha256: String::new() };
    let (at_ms, lead_ms, memory_bytes, slots) = (UnixMs(at), 0, 0, None);
    let note = ImageNote { sum, at_ms, lead_ms, memory_bytes, slots };
    Image { position: Position { epoch: Epoch(epoch), opid }, note }
}

fn catalog(histories: &[&str], logs: &[LogName], images: &[Image]) -> Catalog {
    let histories = histories.iter().map(|text| text.parse::<History>().unwrap());
    Catalog {
        logs: logs.iter().map(|name| (*name, 100)).collect(),
        images: images.to_vec(),
        histories: histories.map(|history| (history.newest(), history)).collect(),
        ..Catalog::default()
    }
}

/// The archive of the drawing in the module.
fn drawn() -> Catalog {
    let logs = [
        log(101, 140, 3, 1000, 1400),
        log(141, 150, 3, 1410, 1500),
        log(141, 200, 4, 1450, 2000),
        log(261, 300, 4, 2610, 3000),
    ];
    let images = [image(100, 1, 900), image(260, 4, 2600), image(145, 3, 1460)];
    catalog(&["1:1,3:101", "1:1,3:101,4:141"], &logs, &images)
}

fn span_texts(line: &Line) -> Vec<String> {
    let text = |span: &Span| format!("{}..{}", span.from.position, span.to.position);
    line.spans().iter().map(text).collect()
}

#[test]
fn the_newer_epoch_counts_from_its_first_op_on() {
    let line = drawn().line();
    assert_eq!(span_texts(&line), ["1-100..4-200", "4-260..4-300"]);
    let legs: Vec<(u64, u64, u64)> =
        line.legs().iter().map(|leg| (leg.first, leg.last, leg.file.epoch.0)).collect();
    assert_eq!(legs, [(101, 140, 3), (141, 200, 4), (261, 300, 4)]);
    assert_eq!(line.end(), Position { epoch: Epoch(4), opid: 300 });
    assert_eq!(line.images().len(), 2, "that of a history that did not go on does not count");
    let lost = Position { epoch: Epoch(3), opid: 145 };
    assert!(line.check(lost).unwrap_err().to_string().contains("went on with op 4-145"));
    line.check(Position { epoch: Epoch(0), opid: 145 }).unwrap();
}

#[test]
fn a_route_begins_with_the_newest_image_that_leads_there() {
    let line = drawn().line();
    let route = |opid: u64| {
        let route = line.route(opid, &[]).map_err(|error| error.to_string())?;
        let legs: Vec<(u64, u64)> = route.legs.iter().map(|leg| (leg.first, leg.last)).collect();
        Ok::<_, String>((route.image.map(|image| image.position.opid), legs))
    };
    assert_eq!(route(100), Ok((Some(100), vec![])));
    assert_eq!(route(160), Ok((Some(100), vec![(101, 140), (141, 160)])));
    assert_eq!(route(270), Ok((Some(260), vec![(261, 270)])));
    assert!(route(99).unwrap_err().contains("too early"));
    assert!(route(201).unwrap_err().contains("a gap there"));
    assert!(route(301).unwrap_err().contains("with op 4-300"));
    assert!(line.route(270, &[Position { epoch: Epoch(4), opid: 260 }]).is_err());
    let whole = catalog(&["1:1"], &[log(1, 9, 1, 1, 9)], &[]).line();
    assert_eq!(whole.route(5, &[]).unwrap().image, None);
    assert_eq!(Catalog::default().line().route(5, &[]), Err(OutOfReach::Empty));
}

#[test]
fn times_are_found_in_files() {
    let line = drawn().line();
    let find = |at: u64| match line.find(UnixMs(at)) {
        Ok(Place::Op(opid)) => format!("op {opid}"),
        Ok(Place::In { leg, .. }) => format!("in {}..{}", leg.first, leg.last),
        Err(error) => error.to_string(),
    };
    assert_eq!(find(950), "in 101..140");
    assert_eq!(find(1400), "in 141..200");
    assert_eq!(find(2000), "op 200");
    assert!(find(2300).contains("a gap there"));
    assert_eq!(find(2605), "in 261..300");
    assert_eq!(find(9999), "op 300", "nothing was written since");
    assert!(find(899).contains("too early"));
}

#[test]
fn clocks_that_go_back_do_not_hide_ops() {
    let logs = [log(1, 9, 1, 100, 5000), log(10, 19, 1, 50, 60), log(20, 29, 1, 6000, 7000)];
    let line = catalog(&["1:1"], &logs, &[]).line();
    let newest: Vec<u64> = line.legs().iter().map(|leg| leg.newest.0).collect();
    assert_eq!(newest, [5000, 5000, 7000]);
    assert_eq!(line.find(UnixMs(5500)).map(|place| matches!(place, Place::In { .. })), Ok(true));
}

#[test]
fn slots_are_those_of_the_last_change() {
    let position = |epoch: u64, opid: u64| Position { epoch: Epoch(epoch), opid };
    let slots = [position(3, 110), position(3, 145), position(4, 141), position(4, 170)];
    let catalog = Catalog { slots: slots.into(), ..drawn() };
    let line = catalog.line();
    let check = |opid: u64, after: u64, expect: Option<Position>| {
        assert_eq!(catalog.slots_at(&line, opid, after), expect, "{opid}");
    };
    check(109, 100, None);
    check(140, 100, Some(position(3, 110)));
    check(150, 100, Some(position(4, 141)));
    check(300, 100, Some(position(4, 170)));
    check(300, 260, None);
}

/// A shard that has lived: which epoch counts for each op, and what files there are.
#[derive(Clone, Debug)]
struct Life {
    /// For each mastership: ops of the one before that are lost, ops that it writes.
    masterships: Vec<(u64, u64)>,
    /// A mastership, and two places in it.
    files: Vec<(usize, u64, u64)>,
    images: Vec<u64>,
}

fn lives() -> impl Strategy<Value = Life> {
    let masterships = prop::collection::vec((0..8_u64, 1..30_u64), 1..6);
    let files = prop::collection::vec((0..6_usize, 0..30_u64, 0..30_u64), 0..25);
    let images = prop::collection::vec(1..100_u64, 0..4);
    let life = |(masterships, files, images)| Life { masterships, files, images };
    (masterships, files, images).prop_map(life)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn what_is_in_reach_is_what_files_and_images_cover(life in lives()) {
        // What each mastership has written, also what was lost later.
        let (mut history, mut written, mut next) = (History::default(), Vec::new(), 1_u64);
        for (epoch, (lost, count)) in (1..).zip(&life.masterships) {
            let own_first = written.last().map_or(1, |(first, _): &(u64, u64)| *first);
            let first = next.saturating_sub(*lost).max(own_first + 1).min(next).max(1);
            history.begin(Epoch(epoch), OpId::new(first).unwrap()).unwrap();
            next = first + count;
            written.push((first, next - 1));
        }
        let end = next - 1;
        let mut logs = Vec::new();
        for (at, one, other) in &life.files {
            let Some((first, last)) = written.get(*at) else { continue };
            let (one, other) = ((first + one).min(*last), (first + other).min(*last));
            let (from, to) = (one.min(other), one.max(other));
            logs.push(log(from, to, *at as u64 + 1, from, to));
        }
        let images: Vec<Image> = life.images.iter().filter(|opid| **opid <= end)
            .map(|opid| image(*opid, history.epoch_of(*opid).0, *opid)).collect();
        let catalog = catalog(&[&history.to_string()], &logs, &images);
        let line = catalog.line();

        let is_there = |opid: u64| logs.iter().any(|name| {
            name.epoch == history.epoch_of(opid) && (name.first.get()..=name.last.get()).contains(&opid)
        });
        let mut reachable = false;
        for opid in 1..=end {
            let has_image = images.iter().any(|image| image.position.opid == opid);
            reachable = has_image || is_there(opid) && (reachable || opid == 1);
            prop_assert_eq!(line.route(opid, &[]).is_ok(), reachable, "op {}", opid);
            let is_in_span = line.spans().iter().any(|span| {
                (span.from.position.opid..=span.to.position.opid).contains(&opid)
            });
            prop_assert_eq!(is_in_span, reachable, "op {}", opid);
            if let Ok(route) = line.route(opid, &[]) {
                let mut at = route.image.map_or(0, |image| image.position.opid);
                for leg in route.legs {
                    prop_assert_eq!(leg.first, at + 1);
                    prop_assert_eq!(leg.file.epoch, history.epoch_of(leg.last));
                    prop_assert!(leg.file.first.get() <= leg.first && leg.last <= leg.file.last.get());
                    at = leg.last;
                }
                prop_assert_eq!(at, opid);
            }
        }
    }
}

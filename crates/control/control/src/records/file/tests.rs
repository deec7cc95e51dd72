use api::EventKind;
use planner::users::model::AuditState;
use tempfile::TempDir;

use super::*;

const DAY: u64 = 86_400_000;
/// Some day in 2026.
const NOW: UnixMs = UnixMs(1_797_843_605_000);

fn fresh() -> (TempDir, File) {
    let dir = tempfile::tempdir().expect("tempdir");
    let file = File::open(&dir.path().join("records.redb")).expect("a new file");
    (dir, file)
}

fn record(number: u64, at_ms: u64) -> Record {
    Record { number, at_ms, text: format!("{number}") }
}

fn wanted() -> Wanted {
    Wanted {
        kind: Kind::Events,
        newest_first: false,
        after: 0,
        before: u64::MAX,
        from_ms: 0,
        to_ms: u64::MAX,
    }
}

/// Numbers and times of all records that are wanted.
fn read(file: &File, wanted: &Wanted) -> Vec<Key> {
    let mut span = file.span(wanted).expect("a good file");
    let mut found = Vec::new();
    loop {
        let page = file.page(&mut span).expect("a good file");
        if page.is_empty() {
            return found;
        }
        found.extend(page.iter().map(|record| (record.number, record.at_ms)));
    }
}

#[test]
fn records_are_found_by_number_and_by_time() {
    let (_dir, file) = fresh();
    let records: Vec<Record> = (1..=1200).map(|number| record(number, number * 10)).collect();
    file.write(Kind::Events, &records, true, NOW).expect("written");
    let numbers = |wanted: &Wanted| -> Vec<u64> {
        read(&file, wanted).into_iter().map(|(number, _)| number).collect()
    };
    assert_eq!(numbers(&wanted()), (1..=1200).collect::<Vec<_>>());
    let newest = Wanted { newest_first: true, ..wanted() };
    assert_eq!(numbers(&newest), (1..=1200).rev().collect::<Vec<_>>());
    assert_eq!(numbers(&Wanted { after: 3, before: 7, ..wanted() }), [4, 5, 6]);
    assert_eq!(numbers(&Wanted { from_ms: 41, to_ms: 70, ..wanted() }), [5, 6, 7]);
    assert_eq!(numbers(&Wanted { from_ms: 41, to_ms: 70, after: 5, ..newest }), [7, 6]);
    assert!(numbers(&Wanted { from_ms: 12_001, ..wanted() }).is_empty());
    assert!(read(&file, &Wanted { kind: Kind::Audit, ..wanted() }).is_empty());
}

#[test]
fn a_number_that_comes_twice_keeps_both_records() {
    let (_dir, file) = fresh();
    file.write(Kind::Events, &[record(1, 10), record(2, 20)], true, NOW).expect("written");
    // The state was put back to an older copy.
    file.write(Kind::Events, &[record(2, 30), record(90, 40)], true, NOW).expect("written");
    assert_eq!(read(&file, &wanted()), [(1, 10), (2, 20), (2, 30), (90, 40)]);
    assert_eq!(file.gaps(Kind::Events, 1, 91).expect("a good file"), [(3, 89), (91, 91)]);
}

#[test]
fn others_add_what_is_missing_and_replace_nothing() {
    let (_dir, file) = fresh();
    let text = |text: &str| Record { number: 1, at_ms: 10, text: text.to_owned() };
    let write = |record: Record, replaces: bool| {
        file.write(Kind::Audit, &[record], replaces, NOW).expect("written");
        let mut span = Span::numbers(Kind::Audit, (1, 0), 1);
        file.page(&mut span).expect("a good file")[0].text.clone()
    };
    assert_eq!(write(text("new"), true), "new");
    assert_eq!(write(text("complete"), true), "complete");
    assert_eq!(write(text("theirs"), false), "complete");
}

#[test]
fn the_oldest_go_after_90_days_whatever_a_clock_says() {
    let (_dir, file) = fresh();
    let old = NOW.0 - 100 * DAY;
    file.write(Kind::Events, &[record(1, old), record(2, old + DAY)], true, NOW).expect("written");
    assert_eq!(read(&file, &wanted()).len(), 2, "nothing newer has come");
    // A clock elsewhere that was ten years ahead.
    let far = NOW.0 + 3650 * DAY;
    file.write(Kind::Events, &[record(3, NOW.0 - DAY), record(4, far)], true, NOW)
        .expect("written");
    assert_eq!(read(&file, &wanted()), [(3, NOW.0 - DAY), (4, far)]);
    assert!(file.gaps(Kind::Events, 1, 4).expect("a good file").is_empty(), "they are not missing");
}

#[test]
fn a_clock_that_is_far_ahead_for_some_hours_removes_nothing() {
    let (_dir, file) = fresh();
    file.write(Kind::Events, &[record(1, NOW.0 - 89 * DAY), record(2, NOW.0)], true, NOW)
        .expect("written");
    for (number, at) in [(3, NOW.0 + 95 * DAY), (4, NOW.0 + 95 * DAY + DAY / 2)] {
        file.write(Kind::Events, &[record(number, at)], true, UnixMs(at)).expect("written");
    }
    assert_eq!(read(&file, &wanted()).len(), 4);
}

#[test]
fn the_oldest_make_room() {
    let (_dir, file) = fresh();
    let text = "x".repeat(1 << 20);
    let large = |number| Record { number, at_ms: NOW.0 + number, text: text.clone() };
    for number in 1..=70 {
        file.write(Kind::Audit, &[large(number)], true, NOW).expect("written");
    }
    let kept = read(&file, &Wanted { kind: Kind::Audit, ..wanted() });
    assert_eq!((kept.len(), kept[0].0), (64, 7));
}

#[test]
fn the_file_follows_the_state() {
    let (_dir, file) = fresh();
    let event = |id: u64, message: &str| Event {
        id,
        at_ms: UnixMs(id),
        kind: EventKind::HostJoined,
        instance: None,
        shard: None,
        message: message.to_owned(),
        record: None,
        drill: None,
        cuts: std::collections::BTreeMap::new(),
    };
    let entry = AuditEntry {
        number: 1,
        at_ms: UnixMs(9),
        who: "alice".into(),
        what: "DEL a".into(),
        result: "ok".into(),
        ..AuditEntry::default()
    };
    let state = |revision: u64, events: Vec<Event>, entries: Vec<AuditEntry>| {
        let made = u64::try_from(entries.len()).expect("few");
        let audit = AuditState { entries: entries.into(), made };
        Arc::new(State { revision, events: events.into(), audit, ..State::default() })
    };
    let texts = |kind: Kind| {
        let page = file.page(&mut Span::numbers(kind, (0, 0), u64::MAX)).expect("a good file");
        page.into_iter().map(|record| record.text).collect::<String>()
    };
    file.take_in(state(5, vec![event(1, "a"), event(2, "b")], vec![]), NOW).expect("taken");
    assert!(file.may_lack_more(), "after the start");
    let complete = vec![event(2, "b, complete"), event(3, "c")];
    file.take_in(state(6, complete, vec![]), NOW).expect("taken");
    // Somebody had the state a moment ago, and is late.
    file.take_in(state(5, vec![event(1, "a"), event(2, "b")], vec![]), NOW).expect("ignored");
    assert!(texts(Kind::Events).contains("b, complete") && texts(Kind::Events).contains(r#""a""#));
    assert!(!file.may_lack_more(), "each state begins where the one before it ended");
    // An audit entry is no new revision.
    file.take_in(state(6, vec![event(3, "c")], vec![entry]), NOW).expect("taken");
    assert!(texts(Kind::Audit).contains("DEL a"));
    file.take_in(state(7, vec![event(9, "after a while")], vec![]), NOW).expect("taken");
    assert!(file.may_lack_more(), "4 to 8 were never seen");
}

#[test]
fn a_file_is_there_again_after_a_restart_and_a_damaged_one_is_set_aside() {
    let dir = tempfile::tempdir().expect("tempdir");
    let path = dir.path().join("records.redb");
    let file = File::open(&path).expect("a new file");
    file.write(Kind::Events, &[record(1, 10)], true, NOW).expect("written");
    file.sync().expect("a good disk");
    assert!(File::open(&path).is_err(), "somebody has it");
    drop(file);
    let again = File::open(&path).expect("the same file");
    assert_eq!(read(&again, &wanted()), [(1, 10)]);
    drop(again);
    fs::write(&path, vec![7; 100_000]).expect("written");
    let empty = File::open(&path).expect("a new one in its place");
    assert!(read(&empty, &wanted()).is_empty());
    assert_eq!(fs::read(dir.path().join("records.damaged")).expect("set aside").len(), 100_000);
}

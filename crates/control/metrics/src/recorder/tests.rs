use testkit::random::Random;

use super::*;
use crate::step;

/// A Monday at noon.
const NOON: u64 = 1_797_854_400;
const COUNT: usize = 0;
const SIZE: usize = 1;

fn names() -> Vec<Name> {
    let name = |text: &str, rule| Name { text: text.to_owned(), rule };
    vec![name("count", Rule::Sum), name("size", Rule::Mean)]
}

fn open(dir: &Path) -> Recorder {
    let (recorder, damage) = Recorder::open(dir, &names()).unwrap();
    assert!(damage.is_empty(), "{damage:?}");
    recorder
}

/// Each second node-1 counts 3 and has the size of the second within its minute; node-2 counts 1.
fn record(recorder: &mut Recorder, seconds: Range<u64>) {
    for second in seconds {
        let (one, two) = ([3, second % 60], [1, UNKNOWN]);
        recorder.add(second, [("node-1", &one[..]), ("node-2", &two[..])]).unwrap();
    }
}

/// Value and highest of each point.
fn chart(
    recorder: &Recorder,
    (subject, name): (&str, usize),
    from: u64,
    (step, points): (u64, usize),
) -> Vec<Option<(f64, f64)>> {
    let query = Query { subject, names: &[name], from, step, points };
    let figures = recorder.read(&query).unwrap();
    (0..points).map(|at| Some((figures.value(0, at)?, figures.highest(0, at)?))).collect()
}

#[test]
fn a_chart_is_the_same_at_each_step_length() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    // Ends within a minute, a ten minutes and an hour that are not over.
    let end = NOON + 2 * 3_600 + 25 * 60 + 30;
    record(&mut recorder, NOON..end);
    for step in [1, 7, 10, 30, 60, 120, 3_600] {
        let from = end - 3_600 - end % 60;
        let points = usize::try_from((end - from) / step).unwrap();
        let counts = chart(&recorder, ("node-1", COUNT), from, (step, points));
        assert!(counts.iter().all(|point| point.unwrap().0 == 3.0), "{step} s: {counts:?}");
        let sizes = chart(&recorder, ("node-1", SIZE), from, (step, points));
        let is_whole = step.is_multiple_of(60);
        let is_right = |point: &Option<(f64, f64)>| {
            // Means of longer steps are whole numbers: 29.5 is 30 there.
            let (mean, highest) = point.unwrap();
            !is_whole || ((mean - 29.5).abs() <= 0.5 && highest == 59.0)
        };
        assert!(sizes.iter().all(is_right), "{step} s: {sizes:?}");
        let unknown = chart(&recorder, ("node-2", SIZE), from, (step, points));
        assert!(unknown.iter().all(Option::is_none), "{step} s: {unknown:?}");
    }
    assert_eq!(chart(&recorder, ("node-3", COUNT), NOON, (60, 2)), [None, None]);
    assert_eq!(chart(&recorder, ("node-1", COUNT), end, (1, 2)), [None, None]);
}

#[test]
fn a_process_that_is_killed_loses_a_minute() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    let killed = NOON + 47 * 60 + 59;
    record(&mut recorder, NOON..killed);
    drop(recorder);
    let mut recorder = open(dir.path());
    let hour = |recorder: &Recorder| {
        let minutes = chart(recorder, ("node-1", COUNT), NOON, (60, 60));
        minutes.iter().map(Option::is_some).collect::<Vec<bool>>()
    };
    let expect: Vec<bool> = (0..60).map(|minute| minute < 47).collect();
    assert_eq!(hour(&recorder), expect);
    // It is away for ten minutes, and the hour ends.
    record(&mut recorder, killed + 600..NOON + 3_700);
    let expect: Vec<bool> = (0..60).map(|minute| !(47..57).contains(&minute)).collect();
    assert_eq!(hour(&recorder), expect);
    drop(recorder);
    assert_eq!(hour(&open(dir.path())), expect);
}

#[test]
fn a_minute_goes_on_in_the_next_process() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    record(&mut recorder, NOON..NOON + 90);
    recorder.close().unwrap();
    drop(recorder);
    let known = |recorder: &Recorder| {
        let seconds = chart(recorder, ("node-1", COUNT), NOON, (1, 150));
        seconds.iter().map(Option::is_some).collect::<Vec<bool>>()
    };
    let mut recorder = open(dir.path());
    assert_eq!(known(&recorder), (0..150).map(|second| second < 90).collect::<Vec<bool>>());
    record(&mut recorder, NOON + 95..NOON + 150);
    let expect: Vec<bool> = (0..150).map(|second| !(90..95).contains(&second)).collect();
    assert_eq!(known(&recorder), expect);
    recorder.close().unwrap();
    drop(recorder);
    assert_eq!(known(&open(dir.path())), expect);
}

#[test]
fn a_clock_that_jumps_removes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    let year = 365 * 86_400;
    record(&mut recorder, NOON..NOON + 1_200);
    // Ahead by a year for a minute, and back.
    record(&mut recorder, NOON + 1_200 + year..NOON + 1_260 + year);
    record(&mut recorder, NOON + 1_260..NOON + 1_800);
    let minutes = |recorder: &Recorder| {
        let all = chart(recorder, ("node-1", COUNT), NOON, (60, 60));
        all.iter().filter(|minute| minute.is_some()).count()
    };
    assert_eq!(minutes(&recorder), 29);
    // Set back by ten minutes: what comes now counts.
    for second in NOON + 1_200..NOON + 3_660 {
        recorder.add(second, [("node-1", &[5, 0][..])]).unwrap();
    }
    assert_eq!(minutes(&recorder), 60);
    let counts = chart(&recorder, ("node-1", COUNT), NOON, (60, 60));
    assert_eq!((counts[19], counts[20]), (Some((3.0, 180.0)), Some((5.0, 300.0))));
}

#[test]
fn files_stay_below_their_bounds() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    record(&mut recorder, NOON..NOON + 3 * 3_600);
    let segments = |recorder: &Recorder| {
        let counts = recorder.levels.iter().map(|level| level.segments.len());
        counts.collect::<Vec<_>>()
    };
    assert_eq!(segments(&recorder), [7, 1, 1]);
    let seconds = |recorder: &Recorder, ago| {
        let from = NOON + 3 * 3_600 - ago;
        chart(recorder, ("node-1", COUNT), from, (1, 1))[0].is_some()
    };
    assert!(seconds(&recorder, 3_600) && !seconds(&recorder, 2 * 3_600));
    let on_disk = || {
        let files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap());
        let files = files.filter(|file| file.file_name() != "names");
        files.map(|file| file.metadata().unwrap().len()).sum::<u64>()
    };
    assert_eq!(recorder.bytes(), on_disk());
    let less = recorder.bytes() - 1;
    recorder.bound(less).unwrap();
    assert_eq!(segments(&recorder), [6, 1, 1]);
    recorder.bound(0).unwrap();
    assert_eq!(segments(&recorder), [2, 1, 1]);
    assert_eq!(recorder.bytes(), on_disk());
    // Longer steps still have it all.
    let minutes = chart(&recorder, ("node-1", COUNT), NOON, (60, 180));
    assert!(minutes.iter().all(Option::is_some));
}

#[test]
fn what_cannot_be_read_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let figures = dir.path().join("metrics");
    let mut recorder = open(&figures);
    record(&mut recorder, NOON..NOON + 120);
    drop(recorder);
    for lost in [false, true] {
        match lost {
            true => fs::remove_file(figures.join("names")).unwrap(),
            false => fs::write(figures.join("names"), [0xff, 0xfe]).unwrap(),
        }
        let (mut recorder, damage) = Recorder::open(&figures, &names()).unwrap();
        let [Damage::SetAside { moved_to, .. }] = &damage[..] else { panic!("{damage:?}") };
        assert!(moved_to.join("1-0000000001.data").exists());
        assert_eq!(chart(&recorder, ("node-1", COUNT), NOON, (60, 1)), [None]);
        record(&mut recorder, NOON..NOON + 120);
        assert!(chart(&recorder, ("node-1", COUNT), NOON, (60, 1))[0].is_some());
    }
}

#[test]
fn a_damaged_file_costs_what_it_had() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    record(&mut recorder, NOON..NOON + 1_800);
    drop(recorder);
    let index = dir.path().join("1-0000000002.index");
    let mut bytes = fs::read(&index).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&index, bytes).unwrap();
    let (recorder, damage) = Recorder::open(dir.path(), &names()).unwrap();
    assert!(matches!(&damage[..], [Damage::Cut { path }] if *path == index), "{damage:?}");
    let seconds = chart(&recorder, ("node-1", COUNT), NOON, (1, 1_700));
    let known = seconds.iter().filter(|second| second.is_some()).count();
    assert!((1_200..1_700).contains(&known), "{known} seconds");
}

#[test]
fn a_month_of_many_subjects_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let mut recorder = open(dir.path());
    let subjects: Vec<String> = (1..=5).map(|node| format!("node-{node}")).collect();
    let mut random = Random::new(30);
    recorder.simulate(&subjects, (NOON, 30), &mut || random.next_u64()).unwrap();
    for days in [1, 30] {
        let range = NOON - days * 86_400..NOON;
        let step = step(&range, 300, NOON);
        let points = usize::try_from((range.end - range.start) / step).unwrap();
        for subject in &subjects {
            let counts = chart(&recorder, (subject, COUNT), range.start, (step, points));
            assert!(counts.len() >= 280 && counts.iter().all(Option::is_some), "{days} days");
        }
    }
    let bytes_max = (subjects.len() * crate::SUBJECT_BYTES_MAX) as u64;
    assert!(recorder.bytes() < bytes_max / 10, "{} bytes", recorder.bytes());
    // It goes on from there.
    record(&mut recorder, NOON..NOON + 60);
    assert!(chart(&recorder, ("node-1", COUNT), NOON - 60, (60, 2)).iter().all(Option::is_some));
}

//! Places in a log: found without reading what lies in front of them, and found all the same when the index is damaged or not
//! there.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use base::{OpId, UnixMs};
use binlog::{Appender, Directory, Reader, Survey, SyncPolicy, verify};
use testkit::wait::until;
use wire::record::{Flags, Label};

use crate::rig::{check_records, follow, master, open, opid, payload};

const FOOTER_BYTES: usize = 32;
const OPS: u64 = 300;

/// What the clock says at op `n`: it is put back by 50 ms after each twentieth.
fn time(n: u64) -> UnixMs {
    UnixMs(1000 + n * 10 - n / 20 * 50)
}

/// Groups of three ops each, on and on in some segments, up to `last`.
fn write(appender: &mut Appender, last: u64) {
    while appender.position().opid < last {
        appender.begin_group();
        for _ in 0..3 {
            let n = appender.position().opid + 1;
            let padding = usize::try_from(n % 40).unwrap();
            appender.append(Flags::NONE, 0, time(n), Label::default(), |out| {
                out.extend_from_slice(&payload(n, padding));
            });
        }
        appender.end_group();
        let end = appender.commit();
        // One write each: a backlog would be split among segments by chance.
        until("the write", || appender.written() >= end);
    }
    assert!(appender.log().wait_durable(last));
}

fn filled(path: &Path) -> Directory {
    let mut appender = master(path, 3000, SyncPolicy::Never, 1);
    write(&mut appender, OPS);
    appender.stop().unwrap()
}

fn segments(path: &Path) -> Vec<PathBuf> {
    let survey = Survey::take(path).unwrap();
    survey.segments().map(|segment| segment.path.clone()).collect()
}

/// Where the index of a closed segment begins, and the bytes of the file.
fn with_index(segment: &Path) -> (usize, Vec<u8>) {
    let bytes = fs::read(segment).unwrap();
    let footer = bytes.len() - FOOTER_BYTES;
    let index_bytes = u64::from_le_bytes(*bytes[footer + 24..].first_chunk().unwrap());
    (footer - usize::try_from(index_bytes).unwrap(), bytes)
}

/// The first record that a reader finds is the one that it wants.
fn check_first(mut reader: Reader, wanted: u64) {
    let batch = reader.next(1).unwrap().unwrap();
    assert_eq!(batch.first(), opid(wanted));
    check_records(batch.bytes(), wanted);
}

/// Ops that are at `from` or behind it by the newest time so far, as a reader of files finds them.
fn since(path: &Path, from: UnixMs) -> Option<OpId> {
    let mut newest = UnixMs(0);
    let mut found = None;
    for file in Survey::take(path).unwrap().segments() {
        let mut walk = file.walk().unwrap();
        if newest < from {
            newest = newest.max(walk.skip_older(from).unwrap_or_default());
        }
        walk.run(&mut |record, _| {
            newest = newest.max(record.head.time);
            if found.is_none() && newest >= from {
                found = Some(record.head.opid);
            }
            ControlFlow::Continue(())
        })
        .unwrap();
    }
    found
}

/// Every op, and every time, is found where it is.
fn check_places(path: &Path) {
    let directory = open(path);
    for wanted in 1..=OPS {
        check_first(directory.reader(opid(wanted)), wanted);
    }
    drop(directory);
    for from in (0..time(OPS).0 + 100).step_by(7).map(UnixMs) {
        let expected = (1..=OPS).find(|&n| time(n) >= from);
        assert_eq!(since(path, from).map(OpId::get), expected, "{from:?}");
    }
}

#[test]
fn ops_and_times_are_found_wherever_they_are() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path()));
    assert!(segments(dir.path()).len() > 5);
    assert!(verify(&Survey::take(dir.path()).unwrap()).unwrap().findings.is_empty());
    check_places(dir.path());
}

#[test]
fn what_lies_in_front_of_a_place_is_not_read() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path()));
    let all = segments(dir.path());
    let (first, next) = (file_opid(&all[2]), file_opid(&all[3]));
    let (index, sound) = with_index(&all[2]);
    let mut bytes = sound;
    bytes[64 + 60] ^= 1;
    fs::write(&all[2], &bytes).unwrap();
    let directory = open(dir.path());
    assert!(directory.reader(opid(first)).next(1).is_err());
    check_first(directory.reader(opid(next - 1)), next - 1);
    // Without the index there is no way around the damage.
    bytes[index + 20] ^= 1;
    fs::write(&all[2], &bytes).unwrap();
    assert!(directory.reader(opid(next - 1)).next(1).is_err());
}

fn file_opid(segment: &Path) -> u64 {
    segment.file_stem().unwrap().to_str().unwrap().parse().unwrap()
}

#[test]
fn a_damaged_index_costs_nothing_but_time() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path()));
    let all = segments(dir.path());
    let (index, sound) = with_index(&all[1]);
    for at in (index..sound.len() - FOOTER_BYTES).step_by(11) {
        let mut bytes = sound.clone();
        bytes[at] ^= 0x40;
        fs::write(&all[1], &bytes).unwrap();
        let directory = open(dir.path());
        let last = file_opid(&all[2]) - 1;
        check_first(directory.reader(opid(last)), last);
        assert_eq!(crate::rig::check_directory(&directory, 1), OPS, "byte {at}");
        let verdict = verify(&Survey::take(dir.path()).unwrap()).unwrap();
        let [finding] = verdict.findings.as_slice() else { panic!("byte {at}: {verdict:?}") };
        assert_eq!((&finding.file, finding.offset), (&all[1], Some(index as u64)));
        assert!(finding.what.contains("its index is damaged"), "{finding}");
    }
    check_places(dir.path());
}

/// The newest segment is closed, and nothing follows it: its index is made anew.
#[test]
fn the_newest_index_heals() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = master(dir.path(), 3000, SyncPolicy::Never, 1);
    while segments(dir.path()).len() < 3 {
        let end = appender.position().opid;
        write(&mut appender, end + 3);
    }
    let end = appender.position().opid;
    drop(appender.stop().unwrap());
    // What the writer left open, and the one before it, which is closed.
    let all = segments(dir.path());
    fs::remove_file(&all[2]).unwrap();
    forget_durable(dir.path(), file_opid(&all[2]) - 1);
    let (index, mut bytes) = with_index(&all[1]);
    bytes[index + 3] ^= 1;
    fs::write(&all[1], &bytes).unwrap();
    let mut appender = master(dir.path(), 3000, SyncPolicy::Never, 2);
    assert!(appender.position().opid < end);
    write(&mut appender, OPS);
    drop(appender.stop().unwrap());
    assert!(with_index(&all[1]).0 < with_index(&all[1]).1.len() - FOOTER_BYTES);
    let verdict = verify(&Survey::take(dir.path()).unwrap()).unwrap();
    assert_eq!(verdict.findings, []);
    check_places(dir.path());
}

/// Lets the manifest say that no more than `opid` was durable.
fn forget_durable(path: &Path, opid: u64) {
    let manifest = path.join(binlog::MANIFEST);
    let text = fs::read_to_string(&manifest).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with("crc "));
    let mut out = String::new();
    for line in lines {
        out.push_str(&if line.starts_with("durable ") {
            format!("durable {opid}")
        } else {
            line.to_owned()
        });
        out.push('\n');
    }
    let crc = crc32c::crc32c(out.as_bytes());
    fs::write(&manifest, format!("{out}crc {crc:08x}\n")).unwrap();
}

/// Segments had no index once: the footer followed the last record.
#[test]
fn logs_without_indexes_are_read() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path()));
    let mut closed = segments(dir.path());
    closed.pop();
    for segment in closed {
        let (index, bytes) = with_index(&segment);
        let mut footer = bytes[bytes.len() - FOOTER_BYTES..].to_vec();
        footer[16..24].copy_from_slice(&(index as u64).to_le_bytes());
        footer[24..].fill(0);
        let crc = crc32c::crc32c(&footer[8..]);
        footer[4..8].copy_from_slice(&crc.to_le_bytes());
        fs::write(&segment, [&bytes[..index], &footer].concat()).unwrap();
    }
    let verdict = verify(&Survey::take(dir.path()).unwrap()).unwrap();
    assert_eq!(verdict.findings, []);
    check_places(dir.path());
}

/// While it is written to, and behind cuts, which take the index with them.
#[test]
fn the_open_segment_has_its_index_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = master(dir.path(), 1 << 20, SyncPolicy::Never, 1);
    write(&mut appender, OPS);
    for (epoch, cut) in [(2, OPS), (3, 150), (4, 3)] {
        let mut directory = appender.stop().unwrap();
        directory.truncate_after(cut).unwrap();
        appender = directory.start(crate::rig::options(1 << 20, SyncPolicy::Never)).unwrap();
        appender.begin_mastership(base::Epoch(epoch)).unwrap();
        write(&mut appender, OPS);
        let log = appender.log();
        for from in (1..=OPS).step_by(17) {
            follow(&mut log.cursor(opid(from)), from);
        }
    }
    let log = appender.log();
    // Damage in front of a place goes unseen, as nobody reads it.
    let segment = &segments(dir.path())[0];
    let mut bytes = fs::read(segment).unwrap();
    bytes[64 + 60] ^= 1;
    fs::write(segment, &bytes).unwrap();
    follow(&mut log.cursor(opid(100)), 100);
    assert!(log.cursor(opid(1)).next(crate::rig::PATIENCE).is_err());
}

#[test]
fn a_walk_goes_on_where_a_record_was_seen() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = master(dir.path(), 1 << 20, SyncPolicy::Never, 1);
    write(&mut appender, OPS);
    let visit = |place: Option<(OpId, u64)>| {
        let survey = Survey::take(dir.path()).unwrap();
        let mut walk = survey.segments().last().unwrap().walk().unwrap();
        let is_there = place.is_some_and(|(opid, offset)| walk.resume(opid, offset));
        let (mut first, mut last) = (None, None);
        let mut each = |record: &wire::record::Record<'_>, offset: u64| {
            first = first.or(Some(record.head.opid.get()));
            last = Some((record.head.opid, offset));
            ControlFlow::Continue(())
        };
        walk.run(&mut each).unwrap();
        (is_there, first, last)
    };
    let (_, first, place) = visit(None);
    assert_eq!(first, Some(1));
    write(&mut appender, OPS + 30);
    let (is_there, first, last) = visit(place);
    assert_eq!((is_there, first, last.unwrap().0), (true, Some(OPS), opid(OPS + 30)));
    let (is_there, first, _) = visit(place.map(|(opid, offset)| (opid, offset + 1)));
    assert_eq!((is_there, first), (false, Some(1)), "from the beginning");
}

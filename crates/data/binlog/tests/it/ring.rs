//! A log without a disk, and the ways from and to a disk.

use std::path::Path;

use base::Epoch;
use binlog::{Appender, ReadError, SyncPolicy};
use testkit::wait::until;

use crate::rig::{PATIENCE, check_directory, copy, follow, group, master, open, opid};

fn ring(path: &Path) -> Appender {
    let mut appender = master(path, 4_000, SyncPolicy::Always, 3);
    (0..20).for_each(|_| group(&mut appender, 2, 300));
    checkpoint(&appender).unwrap();
    appender.log().set_volatile(true);
    until("the log has left its disk", || !appender.log().takes_checkpoints());
    appender
}

fn checkpoint(appender: &Appender) -> std::io::Result<()> {
    let image = appender.log().directory().join("image.tmp");
    std::fs::write(&image, b"image").unwrap();
    appender.log().install_checkpoint(&image, appender.position()).map(drop)
}

/// Where the log would end after a crash now.
fn end_after_crash(path: &Path) -> u64 {
    let crashed = tempfile::tempdir().unwrap();
    copy(path, crashed.path());
    let directory = open(crashed.path());
    assert_eq!(directory.epoch(), Epoch(3), "old orders stay stale");
    let first = directory.oldest().map_or(directory.position().opid + 1, |oldest| oldest.get());
    check_directory(&directory, first)
}

#[test]
fn a_log_opens_empty_from_leaving_its_disk_until_its_next_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = ring(dir.path());
    group(&mut appender, 2, 300);
    assert_eq!((appender.kept(), appender.durable()), (42, 42), "nobody waits for a ring");
    assert!(checkpoint(&appender).is_err());
    let names = std::fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().file_name());
    let mut names = Vec::from_iter(names);
    names.sort();
    assert_eq!(names, ["LOCK", "MANIFEST", "image.tmp"]);
    assert_eq!(end_after_crash(dir.path()), 0);

    appender.log().set_volatile(false);
    until("the log writes segments", || appender.log().needs_checkpoint());
    group(&mut appender, 2, 300);
    assert!(appender.log().wait_durable(44));
    assert_eq!(end_after_crash(dir.path()), 0);
    checkpoint(&appender).unwrap();
    group(&mut appender, 2, 300);
    assert!(!appender.log().is_volatile());
    assert_eq!(appender.stop().unwrap().position().opid, 46);
    assert_eq!(end_after_crash(dir.path()), 46);
}

#[test]
fn a_ring_keeps_records_for_a_consumer_up_to_its_bound() {
    let dir = tempfile::tempdir().unwrap();
    let mut appender = ring(dir.path());
    let log = appender.log();
    log.limit_held(100_000);
    let _consumer = log.register_consumer(40);
    let mut write = |groups: u64| {
        (0..groups).for_each(|_| group(&mut appender, 1, 1_000));
        assert!(log.wait_durable(appender.position().opid));
    };
    write(20);
    follow(&mut log.cursor(opid(41)), 60);
    write(200);
    until("the ring is within its bound", || log.tail_bytes() <= 100_000);
    assert!(matches!(log.cursor(opid(41)).next(PATIENCE), Err(ReadError::Gone { .. })));
}

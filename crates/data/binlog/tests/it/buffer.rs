//! What a process has promised by the log buffer is there when it dies before its writer has written it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::Epoch;
use binlog::{Appender, Directory, Disk, Options, SyncPolicy};
use testkit::faults::{FaultyDisk, Illness};

use crate::rig::{append, check_directory, group, open, options, owner};

/// Of tmpfs; a system without one has no log buffer.
fn place() -> Option<tempfile::TempDir> {
    testkit::needs::needs("/dev/shm", tempfile::tempdir_in("/dev/shm"))
}

fn start(path: &Path, place: &Path, disk: &Arc<FaultyDisk>) -> Appender {
    let directory = Directory::open_on(path, owner(), Arc::clone(disk) as Arc<dyn Disk>).unwrap();
    let more = options(1 << 20, SyncPolicy::EverySecond);
    let mut appender = directory.start(Options { buffer: Some(place.into()), ..more }).unwrap();
    let epoch = appender.log().history().newest().next();
    appender.begin_mastership(epoch).unwrap();
    appender
}

fn files(place: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(place).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn what_was_kept_and_never_written_is_there_again() {
    let Some(place) = place() else { return };
    for written in [0, 5] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(FaultyDisk::default());
        let mut appender = start(dir.path(), place.path(), &disk);
        if written > 0 {
            group(&mut appender, written, 50);
            assert!(appender.log().wait_durable(written));
        }
        append(&mut appender, 3, 50);
        appender.keep();
        append(&mut appender, 2, 50);
        appender.keep();
        assert_eq!((appender.kept(), appender.written()), (written + 5, written));
        // Not whole, and not promised.
        append(&mut appender, 2, 50);
        disk.fall_ill(Illness::Full);
        drop(appender);
        assert_eq!(files(place.path()).len(), 1);

        let directory = open(dir.path());
        assert_eq!(directory.position().opid, written + 5);
        assert_eq!(directory.position().epoch, Epoch(1));
        assert_eq!(check_directory(&directory, 1), written + 5);
        assert!(files(place.path()).is_empty());
        drop(directory);
        assert_eq!(check_directory(&open(dir.path()), 1), written + 5);
    }
}

#[test]
fn it_is_used_again_and_again_and_has_no_hole() {
    let Some(place) = place() else { return };
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), place.path(), &disk);
    // Written only when handed over: both halves fill, and then there is no room.
    let mut kept = 0;
    for _ in 0..40 {
        append(&mut appender, 1, 900_000);
        appender.keep();
        if appender.kept() == appender.position().opid {
            kept = appender.kept();
        }
    }
    assert!((30..40).contains(&kept), "{kept}");
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    // What is too much at once is waited for, and so is what follows, until it is written.
    append(&mut appender, 1, 2 << 20);
    appender.keep();
    append(&mut appender, 1, 10);
    appender.keep();
    assert_eq!(appender.kept(), end);
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    for _ in 0..100 {
        append(&mut appender, 2, 700_000 / 2);
        appender.keep();
        assert_eq!(appender.kept(), appender.position().opid);
        let end = appender.commit();
        assert!(appender.log().wait_durable(end));
    }
    append(&mut appender, 2, 10);
    appender.keep();
    disk.fall_ill(Illness::Full);
    let end = appender.position().opid;
    drop(appender);
    let directory = open(dir.path());
    assert_eq!(check_directory(&directory, 1), end);
}

#[test]
fn a_log_that_was_stopped_leaves_none_and_a_copy_takes_none() {
    let Some(place) = place() else { return };
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), place.path(), &disk);
    group(&mut appender, 3, 10);
    drop(appender.stop().unwrap());
    assert!(files(place.path()).is_empty());

    let mut appender = start(dir.path(), place.path(), &disk);
    append(&mut appender, 3, 10);
    appender.keep();
    disk.fall_ill(Illness::Full);
    drop(appender);
    let copy = tempfile::tempdir().unwrap();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let entry = entry.unwrap();
        let to = copy.path().join(entry.file_name());
        if entry.file_type().unwrap().is_symlink() {
            std::os::unix::fs::symlink(std::fs::read_link(entry.path()).unwrap(), to).unwrap();
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
    assert_eq!(open(copy.path()).position().opid, 3);
    assert_eq!(open(dir.path()).position().opid, 6);
}

/// A backup that was put into the very same directory must not be continued by what came after it.
#[test]
fn an_older_state_of_the_log_takes_none() {
    let Some(place) = place() else { return };
    let (dir, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), place.path(), &disk);
    let copy_files = |from: &Path, to: &Path| {
        for entry in std::fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_file() {
                std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
            }
        }
    };
    append(&mut appender, 3, 10);
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    copy_files(dir.path(), backup.path());
    append(&mut appender, 2, 10);
    appender.keep();
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    append(&mut appender, 2, 10);
    appender.keep();
    disk.fall_ill(Illness::Full);
    drop(appender);
    copy_files(backup.path(), dir.path());
    assert_eq!(open(dir.path()).position().opid, 3);
    assert!(files(place.path()).is_empty());
}

/// Where somebody may remove the buffer after a kill, only what is written counts, unless the disk stands still.
#[test]
fn with_a_prompt_disk_only_what_is_written_counts() {
    let Some(place) = place() else { return };
    let dir = tempfile::tempdir().unwrap();
    let more = options(1 << 20, SyncPolicy::EverySecond);
    let buffer_after = std::time::Duration::from_secs(3600);
    let more = Options { buffer: Some(place.path().into()), buffer_after, ..more };
    let mut appender = open(dir.path()).start(more).unwrap();
    appender.begin_mastership(Epoch(1)).unwrap();
    append(&mut appender, 3, 10);
    appender.keep();
    assert_eq!(appender.kept(), 0);
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    assert_eq!(appender.kept(), 3);
}

/// Nothing is written of it, so nothing is read from it.
#[test]
fn a_volatile_log_keeps_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let more = options(1 << 20, SyncPolicy::EverySecond);
    let mut appender = open(dir.path()).start(Options { is_volatile: true, ..more }).unwrap();
    appender.begin_mastership(Epoch(1)).unwrap();
    append(&mut appender, 3, 10_000);
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    assert_eq!((appender.written(), appender.log().bytes_on_disk()), (3, 0));
    assert!(!appender.backpressure());
    drop(appender);
    assert_eq!(open(dir.path()).position().opid, 0);
}

#[test]
fn what_nobody_will_ever_take_is_removed() {
    let Some(place) = place() else { return };
    let disk = Arc::new(FaultyDisk::default());
    let gone = tempfile::tempdir().unwrap();
    let mut appender = start(gone.path(), place.path(), &disk);
    append(&mut appender, 3, 10);
    appender.keep();
    disk.fall_ill(Illness::Full);
    drop(appender);
    disk.heal();
    drop(gone);
    let [left] = files(place.path()).try_into().unwrap();
    // Others' files, and what only looks like a buffer, are in nobody's way.
    let pipe = place.path().join("pollux-log-pipe");
    rustix::fs::mknodat(
        rustix::fs::CWD,
        &pipe,
        rustix::fs::FileType::Fifo,
        rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR,
        0,
    )
    .unwrap();
    let dir = tempfile::tempdir().unwrap();
    drop(start(dir.path(), place.path(), &disk).stop().unwrap());
    assert!(left.exists(), "its directory may only be out of sight");
    let long_ago = std::time::SystemTime::now() - std::time::Duration::from_secs(25 * 3600);
    std::fs::File::options().write(true).open(&left).unwrap().set_modified(long_ago).unwrap();
    drop(start(dir.path(), place.path(), &disk).stop().unwrap());
    assert_eq!(files(place.path()), [pipe]);
}

#[test]
fn one_that_was_removed_promises_nothing() {
    let Some(place) = place() else { return };
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FaultyDisk::default());
    let mut appender = start(dir.path(), place.path(), &disk);
    append(&mut appender, 3, 10);
    appender.keep();
    assert_eq!(appender.kept(), 3);
    let end = appender.commit();
    assert!(appender.log().wait_durable(end));
    std::fs::remove_file(&files(place.path())[0]).unwrap();
    append(&mut appender, 3, 10);
    appender.keep();
    assert_eq!(appender.kept(), 3);
}

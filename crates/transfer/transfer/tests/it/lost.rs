//! Stores that lose files behind the archiver's back, and files that retention removes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use api::{ArchiveState, BackupPolicy};
use base::UnixMs;
use store::digest;
use testkit::site::files_in;
use testkit::wait::until;
use transfer::Archiver;

use crate::node::{Moment, Node, rebuild, seed};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Writes and archives three files of log; the moment at the end of each.
fn three_files(node: &mut Node, archiver: &mut Archiver) -> [Moment; 3] {
    [(); 3].map(|()| {
        node.write(20);
        node.settle(archiver);
        node.moments[&node.position().opid]
    })
}

/// The files whose paths contain `part`, sorted.
fn files(store: &Path, part: &str) -> Vec<PathBuf> {
    let mut files = files_in(store);
    files.retain(|file| file.strip_prefix(store).unwrap().to_str().unwrap().contains(part));
    files.sort();
    files
}

fn assert_restored(store: &Path, moments: &[Moment]) {
    for moment in moments {
        let new = tempfile::tempdir().unwrap();
        let (position, data) = rebuild(store, seed(0, moment.position), new.path()).unwrap();
        assert_eq!((position, digest::of_store(&data)), (moment.position, moment.digest));
    }
}

fn assert_whole(state: &ArchiveState) {
    assert!(state.gaps.is_empty(), "{:?}", state.gaps);
    assert!(!state.warnings.iter().any(|it| it.contains("vanished")), "{:?}", state.warnings);
}

#[test]
fn a_share_that_is_mounted_late_gets_what_was_written_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let [store, share, hidden] = ["store", "share", "hidden"].map(|name| dir.path().join(name));
    let mut node = Node::begin(dir.path(), 0, 21);
    node.write(20);
    node.settle(&mut node.archiver(&store));
    fs::rename(&store, &share).unwrap();
    node.write(20);
    let mut archiver = node.archiver(&store);
    node.settle(&mut archiver);
    fs::rename(&store, &hidden).unwrap();
    fs::rename(&share, &store).unwrap();
    // The very next look must notice it.
    let end = node.digest();
    assert_whole(&node.settle(&mut archiver));
    assert_restored(&store, &[end]);
}

#[test]
fn each_lost_file_is_written_again() {
    let kinds = [("/log/", 0), ("/log/", 1), ("/log/", 2), ("/history/", 0), (".rdb", 0)];
    for (part, number) in kinds.into_iter().chain([("instance.json", 0), ("shard.json", 0)]) {
        for is_restarted in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let store = dir.path().join("store");
            let mut node = Node::begin(dir.path(), 0, 22);
            node.write(20);
            node.checkpoint(None);
            let mut archiver = node.archiver(&store);
            let moments = three_files(&mut node, &mut archiver);
            fs::remove_file(&files(&store, part)[number]).unwrap();
            if is_restarted {
                archiver = node.archiver(&store);
            }
            node.clock += MINUTE_MS;
            assert_whole(&node.settle(&mut archiver));
            assert!(!files(&store, part).is_empty(), "{part}");
            assert_restored(&store, &moments);
        }
    }
}

#[test]
fn what_cannot_be_written_again_is_told() {
    for number in [0, 1] {
        let dir = tempfile::tempdir().unwrap();
        let store = dir.path().join("store");
        let mut node = Node::begin(dir.path(), 0, 23);
        let mut archiver = node.archiver(&store);
        let moments = three_files(&mut node, &mut archiver);
        let lost = files(&store, "/log/").swap_remove(number);
        node.keep_little();
        node.write(300);
        node.settle(&mut archiver);
        node.checkpoint(None);
        node.write(10);
        fs::remove_file(lost).unwrap();
        node.clock += MINUTE_MS;
        let state = node.settle(&mut archiver);
        match number {
            0 => assert!(state.warnings[0].contains("vanished"), "{:?}", state.warnings),
            _ => assert_eq!(state.gaps[0].0.position, moments[0].position),
        }
        assert_restored(&store, &[node.moments[&node.position().opid]]);
    }
}

#[test]
fn backups_that_vanish_with_their_share_are_named_until_it_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let [store, share, hidden] = ["store", "share", "hidden"].map(|name| dir.path().join(name));
    let mut node = Node::begin(dir.path(), 0, 26);
    node.write(20);
    node.digest();
    let mut archiver = node.archiver(&store);
    let order = serde_json::json!({"id": "monday", "since_ms": 0});
    archiver.obey(node.archive(Some(serde_json::from_value(order).unwrap())).order);
    until("the backup is there", || !node.settle(&mut archiver).backups.is_empty());
    archiver.obey(node.archive(None).order);
    fs::rename(&store, &share).unwrap();
    let warnings = node.settle(&mut archiver).warnings;
    assert!(warnings.iter().any(|it| it.contains("monday")), "{warnings:?}");
    fs::rename(&store, &hidden).unwrap();
    fs::rename(&share, &store).unwrap();
    node.clock += MINUTE_MS;
    let state = node.settle(&mut archiver);
    assert_whole(&state);
    assert_eq!(state.backups.len(), 1);
}

#[test]
fn a_gap_before_the_recovery_window_is_not_told() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let mut node = Node::begin(dir.path(), 0, 24);
    node.write(100);
    node.settle(&mut node.archiver(&store));
    node.keep_little();
    node.write(300);
    node.checkpoint(None);
    let (image, mut archiver) = (node.position(), node.archiver(&store));
    node.write(10);
    assert_eq!(node.settle(&mut archiver).gaps.len(), 1);
    node.clock += 8 * DAY_MS;
    let state = node.settle(&mut archiver);
    assert_eq!((state.gaps.len(), state.reach.unwrap().0.position), (0, image));
}

#[test]
fn files_that_are_still_needed_are_renewed_before_a_rule_expires_them() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let mut node = Node::begin(dir.path(), 0, 25);
    node.write(20);
    node.checkpoint(None);
    let mut archiver = node.archiver(&store);
    let mut order = node.archive(None).order;
    order.policy = BackupPolicy { store: store.display().to_string(), ..order.policy };
    archiver.obey(order);
    let moments = three_files(&mut node, &mut archiver);
    let written = UNIX_EPOCH + Duration::from_millis(node.clock);
    for file in files_in(&store) {
        fs::File::options().write(true).open(file).unwrap().set_modified(written).unwrap();
    }
    archiver.look(UnixMs(node.clock + 9 * DAY_MS));
    let is_old = |file: &PathBuf| file.metadata().is_ok_and(|it| it.modified().unwrap() == written);
    until("no file is old", || !files_in(&store).iter().any(is_old));
    assert_restored(&store, &moments);
}

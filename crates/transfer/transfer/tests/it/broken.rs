//! Archives that are broken off, and what has left the log in the meantime.

use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use api::{BackupCut, BackupOrder, JobWork};
use base::{Incarnation, NodeId, ShardId, UnixMs};
use store::digest;
use testkit::site::files_in;
use testkit::wait::until;
use transfer::{Archiver, Store, Uploads};

use crate::node::{CLUSTER, Node, job, rebuild, seed};

/// Has it look until there is a backup or an error; whether it is a backup.
fn work(node: &Node, store: Arc<Store>) -> bool {
    let order = BackupOrder {
        id: "b".to_owned(),
        since_ms: UnixMs(0),
        verify_order: 1,
        cut: BackupCut::Without,
    };
    let archive = node.archive(Some(order));
    let mut archiver = Archiver::new(CLUSTER, archive, store, Uploads::default());
    let mut state = archiver.state();
    until("there is a backup or an error", || {
        archiver.look(UnixMs(node.clock));
        state = archiver.state();
        state.error.is_some() || !state.backups.is_empty()
    });
    !state.backups.is_empty()
}

#[test]
fn an_archive_that_was_broken_off_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 4);
    node.write(20);
    node.checkpoint(None);
    let begin = *node.moments.last_key_value().unwrap().1;
    node.write(50);
    node.fail_over(10);
    node.write(20);
    let end = node.digest();
    for changes in 0.. {
        let path = dir.path().join(format!("backups-{changes}"));
        let open = || Arc::new(Store::open("", &path).unwrap());
        let broken = open();
        broken.break_after(changes);
        let is_whole = work(&node, broken);
        assert!(is_whole || work(&node, open()), "broken off after {changes} changes");
        for moment in [begin, end] {
            let new = dir.path().join(format!("new-{changes}-{}", moment.position.opid));
            let (position, data) = rebuild(&path, seed(0, moment.position), &new).unwrap();
            assert_eq!((position, digest::of_store(&data)), (moment.position, moment.digest));
        }
        if is_whole {
            // At least the description, the history, an image, the log and the backup.
            assert!(changes >= 5, "{changes}");
            break;
        }
    }
}

#[test]
fn a_gap_is_told_and_bridged_by_a_new_image() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 5);
    node.write(100);
    node.settle(&mut node.archiver(&store));
    let before = *node.moments.last_key_value().unwrap().1;
    // Nobody archives it while this is written, and leaves the log.
    node.keep_little();
    node.write(300);
    node.checkpoint(None);
    let after = *node.moments.last_key_value().unwrap().1;
    node.write(100);

    let state = node.settle(&mut node.archiver(&store));
    let gap = state.gaps[0];
    assert_eq!(
        (state.gaps.len(), gap.0.position, gap.1.position),
        (1, before.position, after.position)
    );
    let restore = |opid: u64| {
        let moment = node.moments[&opid];
        let new = dir.path().join(format!("new-{opid}"));
        let (position, data) = rebuild(&store, seed(0, moment.position), &new)?;
        assert_eq!((position, digest::of_store(&data)), (moment.position, moment.digest));
        Ok::<(), String>(())
    };
    for opid in [before.position.opid, after.position.opid, node.position().opid] {
        restore(opid).unwrap();
    }
    let mut lost = node.moments.range(before.position.opid + 1..after.position.opid);
    let error = restore(*lost.next().unwrap().0).unwrap_err();
    let bounds = [before, after].map(|moment| moment.position.to_string());
    assert!(error.contains("gap") && bounds.iter().all(|bound| error.contains(bound)), "{error}");
}

/// To try again is of no use, so it is no failure, but the answer.
#[test]
fn a_seed_answers_which_file_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (store, new) = (dir.path().join("backups"), dir.path().join("new"));
    let mut node = Node::begin(dir.path(), 0, 6);
    node.write(100);
    node.settle(&mut node.archiver(&store));
    let cut = |file| -> io::Result<()> {
        let file = fs::OpenOptions::new().write(true).open(file)?;
        file.set_len(file.metadata()?.len() / 2)
    };
    let is_log = |file: &std::path::PathBuf| file.extension().is_some_and(|it| it == "lz4");
    files_in(&store).into_iter().filter(is_log).try_for_each(cut).unwrap();
    fs::create_dir(&new).unwrap();
    let (shard, other, incarnation) = (ShardId(40), NodeId(41), Incarnation(2));
    let seed = seed(0, node.position());
    let answer = job(&store, JobWork::Seed { seed, dir: new, shard, node: other, incarnation });
    let answer = answer.unwrap();
    assert!(answer.as_str().is_some_and(|why| why.contains(".lz4 is damaged")), "{answer}");
}

#[test]
fn a_store_that_takes_nothing_is_tidied_all_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let node = Node::begin(dir.path(), 0, 5);
    let instance = store.join(format!("{CLUSTER}/shard-0"));
    // No file can take the place of a folder that has something in it.
    fs::create_dir_all(instance.join("instance.json/x")).unwrap();
    let log = instance.join("shard-0/log");
    fs::create_dir_all(&log).unwrap();
    let left = fs::File::create(log.join("a.1-1.tmp")).unwrap();
    left.set_modified(SystemTime::now() - Duration::from_secs(7200)).unwrap();
    let mut archiver = node.archiver(&store);
    archiver.look(UnixMs(node.clock));
    assert!(archiver.state().error.is_some());
    assert_eq!(fs::read_dir(&log).unwrap().count(), 0);
}

#[test]
fn a_restore_that_meets_a_damaged_file_marks_its_backup() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 7);
    node.write(20);
    node.checkpoint(None);
    let end = node.digest();
    assert!(work(&node, Arc::new(Store::open("", &store).unwrap())));
    let verify = api::TransferTask::Verify { store: String::new(), id: "b".into() };
    assert_eq!(job(&store, JobWork::Task(verify)).unwrap()["outcome"], "verified");
    let image = files_in(&store)
        .into_iter()
        .find(|it| it.extension().is_some_and(|it| it == "rdb"))
        .unwrap();
    let mut bytes = fs::read(&image).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(image, bytes).unwrap();
    assert!(rebuild(&store, seed(0, end.position), &dir.path().join("new")).is_err());
    let list =
        job(&store, JobWork::Task(api::TransferTask::List { store: String::new() })).unwrap();
    assert_eq!(list[0]["check"]["outcome"], "damaged", "{list}");
}

//! Every op of an archive can be the end of a recovery.

use std::path::Path;
use std::thread;

use api::{FormerName, JobWork, Origin, RecoveryPlan, Seed, Target, TransferTask};
use base::{Position, ShardId, SlotSet, UnixMs};
use store::digest;
use wire::effect::{Effect, Expiry};

use crate::node::{BEGIN, Moment, Node, job, rebuild, seed};

const THREADS: usize = 4;

fn plan(own_store: &Path, target: Target) -> Result<RecoveryPlan, String> {
    let source = Origin { instance: "shop".to_owned(), ..Origin::default() };
    let task = TransferTask::Plan { store: String::new(), source, target };
    Ok(serde_json::from_value(job(own_store, JobWork::Task(task))?).unwrap())
}

/// Where a recovery to a time ends.
fn end_at(own_store: &Path, at: u64) -> Result<Position, String> {
    let plan = plan(own_store, Target::At(UnixMs(at)))?;
    assert_eq!((plan.shards.len(), plan.shards[0].shard), (1, ShardId(0)));
    assert_eq!(plan.shards[0].slots, SlotSet::all());
    Ok(plan.shards[0].end)
}

#[test]
fn any_moment_comes_back_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 7);
    let mut archiver = node.archiver(&store);
    for round in 1..=12 {
        node.write(100);
        archiver.look(UnixMs(node.clock));
        if round % 5 == 0 {
            node.checkpoint(None);
        }
        if round % 3 == 0 {
            // The archive has some of what is lost.
            node.write(20);
            let lost = node.random.between(1, 90) as u64;
            node.fail_over(lost);
            node.write(5);
        }
    }
    let state = node.settle(&mut archiver);
    assert_eq!((state.gaps.len(), state.reach.unwrap().0.position.opid), (0, 1));

    let moments: Vec<Moment> = node.moments.values().copied().collect();
    let chosen: Vec<Moment> = (0..200).map(|_| *node.random.pick(&moments)).collect();
    let (store, dir) = (&store, dir.path());
    thread::scope(|scope| {
        for (part, chosen) in chosen.chunks(chosen.len() / THREADS).enumerate() {
            scope.spawn(move || {
                let new = dir.join(format!("new-{part}"));
                for moment in chosen {
                    let (position, data) = rebuild(store, seed(0, moment.position), &new).unwrap();
                    let digest = digest::of_store(&data);
                    assert_eq!((position, digest), (moment.position, moment.digest));
                    std::fs::remove_dir_all(&new).unwrap();
                }
            });
        }
    });

    for _ in 0..10 {
        let at = BEGIN + node.random.next_u64() % (node.clock - BEGIN);
        let newest = moments.iter().rfind(|moment| moment.at <= at);
        match end_at(store, at) {
            Ok(end) => assert_eq!(Some(end), newest.map(|moment| moment.position), "as of {at}"),
            Err(why) => assert!(at < moments[0].at && why.contains("begins with"), "{why}"),
        }
    }
}

#[test]
fn deadlines_are_later_by_what_is_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 8);
    let expiry = Expiry::At(UnixMs(BEGIN + 60_000));
    node.say(&Effect::SetString { key: b"in the image", value: b"1", expiry });
    node.checkpoint(None);
    let end = node.say(&Effect::SetString { key: b"in the log", value: b"2", expiry });
    node.settle(&mut node.archiver(&store));
    for shift_ms in [0, 5000] {
        let new = dir.path().join(format!("later-{shift_ms}"));
        let seed = Seed { shift_ms, ..seed(0, end.position) };
        let (position, data) = rebuild(&store, seed, &new).unwrap();
        assert_eq!((position, data.len()), (end.position, 2));
        for key in [&b"in the image"[..], b"in the log"] {
            let expiry = data.db(0).get(key).unwrap().expiry();
            assert_eq!(expiry, Some(UnixMs(BEGIN + 60_000 + shift_ms)));
        }
    }
}

#[test]
fn a_rebuild_that_was_killed_is_begun_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 9);
    node.write(50);
    node.settle(&mut node.archiver(&store));
    let (new, end) = (dir.path().join("new"), *node.moments.last_key_value().unwrap().1);
    std::fs::create_dir_all(new.join("binlog.new")).unwrap();
    std::fs::write(new.join("binlog.new/image.tmp"), "half of it").unwrap();
    for _ in 0..2 {
        // The second time there is nothing left to do.
        let (position, data) = rebuild(&store, seed(0, end.position), &new).unwrap();
        assert_eq!((position, digest::of_store(&data)), (end.position, end.digest));
    }
    assert!(!new.join("binlog.new").exists());
}

#[test]
fn times_are_those_of_people_where_the_time_of_a_shard_is_ahead() {
    const LEAD_MS: u64 = 3_600_000;
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut node = Node::begin(dir.path(), 0, 13);
    binlog::keep_lead(&node.log_dir(), LEAD_MS as i64).unwrap();
    node.write(50);
    node.clock += 10_000;
    let moment = node.moments[&node.position().opid];
    node.write(50);
    let (from, _) = node.settle(&mut node.archiver(&store)).reach.unwrap();
    assert!(from.at_ms.0 < BEGIN, "{from:?}");
    let end = end_at(&store, moment.at + 5000 - LEAD_MS).unwrap();
    assert_eq!(end, moment.position);
    let new = dir.path().join("new");
    rebuild(&store, seed(0, end), &new).unwrap();
    assert_eq!(binlog::read_lead(&new.join("binlog")), LEAD_MS as i64, "deadlines would be early");
}

#[test]
fn a_name_means_who_had_it_then() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    // The second has taken the place of the first.
    let taken = UnixMs(BEGIN + 1_000_000);
    let mut nodes = [Node::begin(dir.path(), 0, 14), Node::begin(dir.path(), 1, 15)];
    nodes[0].write(20);
    nodes[0].fail_over(5);
    let former = FormerName { name: "shop".to_owned(), from_ms: UnixMs(BEGIN), until_ms: taken };
    nodes[0].instance.former = vec![former];
    nodes[0].instance.name = "shop-before".to_owned();
    nodes[0].instance.since_ms = taken;
    nodes[1].instance.timeline = ShardId(1);
    nodes[1].instance.since_ms = taken;
    nodes[1].clock = taken.0;
    let ends = nodes.each_mut().map(|node| {
        node.write(50);
        node.settle(&mut node.archiver(&store));
        node.position()
    });
    for (target, expect) in [
        (Target::Newest, 1),
        (Target::At(UnixMs(taken.0 + 1_000_000)), 1),
        (Target::At(UnixMs(taken.0 - 1)), 0),
        // The second has no op of that epoch.
        (Target::Op(ends[0]), 0),
        (Target::Op(ends[1]), 1),
    ] {
        let plan = plan(&store, target.clone()).unwrap();
        let found = (plan.instance.timeline, plan.shards[0].end);
        assert_eq!(found, (ShardId(expect as u32), ends[expect]), "{target:?}");
    }
}

#[test]
fn a_protected_archive_takes_no_log_that_went_back_in_time() {
    // The store has 20 groups of epoch 1, and 20 more after some restarts. The node has the first 20, and goes on in epoch 2.
    for (restarts, later_ms, differs) in [(0, 9, true), (1, 9, true), (2, 9, true), (1, 0, false)] {
        let dir = tempfile::tempdir().unwrap();
        let history = |name: &str, restarts: usize, later_ms: u64| {
            let mut node = Node::begin(&dir.path().join(name), 0, 5);
            node.write(20);
            (0..restarts).for_each(|_| node.fail_over(0));
            node.clock += later_ms;
            node.write(20);
            node
        };
        let (store, lost) = (dir.path().join("store"), history("lost", restarts, 0));
        lost.settle(&mut lost.archiver(&store));
        let mut node = history("restored", 1, later_ms);
        node.write(5);
        let (mut archiver, protected_in) = (node.archiver(&store), Some(node.position().epoch));
        archiver.obey(api::ArchiveOrder { protected_in, ..node.archive(None).order });
        archiver.look(UnixMs(node.clock));
        let state = archiver.state();
        let end = if differs { lost.position() } else { node.position() };
        assert_eq!(state.differs_in.is_some(), differs, "{restarts} restarts");
        assert_eq!(state.reach.unwrap().1.position, end, "{restarts} restarts");
    }
}

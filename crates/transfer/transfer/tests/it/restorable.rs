//! What is verified can be restored from the store alone, and a restore never passes other data for the data asked for.

use std::fs;
use std::path::{Path, PathBuf};

use api::{
    Backup, BackupCut, BackupOrder, Check, CheckOutcome, Edition, Erased, Erasure, JobWork, Origin,
    RecoveryPlan, Target, TransferTask,
};
use base::{Position, ShardId, UnixMs};
use store::digest;
use testkit::site::files_in;
use testkit::wait::until;
use transfer::Archiver;
use wire::effect::Effect;

use crate::node::{BEGIN, CLUSTER, Moment, Node, job, rebuild, seed};

const ID: &str = "b";
const HALVES: [&str; 2] = ["0-8191", "8192-16383"];

fn task<T: serde::de::DeserializeOwned>(store: &Path, task: TransferTask) -> Result<T, String> {
    Ok(serde_json::from_value(job(store, JobWork::Task(task))?).unwrap())
}

fn shop() -> Origin {
    Origin { instance: "shop".to_owned(), ..Origin::default() }
}

fn plan(store: &Path, source: Origin, target: Target) -> Result<RecoveryPlan, String> {
    task(store, TransferTask::Plan { store: format!("shared:{}", store.display()), source, target })
}

fn ends(plan: &RecoveryPlan) -> Vec<Position> {
    plan.shards.iter().map(|shard| shard.end).collect()
}

fn verify(store: &Path) -> Check {
    task(store, TransferTask::Verify { store: String::new(), id: ID.to_owned() }).unwrap()
}

fn order(node: &Node, archiver: &mut Archiver, cut: BackupCut) {
    let order = BackupOrder { id: ID.to_owned(), since_ms: UnixMs(0), verify_order: 1, cut };
    archiver.obey(node.archive(Some(order)).order);
}

fn back_up(node: &Node, archiver: &mut Archiver, cut: BackupCut) {
    order(node, archiver, cut);
    until("the part is there", || {
        archiver.look(UnixMs(node.clock));
        !archiver.state().backups.is_empty()
    });
}

fn two_shards(dir: &Path) -> [Node; 2] {
    [0, 1].map(|shard| {
        let mut node = Node::begin(dir, shard, 20 + u64::from(shard));
        node.instance.edition = Edition::Cluster;
        node.instance.shards = [0, 1].map(ShardId).into();
        let slots = HALVES[shard as usize];
        node.say(&Effect::Owns { version: 1, slots: slots.as_bytes() });
        node.write(30);
        node.checkpoint(Some(&slots.parse().unwrap()));
        node
    })
}

/// Writes some changes, and then a cut. Its number and its moment in each shard.
fn cut(nodes: &mut [Node; 2]) -> (u64, [Moment; 2]) {
    nodes.iter_mut().for_each(|node| node.write(20));
    let number = nodes.iter().map(|node| node.clock).max().unwrap() + 1;
    let moments = nodes.each_mut().map(|node| {
        node.clock = number;
        node.say(&Effect::Cut { number })
    });
    (number, moments)
}

fn files(store: &Path, part: &str) -> Vec<PathBuf> {
    let mut files = files_in(store);
    files.retain(|file| file.strip_prefix(store).unwrap().to_str().unwrap().contains(part));
    files.sort();
    assert!(!files.is_empty(), "{part}");
    files
}

#[test]
fn a_backup_of_several_shards_holds_its_cut_and_needs_no_other_file() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut nodes) = (dir.path().join("backups"), two_shards(dir.path()));
    let mut archivers = nodes.each_ref().map(|node| node.archiver(&store));
    nodes[0].digest();
    let (early, _) = cut(&mut nodes);
    nodes[1].digest();
    let (number, moments) = cut(&mut nodes);
    let offers = [vec![(early, 8192), (number, 8192)], vec![(number, 8192)]];
    for ((node, archiver), expect) in nodes.iter().zip(&mut archivers).zip(offers) {
        order(node, archiver, BackupCut::Wanted);
        until("the cuts are offered", || {
            archiver.look(UnixMs(node.clock));
            archiver.state().cut_offer.is_some_and(|offer| offer.cuts == expect)
        });
        assert!(archiver.state().backups.is_empty());
    }
    cut(&mut nodes);
    for (node, archiver) in nodes.iter().zip(&mut archivers) {
        back_up(node, archiver, BackupCut::At(number));
    }
    for part in ["instance.json", "shard.json", "/history/", "/slots/", "/settings/"] {
        let mut found = files_in(&store);
        found.retain(|file| file.to_str().unwrap().contains(part));
        found.into_iter().for_each(|file| fs::remove_file(file).unwrap());
    }
    assert_eq!(verify(&store).outcome, CheckOutcome::Verified);

    let found = plan(&store, shop(), Target::Backup(ID.to_owned())).unwrap();
    assert_eq!((found.at_ms, &found.notes.cuts), (UnixMs(number), &[Some(number)].into()));
    let mut keys = 0;
    for (shard, moment) in found.shards.iter().zip(moments) {
        let new = dir.path().join(format!("new-{}", shard.shard));
        let (end, data) = rebuild(&store, seed(shard.shard.0, shard.end), &new).unwrap();
        assert_eq!((end, digest::of_store(&data)), (moment.position, moment.digest));
        keys += (0..16).map(|db| data.db(db).len_in(&shard.slots) as u64).sum::<u64>();
    }
    let listed: Vec<Backup> = task(&store, TransferTask::List { store: String::new() }).unwrap();
    assert_eq!((listed[0].keys, listed[0].is_complete), (keys, true));

    // A restore cannot use an image without its description.
    let notes = files(&store, "shard-1/image/");
    fs::remove_file(notes.iter().find(|it| it.extension().unwrap() == "json").unwrap()).unwrap();
    assert_eq!(verify(&store).outcome, CheckOutcome::Damaged);
}

#[test]
fn a_restore_leaves_out_the_part_of_a_shard_without_slots() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut nodes) = (dir.path().join("backups"), two_shards(dir.path()));
    let mut empty = Node::begin(dir.path(), 2, 22);
    empty.say(&Effect::Owns { version: 1, slots: b"" });
    for node in nodes.iter_mut().chain([&mut empty]) {
        node.instance.edition = Edition::Cluster;
        node.instance.shards = [0, 1, 2].map(ShardId).into();
        node.digest();
    }
    let (number, moments) = cut(&mut nodes);
    for node in &nodes {
        back_up(node, &mut node.archiver(&store), BackupCut::At(number));
    }
    let mut archiver = empty.archiver(&store);
    order(&empty, &mut archiver, BackupCut::Wanted);
    until("the offer says that the shard has no slots", || {
        archiver.look(UnixMs(empty.clock));
        archiver.state().cut_offer.is_some_and(|offer| offer.slots_at_digests == Some(0))
    });
    back_up(&empty, &mut archiver, BackupCut::Without);

    assert_eq!(verify(&store).outcome, CheckOutcome::Verified);
    let found = plan(&store, shop(), Target::Backup(ID.to_owned())).unwrap();
    assert_eq!(ends(&found), moments.map(|moment| moment.position));
    assert_eq!(found.notes.cuts, [Some(number)].into());
}

#[test]
fn a_backup_without_a_cut_has_the_data_that_was_verified() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut nodes) = (dir.path().join("backups"), two_shards(dir.path()));
    cut(&mut nodes);
    let verified = nodes.each_mut().map(|node| {
        node.write(20);
        let moment = node.digest();
        back_up(node, &mut node.archiver(&store), BackupCut::Without);
        moment.position
    });
    let found = plan(&store, shop(), Target::Backup(ID.to_owned())).unwrap();
    assert_eq!((ends(&found), found.notes.cuts), (verified.to_vec(), [None].into()));
}

#[test]
fn a_hole_in_the_log_is_named_and_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut nodes) = (dir.path().join("backups"), two_shards(dir.path()));
    let mut archivers = nodes.each_ref().map(|node| node.archiver(&store));
    let cuts = [(); 3].map(|()| {
        let made = cut(&mut nodes);
        for (node, archiver) in nodes.iter_mut().zip(&mut archivers) {
            node.settle(archiver);
            node.clock += 5_000;
        }
        made
    });
    let last = cuts[0].1[1].position;
    let lost = files(&store, &format!("shard-1/log/{:020}-", last.opid + 1));
    lost.into_iter().for_each(|file| fs::remove_file(file).unwrap());
    for target in [Target::Newest, Target::At(UnixMs(cuts[2].0))] {
        let why = plan(&store, shop(), target).unwrap_err();
        let hole =
            format!("shard-1: the log in the archive has a hole: the ops between {last} and");
        assert!(why.contains(&hole), "{why}");
    }
    let before = plan(&store, shop(), Target::At(UnixMs(cuts[0].0))).unwrap();
    assert_eq!(ends(&before), cuts[0].1.map(|moment| moment.position));
}

#[test]
fn ops_of_shards_bring_back_the_writes_since_the_last_cut() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut nodes) = (dir.path().join("backups"), two_shards(dir.path()));
    cut(&mut nodes);
    nodes.iter_mut().for_each(|node| node.write(5));
    let before = nodes.each_ref().map(Node::position);
    let at = nodes.iter().map(|node| node.clock).max().unwrap();
    // In the same millisecond as the last write, perhaps.
    nodes[1].say(&Effect::SwapDb { a: 0, b: 1 });
    nodes.iter_mut().for_each(|node| node.clock = at + 1);
    cut(&mut nodes);
    nodes.iter().for_each(|node| _ = node.settle(&mut node.archiver(&store)));
    let source = Origin { shard_ops: [(ShardId(1), before[1])].into(), ..shop() };
    assert_eq!(ends(&plan(&store, source, Target::At(UnixMs(at))).unwrap()), before);
}

#[test]
fn a_restore_gets_the_settings_of_its_moment() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut node) = (dir.path().join("backups"), Node::begin(dir.path(), 0, 22));
    let mut archiver = node.archiver(&store);
    let times = ["alice", "bob", "carol"].map(|user| {
        node.instance.users = [(user.to_owned(), "on".to_owned())].into();
        archiver.obey(node.archive(None).order);
        node.write(10);
        node.settle(&mut archiver);
        if user == "bob" {
            node.digest();
            back_up(&node, &mut archiver, BackupCut::Without);
        }
        node.clock += 1_000;
        UnixMs(node.clock - 1)
    });
    for (target, expect) in [
        (Target::At(times[0]), "alice"),
        (Target::At(times[1]), "bob"),
        (Target::Backup(ID.to_owned()), "bob"),
        (Target::Newest, "carol"),
    ] {
        let users = plan(&store, shop(), target.clone()).unwrap().instance.users;
        assert_eq!(users.into_keys().collect::<Vec<_>>(), [expect], "{target:?}");
    }
}

/// Archives of the name `shop`: timelines 0 and 1 of instance 0, the first with a backup, and timeline 2 of instance 2.
fn timelines(dir: &Path) -> (PathBuf, [Archiver; 3]) {
    let store = dir.join("backups");
    let archivers = [(0, 0), (1, 0), (2, 2)].map(|(timeline, id)| {
        let mut node = Node::begin(dir, timeline, 23);
        node.clock = BEGIN + u64::from(timeline) * 1_000_000;
        (node.instance.timeline, node.instance.id) = (ShardId(timeline), Some(ShardId(id)));
        node.instance.since_ms = UnixMs(node.clock);
        node.instance.earlier = (id..timeline).map(ShardId).collect();
        node.write(20);
        let mut archiver = node.archiver(&store);
        if timeline == 0 {
            node.digest();
            back_up(&node, &mut archiver, BackupCut::Without);
        }
        node.settle(&mut archiver);
        archiver
    });
    (store, archivers)
}

#[test]
fn an_op_that_several_timelines_have_needs_its_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let (store, archivers) = timelines(dir.path());
    let op = || Target::Op("1-5".parse().unwrap());
    let why = plan(&store, shop(), op()).unwrap_err();
    assert!(why.contains("--timeline") && why.contains("shard-0 (written"), "{why}");
    for timeline in [0, 1].map(ShardId) {
        let source = Origin { timeline: Some(timeline), ..shop() };
        assert_eq!(plan(&store, source, op()).unwrap().instance.timeline, timeline);
    }
    let earlier = archivers.map(|archiver| archiver.state().earlier.len());
    assert_eq!(earlier, [0, 1, 0], "the backup from before a restore in place stays listed");
}

#[test]
fn a_time_before_a_forced_failover_comes_from_the_timeline_that_has_more() {
    for store_was_away in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut node) = (dir.path().join("backups"), Node::begin(dir.path(), 0, 24));
        let mut archiver = node.archiver(&store);
        node.write(20);
        node.settle(&mut archiver);
        node.clock += 60_000;
        node.write(40);
        if !store_was_away {
            node.settle(&mut archiver);
        }
        drop(archiver);
        let (written, asked) = (node.position(), UnixMs(node.clock + 1_000));
        node.fail_over(5);
        let survived = node.moments.values().next_back().unwrap().position;
        node.clock += 60_000;
        (node.instance.timeline, node.instance.earlier) = (ShardId(1), vec![ShardId(0)]);
        (node.instance.id, node.instance.since_ms) = (Some(ShardId(0)), UnixMs(node.clock));
        node.write(20);
        node.settle(&mut node.archiver(&store));
        let found = ends(&plan(&store, shop(), Target::At(asked)).unwrap());
        assert_eq!(found, [if store_was_away { survived } else { written }]);
    }
}

#[test]
fn an_erasure_leaves_the_instance_that_has_the_name_now() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = timelines(dir.path());
    let erase = |living: Option<ShardId>| {
        let erasure = Erasure { name: "shop".to_owned(), living, ..Erasure::default() };
        let erased: Erased =
            task(&store, TransferTask::Erase { store: String::new(), erasure }).unwrap();
        erased.timelines.into_iter().map(|timeline| timeline.0).collect::<Vec<u32>>()
    };
    assert_eq!(erase(Some(ShardId(0))), [2]);
    assert_eq!(files(&store, "instance.json").len(), 2);
    assert_eq!(erase(None), [0, 1]);
    assert!(files_in(&store.join(CLUSTER.to_string())).is_empty());
}

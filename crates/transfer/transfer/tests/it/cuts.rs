//! Recovery of an instance with two shards: the moments that both have in common.

use std::path::{Path, PathBuf};

use api::{Edition, JobWork, Origin, RecoveryPlan, Target, TransferTask};
use base::{Position, ShardId, SlotSet, UnixMs};
use store::digest;
use wire::effect::Effect;

use crate::node::{Moment, Node, job, rebuild, seed};

/// A moment that both shards know by its number.
struct Cut {
    number: u64,
    ends: [Moment; 2],
    slots: [&'static str; 2],
}

/// Writes one, with some changes before it.
fn cut(nodes: &mut [Node; 2], slots: [&'static str; 2]) -> Cut {
    for node in &mut *nodes {
        node.write(30);
    }
    let number = nodes.iter().map(|node| node.clock).max().unwrap() + 1;
    let ends = nodes.each_mut().map(|node| {
        node.clock = number;
        node.say(&Effect::Cut { number })
    });
    Cut { number, ends, slots }
}

fn own(nodes: &mut [Node; 2], version: u64, slots: [&'static str; 2]) {
    for (node, slots) in nodes.iter_mut().zip(slots) {
        node.say(&Effect::Owns { version, slots: slots.as_bytes() });
    }
}

/// Two shards with three cuts, and a fourth that only one of them has; some slots move before the second.
fn sample(dir: &Path) -> (PathBuf, Vec<Cut>) {
    let store = dir.join("backups");
    let mut nodes = [Node::begin(dir, 0, 10), Node::begin(dir, 1, 11)];
    let (before, after) = (["0-8191", "8192-16383"], ["0-4095", "4096-16383"]);
    for node in &mut nodes {
        node.instance.edition = Edition::Cluster;
        node.instance.shards = [0, 1].map(ShardId).into();
    }
    own(&mut nodes, 1, before);
    // What the first one had then only the head of its image says.
    nodes[0].checkpoint(Some(&before[0].parse().unwrap()));
    let first = cut(&mut nodes, before);
    own(&mut nodes, 2, after);
    let cuts = vec![first, cut(&mut nodes, after), cut(&mut nodes, after)];
    nodes[0].write(10);
    let number = nodes[0].clock;
    nodes[0].say(&Effect::Cut { number });
    for node in &nodes {
        node.settle(&mut node.archiver(&store));
    }
    (store, cuts)
}

fn plan(store: &str, own: &Path, target: Target) -> Result<RecoveryPlan, String> {
    let source = Origin { instance: "shop".to_owned(), ..Origin::default() };
    let task = TransferTask::Plan { store: store.to_owned(), source, target };
    let plan = job(own, JobWork::Task(task))?;
    Ok(serde_json::from_value(plan).unwrap())
}

/// What a plan says of each shard.
fn ends(plan: &RecoveryPlan) -> Vec<(ShardId, Position, String)> {
    let shards = plan.shards.iter();
    shards.map(|shard| (shard.shard, shard.end, shard.slots.to_string())).collect()
}

#[test]
fn shards_end_at_the_newest_cut_that_has_all_slots() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cuts) = sample(dir.path());
    let shared = format!("shared:{}", store.display());
    let numbers: Vec<u64> = cuts.iter().map(|cut| cut.number).collect();
    for (target, expect) in [
        (Target::At(UnixMs(numbers[0])), 0),
        (Target::At(UnixMs(numbers[1] - 1)), 0),
        (Target::At(UnixMs(numbers[1])), 1),
        (Target::Newest, 2),
    ] {
        let Cut { number, ends: moments, slots } = &cuts[expect];
        for name in ["", shared.as_str()] {
            let plan = plan(name, &store, target.clone()).unwrap();
            let expect =
                [0, 1].map(|at| (ShardId(at as u32), moments[at].position, slots[at].to_owned()));
            assert_eq!((plan.at_ms, ends(&plan)), (UnixMs(*number), expect.to_vec()), "{target:?}");
        }
    }
    for (shard, moment) in (0..).zip(cuts[1].ends) {
        let new = dir.path().join(format!("new-{shard}"));
        let (position, data) = rebuild(&store, seed(shard, moment.position), &new).unwrap();
        assert_eq!((position, digest::of_store(&data)), (moment.position, moment.digest));
    }
    let early = plan(&shared, &store, Target::At(UnixMs(numbers[0] - 1))).unwrap_err();
    assert!(early.contains("no moment in common"), "{early}");
}

#[test]
fn a_time_means_the_same_cut_after_the_clock_was_set() {
    for lead_ms in [-120_000, 120_000] {
        let dir = tempfile::tempdir().unwrap();
        let store = dir.path().join("backups");
        let mut nodes = [Node::begin(dir.path(), 0, 10), Node::begin(dir.path(), 1, 11)];
        let slots = ["0-8191", "8192-16383"];
        own(&mut nodes, 1, slots);
        let cuts = [cut(&mut nodes, slots), cut(&mut nodes, slots)];
        for node in &mut nodes {
            node.instance.edition = Edition::Cluster;
            node.instance.shards = [0, 1].map(ShardId).into();
            binlog::keep_lead(&node.log_dir(), lead_ms).unwrap();
            node.settle(&mut node.archiver(&store));
        }
        let time = |cut: &Cut| UnixMs(cut.number.saturating_add_signed(-lead_ms));
        for (target, cut) in [(Target::At(time(&cuts[0])), &cuts[0]), (Target::Newest, &cuts[1])] {
            let plan = plan("", &store, target).unwrap();
            assert_eq!((plan.at_ms, plan.shards[1].end), (time(cut), cut.ends[1].position));
        }
    }
}

#[test]
fn an_op_says_everything_if_there_was_one_shard_then() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("backups");
    let mut nodes = [Node::begin(dir.path(), 0, 12), Node::begin(dir.path(), 1, 13)];
    for node in &mut nodes {
        node.instance.edition = Edition::Cluster;
        node.instance.shards = [0, 1].map(ShardId).into();
    }
    nodes[0].write(30);
    let then = nodes[0].position();
    let slots = ["0-8191", "8192-16383"];
    own(&mut nodes, 1, slots);
    let later = cut(&mut nodes, slots);
    for node in &nodes {
        node.settle(&mut node.archiver(&store));
    }
    let found = plan("", &store, Target::Op(then)).unwrap();
    assert_eq!(ends(&found), [(ShardId(0), then, SlotSet::all().to_string())]);
    let refused = plan("", &store, Target::Op(later.ends[0].position)).unwrap_err();
    assert!(refused.contains("name it with --at"), "{refused}");
}

#[test]
fn a_host_answers_for_the_shards_that_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cuts) = sample(dir.path());
    let folder = format!("{}/shard-0/shard-0", crate::node::CLUSTER);
    std::fs::remove_dir_all(store.join(folder)).unwrap();
    let expect = vec![(ShardId(1), cuts[2].ends[1].position, cuts[2].slots[1].to_owned())];
    assert_eq!(ends(&plan("", &store, Target::Newest).unwrap()), expect);
    let shared = format!("shared:{}", store.display());
    assert!(plan(&shared, &store, Target::Newest).is_err());
}

#[test]
fn one_shard_alone_ends_with_its_last_op_and_not_at_a_cut() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cuts) = sample(dir.path());
    let find = |shard: u32| {
        let task = TransferTask::FindShard { store: String::new(), shard: ShardId(shard) };
        job(&store, JobWork::Task(task))
    };
    let found: api::ArchivedShard = serde_json::from_value(find(0).unwrap()).unwrap();
    assert!(found.plan.end > cuts[2].ends[0].position, "{found:?}");
    assert_eq!(found.plan.slots.to_string(), "0-4095");
    let (position, _) = rebuild(&store, seed(0, found.plan.end), &dir.path().join("new")).unwrap();
    assert_eq!(position, found.plan.end);
    assert!(find(7).unwrap_err().contains("has no archive of shard-7"));
}

//! Checkpoints on disks that fail, at every call that makes one.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Epoch, Incarnation, NodeId, ShardId, UnixMs};
use binlog::{Directory, Options, Owner};
use store::{Graveyard, Rng, Store};
use testkit::faults::{Call, FaultyDisk, Illness, Plan};
use testkit::wait::{DEADLINE, within};
use wire::effect::{Effect, Expiry};

use super::restore::Restore;
use crate::basics::clock::Times;
use crate::basics::limits::Limits;
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

const KEYS: u32 = 50;
const OWNER: Owner = Owner {
    cluster: ClusterId(1),
    shard: ShardId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};

fn keyspace() -> Keyspace {
    Keyspace::new(Store::new(1, Graveyard::immediate(), Rng::new(1)), Rng::new(2))
}

/// Fills a log, and orders checkpoints until there is one. Returns the calls that it took until the first of them was
/// ordered.
fn live(path: &Path, disk: &Arc<FaultyDisk>) -> Vec<usize> {
    let directory = Directory::open_on(path, OWNER, Arc::clone(disk) as _).unwrap();
    let mut log = directory.start(Options::default()).unwrap();
    log.begin_mastership(Epoch(1)).unwrap();
    let handle = log.log();
    let mut keys = keyspace();
    keys.attach_log(log);
    for number in 0..KEYS {
        let (key, expiry) = (number.to_string(), Expiry::Clear);
        keys.apply(Effect::SetString { key: key.as_bytes(), value: b"value", expiry }).unwrap();
    }
    keys.commit();
    assert!(handle.wait_durable(u64::from(KEYS)));
    let calls = Call::ALL.iter().map(|call| disk.calls(*call)).collect();
    let mut node = Node::new(net::Driver::new().unwrap(), Limits::default());
    let checkpoints = Arc::clone(&node.checkpointer.requests);
    for attempt in 0.. {
        assert!(attempt < 10, "there is never a checkpoint");
        let rounds = checkpoints.want();
        let made = within(DEADLINE, Duration::ZERO, "the end of a checkpoint", || {
            node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
            checkpoints.wait(rounds, Duration::ZERO)
        });
        if made.unwrap().is_ok() {
            break;
        }
    }
    // What a failure has left is made good with a look at the disk.
    (0..4).for_each(|_| handle.look_at_space());
    let log = keys.detach_log().unwrap();
    drop(node);
    drop(log.stop());
    calls
}

fn judge(path: &Path, plan: Option<Plan>) {
    let directory = Directory::open(path, OWNER).unwrap();
    let named: BTreeSet<String> = directory.checkpoints().iter().map(|c| c.file.clone()).collect();
    assert!(!named.is_empty(), "{plan:?}");
    for entry in std::fs::read_dir(path).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_known = ["LOCK", "MANIFEST"].contains(&name.as_str()) || name.ends_with(".binlog");
        assert!(is_known || named.contains(&name), "{name} was left behind: {plan:?}");
    }
    let mut restore = Restore::begin(&directory).unwrap();
    let mut keys = keyspace();
    while !restore.is_done() {
        restore.step(&mut keys, super::restore::LOAD_SLICE).unwrap();
    }
    keys.begin_turn(Times { now: UnixMs(1), lead_ms: 0 }, false);
    assert_eq!(keys.store().len(), KEYS as usize, "{plan:?}");
}

#[test]
fn a_disk_that_fails_costs_a_checkpoint_and_no_data() {
    let dir = tempfile::tempdir().unwrap();
    let healthy = Arc::new(FaultyDisk::default());
    let before = live(dir.path(), &healthy);
    judge(dir.path(), None);
    let mut count = 0;
    for (call, before) in Call::ALL.into_iter().zip(before) {
        for nth in before + 1..=healthy.calls(call) {
            for illness in Illness::ALL {
                let plan = Plan { call, nth, illness, failures: 1 + nth % 2 };
                let dir = tempfile::tempdir().unwrap();
                let disk = Arc::new(FaultyDisk::new(plan));
                live(dir.path(), &disk);
                assert!(disk.failed() > 0, "it has come true: {plan:?}");
                judge(dir.path(), Some(plan));
                count += 1;
            }
        }
    }
    assert!(count > 60, "{count}");
}

//! Which checkpoints are made, when, and what the node hears of them.

use std::path::Path;

use base::{ClusterId, Epoch, Incarnation, NodeId, ShardId};
use binlog::{Directory, Options, Owner};
use store::{Graveyard, Rng, Store};
use testkit::wait::until;
use wire::effect::{Effect, Expiry};

use super::*;
use crate::basics::config::file::Directive;
use crate::basics::limits::Limits;
use crate::server::node::Node;

/// A node without settings and its keyspace, whose log lies at `path`.
fn node_with_log(path: &Path) -> (Node, Keyspace) {
    let owner = Owner {
        cluster: ClusterId(1),
        shard: ShardId(0),
        node: NodeId(1),
        incarnation: Incarnation(1),
    };
    let log = Directory::open(path, owner).unwrap();
    let mut log = log.start(Options::default()).unwrap();
    log.begin_mastership(Epoch(1)).unwrap();
    let store = Store::new(1, Graveyard::immediate(), Rng::new(1));
    let mut keys = Keyspace::new(store, Rng::new(2));
    keys.attach_log(log);
    (Node::new(net::Driver::new().unwrap(), Limits::default()), keys)
}

fn fill(keys: &mut Keyspace, count: u32) {
    for number in 0..count {
        keys.apply(Effect::SetString {
            key: number.to_string().as_bytes(),
            value: b"v",
            expiry: Expiry::Clear,
        })
        .unwrap();
    }
    keys.commit();
}

#[test]
fn a_checkpoint_may_hold_half_of_maxmemory() {
    for (maxmemory, held) in [(0, u64::MAX), (1 << 20, 64 << 20), (10 << 30, 5 << 30)] {
        assert_eq!(held_bytes_max(maxmemory), held);
    }
}

/// After FLUSHALL, what an earlier one held takes a while to be freed.
#[test]
fn a_checkpoint_is_given_up_for_its_own_memory_only() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, mut keys) = node_with_log(directory.path());
    fill(&mut keys, 10);
    node.env.limits.maxmemory = 1;
    let too_much = usize::try_from(HELD_BYTES_MIN + 1).unwrap();
    let earlier = keys.store().snapshot_memory().hold(too_much);
    node.checkpointer.saving = Saving::Wanted(SaveKind::Snapshot);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert_eq!(node.checkpointer.saving, Saving::Wanted(SaveKind::Snapshot));
    assert_eq!(node.checkpointer.patience(), DISK_PATIENCE);
    drop(earlier);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert_eq!(node.checkpointer.saving, Saving::Running(SaveKind::Snapshot));
    let _own = keys.store().snapshot_memory().hold(too_much);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert!(node.checkpointer.facts.last_save_failed);
}

#[test]
fn one_walk_serves_all_who_wait() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, mut keys) = node_with_log(directory.path());
    let handle = keys.log().unwrap().log();
    fill(&mut keys, 5000);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert_eq!(node.checkpointer.saving, Saving::Idle);
    assert_eq!(node.checkpointer.facts.changes_since_save, 5000);

    let checkpoints = Arc::clone(&node.checkpointer.requests);
    let rounds = checkpoints.want();
    node.checkpointer.saving = Saving::Wanted(SaveKind::Snapshot);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    checkpoints.want();
    until("a checkpoint", || {
        node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        checkpoints.wait(rounds, Duration::ZERO).is_some()
    });
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert_eq!(handle.manifest().checkpoints.len(), 1);
    assert_eq!(handle.manifest().checkpoints[0].position.opid, 5000);
    assert_eq!(node.checkpointer.facts.changes_since_save, 0);
    assert_eq!(node.checkpointer.facts.saves, 1);
    assert_eq!(node.checkpointer.facts.save_keys_total, 0);
}

#[test]
fn only_the_last_image_has_the_usual_priority() {
    for is_departing in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let (mut node, mut keys) = node_with_log(directory.path());
        fill(&mut keys, 10);
        node.env.holds.is_departing = is_departing;
        node.checkpointer.saving = Saving::Wanted(SaveKind::Snapshot);
        node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        let running = node.checkpointer.running.as_ref().expect("it has begun");
        assert_eq!(running.is_last, is_departing);
    }
}

/// A copy of all of the data is made for those who asked for it only.
#[test]
fn only_a_snapshot_renews_the_file_of_redis() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, mut keys) = node_with_log(&directory.path().join("binlog"));
    let dir = directory.path().to_str().unwrap().to_owned();
    node.env.config.load(&[Directive { name: "dir".to_owned(), words: vec![dir] }]).unwrap();
    fill(&mut keys, 10);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    // `None`: a replica asks.
    for (kind, changes) in
        [(Some(SaveKind::Rewrite), 10), (None, 10), (Some(SaveKind::Snapshot), 0)]
    {
        let rounds = node.checkpointer.requests.rounds();
        match kind {
            Some(kind) => node.checkpointer.saving = Saving::Wanted(kind),
            None => assert_eq!(node.checkpointer.requests.want(), rounds),
        }
        until("a checkpoint", || {
            node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
            node.checkpointer.requests.rounds() != rounds
        });
        node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        assert_eq!(node.checkpointer.facts.changes_since_save, changes, "{kind:?}");
        assert_eq!(directory.path().join("dump.rdb").exists(), changes == 0, "{kind:?}");
    }
}

#[test]
fn a_save_point_orders_a_checkpoint_that_redis_tools_find() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, mut keys) = node_with_log(&directory.path().join("binlog"));
    let dir = directory.path().to_str().unwrap().to_owned();
    let set = |name: &str, words: &[&str]| Directive {
        name: name.to_owned(),
        words: words.iter().map(|word| (*word).to_owned()).collect(),
    };
    let directives = [set("dir", &[&dir]), set("save", &["60", "100"])];
    node.env.config.load(&directives).unwrap();
    node.env.now = UnixMs(1_000_000);
    node.checkpointer.facts.last_save_at = node.env.now;
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    fill(&mut keys, 99);
    node.env.now = node.env.now.plus_ms(61_000);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert_eq!(node.checkpointer.saving, Saving::Idle, "99 changes are less than 100");
    fill(&mut keys, 1);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    node.env.now = node.env.now.plus_ms(1_000);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    let is_running = |node: &Node| node.checkpointer.saving == Saving::Running(SaveKind::Snapshot);
    assert!(is_running(&node));
    until("a checkpoint", || {
        node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        !is_running(&node)
    });
    let checkpoint = keys.log().unwrap().log().manifest().checkpoints.pop().unwrap();
    fill(&mut keys, 100);
    node.env.now = node.env.now.plus_ms(61_000);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert!(is_running(&node));
    node.checkpointer.save_cancelled = true;
    for rest_ms in [0, 1_000, 58_000] {
        node.env.now = node.env.now.plus_ms(rest_ms);
        while node.checkpointer.patience() < Duration::MAX {
            node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        }
        node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
        assert_eq!(
            node.checkpointer.saving,
            Saving::Idle,
            "one that was cancelled does not begin again at once"
        );
    }
    node.env.now = node.env.now.plus_ms(1_000);
    node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
    assert!(is_running(&node));
    let image = std::fs::read(directory.path().join("binlog").join(checkpoint.file)).unwrap();
    assert_eq!(std::fs::read(directory.path().join("dump.rdb")).unwrap(), image);
    assert!(image.starts_with(b"REDIS"));
}

//! Nodes whose disks have gone back in time.

use api::Cause;
use base::{ShardId, Tick};
use planner::mastership::confirmed::Mark;
use planner::observed::Observed;
use planner::reconcile::decide;
use planner::state::{Command, State};

use crate::world::World;

/// The in-sync set has written op 3-500, and synced op 3-490.
fn world(text: &str) -> World {
    let mut world = World::read(text);
    let [written, durable] = ["3-500", "3-490"].map(|it| it.parse().expect("a position"));
    world.observed.confirmed.0.insert(ShardId(0), Mark { generation: 0, written, durable });
    world
}

/// The node that becomes master, and whether that is forced.
fn promotion(desired: &State, observed: &Observed, now: Tick) -> Option<(u32, bool)> {
    decide(desired, observed, now).into_iter().find_map(|command| match command {
        Command::Promote { node, record, .. } => Some((node.0, record.cause == Cause::Forced)),
        _ => None,
    })
}

#[test]
fn a_copy_becomes_master_only_with_the_confirmed_ops() {
    let (both, alone) = ("node-1,node-2", "node-1");
    // The result is the new master, and whether a new timeline begins.
    for (what, durability, set, ends, expect) in [
        ("a whole copy needs no other", "sync", both, ["3-500", ""], Some((1, false))),
        ("an older copy waits", "sync", both, ["3-200", ""], None),
        ("also with async", "async", both, ["3-200", ""], None),
        ("a longer log of an older epoch", "sync", both, ["2-900", ""], None),
        ("the whole copy is back", "sync", both, ["3-200", "3-500"], Some((2, false))),
        ("a power cut of all", "sync", both, ["3-495", "3-490"], Some((1, false))),
        ("the silent node may have more", "sync", both, ["3-495", ""], None),
        ("async may lose that", "async", both, ["3-495", ""], Some((1, false))),
        ("a user decides", "sync", both, ["3-200", "3-300"], None),
        ("async goes on", "async", both, ["3-200", "3-300"], Some((2, true))),
        ("a whole copy outside of the set", "sync", alone, ["3-200", "3-500"], Some((2, true))),
        ("that copy is waited for", "async", alone, ["3-200", ""], None),
    ] {
        let [one, two] = ends.map(|end| match end {
            "" => "absent had-data seen 1000".to_owned(),
            end => format!("runs 11 waiting at {end}"),
        });
        let World { desired, observed, now } = world(&format!(
            "durability {durability}\nshard epoch 3 vacant in-sync {set}\nnode-2 host b {two}\nnode-1 host a {one}"
        ));
        assert_eq!(promotion(&desired, &observed, now), expect, "{what}");
    }
}

#[test]
fn a_shard_without_a_disk_begins_empty_only_when_no_node_has_data() {
    let (both, alone, empty) = ("node-1,node-2", "node-1", "runs 11 waiting at 0-0");
    let silent = "absent had-data seen 1000";
    // The result is the new master, and whether the promotion gives up data.
    for (what, set, two, expect) in [
        ("the replica has the data", both, "runs 21 replica 3 ready at 3-500", Some((2, false))),
        ("a silent member may have the data", both, silent, None),
        (
            "a replica outside of the set",
            alone,
            "runs 21 replica 3 ready at 3-200",
            Some((2, true)),
        ),
        ("its priority is no reason", both, "priority 0 runs 21 replica 3 ready at 3-500", None),
        ("all have restarted", both, empty, Some((1, true))),
    ] {
        for durability in ["async", "strict"] {
            let World { mut desired, observed, now } = world(&format!(
                "durability {durability}\nshard epoch 3 vacant in-sync {set}\nnode-2 host b {two}\nnode-1 host a {empty}"
            ));
            let instance = desired.instances.get_mut("a").expect("the instance of a world");
            instance.params.insert("persistence".into(), "none".into());
            assert_eq!(promotion(&desired, &observed, now), expect, "{what}, {durability}");
        }
    }
}

#[test]
fn a_late_report_is_no_proof_of_an_older_copy() {
    let World { mut desired, observed, now } = world(
        "shard epoch 3 vacant in-sync node-1\nnode-1 runs 11 waiting at 3-200\nnode-2 runs 21 waiting at 3-300",
    );
    let promotes = |desired: &_| {
        decide(desired, &observed, now).iter().any(|it| matches!(it, Command::Promote { .. }))
    };
    assert!(promotes(&desired));
    desired.revision += 1;
    assert!(!promotes(&desired));
}

#[test]
fn the_status_names_the_missing_ops_and_the_way_out() {
    let text = crate::tell(&world(
        "durability sync\nunserved 1000\nshard epoch 3 vacant in-sync node-1\nnode-1 runs 11 waiting at 3-200",
    ));
    for part in ["ends at op 3-200, and op 3-500 was confirmed", "failover a --accept-data-loss"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn a_replica_joins_the_set_with_the_confirmed_ops_that_its_master_has() {
    for (master, replica, joins) in [(510, 499, false), (510, 500, true), (200, 200, true)] {
        let World { desired, mut observed, now } = world(&format!(
            "shard epoch 3 held node-1 pid 10 in-sync node-1 joining node-2\n\
             node-1 runs 10 master 3 ready at 3-{master} held 5\nnode-2 runs 20 replica 3 ready at 3-{replica}"
        ));
        observed.refresh(&desired, now);
        let plan = decide(&desired, &observed, now);
        assert_eq!(
            plan.iter().any(|it| matches!(it, Command::AddInSync { .. })),
            joins,
            "{replica}"
        );
    }
}

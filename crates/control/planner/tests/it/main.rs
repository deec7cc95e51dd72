//! The decisions of the config server as tables: `testdata/*.txt` holds cases of
//! `== title`, a world, `----`, and the plan that must come of it, or what people are told. `UPDATE=1` rewrites the answers.

mod access;
mod alarms;
mod backups;
mod capabilities;
mod contract;
mod cutover;
mod drill;
mod exclusions;
mod feeds;
mod fleet;
mod global;
mod last_writes;
mod lease;
mod masters;
mod migration;
mod older_copies;
mod operations;
mod recall;
mod rotation;
mod routed;
mod settings;
mod sharded;
mod simulation;
mod slots;
mod specs;
mod state;
mod takeover;
mod top_keys;
mod upgrades;
mod ways_out;
mod world;
mod zones;

use std::fmt::Write as _;
use std::path::Path;

use api::NodeRole;
use base::{Epoch, NodeId, ShardId};
use planner::mastership::switchover::knows_successors;
use planner::reconcile::decide;
use planner::state::Mastership;
use planner::status::status;
use world::{World, print};

/// What people are told.
fn tell(world: &World) -> String {
    let status = status(&world.desired, &world.observed, world.now);
    let shards = status.instances.iter().flat_map(|instance| &instance.shards);
    let problems = shards.filter_map(|shard| shard.problem.as_ref());
    let mut text = String::new();
    problems.for_each(|problem| writeln!(text, "PROBLEM: {problem}").expect("string"));
    status.warnings.iter().for_each(|told| writeln!(text, "warning: {told}").expect("string"));
    text
}

fn plan(world: &World) -> String {
    let plan = decide(&world.desired, &world.observed, world.now);
    let again = decide(&world.desired, &world.observed, world.now);
    assert_eq!(plan, again, "same input, same plan");
    plan.iter().map(|command| print(command) + "\n").collect()
}

fn check(name: &str, answer: impl Fn(&World) -> String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name);
    let text = std::fs::read_to_string(&path).expect("table");
    let mut found = String::new();
    for case in text.split("== ").skip(1) {
        let (title, rest) = case.split_once('\n').expect("title line");
        let (input, _) = rest.split_once("----\n").expect("----");
        let answer = answer(&World::read(input));
        write!(found, "== {title}\n{input}----\n{answer}\n").expect("string");
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &found).expect("write table");
    }
    assert_eq!(text.trim_end(), found.trim_end(), "{name} (UPDATE=1 rewrites it)");
}

#[test]
fn each_master_that_was_too_slow_to_start_doubles_the_time_of_the_next() {
    use api::{Cause, Event, EventKind, MoveRecord};
    use planner::observed::Moving;
    for (failed, is_starting, silent_ms, is_replaced) in [
        (0, true, 3_500, true),
        (1, true, 6_900, false),
        (1, true, 7_000, true),
        (2, true, 13_900, false),
        (2, false, 3_500, true),
    ] {
        let mut world = World::read(&format!(
            "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
             node-1 host a runs 10 master 3 ready at 3-500 silent {silent_ms}\n\
             node-2 host b runs 20 replica 3 ready at 3-500"
        ));
        world.desired.events.extend((0..failed).map(|id| Event {
            id,
            at_ms: base::UnixMs(1),
            kind: EventKind::Failover,
            instance: None,
            shard: Some(ShardId(0)),
            message: String::new(),
            record: Some(MoveRecord { to: Some(NodeId(1)), ..state::record(Cause::MasterHung) }),
            drill: None,
            cuts: std::collections::BTreeMap::new(),
        }));
        let moving = Moving { event: 0, decided: world.now, committed: world.now };
        world.observed.shards.entry(ShardId(0)).or_default().moving = is_starting.then_some(moving);
        let plan = decide(&world.desired, &world.observed, world.now);
        let found = plan.iter().any(|it| matches!(it, planner::state::Command::Suspect { .. }));
        assert_eq!(found, is_replaced, "{failed} {is_starting} {silent_ms}");
    }
}

/// An order that comes early after a start is refused, and said again a moment later.
#[test]
fn what_passes_by_itself_is_no_error_for_people() {
    let world = World::read(
        "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
         node-1 host a runs 10 master 3 ready at 3-500 acts\n\
         node-2 host b runs 20 replica 3 ready at 3-500 error refused",
    );
    let error = |after_ms: u64| {
        let status = status(&world.desired, &world.observed, world.now.plus_ms(after_ms));
        status.instances[0].shards[0].nodes[1].error.clone()
    };
    assert_eq!(error(1_000), None);
    assert_eq!(error(3_000).as_deref(), Some("refused"));
}

#[test]
fn keep_together_is_done_only_when_all_masters_have_the_groups() {
    let mut world = World::read(
        "shard epoch 3 held node-1 pid 10 in-sync node-1\n\
         node-1 host a runs 10 master 3 ready at 3-500 acts\n\
         proxies 1\n\
         proxy-1 host a serves",
    );
    world
        .desired
        .instances
        .get_mut("a")
        .unwrap()
        .params
        .insert("keep-together".into(), "a*".into());
    for (others, done_percent) in [(vec![], None), (vec![String::new()], Some(0))] {
        let report = world.observed.proxies.values_mut().next().unwrap().state.as_mut().unwrap();
        (report.grouping, report.other_groupings) = (Some("a*".into()), others);
        let instance = status(&world.desired, &world.observed, world.now).instances.remove(0);
        assert_eq!(instance.regrouping.map(|it| it.done_percent), done_percent);
    }
}

#[test]
fn failover() {
    check("failover.txt", plan);
}

#[test]
fn switchover() {
    check("switchover.txt", plan);
}

#[test]
fn a_switchover_waits_for_the_indexes_of_its_target_unless_it_is_urgent() {
    for (master_ms, target_ms, timeout_ms, is_fenced) in [
        (0, 200, 10_000, true),
        (0, 4000, 10_000, false),
        (3900, 4000, 10_000, true),
        (0, 4000, 3000, true),
    ] {
        let mut world = World::read(&format!(
            "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2 switchover node-2\n\
             node-1 runs 10 master 3 ready at 3-500 indexing {master_ms}\n\
             node-2 runs 20 replica 3 ready at 3-500 indexing {target_ms}"
        ));
        let shard = world.desired.shards.get_mut(&ShardId(0)).expect("a shard");
        shard.switchover.as_mut().expect("a switchover").timeout_ms = timeout_ms;
        assert_eq!(
            plan(&world).contains("fence"),
            is_fenced,
            "{master_ms} {target_ms} {timeout_ms}"
        );
    }
}

#[test]
fn disk() {
    check("disk.txt", plan);
}

#[test]
fn relocation() {
    check("relocation.txt", plan);
}

#[test]
fn two_zones() {
    check("zones.txt", plan);
}

#[test]
fn proxies() {
    check("proxies.txt", plan);
}

#[test]
fn settle() {
    check("settle.txt", plan);
}

#[test]
fn in_sync() {
    check("in_sync.txt", plan);
}

/// The masters of a host that stops are to go elsewhere, also when the leader was elected a moment ago.
#[test]
fn a_new_leader_hears_of_the_replicas_before_it_says_who_can_take_over() {
    let knows = |since: &str, replica: &str| {
        let world = World::read(&format!(
            "leading-since {since}\n\
             shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
             node-1 runs 10 master 3 ready at 3-500 acts host a\n\
             node-2 {replica} host b"
        ));
        knows_successors(&world.desired, &world.observed, "a", world.now)
    };
    assert!(!knows("9500", "unseen"));
    assert!(knows("9500", "runs 20 replica 3 ready at 3-500"));
    assert!(knows("9000", "unseen"), "it does not wait for a node that is gone");
}

/// It has a second to follow its successor, as any member that falls behind: until then it can take over again.
#[test]
fn a_master_that_is_switched_over_keeps_its_place_in_the_set() {
    let text = "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
                node-1 runs 10 master 3 ready at 3-500\n\
                node-2 runs 20 replica 3 ready at 3-500\n";
    let mut world = World::read(text);
    let moved = world.now.plus_ms(60_000);
    let (node, epoch) = (NodeId(2), Epoch(4));
    let successor = world.observed.nodes.get_mut(&node).expect("it was seen");
    let process = successor.process.running().expect("it runs");
    let state = successor.state.as_mut().expect("it answers");
    (state.role, state.epoch) = (NodeRole::Master, epoch);
    let shard = world.desired.shards.get_mut(&ShardId(0)).expect("a shard");
    (shard.epoch, shard.mastership) = (epoch, Mastership::Held { node, process });
    let leaves_at = |ms: &u64| {
        let now = moved.plus_ms(*ms);
        world.now = now;
        world.observed.hosts.values_mut().for_each(|host| host.at = now);
        world.observed.nodes.values_mut().for_each(|node| node.at = now);
        world.observed.refresh(&world.desired, now);
        plan(&world).contains("not in sync node-1: it does not follow")
    };
    assert_eq!((0..=2_000).step_by(50).find(leaves_at), Some(1_000));
}

#[test]
fn status_says_who_serves_and_what_is_wrong() {
    check("status.txt", tell);
}

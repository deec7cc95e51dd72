//! Instances in two zones: their creation, the guards on later changes, and the failover of a zone.

use std::collections::BTreeSet;

use api::progress::Progress;
use api::{
    Agent, Cause, Event, EventKind, HostReport, MoveRecord, OperationKind, Place, ZonePair, ZoneWay,
};
use base::{Epoch, NodeId, ShardId, Tick, UnixMs};
use planner::config_recovery::model::Takeover;
use planner::observed::Observed;
use planner::operations::model::{Operation, OperationCommand, Phase, ZoneSwitch};
use planner::reconcile::decide;
use planner::resharding::model::SlotChange;
use planner::restore::model::ShardChange;
use planner::state::{Command, State};
use planner::status::status;
use planner::zones::model::ZoneChange;
use planner::zones::{plan, view};
use serde_json::json;

use crate::sharded::create_cluster;
use crate::state::{apply, create, record};
use crate::world::{CLUSTER, World};

/// The first letter of a host is its zone.
fn hosts(names: &[&str]) -> State {
    let mut state = State::default();
    for (host, last) in names.iter().zip(1..) {
        let address = Some([10, 0, 0, last].into());
        let place = Place { address, zone: host[..1].to_owned(), ..Place::default() };
        apply(&mut state, Command::JoinHost { host: (*host).into(), place }).expect("join");
    }
    state
}

fn pair(home: &str, standby: &str) -> ZonePair {
    ZonePair { home: home.into(), standby: standby.into() }
}

fn in_zones(command: Command, zones: ZonePair) -> Command {
    match command {
        Command::CreateCluster { instance, hash_seeds, proxies, taken } => {
            let instance = Box::new(in_zones(*instance, zones));
            Command::CreateCluster { instance, hash_seeds, proxies, taken }
        }
        instance => ZoneChange::Create { instance: Box::new(instance), zones }.into(),
    }
}

#[test]
fn a_new_instance_has_its_masters_at_home_and_a_copy_and_a_proxy_in_the_standby_zone() {
    let mut state = hosts(&["a1", "b1", "b2", "c1", "c2"]);
    apply(&mut state, in_zones(create_cluster(3, 2, &[]), pair("b", "a"))).expect("create");
    apply(&mut state, in_zones(create("cache", 2, "host:7000"), pair("c", "b"))).expect("create");
    let zones = state.shards.values().map(|shard| {
        shard.nodes.iter().map(|id| state.zone_of(&state.nodes[id])).collect::<String>()
    });
    assert_eq!(Vec::from_iter(zones), ["ba", "ba", "ba", "cbc"]);
    assert_eq!(String::from_iter(state.proxies.values().map(|proxy| &proxy.host[..1])), "ba");
}

#[test]
fn a_change_that_leaves_a_zone_without_a_copy_is_refused() {
    let mut state = hosts(&["a1", "b1", "c1"]);
    apply(&mut state, in_zones(create_cluster(1, 2, &[]), pair("a", "b"))).expect("create");
    let (before, name) = (state.clone(), || "shop".to_owned());
    for (command, says) in [
        (in_zones(create("x", 0, "host:7000"), pair("a", "b")), "needs a replica"),
        (in_zones(create("x", 1, "host:7000"), pair("a", "d")), "zone d has no host"),
        (Command::SetReplicas { name: name(), replicas: 0 }, "needs a replica"),
        (Command::SetReplicas { name: name(), replicas: 2 }, "3 hosts in the zones a and b"),
        (Command::SetProxies { name: name(), proxies: 1 }, "at least 2 proxies"),
        (Command::PreferZone { name: name(), zone: "c".into() }, "has two zones"),
        (ZoneChange::Set { name: name(), zones: Some(pair("d", "a")) }.into(), "zone d has no"),
    ] {
        let refused = apply(&mut state, command).expect_err(says).to_string();
        assert!(refused.contains(says), "{refused}");
        assert_eq!(state, before, "{says}");
    }
    apply(&mut state, ZoneChange::Set { name: name(), zones: None }.into()).expect("any zone");
    apply(&mut state, Command::SetProxies { name: name(), proxies: 1 }).expect("one proxy");
}

#[test]
fn a_failover_fails_the_home_zones_of_its_instances() {
    let mut state = hosts(&["a1", "b1", "c1"]);
    for (name, port, zones) in [("ab", 1, pair("a", "b")), ("ba", 2, pair("b", "a"))] {
        let command = in_zones(create(name, 1, &format!("host:{port}")), zones);
        apply(&mut state, command).expect("create");
    }
    for (to, failed) in [("b", "a"), ("a", "b")] {
        let switch = plan::failover(&state, to).expect("a standby zone");
        assert_eq!(switch.after, BTreeSet::from([failed.to_owned()]));
        apply(&mut state, ZoneChange::Fail { zones: switch.after }.into()).expect("fail");
        assert!(state.shards.values().all(|shard| state.preferred_zone(shard) == to));
    }
    let refused = plan::failover(&state, "c").expect_err("no standby zone");
    assert!(refused.message.contains("standby zone of no instance"), "{refused}");
}

/// The master in zone a has been silent for 20 s, and the replica in zone b lacks 100 ops.
fn stranded() -> World {
    World::read(
        "now 30000
         zones a b
         shard epoch 3 held node-1 pid 10 in-sync node-1
         node-1 host a1 runs 10 master 3 ready at 3-500 seen 10000 answered 10000
         node-2 host b1 runs 20 replica 3 ready at 3-400 lag 7000 link-down
         host a1 zone a silent 20000
         host b1 zone b",
    )
}

pub(crate) fn begin(state: &mut State, switch: &ZoneSwitch) {
    let phase = Phase::SwitchZones(switch.clone());
    let operation = Operation::new(OperationKind::ZoneFailover, None, String::new(), "me", phase);
    let with = vec![ZoneChange::Fail { zones: switch.after.clone() }.into()];
    let change = OperationCommand::Begin(Box::new(operation));
    apply(state, Command::Operate { change, with }).expect("begin");
}

/// The commands that change the mastership, until there are no more.
fn settle(world: &mut World) -> Vec<Command> {
    let mut applied = Vec::new();
    while let Some(command) = decide(&world.desired, &world.observed, world.now)
        .into_iter()
        .find(|it| matches!(it, Command::Suspect { .. } | Command::Promote { .. }))
    {
        apply(&mut world.desired, command.clone()).expect("a good plan");
        applied.push(command);
        if applied.len() == 2 {
            break;
        }
    }
    applied
}

#[test]
fn a_lagging_copy_becomes_master_only_when_a_user_accepts_the_loss_in_this_epoch() {
    for (accepted_epoch, is_promoted) in [(None, false), (Some(2), false), (Some(3), true)] {
        let mut world = stranded();
        let mut switch = plan::failover(&world.desired, "b").expect("a standby zone");
        let moves = plan::moves(&world.desired, &world.observed, &switch, world.now).expect("b");
        assert_eq!((moves[0].way, moves[0].lag_ops, moves[0].lag_ms), (ZoneWay::Forced, 100, 7000));
        switch.forced.extend(accepted_epoch.map(|epoch| (ShardId(0), Epoch(epoch))));
        begin(&mut world.desired, &switch);
        match settle(&mut world).as_slice() {
            [] => assert!(!is_promoted),
            [Command::Suspect { .. }, Command::Promote { record, .. }] => {
                assert!(is_promoted && record.cause == Cause::Forced, "{record:?}");
            }
            other => panic!("{other:?}"),
        }
        let progress = plan::progress(&world.desired, &world.observed, &switch, world.now);
        assert!(matches!(progress, Progress::Waiting(..)), "no master serves in b: {progress:?}");
    }
}

#[test]
fn a_failback_into_a_silent_zone_is_refused() {
    let world = stranded();
    let switch = plan::failback(&world.desired);
    let refused = plan::moves(&world.desired, &world.observed, &switch, world.now);
    assert!(refused.expect_err("a is silent").message.contains("zone a, where every host"));
}

#[test]
fn the_list_says_whether_a_zone_can_be_lost() {
    let mut state = hosts(&["a1", "a2", "b1", "c1"]);
    apply(&mut state, in_zones(create("x", 1, "host:7000"), pair("a", "b"))).expect("create");
    let world = stranded();
    let list = |voters: &[u8]| {
        let voters: Vec<String> = voters.iter().map(|last| format!("10.0.0.{last}:7379")).collect();
        view::list(&state, &world.observed, (&voters, &voters), world.now)
    };
    let survives =
        |voters: &[u8]| Vec::from_iter(list(voters).iter().map(|it| it.is_majority_elsewhere));
    assert_eq!(survives(&[1, 2, 3]), [false, true, true]);
    assert_eq!(survives(&[1, 3, 4]), [true, true, true]);
    assert!(list(&[1, 2, 3])[0].is_server_elsewhere && !list(&[1])[0].is_server_elsewhere);
    assert_eq!(list(&[1])[0].only_copy_of, ["x"], "the replica is not in sync yet");
}

#[test]
fn an_accepted_loss_ends_when_the_master_answers_again() {
    let lost = stranded();
    let mut switch = plan::failover(&lost.desired, "b").expect("a standby zone");
    switch.forced.insert(ShardId(0), Epoch(3));
    let check = |it: &World| plan::check_still_lost(&it.desired, &it.observed, &switch, it.now);
    assert!(check(&lost).is_ok());
    let back = World::read(
        "shard epoch 3 held node-1 pid 10 in-sync node-1
         node-1 host a1 runs 10 master 3 ready at 3-900 acts",
    );
    assert!(check(&back).expect_err("it is back").message.contains("answers again"));
}

#[test]
fn a_failback_waits_for_the_nodes_that_a_takeover_gave_up() {
    let world = |old_master: &str| {
        let mut world = World::read(&format!(
            "zones a b
             failed-zone a
             shard epoch 9 held node-2 pid 20 in-sync node-2
             node-1 host a1 {old_master}
             node-2 host b1 runs 20 master 9 ready at 9-600 acts
             host a1 zone a
             host b1 zone b"
        ));
        let lost_hosts = BTreeSet::from(["a1".to_owned()]);
        world.desired.takeover = Some(Takeover { lost_hosts, ..Takeover::default() });
        world
    };
    let moves =
        |it: &World| plan::moves(&it.desired, &it.observed, &plan::failback(&it.desired), it.now);
    let refused = moves(&world("runs 10 master 3 ready at 3-700")).expect_err("it has writes");
    assert!(refused.message.contains("node-1 on host a1 has not rejoined"), "{refused}");
    let mut rejoined = world("runs 10 replica 9 ready at 9-600");
    assert_eq!(moves(&rejoined).expect("it follows")[0].way, ZoneWay::Switchover);
    apply(&mut rejoined.desired, ZoneChange::Fail { zones: BTreeSet::new() }.into()).expect("back");
    assert_eq!(rejoined.desired.takeover, Some(Takeover::default()));
}

#[test]
fn a_drain_keeps_a_copy_in_the_standby_zone_even_on_a_nearly_full_disk() {
    let mut world = World::read(
        "zones a b
         shard epoch 3 held node-1 pid 10 in-sync node-1,node-2
         node-1 host a1 runs 10 master 3 ready at 3-500 acts
         node-2 host b1 runs 20 replica 3 ready at 3-500
         host a1 zone a
         host a2 zone a
         host b1 zone b draining
         host b2 zone b",
    );
    let samples = json!([{"subject": "host/b2", "values": {"disk_free_bytes": 1}}]);
    let report = json!({"cluster": CLUSTER, "host": "b2", "at_ms": 0, "samples": samples});
    let report = serde_json::from_value(report).expect("a report");
    world.observed.resources.hear(&world.desired, &report);
    let plan = decide(&world.desired, &world.observed, world.now);
    assert!(matches!(&plan[..], [Command::AddNode { host, .. }] if host == "b2"), "{plan:?}");
}

#[test]
fn a_master_that_a_forced_failover_gave_up_stays_until_it_has_set_its_writes_aside() {
    for (cause, is_retired) in [(Cause::HostSilent, true), (Cause::Forced, false)] {
        let mut world = World::read(
            "now 500000
             zones a b
             failed-zone a
             wanted 2
             shard epoch 4 held node-2 pid 20 in-sync node-2,node-3
             node-1 host a1 unseen had-data
             node-2 host b1 runs 20 master 4 ready at 4-600 acts
             node-3 host a2 runs 30 replica 4 ready at 4-600
             host a1 zone a silent 400000
             host a2 zone a
             host b1 zone b",
        );
        let (from, to) = (Some(NodeId(1)), Some(NodeId(2)));
        world.desired.events.push_back(Event {
            id: 1,
            at_ms: UnixMs(1),
            kind: EventKind::Failover,
            instance: None,
            shard: Some(ShardId(0)),
            message: String::new(),
            record: Some(MoveRecord { from, to, ..record(cause) }),
            drill: None,
            cuts: std::collections::BTreeMap::new(),
        });
        let plan = decide(&world.desired, &world.observed, world.now);
        assert_eq!(plan.iter().any(|it| matches!(it, Command::RetireNode { .. })), is_retired);
    }
}

#[test]
fn the_status_counts_what_a_replica_outside_of_the_in_sync_set_lacks() {
    for (in_sync, replica, at_risk) in [
        ("node-1,node-2", "ready at 3-301", (0, 0)),
        ("node-1,node-2", "ready at 3-301 link-down lag 700", (199, 700)),
        ("node-1", "ready at 3-301 link-down lag 7000", (199, 7000)),
        ("node-1", "ready at 3-301 seen 4000 answered 4000", (199, 6000)),
    ] {
        let world = World::read(&format!(
            "shard epoch 3 held node-1 pid 10 in-sync {in_sync}
             node-1 host a runs 10 master 3 ready at 3-500 acts
             node-2 host b runs 20 replica 3 {replica}"
        ));
        let status = status(&world.desired, &world.observed, world.now);
        let shard = &status.instances[0].shards[0];
        assert_eq!((shard.at_risk_ops, shard.at_risk_ms), at_risk, "{in_sync}: {replica}");
    }
}

#[test]
fn a_scaling_is_given_up_when_a_zone_is_lost() {
    for (is_failed_over, silent_ms, ends) in
        [(true, 1_000, false), (true, 6_000, true), (false, 6_000, false), (false, 400_000, true)]
    {
        let mut state = hosts(&["a1", "b1"]);
        apply(&mut state, in_zones(create_cluster(1, 2, &[]), pair("a", "b"))).expect("create");
        let (name, hash_seeds, (silent, taken)) = ("shop".into(), vec![7], Default::default());
        let scale = SlotChange::SetShards { name, shards: 2, hash_seeds, silent, taken };
        apply(&mut state, Command::ChangeSlots(scale)).expect("a scaling");
        state.failed_zones.extend(is_failed_over.then(|| "a".to_owned()));
        let (mut observed, now) = (Observed::new(Tick(0)), Tick(0).plus_ms(silent_ms));
        let report = HostReport::new(CLUSTER, "b1", Agent::default());
        observed.accept(CLUSTER, &state, &report, now).expect("a good report");
        let gives_up = |command: &Command| matches!(command, Command::ChangeShards(ShardChange::GiveUpScaling { reason, .. }) if reason.contains("zone a"));
        assert_eq!(decide(&state, &observed, now).iter().any(gives_up), ends, "{silent_ms} ms");
        apply(&mut state, ShardChange::ForceScaling { name: "shop".into() }.into())
            .expect("forced");
        assert_eq!(decide(&state, &observed, now).iter().any(gives_up), ends, "no copy is in b");
        state.shards.values_mut().for_each(|shard| shard.in_sync.extend(&shard.nodes));
        let ends = ends && !is_failed_over;
        assert_eq!(decide(&state, &observed, now).iter().any(gives_up), ends, "forced");
    }
}

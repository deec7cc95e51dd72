//! Global instances: what the leaders of several clusters decide, with cuts between them.

pub(crate) mod fleet;
mod parting;

use api::{ChangeGlobal, HealthConditions, JoinGlobal, RegionState};
use fleet::{Cluster, DAY_MS, Fleet};
use planner::global::roster::Step;
use planner::state::Command;
use protocol::global::{ChannelPhase, Origin, PeerStep, WriteMode};
use serde_json::json;

use crate::simulation::Chance;
use crate::state::apply;

fn states(cluster: &Cluster) -> String {
    let regions = cluster.status().regions.into_iter();
    Vec::from_iter(regions.map(|it| format!("{} {}", it.name, it.state))).join(", ")
}

fn mode(cluster: &Cluster) -> WriteMode {
    cluster.order().expect("an order").node.mode
}

/// Runs until a cluster begins a timeline, and returns how.
fn next_origin(fleet: &mut Fleet, index: usize) -> Origin {
    let member = |fleet: &Fleet| fleet.clusters[index].order().map(|order| order.node.member);
    let before = member(fleet);
    for _ in 0..60 {
        fleet.run(1);
        if member(fleet) != before {
            return fleet.clusters[index].order().expect("an order").node.origin;
        }
    }
    panic!("no new timeline: {:?}", fleet.clusters[index].status());
}

fn wait_a_week(fleet: &mut Fleet) {
    fleet.run(5);
    fleet.time_ms += 7 * DAY_MS;
    fleet.run(70);
}

#[test]
fn two_joins_at_once_get_different_numbers_and_names() {
    let mut fleet = Fleet::joined(2);
    fleet.clusters.extend(
        Fleet::new(3)
            .clusters
            .into_iter()
            .skip(1)
            .map(|mut cluster| {
                cluster.world.now = fleet.clusters[0].world.now;
                cluster
            })
            .collect::<Vec<_>>(),
    );
    let west = || JoinGlobal { region: Some("west".into()), ..JoinGlobal::default() };
    fleet.join(2, 0, west()).expect("accepted");
    fleet.join(3, 1, west()).expect("the name is still free");
    fleet.settle();
    assert_eq!(
        states(&fleet.clusters[3]),
        "region-1 active, region-2 active, region-3 active, west active"
    );
    let status = fleet.clusters[0].status();
    assert_eq!((status.channels.len(), status.problems.len()), (12, 0));
}

#[test]
fn a_join_that_cannot_work_is_refused_with_the_reason() {
    let named = |name: &str| JoinGlobal { region: Some(name.into()), ..JoinGlobal::default() };
    for (joiner, ahead_ms, request, says) in [
        (0, 0, JoinGlobal::default(), "is a region of the global instance orders already"),
        (1, 0, named("region-1"), "has a region region-1 already"),
        (1, 0, named("West!"), "no name for a region"),
        (1, 0, JoinGlobal { bytes_per_second: 5, ..JoinGlobal::default() }, "the lowest limit"),
        (1, 3_600_000, JoinGlobal::default(), "differ by 3600 s"),
    ] {
        let mut fleet = Fleet::new(2);
        fleet.clusters[1].clock_ahead_ms = ahead_ms;
        let refusal = fleet.join(joiner, 0, request).expect_err(says).to_string();
        assert!(refusal.contains(says), "{refusal}");
    }
}

#[test]
fn a_join_waits_for_all_members_and_can_be_cancelled() {
    let mut fleet = Fleet::new(3);
    fleet.join(1, 0, JoinGlobal::default()).expect("accepted");
    fleet.settle();
    fleet.cuts.insert((1, 2));
    fleet.join(2, 0, JoinGlobal::default()).expect("accepted");
    fleet.run(20);
    assert!(fleet.clusters[2].order().is_none(), "region 2 has not admitted it");
    let status = fleet.clusters[2].status();
    assert_eq!(status.regions[2].held_by.as_deref(), Some("region region-2 does not answer"));
    let cancel = fleet.clusters[2].global().expect("global").depart();
    fleet.clusters[2].commit(cancel);
    fleet.settle();
    assert!(fleet.clusters[2].global().is_none());
    assert_eq!(states(&fleet.clusters[1]), "region-1 active, region-2 active");
}

#[test]
fn a_removal_waits_until_the_others_have_the_same_writes() {
    let mut fleet = Fleet::joined(3);
    fleet.cuts.insert((0, 2));
    fleet.run(3);
    fleet.isolate(2);
    let pause = |fleet: &mut Fleet, paused| {
        let change = ChangeGlobal { paused: Some(paused), ..ChangeGlobal::default() };
        let (command, _) =
            fleet.clusters[0].region().expect("global").change(&change).expect("changed");
        fleet.clusters[0].commit(command);
        fleet.run(2);
    };
    pause(&mut fleet, true);
    assert!(fleet.clusters[1].order().expect("an order").channels.targets[0].is_paused);
    let (command, _) =
        fleet.clusters[0].region().expect("global").remove("region-3").expect("removed");
    fleet.clusters[0].commit(command);
    fleet.run(10);
    let held_by = fleet.clusters[0].status().regions[2].held_by.clone();
    assert_eq!(held_by.as_deref(), Some("exchanges its last writes with region region-2"));
    pause(&mut fleet, false);
    fleet.run(5);
    assert_eq!(states(&fleet.clusters[1]), "region-1 active, region-2 active");
    fleet.cuts.clear();
    fleet.settle();
    assert!(fleet.clusters[2].global().expect("global").is_removed(), "it hears of its removal");
}

#[test]
fn only_one_side_of_a_cut_shuts_the_other_out_and_that_side_returns() {
    // The number of regions, the one that is cut off, and the one that must return.
    for (count, isolated, loser) in [(2, 0, 1), (3, 0, 0), (3, 2, 2)] {
        let mut fleet = Fleet::joined(count);
        let before = fleet.clusters[loser].order();
        fleet.isolate(isolated);
        wait_a_week(&mut fleet);
        let winner = (loser + 1) % count;
        assert_eq!(fleet.clusters[winner].status().regions[loser].state, RegionState::ShutOut);
        let peers = fleet.clusters[winner].order().expect("an order").node.peers;
        assert!(peers.iter().any(|peer| peer.step == PeerStep::Retired), "the receipt is kept");
        assert_eq!(fleet.clusters[loser].order(), before, "the loser keeps its stamps");
        let problems = fleet.clusters[loser].status().problems.join("\n");
        assert!(problems.contains("no majority to shut it out"), "{problems}");
        fleet.cuts.clear();
        assert_eq!(next_origin(&mut fleet, loser), Origin::Return);
        fleet.settle();
        assert_eq!(fleet.clusters[0].global().expect("global").roster.members.len(), count);
    }
}

#[test]
fn too_many_stamps_shut_out_only_a_member_that_is_away() {
    let mut fleet = Fleet::joined(2);
    fleet.clusters[0].stamp_bytes = 5 << 30;
    fleet.run(70);
    assert_eq!(states(&fleet.clusters[0]), "region-1 active, region-2 active");
    fleet.isolate(1);
    fleet.run(70);
    assert_eq!(states(&fleet.clusters[0]), "region-1 active, region-2 shut out");
    // The stamps take some time to go, and do not count against the next timeline.
    fleet.cuts.clear();
    fleet.run(50);
    assert_eq!(states(&fleet.clusters[0]), "region-1 active, region-2 active");
}

#[test]
fn a_loss_of_stamps_or_log_begins_a_new_timeline() {
    let mut fleet = Fleet::joined(2);
    fleet.clusters[0].lacks_log = true;
    assert_eq!(next_origin(&mut fleet, 0), Origin::Return);
    fleet.settle();
    fleet.clusters[0].stamps = None;
    assert_eq!(next_origin(&mut fleet, 0), Origin::Replace);
    assert_eq!(mode(&fleet.clusters[0]), WriteMode::ReadOnly, "the copy would drop its writes");
    fleet.settle();
    assert_eq!(mode(&fleet.clusters[0]), WriteMode::Writable);
    fleet.clusters.iter_mut().for_each(|cluster| cluster.stamps = None);
    fleet.settle();
}

#[test]
fn the_last_active_region_leaves_although_it_loses_its_stamps() {
    for leaves_first in [true, false] {
        let mut fleet = Fleet::joined(2);
        fleet.isolate(1);
        wait_a_week(&mut fleet);
        assert_eq!(states(&fleet.clusters[0]), "region-1 active, region-2 shut out");
        let leave = |fleet: &mut Fleet| {
            let depart = fleet.clusters[0].global().expect("global").depart();
            fleet.clusters[0].commit(depart);
        };
        if leaves_first {
            leave(&mut fleet);
        }
        fleet.clusters[0].stamps = None;
        assert_eq!(next_origin(&mut fleet, 0), Origin::Found);
        if !leaves_first {
            leave(&mut fleet);
        }
        fleet.cuts.clear();
        fleet.settle();
        assert!(fleet.clusters[0].global().is_none(), "it has left");
        assert_eq!(states(&fleet.clusters[1]), "region-2 active");
    }
}

#[test]
fn a_region_that_leaves_is_let_go_only_by_a_region_that_remains() {
    let mut fleet = Fleet::joined(3);
    fleet.cuts.insert((0, 2));
    for cluster in &mut fleet.clusters[1..] {
        cluster.commit(cluster.global().expect("global").depart());
    }
    // The first region seals the second, which hears of the third region's wish before it hears of its own seal.
    fleet.call(1, 0);
    fleet.decide(0);
    fleet.call(2, 1);
    fleet.decide(1);
    fleet.call(2, 1);
    fleet.decide(2);
    fleet.cuts.clear();
    fleet.settle();
    assert_eq!(states(&fleet.clusters[0]), "region-1 active");
}

#[test]
fn a_region_that_has_not_heard_that_it_was_let_go_shuts_nobody_out_and_leaves() {
    let mut fleet = Fleet::new(2);
    fleet.join(1, 0, JoinGlobal::default()).expect("accepted");
    while !fleet.clusters[1].global().expect("global").is_active() {
        fleet.run(1);
    }
    let first = &mut fleet.clusters[0];
    assert_eq!(states(first), "region-1 active, region-2 joining");
    first.commit(first.global().expect("global").depart());
    fleet.call(0, 1);
    // The reply is lost.
    fleet.clusters[0].elect();
    fleet.isolate(0);
    wait_a_week(&mut fleet);
    assert_eq!(states(&fleet.clusters[1]), "region-2 active");
    assert_eq!(fleet.clusters[0].global().expect("global").peers().count(), 1);
    fleet.clusters[0].stamps = None;
    assert_eq!(next_origin(&mut fleet, 0), Origin::Found);
    fleet.cuts.clear();
    fleet.settle();
    assert!(fleet.clusters[0].global().is_none(), "it has left");
}

#[test]
fn after_a_promotion_the_old_site_returns_read_only() {
    let mut fleet = Fleet::new(2);
    fleet.join(1, 0, JoinGlobal { read_only: true, ..JoinGlobal::default() }).expect("accepted");
    assert_eq!(next_origin(&mut fleet, 1), Origin::Replace);
    fleet.settle();
    assert_eq!(mode(&fleet.clusters[1]), WriteMode::ReadOnly);
    fleet.isolate(0);
    fleet.run(10);
    let ((command, _), plan) =
        fleet.clusters[1].region().expect("global").promote(false).expect("a plan");
    assert_eq!((plan.demoted.as_deref(), plan.missing[0].is_heard), (Some("region-1"), false));
    fleet.clusters[1].commit(command);
    fleet.run(1);
    assert_eq!(mode(&fleet.clusters[1]), WriteMode::Writable);
    fleet.cuts.clear();
    fleet.settle();
    assert_eq!(
        Vec::from_iter(fleet.clusters.iter().map(mode)),
        [WriteMode::ReadOnly, WriteMode::Writable]
    );
}

#[test]
fn only_the_region_with_the_wrong_clock_refuses_writes() {
    let mut fleet = Fleet::joined(3);
    for (ahead_ms, expected) in [(3_600_000, WriteMode::ClockOff), (300_000, WriteMode::Writable)] {
        fleet.clusters[1].clock_ahead_ms = ahead_ms;
        fleet.run(3);
        let modes = Vec::from_iter(fleet.clusters.iter().map(mode));
        assert_eq!(modes, [WriteMode::Writable, expected, WriteMode::Writable]);
    }
}

#[test]
fn a_region_that_doubts_its_past_is_not_healthy_and_returns_if_it_went_back() {
    use protocol::global::Doubt;
    for (doubt, returns) in [(Doubt::Unchecked, false), (Doubt::WentBack, true)] {
        let mut fleet = Fleet::joined(2);
        let cluster = &mut fleet.clusters[0];
        let is_healthy =
            |it: &Cluster| it.status().health("region-1", HealthConditions::default()).is_healthy;
        assert!(is_healthy(cluster));
        cluster.master().global.as_mut().expect("a region").doubt = Some(doubt);
        assert!(!is_healthy(cluster), "{doubt:?}");
        let world = &cluster.world;
        let step = planner::global::plan::step(&world.desired, &world.observed, world.now).pop();
        cluster.commit(step);
        assert_eq!(cluster.global().expect("a region").departure.is_some(), returns);
    }
}

#[test]
fn the_silence_of_another_region_counts_only_against_a_limit_of_the_lag() {
    let mut fleet = Fleet::joined(2);
    let health = |fleet: &Fleet, lag_ms_max| {
        let conditions = HealthConditions { lag_ms_max, writable: true };
        fleet.clusters[0].status().health("region-1", conditions).is_healthy
    };
    assert!(health(&fleet, Some(500)));
    fleet.isolate(1);
    fleet.run(5);
    assert_eq!((health(&fleet, None), health(&fleet, Some(500))), (true, false));
    assert!(
        fleet.clusters[0].status().channels.iter().all(|it| it.phase == ChannelPhase::Unreachable)
    );
}

#[test]
fn health_follows_what_the_master_reports() {
    type Trouble = fn(&mut api::NodeState);
    let cases: [(Trouble, &str, bool); 5] = [
        (|it| it.disk.room = protocol::message::DiskRoom::Scarce, "is full", true),
        (|it| it.disk.refusal = Some("EIO".into()), "fails", true),
        (
            |it| it.global.as_mut().expect("stamps").refusal = Some("NOREPLICAS".into()),
            "NOREPLICAS",
            true,
        ),
        (|it| it.script_ms = 6000, "busy", false),
        (|it| it.global = None, "exchanges no writes", false),
    ];
    for (trouble, says, serves_readers) in cases {
        let mut fleet = Fleet::joined(2);
        trouble(fleet.clusters[0].master());
        fleet.call(0, 1);
        for status in fleet.clusters.iter().map(Cluster::status) {
            let health = |name, writable| {
                status.health(name, HealthConditions { lag_ms_max: None, writable })
            };
            assert!(health("region-1", true).problems.concat().contains(says), "{status:?}");
            let for_readers = health("region-1", false);
            assert_eq!((for_readers.is_healthy, for_readers.is_writable), (serves_readers, false));
            assert!(health("region-2", true).is_healthy);
        }
    }
}

#[test]
fn regions_with_different_numbers_of_databases_join_only_by_force() {
    for larger in 0..2 {
        let mut fleet = Fleet::new(2);
        let instance = fleet.clusters[larger].world.desired.instances.get_mut("a").expect("a");
        instance.params.insert("databases".into(), "32".into());
        let refusal = fleet.join(1, 0, JoinGlobal::default()).expect_err("refused");
        assert!(refusal.message.contains("database 16 or above"), "{refusal}");
        fleet.join(1, 0, JoinGlobal { force: true, ..JoinGlobal::default() }).expect("forced");
        fleet.settle();
        assert_eq!(fleet.clusters[0].status().problems, [refusal.message]);
    }
}

#[test]
fn an_instance_is_deleted_only_after_it_has_left_and_no_command_shows_the_secret() {
    let mut fleet = Fleet::joined(2);
    let delete = || Command::DeleteInstance { name: "a".into() };
    let refusal = apply(&mut fleet.clusters[0].world.desired, delete()).expect_err("refused");
    assert!(refusal.to_string().contains("pollux global leave orders"), "{refusal}");
    let depart = fleet.clusters[0].global().expect("global").depart();
    assert!(!format!("{depart:?}").contains("the secret"));
    fleet.clusters[0].commit(depart.clone());
    apply(&mut fleet.clusters[0].world.desired, depart).expect_err("the record has changed since");
    fleet.settle();
    for cluster in &mut fleet.clusters {
        cluster.commit(delete());
        assert!(cluster.global().is_none());
    }
}

/// One random event. The first region never leaves, so there is always a region to join.
fn disturb(fleet: &mut Fleet, chance: &mut Chance) {
    let count = fleet.clusters.len();
    let (one, other) = (chance.index(count), chance.index(count));
    let is_global = fleet.clusters[one].global().is_some();
    let is_active = |it: &Cluster| it.global().is_some_and(|it| it.is_active());
    match chance.index(40) {
        0..6 if !is_global && is_active(&fleet.clusters[other]) => {
            fleet.join(one, other, JoinGlobal::default()).expect("accepted");
        }
        6..9 => _ = fleet.cuts.insert((one.min(other), one.max(other))),
        9 => fleet.isolate(one),
        10..14 => fleet.cuts.clear(),
        14 => wait_a_week(fleet),
        15 => fleet.clusters[one].elect(),
        16 if is_active(&fleet.clusters[one]) => fleet.clusters[one].stamps = None,
        17 => fleet.clusters[one].lacks_log = true,
        18 if is_global && one > 0 => {
            let depart = fleet.clusters[one].global().expect("global").depart();
            fleet.clusters[one].commit(depart);
        }
        _ => {}
    }
}

#[test]
fn regions_agree_on_their_members_after_random_joins_losses_and_cuts() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, count) = number("SEED").map_or((0, 20), |seed| (seed, 1));
    for seed in first..first + number("SEEDS").unwrap_or(count) {
        println!("SEED={seed}");
        let mut chance = Chance::new(seed);
        let count = 2 + chance.index(4);
        let mut fleet = Fleet::new(count);
        for _ in 0..150 {
            disturb(&mut fleet, &mut chance);
            fleet.pass(500);
            for _ in 0..3 * count {
                let (one, other) = (chance.index(count), chance.index(count));
                match chance.index(5) {
                    0 => fleet.follow_order(one),
                    1 => fleet.send(one),
                    2 => fleet.decide(one),
                    _ => fleet.call(one, other),
                }
            }
        }
        fleet.cuts.clear();
        fleet.clusters.iter_mut().for_each(|cluster| cluster.lacks_log = false);
        fleet.settle();
        let members = fleet.clusters.iter().filter_map(Cluster::global).count();
        let roster = &fleet.clusters[0].global().expect("it never leaves").roster;
        assert_eq!(roster.at(Step::Active).count(), members);
    }
}

/// The lost zone may have sent writes to other regions that the surviving zone lacks.
#[test]
fn a_region_that_is_taken_over_returns_as_a_new_timeline() {
    let mut fleet = Fleet::joined(2);
    let copy = json!({"node": "node-1", "host": "h", "opid": 500, "is_master": false});
    let plan = json!({
        "zone": "b", "server": 1, "revision": 1, "lost_zones": ["a"], "silent_hosts": [], "silent_servers": [],
        "shards": [{"instance": "a", "shard": "shard-0", "copy": copy}], "warnings": [],
    });
    let plan = serde_json::from_value(plan).expect("a plan");
    let state = &mut fleet.clusters[0].world.desired;
    let after = state.clone().after_takeover(&plan, [].into(), [].into(), base::UnixMs(1));
    // The model has no failovers, so its shard keeps the master.
    (state.globals, state.revision) = (after.globals, after.revision);
    assert_eq!(next_origin(&mut fleet, 0), Origin::Return);
}

#[test]
fn patches_are_sent_only_while_every_region_reads_them() {
    let sends =
        |fleet: &Fleet| [0, 1].map(|it| fleet.clusters[it].order().unwrap().node.sends_patches);
    let upgrade = |fleet: &mut Fleet, index: usize| {
        fleet.clusters[index].world.desired.capabilities.common = api::Capabilities::ALL;
        fleet.run(3);
    };
    let mut fleet = Fleet::new(3);
    fleet.join(1, 0, JoinGlobal::default()).unwrap();
    fleet.settle();
    upgrade(&mut fleet, 0);
    assert_eq!(sends(&fleet), [false, false]);
    upgrade(&mut fleet, 1);
    assert_eq!(sends(&fleet), [true, true]);

    fleet.isolate(1);
    fleet.run(30);
    assert_eq!(sends(&fleet), [true, true], "a silent region has not become older");
    fleet.cuts.clear();

    fleet.clusters[1].has_patches = true;
    fleet.join(2, 0, JoinGlobal::default()).unwrap();
    fleet.run(10);
    assert_eq!(sends(&fleet), [false, false]);
    assert!(fleet.clusters[2].order().is_none(), "the older region waits for unsettled patches");
    fleet.clusters[1].has_patches = false;
    fleet.settle();
    assert_eq!(sends(&fleet), [false, false]);
    upgrade(&mut fleet, 2);
    assert_eq!(sends(&fleet), [true, true]);
}

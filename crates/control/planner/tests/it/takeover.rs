//! Zone b takes over from zone a: when that may begin, and what the new config servers decide.

use api::{Agent, ClusterStatus, HostReport, MemberStatus, NodeReport, TakeoverPlan, ZoneWay};
use base::routes::Routes;
use base::{Epoch, NodeId, ShardId, SlotSet, Tick, UnixMs};
use planner::backups::id_now;
use planner::config_recovery::takeover::{Refusal, Survey, plan};
use planner::observed::Observed;
use planner::reconcile::decide;
use planner::resharding::routes::routes;
use planner::state::{Command, State};
use planner::zones;

use crate::state::apply;
use crate::world::{CLUSTER, World, print};

/// Hosts a1 and a2 are in zone a, b1 and b2 in zone b. node-1 on a1 is the master.
fn world(nodes: &str) -> World {
    World::read(&format!(
        "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n{nodes}\n\
         host a1 zone a address 10.0.0.1\nhost a2 zone a\nhost b1 zone b\nhost b2 zone b"
    ))
}

/// The view of `server`. Each of the three voters has been silent for so many ms.
fn view(server: u64, silent_ms: [u64; 3]) -> ClusterStatus {
    let member = |(id, ms): (u64, u64)| MemberStatus {
        id,
        address: format!("10.0.0.{id}:7379"),
        leader: false,
        voter: true,
        silent_ms: Some(ms),
        lag_entries: None,
    };
    let members = (1..).zip(silent_ms).map(member).collect();
    ClusterStatus { cluster: CLUSTER, server, leader: None, term: 1, members }
}

fn report(world: &World, host: &str) -> HostReport {
    let node = |id: NodeId| {
        let seen = world.observed.nodes.get(&id)?;
        let (process, address) = (seen.process.clone(), seen.address.clone());
        let (state, lost_data) = (seen.state.clone(), seen.lost_data);
        Some(NodeReport { process, address, state, lost_data, ..NodeReport::absent(id) })
    };
    let agent = Agent { start: 1, pid: 1, seq: 1, ..Agent::default() };
    HostReport {
        nodes: world.desired.nodes_of(host).filter_map(|it| node(it.id)).collect(),
        place: world.desired.hosts[host].place.clone(),
        ..HostReport::new(CLUSTER, host, agent)
    }
}

/// Config server 3 is alone. These hosts have reported to it 100 ms ago.
fn survey(world: &World, hosts: &[&str]) -> Survey {
    let reports: Vec<_> = hosts.iter().map(|host| (report(world, host), 100)).collect();
    Survey::new(&world.desired, view(3, [9_000, 9_000, 0]), &reports)
}

fn planned(world: &World) -> TakeoverPlan {
    plan(&world.desired, &survey(world, &["b1", "b2"]), "b").expect("zone a is lost")
}

const MASTER: &str = "node-1 host a1 runs 10 master 3 ready at 3-520 acts";
const REPLICA: &str = "node-2 host b1 runs 20 replica 3 ready at 3-500 link-down lag 7000";

#[test]
fn a_takeover_is_refused_unless_the_other_zone_is_lost_with_the_majority() {
    let lost = world(&format!("{MASTER}\n{REPLICA}"));
    let alive = || Refusal::MasterAlive { instance: "a".into(), host: "a1".into() };
    let refusal = |hosts: &[&str], zone: &str, change: &dyn Fn(&mut Survey)| {
        let mut survey = survey(&lost, hosts);
        change(&mut survey);
        plan(&lost.desired, &survey, zone).err()
    };
    for (hosts, zone, expect) in [
        (&["b1", "b2"][..], "b", None),
        (&["b1", "a2"], "b", None),
        (&["b1", "b2"], "c", Some(Refusal::UnknownZone("c".into()))),
        (&["b1", "b2"], "a", Some(Refusal::SilentZone("a".into()))),
        (&["a1", "a2", "b1"], "b", Some(Refusal::NothingLost)),
        (&["a1", "b1", "b2"], "b", Some(alive())),
    ] {
        assert_eq!(refusal(hosts, zone, &|_| {}), expect, "{hosts:?} {zone}");
    }
    let newer = Refusal::Newer { server: 2, address: "10.0.0.2:7379".into() };
    let alone = || view(2, [9_000, 0, 9_000]);
    for (own, other, expect) in [
        ([6_900, 9_000, 0], None, Some(Refusal::Majority(3))),
        ([7_000, 9_000, 0], None, None),
        ([9_000, 9_000, 0], Some((view(2, [0, 0, 9_000]), 0)), Some(Refusal::Majority(2))),
        ([9_000, 9_000, 0], Some((alone(), 1)), Some(newer)),
        ([9_000, 9_000, 0], Some((alone(), 0)), None),
    ] {
        let change = |survey: &mut Survey| {
            (survey.own, survey.others) = (view(3, own), other.iter().cloned().collect());
        };
        assert_eq!(refusal(&["b1", "b2"], "b", &change), expect, "{own:?} {other:?}");
    }
    let followed = world(&format!("{MASTER}\nnode-2 host b1 runs 20 replica 3 ready at 3-500"));
    assert_eq!(plan(&followed.desired, &survey(&followed, &["b1"]), "b"), Err(alive()));
    let mut probed = world(&format!("{MASTER}\n{REPLICA}"));
    probed.desired.instances.get_mut("a").expect("the instance").endpoint = "host:7000".into();
    let mut survey = survey(&probed, &["b1", "b2"]);
    assert!(survey.addresses(&probed.desired).contains("10.0.0.1:7000"));
    survey.note_answer("10.0.0.1:7000".into());
    assert_eq!(plan(&probed.desired, &survey, "b"), Err(alive()));
}

#[test]
fn the_preview_names_the_newest_usable_copy_and_what_is_known_of_its_lag() {
    for (other, expect) in [
        ("replica 3 ready at 3-400 link-down", Some((2, Some(7_100)))),
        ("replica 3 ready at 3-510 link-down lag 6000", Some((3, Some(6_100)))),
        ("replica 3 waiting at 3-510 link-down followed 0", Some((3, None))),
        ("replica 3 syncing at 3-510 link-down", Some((2, Some(7_100)))),
        ("replica 3 ready at 3-510 link-down priority 0", Some((2, Some(7_100)))),
        ("master 4 ready at 3-490", Some((3, None))),
    ] {
        let plan = planned(&world(&format!("{MASTER}\n{REPLICA}\nnode-3 host b2 runs 30 {other}")));
        let found = plan.shards[0].copy.as_ref().map(|copy| (copy.node.0, copy.complete_ms_ago));
        assert_eq!(found, expect, "{other}");
        assert_eq!(plan.lost_zones, ["a"]);
        assert_eq!(plan.silent_hosts, ["a1", "a2"]);
        assert_eq!(plan.silent_servers, ["10.0.0.1:7379", "10.0.0.2:7379"]);
    }
    let empty = world(&format!("{MASTER}\nnode-3 host b2 runs 30 replica 3 waiting link-down"));
    assert_eq!(planned(&empty).shards[0].copy, None, "an empty node must not replace the data");
}

/// The state of the new group.
fn taken_over(before: &World) -> State {
    take_over(before, &planned(before))
}

const TAKEN_AT: UnixMs = UnixMs(60_000);

fn take_over(before: &World, plan: &TakeoverPlan) -> State {
    let mut state = before.desired.clone();
    state.shards_made = 1;
    let members = [1, 3].map(|id| (id, format!("10.0.0.{id}:7379")));
    state.after_takeover(plan, members.into(), [1].into(), TAKEN_AT)
}

/// What the new leader has seen at `now`, when these hosts report as in `world`.
fn observe(state: &State, world: &World, hosts: &[&str], now: Tick) -> Observed {
    let mut observed = Observed::new(Tick(0));
    for host in hosts {
        let report = HostReport { revision: state.revision, ..report(world, host) };
        observed.accept(CLUSTER, state, &report, now).expect("a good report");
    }
    observed
}

#[test]
fn the_votes_return_with_the_failback() {
    let mut state = taken_over(&world(&format!("{MASTER}\n{REPLICA}")));
    let wanted = |state: &State, voters: &[u64]| {
        state.votes_after_failback(&voters.iter().copied().collect()).cloned()
    };
    assert_eq!(wanted(&state, &[3]), None, "zone a is failed over");
    let failback = planner::zones::model::ZoneChange::Fail { zones: [].into() };
    apply(&mut state, failback.into()).expect("a failback");
    assert_eq!(wanted(&state, &[3]), Some([1].into()));
    assert_eq!(wanted(&state, &[1]), None);
    assert_eq!(wanted(&state, &[1, 3, 4]), None, "the group has grown");
    apply(&mut state, Command::ForgetServer { id: 1 }).expect("a removal");
    assert_eq!(wanted(&state, &[3]), None);
}

/// Applies what the new leader decides, `ms` after its election, when these hosts report as in `world`.
fn run(state: &mut State, world: &World, hosts: &[&str], ms: u64) -> Vec<Command> {
    let now = Tick(0).plus_ms(ms);
    let mut observed = observe(state, world, hosts, now);
    let mut done = Vec::new();
    for _ in 0..6 {
        observed.refresh(state, now);
        for command in decide(state, &observed, now) {
            if apply(state, command.clone()).is_ok() {
                done.push(command);
            }
        }
    }
    done
}

#[test]
fn the_copy_in_b_leads_in_an_epoch_that_a_cannot_have_reached() {
    let ahead = format!("node-1 host a1 runs 10 master 9 ready at 9-900 acts\n{REPLICA}");
    let same = format!("{MASTER}\n{REPLICA}");
    let acting = "node-1 host a1 unseen\nnode-2 host b1 runs 20 master 4 ready at 4-600 acts";
    let reconnected = format!("{MASTER}\nnode-2 host b1 runs 20 replica 3 ready at 3-520");
    let wiped = format!("{MASTER}\nnode-2 host b1 absent had-data lost-data");
    let (b, all) = (&["b1", "b2"][..], &["a1", "a2", "b1", "b2"][..]);
    for (what, nodes, hosts, ms, expect) in [
        ("a is not waited for", &*same, b, 2_100, Some((2, 10_004))),
        ("leases of the old group may run", &same, b, 2_000, None),
        ("a surviving host may have more", &same, &["b1"], 2_100, None),
        ("a is back, with later epochs", &ahead, all, 2_100, Some((2, 10_004))),
        ("a master in b gets a new epoch, too", acting, b, 2_100, Some((2, 10_005))),
        ("b follows its old master again", &reconnected, all, 2_100, Some((1, 3))),
        ("the copy is gone", &wiped, b, 2_100, None),
        ("the copy is gone, and a is back", &wiped, all, 2_100, Some((1, 3))),
    ] {
        let mut state = taken_over(&world(&same));
        run(&mut state, &world(nodes), hosts, ms);
        let shard = &state.shards[&ShardId(0)];
        let expect = expect.map(|(node, epoch)| (NodeId(node), Epoch(epoch)));
        assert_eq!(shard.master().map(|node| (node, shard.epoch)), expect, "{what}");
        assert_eq!(state.failed_zones, ["a".to_owned()].into());
    }
}

#[test]
fn a_sharded_instance_gets_a_proxy_and_a_slot_map_in_b() {
    let world = world(&format!(
        "{MASTER}\n{REPLICA}\nproxies 2\nproxy-1 host a1 serves\nproxy-2 host a2 serves"
    ));
    let mut state = taken_over(&world);
    assert!(routes(&state, "b1").is_empty(), "the hosts in b may know a newer map");
    let done = run(&mut state, &world, &["b1", "b2"], 2_100);
    let added = done.iter().filter(|command| matches!(command, Command::AddProxy { .. }));
    assert_eq!(added.count(), 1, "{:?}", done.iter().map(print).collect::<Vec<_>>());
    assert!(state.proxies.values().any(|proxy| proxy.host.starts_with('b')));
    assert!(routes(&state, "b1").contains_key("a"));
}

#[test]
fn a_node_of_the_lost_zone_is_not_removed_before_it_has_set_its_writes_aside() {
    let nodes = format!("{MASTER}\n{REPLICA}\nnode-3 host b2 runs 30 replica 3 ready at 3-400");
    let before = world(&format!("{nodes} link-down\nwanted 2"));
    let later = world(
        "node-1 host a1 unseen\nnode-2 host b1 runs 20 master 10004 ready at 10004-600 acts\n\
         node-3 host b2 runs 30 replica 10004 ready at 10004-600",
    );
    for is_given_up in [true, false] {
        let mut state = taken_over(&before);
        run(&mut state, &before, &["b1", "b2"], 2_100);
        state.shards.get_mut(&ShardId(0)).expect("the shard").in_sync.insert(NodeId(3));
        state.failed_zones.retain(|_| is_given_up);
        run(&mut state, &later, &["b1", "b2"], 400_000);
        assert_eq!(state.shards[&ShardId(0)].nodes.contains(&NodeId(1)), is_given_up);
    }
}

#[test]
fn a_takeover_begins_a_timeline_whose_backups_have_names_of_their_own() {
    let before = world(&format!("{MASTER}\n{REPLICA}"));
    let mut state = taken_over(&before);
    let (old, new) = (ShardId(0), ShardId(1001));
    let described = state.description_of(&state.instances["a"]).expect("the instance");
    assert_eq!((described.timeline, described.since_ms), (new, TAKEN_AT));
    assert_eq!((described.id, described.earlier), (Some(old), vec![old]));
    assert!(state.shards_made > new.0, "no shard gets the name of the timeline");
    assert_eq!(id_now(&before.desired, "a", TAKEN_AT), "a-19700101-000100");
    assert_eq!(id_now(&state, "a", TAKEN_AT), "a-19700101-000100-t1001");
    let newest = |state: &State| state.newest_whole_timeline(&state.instances["a"]);
    assert_eq!(newest(&state), Some(old), "a shard without a master has archived nothing since");
    run(&mut state, &before, &["b1", "b2"], 2_100);
    assert_eq!(newest(&state), Some(new));

    let without_copy = taken_over(&world(MASTER));
    assert_eq!(newest(&without_copy), Some(old), "its history goes on in zone a");
}

#[test]
fn a_copy_that_returns_after_the_takeover_leads_when_a_user_accepts_the_loss() {
    // Another shard of the instance may have had a copy at the takeover.
    for had_copy in [false, true] {
        let world = world(&format!("{MASTER}\n{REPLICA}\nzones a b"));
        let plan = plan(&world.desired, &survey(&world, &["b2"]), "b").expect("zone a is lost");
        let mut state = take_over(&world, &plan);
        let takeover = state.takeover.as_mut().expect("a takeover");
        takeover.instances.extend(had_copy.then(|| "a".to_owned()));
        let (hosts, now) = (["b1", "b2"], Tick(0).plus_ms(2_100));
        run(&mut state, &world, &hosts, 2_100);
        assert_eq!(state.shards[&ShardId(0)].master(), None, "no user has seen its lag");

        let mut switch = zones::plan::failover(&state, "b").expect("a standby zone");
        let observed = observe(&state, &world, &hosts, now);
        let moves = zones::plan::moves(&state, &observed, &switch, now).expect("b is alive");
        assert_eq!((moves[0].way, moves[0].lag_ms), (ZoneWay::Forced, 7_000));
        switch.forced.insert(ShardId(0), Epoch(3));
        crate::zones::begin(&mut state, &switch);
        run(&mut state, &world, &hosts, 2_100);
        let shard = &state.shards[&ShardId(0)];
        assert_eq!((shard.master(), shard.epoch), (Some(NodeId(2)), Epoch(10_004)), "{had_copy}");
    }
}

#[test]
fn the_slot_map_of_a_surviving_host_counts_only_if_it_is_newer_than_the_state() {
    let mut world = world(&format!("{MASTER}\n{REPLICA}\nproxies 1\nproxy-1 host b1 serves"));
    world.desired.revision = 50;
    let mut map = routes(&world.desired, "b1").remove("a").expect("a map");
    map.shards[0].shard = ShardId(7);
    for (version, owner) in [(49, ShardId(0)), (51, ShardId(7))] {
        let (mut state, now) = (taken_over(&world), Tick(0).plus_ms(2_100));
        let mut observed = observe(&state, &world, &["b2"], now);
        let routes = [("a".to_owned(), Routes { version, ..map.clone() })].into();
        let report = HostReport { revision: state.revision, routes, ..report(&world, "b1") };
        observed.accept(CLUSTER, &state, &report, now).expect("a good report");
        let mut plan = decide(&state, &observed, now).into_iter();
        let recall = plan.find(|command| matches!(command, Command::RecallSlots { .. }));
        apply(&mut state, recall.expect("all survivors have reported")).expect("a good command");
        assert_eq!(state.shards[&owner].slots, SlotSet::all(), "version {version}");
    }
}

#[test]
fn a_shard_without_slots_needs_no_copy_in_the_zone_that_goes_on() {
    let mut world = world(&format!("{MASTER}\nzones a b"));
    for (slots, awaited) in [(SlotSet::all(), 1), (SlotSet::default(), 0)] {
        world.desired.shards.get_mut(&ShardId(0)).expect("the shard").slots = slots;
        assert_eq!(planned(&world).shards.len(), awaited);
        let (state, now) = (&world.desired, Tick(0).plus_ms(9_000));
        let observed = observe(state, &world, &["b1", "b2"], now);
        let switch = zones::plan::failover(state, "b").expect("a standby zone");
        let moves = zones::plan::moves(state, &observed, &switch, now).expect("b is alive");
        assert_eq!(moves.len(), awaited);
    }
}

#[test]
fn an_operation_that_ran_fails_with_the_takeover_as_its_reason() {
    let mut world = world(&format!("{MASTER}\n{REPLICA}\nzones a b"));
    let switch = zones::plan::failover(&world.desired, "b").expect("a standby zone");
    crate::zones::begin(&mut world.desired, &switch);
    let id = world.desired.operations.running().next().expect("it has begun").id;
    let phase = format!("{:?}", taken_over(&world).operations.get(id).map(|it| &it.phase));
    assert!(phase.contains("Failed") && phase.contains("zone b took over"), "{phase}");
}

#[test]
fn a_takeover_without_zones_ends_for_each_host_that_has_rejoined() {
    let before = world(&format!("{MASTER}\n{REPLICA}"));
    assert_eq!(plan(&before.desired, &survey(&before, &[]), ""), Err(Refusal::NoHost));
    let mut survey = survey(&before, &["b1"]);
    survey.confirmed.0.entry(ShardId(0)).or_default().written = "3-510".parse().expect("an op");
    let plan = plan(&before.desired, &survey, "").expect("one host is enough");
    assert!(plan.warnings[0].contains("after 3-500 are lost, at least up to 3-510"), "{plan:?}");
    let mut state = take_over(&before, &plan);
    run(&mut state, &before, &["b1"], 2_100);
    assert_eq!(
        (state.shards[&ShardId(0)].master(), state.failed_zones.len()),
        (Some(NodeId(2)), 0)
    );
    let follows = "node-1 host a1 runs 10 replica 10004 ready at 3-500";
    for (old_master, lost) in [(MASTER, &["a1", "b2"][..]), (follows, &["b2"])] {
        run(&mut state, &world(&format!("{old_master}\n{REPLICA}")), &["a1", "a2", "b1"], 2_100);
        assert_eq!(Vec::from_iter(&state.takeover.as_ref().expect("a takeover").lost_hosts), lost);
    }
}

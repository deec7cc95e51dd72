//! Changes are checked before they are made, scalings that cannot end are given up, and lost shards are replaced.

use std::collections::BTreeSet;

use api::{ChangeSpec, HealthWord, HostReport, MetricsReport, Seed};
use base::{Epoch, NodeId, ShardId, Tick, UnixMs};
use planner::instances::fit;
use planner::instances::model::{Size, SpecChange};
use planner::observed::Observed;
use planner::placement::model::PlacementChange;
use planner::placement::resources;
use planner::reconcile::decide;
use planner::resharding::model::SlotChange;
use planner::restore::lost;
use planner::restore::model::{SeededShard, ShardChange};
use planner::state::{Command, State};
use planner::status::{health, status};
use serde_json::{Value, json};

use crate::sharded::{order, promote, promotion, world};
use crate::state::apply;
use crate::world::CLUSTER;

const MIB: u64 = 1 << 20;
const NAME: &str = "shop";

pub(crate) type ReportEdit = Box<dyn Fn(NodeId, &mut Value)>;

/// Three shards with a replica each on the hosts a, b and c. Each shard has 1000 keys, half of them with a deadline, in 40 MiB.
pub(crate) struct Shop {
    pub(crate) state: State,
    pub(crate) observed: Observed,
    pub(crate) now: Tick,
    seq: u64,
    /// Changes what a node reports of itself.
    pub(crate) told: ReportEdit,
    /// A host that does not report, and one whose clock is an hour ahead.
    silent: &'static str,
    ahead: &'static str,
    /// Replicas report too, not only masters.
    has_replicas: bool,
    large: fit::LargeSlots,
}

fn set(state: &State, params: &[(&str, &str)]) -> Command {
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned())));
    Command::ChangeSettings {
        name: NAME.to_owned(),
        version: state.instances[NAME].settings.version,
        params: params.collect(),
        users: Default::default(),
        what: String::new(),
        by: String::new(),
    }
}

fn shards(shards: u16) -> Command {
    let (silent, taken) = (BTreeSet::new(), BTreeSet::new());
    let (name, hash_seeds) = (NAME.to_owned(), vec![7; usize::from(shards)]);
    Command::ChangeSlots(SlotChange::SetShards { name, shards, hash_seeds, silent, taken })
}

fn spec(megabytes: u64) -> Command {
    let size = ChangeSpec { memory: Some(megabytes * MIB), shards: Some(3), ..Default::default() };
    let spec = Some(size.applied("size", None).expect("a specification"));
    SpecChange::Limit { instance: NAME.to_owned(), spec, by: String::new() }.into()
}

impl Shop {
    pub(crate) fn new(params: &[(&str, &str)]) -> Shop {
        let mut state = world();
        for (shard, node) in [(0, 1), (1, 3), (2, 5)] {
            promote(&mut state, shard, node);
            apply(&mut state, Command::NoteData { node: NodeId(node) }).expect("data");
        }
        let command = set(&state, params);
        apply(&mut state, command).expect("parameters");
        let (observed, told) = (Observed::new(Tick(0)), Box::new(|_, _: &mut Value| {}));
        let mut shop = Shop {
            state,
            observed,
            now: Tick(0),
            seq: 0,
            told,
            silent: "",
            ahead: "",
            has_replicas: false,
            large: fit::LargeSlots::new(),
        };
        shop.pass(0);
        shop
    }

    pub(crate) fn apply(&mut self, command: Command) {
        apply(&mut self.state, command).expect("a good command");
    }

    /// Time passes, and then the hosts report their masters.
    pub(crate) fn pass(&mut self, ms: u64) {
        (self.now, self.seq) = (self.now.plus_ms(ms), self.seq + 1);
        for (host, known) in self.state.hosts.iter().filter(|(host, _)| *host != self.silent) {
            let nodes = self.state.nodes_of(host).filter_map(|node| {
                let shard = &self.state.shards[&node.shard];
                let mut state = json!({
                    "cluster": CLUSTER, "shard": shard.id, "node": node.id, "incarnation": 1, "nonce": self.seq,
                    "role": "master", "phase": "ready", "epoch": shard.epoch, "opid": 9,
                    "usage": {"base_bytes": MIB, "data_bytes": 40 * MIB, "keys": 1000, "keys_with_expiry": 500},
                });
                let is_master = shard.master() == Some(node.id);
                if !is_master {
                    (state["role"], state["link"]) = (json!("replica"), json!({"up": true}));
                }
                (self.told)(node.id, &mut state);
                let process = json!({"is": "running", "process": {"pid": node.id.0, "started": 1}});
                let report = json!({"node": node.id, "process": process, "state": state, "revision": self.state.revision});
                (is_master || self.has_replicas).then_some(report)
            });
            let report = json!({
                "cluster": CLUSTER, "host": host, "place": known.place, "nodes": nodes.collect::<Vec<_>>(),
                "agent": {"start": 1, "pid": 1, "seq": self.seq}, "time": if host == self.ahead { 3_600_000 } else { 0 },
            });
            let report: HostReport = serde_json::from_value(report).expect("a report");
            self.observed.accept(CLUSTER, &self.state, &report, self.now).expect("accepted");
        }
    }

    fn free_disk(&mut self, host: &str, bytes: u64) {
        let values = json!({"disk_bytes": 100_000 * MIB, "disk_free_bytes": bytes});
        let samples = json!([{"subject": format!("host/{host}"), "values": values}]);
        let report = json!({"cluster": CLUSTER, "host": host, "at_ms": 0, "samples": samples});
        let report: MetricsReport = serde_json::from_value(report).expect("a report");
        self.observed.resources.hear(&self.state, &report);
    }

    fn obstacles(&self, command: Command) -> String {
        let after = fit::after(&self.state, &[command]).expect("a good command");
        fit::check(&self.state, &after, &self.observed, (NAME, &self.large), self.now)
            .obstacles
            .join("; ")
    }

    /// Applies what the controller decides about lost shards and scalings that cannot end. Whether there was anything.
    fn take_way_out(&mut self) -> bool {
        let mut plan = decide(&self.state, &self.observed, self.now);
        plan.retain(|command| matches!(command, Command::ChangeShards(_)));
        plan.iter().for_each(|command| self.apply(command.clone()));
        !plan.is_empty()
    }

    fn findings(&self) -> String {
        let status = status(&self.state, &self.observed, self.now);
        health::report(&status, Some(NAME)).expect("the instance").problems.join("\n")
    }

    /// Shard 2 gives slots to shard 0, whose master reports this of the move.
    fn moving(params: &[(&str, &str)], take: Value) -> Shop {
        let mut shop = Shop::new(params);
        shop.apply(shards(2));
        let (from, to, slots) = (ShardId(2), ShardId(0), "10923-13652".parse().expect("slots"));
        let (from_epoch, to_epoch) = (Epoch(1), Epoch(1));
        let begin = SlotChange::BeginMove { from, from_epoch, to, to_epoch, slots };
        shop.apply(Command::ChangeSlots(begin));
        shop.told = Box::new(move |node, state| {
            if node == NodeId(1) {
                state["moves"] = json!([take]);
            }
        });
        shop.pass(100);
        shop
    }

    fn lose(&mut self, host: &str) {
        self.apply(Command::RemoveHost { host: host.to_owned(), lost: true });
        self.pass(100);
    }

    fn replace(&mut self, shard: u32, data: Option<SeededShard>) {
        let (shard, taken) = (&self.state.shards[&ShardId(shard)], BTreeSet::new());
        let why = (data, "lost".to_owned());
        self.apply(lost::replacement(&self.state, &self.observed, shard, why, taken, self.now));
    }
}

pub(crate) fn check(found: &str, expect: &str) {
    assert!(found.contains(expect) && found.is_empty() == expect.is_empty(), "{expect:?}: {found}");
}

#[test]
fn a_scaling_is_checked_shard_by_shard() {
    for (maxmemory, policy, count, expect) in [
        ("0", "noeviction", 1, ""),
        ("62mb", "noeviction", 2, ""),
        ("60mb", "noeviction", 2, "would need about 61 MiB and does not fit into maxmemory 60 MiB"),
        ("60mb", "noeviction", 2, "writes will be refused"),
        ("61mb", "allkeys-lru", 1, "allkeys-lru will evict about 1500 of 3000 keys (60 MiB)"),
        ("50mb", "volatile-ttl", 1, "evict 1500 of 3000 keys, and then writes will be refused"),
        // A full cache may grow.
        ("41mb", "allkeys-lru", 4, ""),
    ] {
        let shop = Shop::new(&[("maxmemory", maxmemory), ("maxmemory-policy", policy)]);
        check(&shop.obstacles(shards(count)), expect);
    }
}

#[test]
fn a_lower_limit_says_what_it_costs() {
    let shop = Shop::new(&[("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru")]);
    for (params, expect) in [
        (&[("maxmemory", "41mb")][..], ""),
        (&[("maxmemory", "0")], ""),
        (&[("maxmemory", "21mb")], "will evict about 1500 of 3000 keys"),
        (&[("maxmemory", "2")], "will evict 3000 of 3000 keys, and then writes will be refused"),
        (&[("maxmemory", "21mb"), ("maxmemory-policy", "noeviction")], "writes will be refused"),
    ] {
        check(&shop.obstacles(set(&shop.state, params)), expect);
    }
    let full = Shop::new(&[("maxmemory", "21mb")]);
    let evicting = set(&full.state, &[("maxmemory-policy", "allkeys-lfu")]);
    check(&full.obstacles(evicting), "allkeys-lfu will evict about 1500");
}

#[test]
fn a_specification_must_hold_the_largest_shard() {
    let mut shop = Shop::new(&[]);
    check(&shop.obstacles(spec(150)), "");
    shop.told = Box::new(|node, state| {
        state["usage"]["data_bytes"] = json!(if node == NodeId(3) { 100 * MIB } else { MIB });
    });
    shop.pass(100);
    let expect = "shard-1 uses 101 MiB and does not fit into maxmemory 50 MiB";
    check(&shop.obstacles(spec(150)), expect);
    shop.apply(spec(150));
    check(&shop.obstacles(spec(150)), "");
}

#[test]
fn disks_and_clocks_must_allow_a_scaling() {
    let mut shop = Shop::new(&[]);
    shop.free_disk("a", 150 * MIB);
    check(&shop.obstacles(shards(1)), "host a needs about 288 MiB of disk space and has 150 MiB");
    let replicas = || Command::SetReplicas { name: NAME.to_owned(), replicas: 2 };
    check(&shop.obstacles(replicas()), "host a needs about 208 MiB of disk space");
    let avoided = |nodes| resources::avoided_hosts(&shop.state, &shop.observed, nodes, shop.now);
    assert_eq!((avoided(2), avoided(3)), (["a".to_owned()].into(), [].into()));
    shop.free_disk("a", 50_000 * MIB);
    shop.ahead = "c";
    shop.pass(100);
    check(&shop.obstacles(shards(1)), "the clock of host c is 60 min ahead");
    check(&shop.obstacles(replicas()), "");
}

#[test]
fn a_scaling_without_room_is_given_up_and_says_why() {
    let error = "maxmemory leaves no room for these slots";
    let take = json!({"id": 1, "do": "take", "stage": "copying", "keys": 9, "keys_total": 500, "error": error});
    let mut shop = Shop::moving(&[], take);
    let scaling =
        |shop: &Shop| status(&shop.state, &shop.observed, shop.now).instances.remove(0).scaling;
    assert_eq!(scaling(&shop).expect("under way").seconds_left, None);
    assert!(!shop.take_way_out(), "room may be made in a moment");
    shop.pass(3_000);
    assert!(shop.take_way_out());
    check(&scaling(&shop).and_then(|it| it.given_up).expect("a reason"), error);
    assert_eq!(order(&shop.state, 1).moves[0].task.name(), "drop");
    assert!(order(&shop.state, 5).moves.is_empty(), "the giver keeps its slots");
    assert_eq!(shop.state.scalings[NAME].parts, shop.state.slots_held(&shop.state.instances[NAME]));
    shop.apply(shards(2));
    assert_eq!(shop.state.scalings[NAME].given_up, None, "it can be tried again");
}

#[test]
fn a_move_that_is_larger_than_expected_goes_on_only_if_forced() {
    let take = json!({"id": 1, "do": "take", "stage": "copying", "keys": 9, "keys_total": 1000});
    for is_forced in [false, true] {
        let params = [("maxmemory", "70mb"), ("maxmemory-policy", "allkeys-lru")];
        let mut shop = Shop::moving(&params, take.clone());
        if is_forced {
            shop.apply(ShardChange::ForceScaling { name: NAME.to_owned() }.into());
        }
        assert_eq!(shop.take_way_out(), !is_forced);
    }
}

#[test]
fn a_scaling_stops_before_uneven_data_exceeds_the_part_of_a_shard() {
    // Shard 2 gives half of its slots to shard 0, which may then have 75 MiB.
    for (moved_mib, is_forced, stops) in [(20, false, false), (39, false, true), (39, true, false)]
    {
        let take = json!({"id": 1, "do": "take", "stage": "following", "keys": 25 * moved_mib});
        let mut shop = Shop::moving(&[], take.clone());
        shop.apply(spec(150));
        if is_forced {
            shop.apply(ShardChange::ForceScaling { name: NAME.to_owned() }.into());
        }
        shop.told = Box::new(move |node, state| {
            if node == NodeId(1) {
                state["moves"] = json!([take]);
                state["usage"]["keys"] = json!(1000 + 25 * moved_mib);
                state["usage"]["data_bytes"] = json!((40 + moved_mib) * MIB);
            }
        });
        shop.pass(100);
        assert_eq!(shop.take_way_out(), stops, "{moved_mib} MiB");
        let reason = shop.state.scalings[NAME].given_up.clone().unwrap_or_default();
        check(&reason, if stops { "shard-0 would need about 80 MiB" } else { "" });
    }
}

#[test]
fn a_restore_needs_room_in_its_shards_and_on_its_hosts() {
    let mut shop = Shop::new(&[]);
    let mut then = shop.state.description_of(&shop.state.instances[NAME]).expect("a description");
    let restore = crate::backups::restoration("copy", crate::backups::halves(), None);
    let mut after = fit::after(&shop.state, &[restore.into()]).expect("a restore");
    let usage = api::Usage { data_bytes: 40 * MIB, keys: 1000, ..Default::default() };
    let sizes = [0, 1].map(|shard| (ShardId(shard), usage)).into();
    let found = |shop: &Shop, after: &State, then: &api::Description| {
        fit::check_restore(after, &shop.observed, ("copy", then), &sizes).obstacles.join("; ")
    };
    check(&found(&shop, &after, &then), "");
    let params = &mut after.instances.get_mut("copy").expect("the copy").params;
    params.insert("maxmemory".into(), "21mb".into());
    params.insert("maxmemory-policy".into(), "allkeys-lru".into());
    check(&found(&shop, &after, &then), "allkeys-lru will evict about 1000 of 2000 keys");
    then.params.insert("maxmemory".into(), "21mb".into());
    check(&found(&shop, &after, &then), "");
    shop.free_disk("c", 150 * MIB);
    check(&found(&shop, &after, &then), "of disk space and has 150 MiB free");
}

#[test]
fn a_large_slot_counts_for_the_shard_that_gets_it() {
    let mut shop = Shop::new(&[("maxmemory", "62mb")]);
    // Shard 2 goes. Slot 0 stays where it is.
    for (slot, expect) in [(0, ""), (16_000, "would need about 76 MiB")] {
        shop.large = [(base::Slot::new(slot).expect("a slot"), 30 * MIB)].into();
        check(&shop.obstacles(shards(2)), expect);
    }
}

#[test]
fn a_join_needs_room_in_both_regions() {
    let mut shop = Shop::new(&[("maxmemory", "62mb")]);
    let found = |shop: &Shop, mib: u64, free_mib: u64, is_read_only| {
        let usage = api::Usage { data_bytes: mib * MIB, keys: mib, ..Default::default() };
        let other = Size { usage, free_bytes: Some(free_mib * MIB), is_full_cache: false };
        fit::check_join(&shop.state, &shop.observed, (NAME, is_read_only), ("west", other))
            .obstacles
            .join("; ")
    };
    for (mib, free_mib, is_read_only, expect) in [
        (60, 120, false, ""),
        (90, 120, false, "would need about 71 MiB and does not fit into maxmemory 62 MiB"),
        (90, 0, true, ""),
        (210, 0, true, "would need about 71 MiB"),
        (0, 100, false, "region west would get about 120 MiB, and its maxmemory leaves 100 MiB"),
    ] {
        check(&found(&shop, mib, free_mib, is_read_only), expect);
    }
    shop.free_disk("a", 150 * MIB);
    check(&found(&shop, 60, 120, false), "host a needs about 208 MiB of disk space");
}

#[test]
fn a_scaling_whose_copies_always_differ_is_given_up() {
    let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "following"}));
    let one = shop.state.moves[&1].clone();
    for id in 1..=5 {
        assert!(!shop.take_way_out(), "{id}");
        shop.state.moves.insert(id, one.clone());
        let reason = "the copy differs from the original in 1 of the slots".to_owned();
        shop.apply(Command::ChangeSlots(SlotChange::GiveUpMove { id, reason }));
    }
    assert!(shop.take_way_out() && !shop.take_way_out());
    check(shop.state.scalings[NAME].given_up.as_ref().expect("a reason"), "5 copies were wrong");
    shop.apply(shards(2));
    assert!(!shop.take_way_out(), "it can be tried again");
}

#[test]
fn a_shard_that_is_lost_after_a_scaling_may_be_in_the_archives_of_others() {
    let mut shop = Shop::new(&[]);
    shop.apply(shards(4));
    let added = shop.state.shards.get_mut(&ShardId(3)).expect("a new shard");
    (added.slots, added.epoch) = ("0-99".parse().expect("slots"), Epoch(1));
    added.nodes.clear();
    check(&shop.findings(), "`pollux restore shop --at TIME --in-place`");
}

#[test]
fn shards_that_are_forced_over_together_begin_one_timeline() {
    let mut state = Shop::new(&[]).state;
    let force = |state: &mut State, shard, node| {
        let command = promotion(state, shard, node).on_new_timeline().expect("it is forced");
        apply(state, command.clone()).expect("promoted");
        apply(state, command).expect_err("its epoch is over");
        let whole = state.newest_whole_timeline(&state.instances[NAME]).expect("a timeline");
        (state.backups_of(NAME).earlier.len(), whole.0)
    };
    for shard in state.shards.values_mut().take(2) {
        shard.mastership = planner::state::Mastership::Vacant;
    }
    assert_eq!(force(&mut state, 0, 2), (1, 0), "shard 1 has nothing in the new timeline");
    assert_eq!(force(&mut state.clone(), 0, 1), (2, 0), "nor in a further one");
    assert_eq!(force(&mut state, 1, 4), (1, 3));
    assert_eq!(force(&mut state, 1, 3), (2, 4), "a later loss begins another one");
    assert_eq!(state.id_of(&state.instances[NAME]), Some(ShardId(0)));
}

#[test]
fn an_undeleted_instance_gets_its_proxies_on_the_same_hosts() {
    for wanted in [["a", "b"], ["a", "c"], ["b", "c"]] {
        let mut shop = Shop::new(&[]);
        for (proxy, host) in shop.state.proxies.values_mut().zip(wanted) {
            proxy.host = host.to_owned();
        }
        let number = crate::backups::discard(&mut shop.state, NAME);
        shop.apply(crate::backups::undelete(number, NAME, 6400, &[]).into());
        for _ in wanted {
            let mut plan = decide(&shop.state, &shop.observed, shop.now).into_iter();
            shop.apply(plan.find(|it| matches!(it, Command::AddProxy { .. })).expect("a proxy"));
        }
        let hosts: Vec<&str> = shop.state.proxies_of(NAME).map(|it| it.host.as_str()).collect();
        assert_eq!(hosts, wanted);
        assert!(shop.state.former_proxy_hosts.is_empty());
    }
}

#[test]
fn handovers_that_fail_are_explained_and_given_up_in_the_end() {
    let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "following"}));
    for attempt in 1..=20 {
        assert!(!shop.take_way_out(), "{attempt}");
        for fenced in [true, false] {
            shop.apply(Command::ChangeSlots(SlotChange::FenceMove { id: 1, fenced }));
            shop.pass(2_000);
        }
    }
    check(
        &shop.findings(),
        "1 min 20 s: the handover has failed (attempts: 20): the master of shard-2 did not confirm",
    );
    assert!(shop.take_way_out());
}

#[test]
fn givers_copy_at_once_if_all_processes_can_and_the_parts_fit_together() {
    let (all, none) = (api::Capabilities::ALL, api::Capabilities::NONE);
    for (common, maxmemory, expect) in [(all, "0", 2), (none, "0", 1), (all, "100mb", 1)] {
        let mut shop = Shop::new(&[("maxmemory", maxmemory), ("maxmemory-policy", "allkeys-lru")]);
        shop.apply(shards(1));
        shop.state.capabilities.common = common;
        shop.state
            .shards
            .values_mut()
            .for_each(|it| it.in_sync = it.nodes.iter().copied().collect());
        let mut plan = decide(&shop.state, &shop.observed, shop.now);
        plan.retain(|it| matches!(it, Command::ChangeSlots(_) | Command::BeginParallelMove { .. }));
        plan.into_iter().for_each(|command| shop.apply(command));
        assert_eq!(shop.state.moves.len(), expect, "{maxmemory}");
    }
}

#[test]
fn a_handover_that_is_always_slow_gets_more_time() {
    let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "following"}));
    let report = |shop: &mut Shop, taken_op: u64| {
        let set = shop.state.shards[&ShardId(0)].set_version;
        shop.told = Box::new(move |node, state| {
            state["set_held"] = json!(set);
            state["moves"] = match node.0 {
                1 => json!([{"id": 1, "do": "take", "stage": "following", "op": taken_op}]),
                5 => json!([{"id": 1, "do": "give", "stage": "fenced", "op": 9}]),
                _ => json!([]),
            };
        });
    };
    let decides = |shop: &Shop, is_it: fn(&SlotChange) -> bool| {
        let plan = decide(&shop.state, &shop.observed, shop.now);
        plan.iter().any(|command| matches!(command, Command::ChangeSlots(it) if is_it(it)))
    };
    let is_lift = |it: &SlotChange| matches!(it, SlotChange::FenceMove { fenced: false, .. });
    let fence = |fenced| Command::ChangeSlots(SlotChange::FenceMove { id: 1, fenced });
    // The taker needs 3 s for each handover.
    report(&mut shop, 8);
    for attempt in 1..=7 {
        shop.apply(fence(true));
        shop.pass(0);
        shop.pass(1_000);
        assert_eq!(decides(&shop, is_lift), attempt <= 3, "{attempt}");
        shop.pass(2_000);
        assert_eq!(decides(&shop, is_lift), attempt <= 6, "{attempt}");
        if attempt <= 6 {
            shop.apply(fence(false));
            shop.pass(10_000);
        }
    }
    check(&shop.findings(), "(attempts: 6): shard-0 and its replicas did not confirm the last");
    report(&mut shop, 9);
    shop.pass(0);
    assert!(decides(&shop, |it| matches!(it, SlotChange::CommitMove { .. })));
}

#[test]
fn a_new_shard_that_loses_its_first_master_is_replaced() {
    let mut shop = Shop::new(&[]);
    shop.apply(shards(4));
    promote(&mut shop.state, 3, 7);
    let host = shop.state.nodes[&NodeId(7)].host.clone();
    shop.silent = ["a", "b", "c"].into_iter().find(|name| *name == host).expect("one of them");
    shop.pass(6_000);
    check(&shop.findings(), &format!("the scaling waits for shard-3: host {host} has been silent"));
    shop.observed.refresh(&shop.state, shop.now);
    shop.pass(2_000);
    let shards = status(&shop.state, &shop.observed, shop.now).instances.remove(0).shards;
    assert_eq!(shards[3].problem, None, "no client needs the new shard");
    assert!(shards.iter().any(|shard| shard.problem.is_some()), "the host has another master");
    assert!(!shop.take_way_out(), "the host may return");
    shop.lose(&host);
    assert!(shop.take_way_out());
    assert_eq!(shop.state.instances[NAME].shards, [0, 1, 2, 4].map(ShardId));
    assert_eq!(shop.state.scalings[NAME].parts[&ShardId(4)], 4096);
    assert_eq!(shop.state.timeline_of(&shop.state.instances[NAME]), Some(ShardId(0)));
    assert!(!shop.take_way_out());
}

#[test]
fn a_new_shard_is_replaced_if_its_first_master_returns_empty() {
    let mut shop = Shop::new(&[]);
    shop.apply(shards(4));
    promote(&mut shop.state, 3, 7);
    shop.apply(Command::NoteData { node: NodeId(7) });
    for (opid, is_replaced) in [(1, false), (0, true)] {
        shop.told = Box::new(move |node, state| {
            if node == NodeId(7) {
                (state["phase"], state["opid"]) = (json!("waiting"), json!(opid));
            }
        });
        shop.pass(100);
        assert_eq!(shop.take_way_out(), is_replaced, "op {opid}");
    }
}

#[test]
fn a_lost_shard_begins_empty_while_the_others_keep_their_data() {
    let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "copying"}));
    let is_lost = |shop: &Shop| {
        let lost = shop.state.shards.values();
        let lost = lost.filter(|shard| lost::is_lost(&shop.state, &shop.observed, shard));
        lost.map(|shard| shard.id.0).collect::<Vec<u32>>()
    };
    // Its replica on host c has never had data.
    shop.lose("b");
    assert_eq!(is_lost(&shop), [2]);
    assert!(!shop.take_way_out(), "only an operator gives keys up");
    let findings = shop.findings();
    check(&findings, "To go on: `pollux instance failover shop --accept-data-loss`");
    check(&shop.obstacles(shards(1)), "shard-2 has lost its data");
    let before = shop.state.clone();
    shop.replace(2, None);
    let (state, new) = (&shop.state, ShardId(3));
    assert_eq!(state.shards[&new].slots, before.shards[&ShardId(2)].slots);
    assert_eq!(state.shards[&ShardId(1)], before.shards[&ShardId(1)]);
    assert_eq!(state.timeline_of(&state.instances[NAME]), Some(new));
    assert_eq!(state.id_of(&state.instances[NAME]), Some(ShardId(0)));
    assert_eq!(order(state, 1).moves[0].task.name(), "drop", "the copy of the lost slots goes");
    assert!(is_lost(&shop).is_empty() && state.deleted_nodes.contains_key(&NodeId(6)));
    let shard = &state.shards[&ShardId(1)];
    let why = (None, String::new());
    let living = lost::replacement(state, &shop.observed, shard, why, BTreeSet::new(), shop.now);
    apply(&mut shop.state, living).expect_err("it has a master");
}

#[test]
fn the_second_lost_shard_is_restored_from_the_timeline_before() {
    let mut shop = Shop::new(&[]);
    shop.has_replicas = true;
    shop.pass(60_000);
    for shard in shop.state.shards.values_mut().skip(1) {
        shard.mastership = planner::state::Mastership::Vacant;
    }
    shop.replace(2, None);
    for node in &shop.state.shards[&ShardId(1)].nodes {
        let seen = shop.observed.nodes.get_mut(node).expect("a reported node");
        (seen.lost_data, seen.state) = (true, None);
    }
    check(&shop.findings(), "`pollux restore shop --shard shard-1` restores it");
}

#[test]
fn a_shard_is_lost_if_its_nodes_start_empty_although_they_held_data() {
    let mut shop = Shop::new(&[]);
    shop.has_replicas = true;
    shop.pass(60_000);
    let shard = shop.state.shards.get_mut(&ShardId(1)).expect("a shard");
    shard.mastership = planner::state::Mastership::Vacant;
    let shard = shard.clone();
    for (opid, is_lost) in [(1, false), (0, true)] {
        for node in &shard.nodes {
            shop.state.nodes.get_mut(node).expect("a node").had_data = true;
            let state = shop.observed.nodes.get_mut(node).and_then(|seen| seen.state.as_mut());
            let state = state.expect("a running node");
            (state.phase, state.opid) = (api::NodePhase::Waiting, opid);
        }
        assert_eq!(lost::is_lost(&shop.state, &shop.observed, &shard), is_lost, "op {opid}");
    }
    check(&shop.findings(), "`pollux instance failover shop --accept-data-loss`");
}

#[test]
fn a_lost_shard_is_restored_alone() {
    let mut shop = Shop::new(&[]);
    let store = "shared:/backups".to_owned();
    shop.state.backups.get_or_default(NAME.to_owned()).policy.store.clone_from(&store);
    shop.lose("b");
    check(&shop.findings(), "`pollux restore shop --shard shard-2` restores it");
    let (timeline, shard, end) = (ShardId(0), ShardId(2), "4-99".parse().expect("a position"));
    let seed = Seed { store, cluster: CLUSTER, timeline, shard, end, shift_ms: 0 };
    let slots = shop.state.shards[&shard].slots.clone();
    shop.replace(2, Some(SeededShard { seed: seed.clone(), slots, hosts: BTreeSet::new() }));
    let first = order(&shop.state, 7);
    assert_eq!((first.seed, first.epoch), (Some(seed), Epoch(4)));
    assert_eq!(shop.state.backups[NAME].since, UnixMs(1));
    let status = status(&shop.state, &shop.observed, shop.now);
    assert_eq!(status.instances[0].restoring, None, "the other shards serve");
    assert_eq!(health::report(&status, Some(NAME)).map(|it| it.state), Some(HealthWord::Down));
}

#[test]
fn an_undrained_host_gets_nodes_back_until_it_has_its_share() {
    for replicas in [0, 1] {
        let mut state = crate::sharded::hosts(&["a", "b", "c"]);
        let drain = |draining| Command::DrainHost { host: "c".to_owned(), draining };
        apply(&mut state, drain(true)).expect("drained");
        let mut create = crate::sharded::create_cluster(6, 1, &[]);
        if let Command::CreateCluster { instance, .. } = &mut create
            && let Command::CreateInstance { replicas: count, .. } = &mut **instance
        {
            *count = replicas;
        }
        apply(&mut state, create).expect("created");
        apply(&mut state, drain(false)).expect("undrained");
        let mut shop = Shop { state, has_replicas: true, ..Shop::new(&[]) };
        shop.observed = Observed::new(shop.now);
        let mut added = 0;
        for _ in 0..60 {
            // Nodes do at once as they are told.
            for shard in shop.state.shards.values().cloned().collect::<Vec<_>>() {
                let first = shard.master().is_none().then(|| shard.nodes[0]);
                if let Some(node) = shard.switchover.map(|it| it.target).or(first) {
                    promote(&mut shop.state, shard.id.0, node.0);
                }
                let known = shop.state.shards.get_mut(&shard.id).expect("it is there");
                known.in_sync = shard.nodes.into_iter().collect();
            }
            shop.pass(1_000);
            for command in decide(&shop.state, &shop.observed, shop.now) {
                added += usize::from(matches!(
                    command,
                    Command::ChangePlacement(PlacementChange::Move { .. })
                ));
                // Some come too late.
                drop(apply(&mut shop.state, command));
            }
        }
        let count = |host| shop.state.nodes_of(host).filter(|node| !node.retired).count();
        let share = 2 * (1 + usize::from(replicas));
        assert_eq!((["a", "b", "c"].map(count), added), ([share; 3], share), "{replicas}");
    }
}

/// The copy has pushed node-2, the replica of the taking shard, out of the in-sync set.
#[test]
fn a_move_is_committed_only_when_the_taker_has_as_many_copies() {
    let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "copying"}));
    shop.apply(Command::NoteData { node: NodeId(6) });
    shop.told = Box::new(|node, state| {
        state["set_held"] = json!(u32::MAX);
        match node.0 {
            1 => state["moves"] = json!([{"id": 1, "do": "take", "stage": "following", "op": 9}]),
            5 => state["moves"] = json!([{"id": 1, "do": "give", "stage": "fenced", "op": 9}]),
            _ => {}
        }
    });
    let step = |shop: &mut Shop, in_sync: &[u32]| {
        let taker = shop.state.shards.get_mut(&ShardId(0)).expect("the taker");
        taker.in_sync = in_sync.iter().copied().map(NodeId).collect();
        shop.pass(0);
        shop.pass(40_000);
        let mut plan = decide(&shop.state, &shop.observed, shop.now).into_iter();
        let change = plan.find_map(|command| match command {
            Command::ChangeSlots(change) => Some(change),
            _ => None,
        })?;
        shop.apply(Command::ChangeSlots(change.clone()));
        Some(change)
    };
    let fence = |fenced| Some(SlotChange::FenceMove { id: 1, fenced });
    for _ in 0..20 {
        assert_eq!(step(&mut shop, &[1]), None);
    }
    check(&shop.findings(), "waits for the replicas of shard-0 to be in sync (1 of 2 copies)");
    assert!(!shop.take_way_out(), "a slow link is no reason to give up");
    assert_eq!(step(&mut shop, &[1, 2]), fence(true));
    assert_eq!(step(&mut shop, &[1]), fence(false));
    assert_eq!(step(&mut shop, &[1, 2]), fence(true));
    assert!(matches!(step(&mut shop, &[1, 2]), Some(SlotChange::CommitMove { .. })));
}

#[test]
fn a_move_is_fenced_only_when_the_taker_has_built_its_indexes() {
    for (debt, is_fenced) in [
        (json!({"ms": 4000}), false),
        (json!({"vectors": 50_000}), false),
        (json!({"ms": 50}), true),
    ] {
        let mut shop = Shop::moving(&[], json!({"id": 1, "do": "take", "stage": "copying"}));
        shop.told = Box::new(move |node, state| match node.0 {
            1 => {
                state["moves"] = json!([{"id": 1, "do": "take", "stage": "following", "op": 9}]);
                (state["set_held"], state["index_debt"]) = (json!(u32::MAX), debt.clone());
            }
            5 => state["moves"] = json!([{"id": 1, "do": "give", "stage": "fenced", "op": 9}]),
            _ => {}
        });
        shop.state.shards.get_mut(&ShardId(0)).expect("the taker").in_sync =
            [1, 2].map(NodeId).into();
        shop.pass(0);
        shop.pass(40_000);
        let fence = Command::ChangeSlots(SlotChange::FenceMove { id: 1, fenced: true });
        assert_eq!(decide(&shop.state, &shop.observed, shop.now).contains(&fence), is_fenced);
    }
}

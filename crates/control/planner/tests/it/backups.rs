//! Backups, restored instances and the recycle bin: what the state accepts, and what hosts and people are told.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    Agent, BackupPolicy, Edition, EventKind, HostReport, OperationKind, ProcessId, ProcessState,
    ProxyOrder, ProxyReport, ProxyState, Removal, Role, ScaleRequest, Seed,
};
use base::{ClusterId, Epoch, NodeId, Position, ShardId, SlotSet, Tick, UnixMs};
use planner::alarms::model::{InstanceAlarmChange, RuleChange};
use planner::backups::model::BackupChange;
use planner::observed::Observed;
use planner::operations::model::{Operation, Phase};
use planner::orders::{orders, proxy_orders};
use planner::resharding::model::SlotChange;
use planner::restore::model::{Keep, RecoveryChange, Restoration, SeededShard, Undeletion};
use planner::restore::{Resize, has_lapsed, recycle_bin, resize, why_not_switched};
use planner::state::{Applied, Command, Mastership, Rejected, State};

use crate::sharded::{self, order, promote};
use crate::state::{self, apply, create};

const SHARD: ShardId = ShardId(0);

fn change(state: &mut State, change: BackupChange) -> Result<Applied, Rejected> {
    apply(state, Command::ChangeBackups(change))
}

/// Such a change, which is refused and leaves everything as it is; why.
fn refusal(state: &mut State, refused: BackupChange) -> String {
    let before = state.clone();
    let why = change(state, refused).expect_err("refused").to_string();
    assert_eq!(*state, before, "{why}");
    why
}

fn message(state: &State) -> &str {
    &state.events.back().expect("an event").message
}

pub(crate) fn discard(state: &mut State, name: &str) -> u64 {
    let keep = Keep { ms: 1_000, why: "somebody deleted it".into() };
    let applied = change(state, BackupChange::Discard { name: name.into(), keep });
    applied.expect("to the recycle bin").event.expect("an event")
}

pub(crate) fn undelete(number: u64, name: &str, port: u16, ended: &[ShardId]) -> BackupChange {
    BackupChange::Undelete(Box::new(Undeletion {
        number,
        name: name.into(),
        endpoint: format!("127.0.0.1:{port}"),
        taken: BTreeSet::new(),
        ended: ended.iter().copied().collect(),
        replaces: None,
    }))
}

#[test]
fn an_instance_that_was_deleted_while_slots_moved_goes_on_with_that() {
    let mut state = sharded::world();
    let (silent, taken, hash_seeds) = (BTreeSet::new(), BTreeSet::new(), vec![7; 4]);
    let more = SlotChange::SetShards { name: "shop".into(), shards: 4, hash_seeds, silent, taken };
    apply(&mut state, Command::ChangeSlots(more)).expect("a shard without slots");
    let shards = state.instances["shop"].shards.clone();
    let number = discard(&mut state, "shop");
    assert!(state.scalings.is_empty());
    change(&mut state, undelete(number, "shop", 6500, &shards)).expect("back");
    assert_eq!(state.scalings["shop"].parts.len(), 4);
}

#[test]
fn a_deleted_instance_comes_back_with_its_data() {
    let mut state = state::world();
    let before = state.clone();
    let number = discard(&mut state, "cache");
    assert!(message(&state).contains("`pollux instance undelete cache`"), "{}", message(&state));
    assert!(state.nodes.is_empty() && state.shards.is_empty() && state.instances.is_empty());
    let roles: Vec<Role> = orders(&state, "a").into_iter().map(|order| order.role).collect();
    assert_eq!(roles, [Role::Stopped, Role::Stopped], "the data stays");
    let listed = recycle_bin::list(&state);
    assert_eq!((listed[0].name.as_str(), listed[0].until_ms), ("cache", UnixMs(1_001)));

    // Its name and its port are free meanwhile.
    apply(&mut state, create("cache", 0, "127.0.0.1:7000")).expect("create");
    let exists = refusal(&mut state, undelete(number, "cache", 7001, &[]));
    assert!(exists.contains("exists already"), "{exists}");
    let taken = refusal(&mut state, undelete(number, "old", 7000, &[]));
    assert!(taken.contains("belongs to instance cache"), "{taken}");

    let mut silent = state.clone();
    change(&mut silent, undelete(number, "old", 7001, &[])).expect("back");
    let shard = &silent.shards[&SHARD];
    assert!(matches!(shard.mastership, Mastership::Ending { .. }), "it may write somewhere");
    change(&mut state, undelete(number, "old", 7001, &[SHARD])).expect("back");
    let (shard, was) = (&state.shards[&SHARD], &before.shards[&SHARD]);
    assert_eq!((shard.mastership, shard.instance.as_str()), (Mastership::Vacant, "old"));
    assert_eq!((shard.epoch, &shard.in_sync, &shard.nodes), (was.epoch, &was.in_sync, &was.nodes));
    assert!(before.nodes.iter().all(|(id, node)| state.nodes.get(id) == Some(node)));
    assert!(state.recycle_bin.is_empty());
}

#[test]
fn alarm_rules_stay_with_their_instance_and_not_with_its_name() {
    let mut state = sharded::world();
    let off = RuleChange { on: Some(false), ..RuleChange::default() };
    let (instance, rule) = ("shop".to_owned(), "eviction".to_owned());
    let set = InstanceAlarmChange::SetRule { instance, rule, change: off };
    apply(&mut state, Command::ChangeInstanceAlarms(set)).expect("a rule");
    let name = "shop.restored";
    change(&mut state, restoration(name, halves(), Some("shop"))).expect("restore");
    change(&mut state, BackupChange::Exchange { name: name.into() }).expect("exchange");
    assert_eq!(state.alarms.rule_change("eviction", "shop"), off);

    let number = discard(&mut state, "shop");
    assert!(state.alarms.instance_rules.is_empty());
    change(&mut state, undelete(number, "old", 7001, &[])).expect("back");
    assert_eq!(state.alarms.rule_change("eviction", "old"), off);
    apply(&mut state, Command::DeleteInstance { name: "old".into() }).expect("delete");
    apply(&mut state, Command::PurgeInstance { name: "old".into() }).expect("purge");
    assert!(state.alarms.instance_rules.is_empty());
}

#[test]
fn what_is_removed_for_good_is_removed_by_its_hosts() {
    let mut state = state::world();
    let number = discard(&mut state, "cache");
    change(&mut state, BackupChange::Purge { number }).expect("purge");
    assert_eq!(state.deleted_nodes.len(), 3);
    assert!(state.recycle_bin.is_empty() && orders(&state, "a").is_empty());
    refusal(&mut state, BackupChange::Purge { number });
}

#[test]
fn a_host_with_data_of_a_deleted_instance_stays_until_somebody_gives_it_up() {
    let mut state = state::world();
    let number = discard(&mut state, "cache");
    let remove = |lost| Command::RemoveHost { host: "b".into(), lost };
    let why = apply(&mut state, remove(false)).expect_err("it has data").to_string();
    assert!(why.contains("deleted instance cache") && why.contains("--deleted"), "{why}");
    let mut dropped = state.clone();
    change(&mut dropped, BackupChange::DropCopy { number, node: NodeId(2) })
        .expect("others have it");
    apply(&mut dropped, remove(false)).expect("it is empty");
    apply(&mut state, remove(true)).expect("a person says so");
    let mut lost = state.clone();
    let other = Command::RemoveHost { host: "a".into(), lost: true };
    apply(&mut lost, other).expect("a person says so");
    assert!(message(&lost).ends_with("deleted instances: cache"), "{}", message(&lost));
    assert!(lost.recycle_bin.is_empty());
    for state in [state, dropped] {
        let gone = &state.recycle_bin[&number];
        assert_eq!((gone.nodes.len(), gone.shards[0].nodes.len()), (2, 2));
    }
}

#[test]
fn of_many_deleted_instances_the_newest_can_come_back() {
    let mut state = state::world();
    for number in 0..=256 {
        let name = format!("job-{number}");
        apply(&mut state, create(&name, 0, "127.0.0.1:9000")).expect("create");
        discard(&mut state, &name);
    }
    assert_eq!(state.recycle_bin.len(), 256);
    assert!(state.newest_deleted("job-0", |_| true).is_none());
    assert_eq!(state.deleted_nodes.len(), 1, "its host removes it");
}

/// Two shards with these slots, whose data is on hosts c and b.
pub(crate) fn restoration(name: &str, slots: [SlotSet; 2], replaces: Option<&str>) -> BackupChange {
    let mut instance = create(name, 1, "host:6500");
    if let Command::CreateInstance { edition, share_hosts, .. } = &mut instance {
        (*edition, *share_hosts) = (Edition::Cluster, false);
    }
    let seeded = |(shard, host, slots): (u32, &str, SlotSet)| SeededShard {
        seed: Seed {
            store: String::new(),
            cluster: ClusterId(1),
            timeline: SHARD,
            shard: ShardId(shard),
            end: Position { epoch: Epoch(3), opid: 70 },
            shift_ms: 0,
        },
        slots,
        hosts: [host.to_owned()].into(),
    };
    let [first, second] = slots;
    BackupChange::Restore(Box::new(Restoration {
        instance,
        shards: [(0, "c", first), (1, "b", second)].map(seeded).into(),
        proxies: 1,
        users: [("alice".to_owned(), "on".to_owned())].into(),
        spec: None,
        policy: BackupPolicy::default(),
        taken: BTreeSet::new(),
        replaces: replaces.map(str::to_owned),
        what: "the data of shop".into(),
        access_of: "shop".into(),
    }))
}

pub(crate) fn halves() -> [SlotSet; 2] {
    [SlotSet::part(0, 2), SlotSet::part(1, 2)]
}

#[test]
fn the_first_node_of_a_restored_shard_stands_where_the_data_is() {
    let mut state = sharded::world();
    let why = refusal(&mut state, restoration("new", [SlotSet::part(0, 2), SlotSet::all()], None));
    assert!(why.contains("some seconds earlier or later"), "{why}");
    change(&mut state, restoration("new", halves(), None)).expect("restore");
    assert!(message(&state).ends_with("it gets the data of shop"), "{}", message(&state));
    let instance = &state.instances["new"];
    let shards: Vec<ShardId> = instance.shards.clone();
    let first: Vec<NodeId> = shards.iter().map(|id| state.shards[id].nodes[0]).collect();
    let hosts: Vec<&str> = first.iter().map(|id| state.nodes[id].host.as_str()).collect();
    assert_eq!(hosts, ["c", "b"]);
    for (shard, node) in shards.iter().zip(&first) {
        let shard = &state.shards[shard];
        assert_eq!(shard.epoch, Epoch(3), "epochs go on after those of the data");
        assert_eq!(shard.in_sync, BTreeSet::from([*node]), "nobody else may become master");
        assert!(order(&state, node.0).seed.is_some());
        assert_eq!(order(&state, shard.nodes[1].0).seed, None, "it fetches the data from there");
        let others = state.leftovers.values().find(|left| left.shard == shard.id);
        assert!(others.is_some_and(|left| !left.slots.meets(&shard.slots)));
    }
    promote(&mut state, shards[0].0, first[0].0);
    assert_eq!(state.shards[&shards[0]].epoch, Epoch(4));
    assert_eq!(order(&state, first[0].0).seed, None);
}

#[test]
fn a_restored_instance_gets_the_size_that_its_predecessor_had_last() {
    // Three shards, a replica and two proxies are replaced by two shards, a replica and one proxy.
    let mut state = sharded::world();
    change(&mut state, restoration("shop.restored", halves(), Some("shop"))).expect("restore");
    apply(&mut state, Command::SetReplicas { name: "shop".into(), replicas: 2 }).expect("scale");
    change(&mut state, BackupChange::Exchange { name: "shop.restored".into() }).expect("exchange");
    let shards = |shards| ScaleRequest { shards: Some(shards), ..ScaleRequest::default() };
    let size = |count| ScaleRequest { replicas: Some(2), proxies: Some(2), ..shards(count) };
    assert_eq!(resize(&state, "shop"), Some(Resize { size: size(3), ..Resize::default() }));

    let phase = Phase::Scale { wanted: shards(5), before: ScaleRequest::default() };
    let scaling = Operation::new(OperationKind::Scale, Some("shop"), String::new(), "ann", phase);
    state.operations.begin(scaling).expect("it begins");
    assert_eq!(resize(&state, "shop").map(|it| it.size), Some(size(5)), "a running scaling counts");
    state.operations.cancel(0, "ann").expect("it is cancelled");
    assert_eq!(resize(&state, "shop").map(|it| it.size), Some(size(3)), "a cancelled one does not");

    let former = state.recycle_bin.values_mut().next().expect("the replaced instance");
    former.instance.edition = Edition::Standard;
    assert_eq!(resize(&state, "shop").and_then(|it| it.edition), Some(Edition::Standard));
}

#[test]
fn clients_are_switched_over_when_only_the_restored_instance_can_answer() {
    let mut state = sharded::world();
    promote(&mut state, 0, 1);
    change(&mut state, restoration("shop.restored", halves(), Some("shop"))).expect("restore");
    let before = state.clone();
    change(&mut state, BackupChange::Exchange { name: "shop.restored".into() }).expect("exchange");
    let process = ProcessState::Running { process: ProcessId { pid: 1, started: 1 } };
    let observe = |orders: &[ProxyOrder], master: &ProcessState| {
        let mut observed = Observed::new(Tick(0));
        let proxies = orders.iter().map(|order| ProxyReport {
            proxy: order.proxy,
            process: process.clone(),
            state: Some(ProxyState { listens: Some(order.listen), ..ProxyState::default() }),
            error: None,
            last_exit: None,
        });
        for host in state.hosts.keys() {
            let mut report =
                HostReport::new(ClusterId(1), host, Agent { start: u64::MAX, ..Agent::default() });
            report
                .proxies
                .extend(proxies.clone().filter(|it| before.proxies[&it.proxy].host == *host));
            observed.accept(ClusterId(1), &state, &report, Tick(0)).expect("a report");
        }
        observed.at_rest.insert(NodeId(1), master.clone());
        observed
    };
    let orders = |state: &State| {
        Vec::from_iter(state.hosts.keys().flat_map(|host| proxy_orders(state, host)))
    };
    let (old, unmoved): (Vec<_>, Vec<_>) =
        orders(&before).into_iter().partition(|it| it.instance == "shop");
    let (moved, ended) = (orders(&state), ProcessState::Absent);
    for (observed, silent_ms, expect) in [
        (Observed::new(Tick(0)), 0, "a former proxy"),
        (observe(&[&old[1..], &moved].concat(), &ended), 0, "a former proxy"),
        (observe(&moved, &process), 0, "the former master"),
        (observe(&unmoved, &ended), 0, "the endpoint is not open"),
        (observe(&moved, &ended), 0, "switched"),
        (observe(&old, &process), state.timing.host_silent_ms, "switched"),
    ] {
        let why = why_not_switched(
            &state,
            &observed,
            &state.instances["shop"],
            Tick(0).plus_ms(silent_ms),
        );
        assert!(why.as_deref().unwrap_or("switched").starts_with(expect), "{expect}: {why:?}");
    }
}

#[test]
fn a_restored_instance_gets_its_whole_allow_list_or_is_closed() {
    let state = sharded::world();
    let then = state.description_of(&state.instances["shop"]).expect("a description");
    let networks = |access, is_own| {
        let then = api::Description { access, ..then.clone() };
        let found = planner::restore::inheritance(&state, &then, ("", is_own), "new");
        (found.access.map(|it| it.networks.to_vec()), found.warnings.concat())
    };
    let long =
        (0..1200).map(|n| format!("10.0.{}.{}", n / 100, n % 100).parse().expect("an address"));
    let rules = api::AccessRules { networks: long.collect(), ..Default::default() };
    assert_eq!(networks(Some(rules.clone()), false).0, Some(rules.networks));
    // The open instance with the same name says nothing about the list of then.
    for is_own in [false, true] {
        let (list, warning) = networks(None, is_own);
        assert_eq!(list, Some(vec!["0.0.0.0/32".parse().expect("a network")]));
        assert!(warning.contains("refuses all clients"), "{warning}");
    }
    let of_0_2 = api::Description { id: None, access: None, name: "lost".into(), ..then.clone() };
    let found = planner::restore::inheritance(&state, &of_0_2, ("", false), "new");
    assert!(found.access.is_none() && found.warnings.concat().contains("who may connect"));
}

#[test]
fn a_restore_in_place_lapses_when_no_leader_attends_to_it() {
    let mut state = sharded::world();
    change(&mut state, restoration("shop.restored", halves(), Some("shop"))).expect("restore");
    let instance = state.description_of(&state.instances["shop"]).expect("a description");
    let restore = serde_json::json!({
        "store": "", "cluster": ClusterId(1), "hosts": {}, "shift_ms": 0, "warnings": [], "attended": 1_000_000,
        "request": {"target": api::Target::Newest, "into": api::Destination::InPlace},
        "plan": {"instance": instance, "shards": [], "at_ms": 1, "bytes": 1},
    });
    let phase = Phase::LoadInstance(serde_json::from_value(restore).expect("a restore"));
    let new = state.instances["shop.restored"].clone();
    let operation = Operation::new(OperationKind::Restore, Some("shop"), String::new(), "", phase);
    state.operations.begin(Operation { shard: Some(new.shards[0]), ..operation }).expect("begun");
    let found = [1, 1_299_999, 1_300_000].map(|now| has_lapsed(&state, &new, UnixMs(now)));
    assert_eq!(found, [true, false, true]);
}

#[test]
fn a_restored_instance_takes_the_place_of_the_running_one_and_back() {
    let mut state = sharded::world();
    let former = state.instances["shop"].clone();
    let name = "shop.restored";
    change(&mut state, restoration(name, halves(), Some("shop"))).expect("restore");
    let restored = state.instances[name].shards.clone();
    let mut other = restoration("other", halves(), Some("shop"));
    if let BackupChange::Restore(wanted) = &mut other
        && let Command::CreateInstance { endpoint, .. } = &mut wanted.instance
    {
        *endpoint = "host:6501".into();
    }
    let again = refusal(&mut state, other);
    assert!(again.contains("shop.restored is about to take the place of shop"), "{again}");
    let keep = Keep { ms: 1, why: String::new() };
    refusal(&mut state, BackupChange::Discard { name: "shop".into(), keep });

    let exchange = BackupChange::Exchange { name: name.into() };
    let event = change(&mut state, exchange.clone()).expect("exchange").event.expect("an event");
    assert!(message(&state).contains("`pollux restore shop --undo`"), "{}", message(&state));
    let shop = &state.instances["shop"];
    assert_eq!((&shop.endpoint, &shop.shards), (&former.endpoint, &restored));
    assert_eq!(shop.settings.users, former.settings.users, "settings stay those of the name");
    assert!(restored.iter().all(|id| state.shards[id].instance == "shop"));
    assert_eq!(state.proxies_of("shop").count(), 1);
    let described = state.description_of(shop).expect("a description");
    let first = former.shards[0];
    assert_eq!((described.id, described.timeline), (Some(first), restored[0]), "a new timeline");
    assert_eq!(described.earlier, [first]);
    assert!(state.replacing.is_empty() && !state.instances.contains_key(name));
    refusal(&mut state, exchange.clone());

    // The same in the other direction.
    let (number, gone) = state.newest_deleted("shop", |gone| gone.is_replaced).expect("kept");
    assert_eq!((number, &gone.instance.shards), (event, &former.shards));
    let back = Undeletion {
        number,
        name: name.into(),
        endpoint: "host:6500".into(),
        taken: BTreeSet::new(),
        ended: former.shards.iter().copied().collect(),
        replaces: Some("shop".into()),
    };
    change(&mut state, BackupChange::Undelete(Box::new(back))).expect("back");
    change(&mut state, exchange).expect("exchange");
    let shop = &state.instances["shop"];
    assert_eq!(shop.shards, former.shards);
    let described = state.description_of(shop).expect("a description");
    let names: Vec<&str> = described.former.iter().map(|former| former.name.as_str()).collect();
    assert_eq!((described.id, &described.earlier[..]), (Some(first), &restored[..1]));
    assert_eq!(names, ["shop"], "for who wants to know what it had before");
    assert_eq!(
        state.newest_deleted("shop", |_| true).map(|it| &it.1.instance.shards),
        Some(&restored)
    );
}

#[test]
fn an_erasure_takes_the_replaced_timelines_of_a_deleted_instance() {
    let mut state = sharded::world();
    let name = "shop.restored";
    change(&mut state, restoration(name, halves(), Some("shop"))).expect("restore");
    let restored = state.instances[name].shards[0];
    change(&mut state, BackupChange::Exchange { name: name.into() }).expect("exchange");
    let erased =
        |state: &State| planner::restore::erasure(state, "shop").expect("possible").0.deleted;
    state.seeds.clear();
    let mut of_0_2 = state.clone();
    of_0_2.backups.get_mut("shop").expect("settings").id = None;
    assert!(erased(&state).is_empty() && erased(&of_0_2).is_empty(), "the instance runs");
    discard(&mut state, "shop");
    let command = create("shop", 1, "host:6400");
    state.apply(&planner::state::Proposal { at: UnixMs(9), command }).expect("the name is free");
    assert_eq!(erased(&state), [SHARD, restored].into());
}

#[test]
fn the_store_of_a_deleted_instance_is_remembered() {
    let (mut state, store) = (sharded::world(), "shared:/backups");
    let policy = BackupPolicy { store: store.into(), ..BackupPolicy::default() };
    let set = BackupChange::SetPolicy { instance: "shop".into(), policy, by: String::new() };
    change(&mut state, set).expect("a store");
    let mut kept = state.clone();
    let number = discard(&mut kept, "shop");
    change(&mut kept, BackupChange::Purge { number }).expect("after 7 days");
    apply(&mut state, Command::DeleteInstance { name: "shop".into() }).expect("at once");
    apply(&mut state, Command::PurgeInstance { name: "shop".into() }).expect("gone");
    for state in [state, kept] {
        assert_eq!(state.store_of("shop"), store);
        assert!(planner::restore::erasure(&state, "shop").expect("possible").1.contains(store));
    }
}

fn removal(opid: u64, at: u64) -> Removal {
    Removal {
        before: Position { epoch: Epoch(1), opid },
        at_ms: UnixMs(at),
        command: "FLUSHALL".into(),
        user: "default".into(),
        client: "10.0.0.9:4711".into(),
        keys: 10,
        keys_before: 12,
    }
}

#[test]
fn people_hear_once_who_removed_many_keys_and_how_to_undo_it() {
    let note = |instance: &str, removals: &[(u32, Removal)]| {
        let removals = removals.iter().cloned().map(|(id, it)| (ShardId(id), it)).collect();
        Command::from(RecoveryChange::NoteRemovals { instance: instance.into(), removals })
    };
    let mut state = state::world();
    let removals = [(SHARD, removal(4711, 1_000))].into();
    let flush = BackupChange::NoteRemovals { instance: "cache".into(), removals };
    let mut older = state.clone();
    change(&mut older, flush.clone()).expect("news");
    assert!(message(&older).ends_with("--op 1-4711 --in-place`"), "as 0.2.0 applies it");
    apply(&mut state, note("cache", &[(0, removal(4711, 1_000))])).expect("news");
    assert_eq!(
        message(&state),
        "FLUSHALL by user default from 10.0.0.9:4711 removed 10 of 12 keys of cache. To undo it: \
         `pollux restore cache --op 1-4711 --timeline shard-0 --in-place`"
    );
    assert_eq!(state.events.back().map(|event| event.kind), Some(EventKind::KeysRemoved));
    refusal(&mut state, flush);

    let mut state = sharded::world();
    let removals = [(0, removal(7, 1_795_263_296_789)), (2, removal(9, 1_795_263_296_795))];
    let mut timed = state.clone();
    apply(&mut state, note("shop", &removals)).expect("news");
    let told = message(&state);
    let removals = removals.map(|(id, it)| (ShardId(id), it)).into();
    apply(&mut timed, Command::NoteTimedRemovals { instance: "shop".into(), removals })
        .expect("news");
    let at_ms = timed.events.back().map(|event| event.at_ms.0);
    assert_eq!((message(&timed), at_ms), (message(&state), Some(1_795_263_296_788)));
    assert!(told.contains("removed 20 of 24 keys"), "{told}");
    let place =
        "--at 2026-11-21T12:14:56.788Z --shard-ops shard-0:1-7,shard-2:1-9 --timeline shard-0";
    assert!(told.contains(place), "before the first: {told}");
}

#[test]
fn a_backup_is_ordered_with_digests_and_one_at_a_time() {
    let mut state = state::world();
    let order = |id: &str, due: Option<u64>| BackupChange::Order {
        instance: "cache".into(),
        id: id.into(),
        due: due.map(UnixMs),
    };
    change(&mut state, order("cache-1", Some(60_000))).expect("order");
    assert!(state.shards[&SHARD].is_verifying);
    // Each host has its own store: one node of each archives.
    let archived: BTreeMap<NodeId, Option<String>> = ["a", "b"]
        .into_iter()
        .flat_map(|host| orders(&state, host))
        .filter_map(|order| Some((order.node, order.archive?.backup.map(|backup| backup.id))))
        .collect();
    let id = Some("cache-1".to_owned());
    assert_eq!(archived, BTreeMap::from([(NodeId(1), id.clone()), (NodeId(2), id)]));
    refusal(&mut state, order("cache-2", None));
    let end = |is_made| BackupChange::End {
        instance: "cache".into(),
        id: "cache-1".into(),
        is_made,
        what: "3 keys".into(),
    };
    change(&mut state, end(true)).expect("made");
    assert_eq!(message(&state), "backup cache-1 is made: 3 keys");
    refusal(&mut state, order("cache-1", Some(60_000)));
    refusal(&mut state, end(false));
    // The clock was ahead then.
    change(&mut state, order("cache-0", Some(30_000))).expect("order");
}

#[test]
fn hosts_look_after_the_store_that_the_policy_names() {
    let mut state = state::world();
    let archives = |state: &State| {
        let orders = orders(state, "a").into_iter();
        orders.filter_map(|order| order.archive).map(|archive| archive.policy.store).collect()
    };
    let stores: Vec<String> = archives(&state);
    assert_eq!(stores, [""]);
    let mut set = |store: &str, window_seconds: u64, schedule: &str| {
        let policy = BackupPolicy {
            store: store.into(),
            window_seconds,
            schedule: schedule.into(),
            ..BackupPolicy::default()
        };
        let (instance, by) = ("cache".to_owned(), "a test".to_owned());
        change(&mut state, BackupChange::SetPolicy { instance, policy, by }).expect("set");
        (archives(&state), message(&state).to_owned())
    };
    let (stores, told) = set("s3://bucket", 3_600, "0 3 * * *");
    assert_eq!(stores, ["s3://bucket"], "the master alone, as no replica is in sync");
    assert!(told.contains("store s3://bucket") && told.contains("any second of 1 h"), "{told}");
    // What the store has from before is still shown, and goes when it is too old.
    assert_eq!(set("", 0, "off").0, [""]);
}

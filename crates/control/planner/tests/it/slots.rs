//! Slots change their shard: what the state accepts, and what nodes are told.

use std::collections::BTreeSet;

use api::{Edition, EventKind, HostReport, MoveTask};
use base::{Epoch, ShardId, SlotSet, Tick};
use planner::edition::model::Conversion;
use planner::observed::Observed;
use planner::orders::proxy_orders;
use planner::reconcile::decide;
use planner::resharding::model::{MovePhase, SlotChange};
use planner::resharding::routes::routes;
use planner::state::{Applied, Command, Rejected, State};
use planner::status::status;
use serde_json::json;

use crate::sharded::{order, promote, world};
use crate::state::apply;
use crate::world::CLUSTER;

const IDS: [ShardId; 3] = [ShardId(0), ShardId(1), ShardId(2)];

fn change(state: &mut State, change: SlotChange) -> Result<Applied, Rejected> {
    apply(state, Command::ChangeSlots(change))
}

fn set_shards(state: &mut State, shards: u16) -> Result<Applied, Rejected> {
    let (silent, taken) = (BTreeSet::new(), BTreeSet::new());
    let (name, hash_seeds) = ("shop".to_owned(), vec![7; usize::from(shards)]);
    change(state, SlotChange::SetShards { name, shards, hash_seeds, silent, taken })
}

/// Three shards with masters, of which two are to stay: the last one goes.
fn shrinking() -> State {
    let mut state = world();
    for (shard, node) in [(0, 1), (1, 3), (2, 5)] {
        promote(&mut state, shard, node);
    }
    set_shards(&mut state, 2).expect("fewer shards");
    state
}

fn begin(state: &mut State, from: usize, to: usize, slots: &str) -> Result<Applied, Rejected> {
    let epoch = |id: ShardId| state.shards[&id].epoch;
    let (from, to) = (IDS[from], IDS[to]);
    let (from_epoch, to_epoch) = (epoch(from), epoch(to));
    let slots: SlotSet = slots.parse().expect("slots");
    change(state, SlotChange::BeginMove { from, from_epoch, to, to_epoch, slots })
}

fn fence(state: &mut State, id: u64, fenced: bool) -> Result<Applied, Rejected> {
    change(state, SlotChange::FenceMove { id, fenced })
}

/// The revision at which the giving shard began to hold commands.
fn fenced_at(state: &State, id: u64) -> u64 {
    match state.moves.get(&id).map(|one| one.phase) {
        Some(MovePhase::Fence { revision }) => revision,
        Some(MovePhase::Copy) | None => 0,
    }
}

/// In these epochs.
fn commit(state: &mut State, id: u64, epochs: (u64, u64)) -> Result<Applied, Rejected> {
    let fence = fenced_at(state, id);
    let to_version = state.moves.get(&id).map_or(0, |one| state.shards[&one.to].set_version);
    let (from_epoch, to_epoch) = (Epoch(epochs.0), Epoch(epochs.1));
    change(state, SlotChange::CommitMove { id, fence, from_epoch, to_epoch, to_version })
}

fn tasks(state: &State, node: u32) -> Vec<&'static str> {
    order(state, node).moves.iter().map(|order| order.task.name()).collect()
}

#[test]
fn slots_belong_to_the_giver_until_the_commit() {
    let mut state = shrinking();
    let gone = "10923-13652";
    begin(&mut state, 2, 0, "0-9").expect_err("these are another's");
    begin(&mut state, 2, 0, gone).expect("a move");
    begin(&mut state, 2, 1, "16000").expect_err("it gives to one at a time");
    assert_eq!((tasks(&state, 5), tasks(&state, 6)), (vec!["give"], vec!["give"]));
    let moving = |state: &State| routes(state, "a")["shop"].moving.to_string();
    assert_eq!(moving(&state), gone, "proxies know before anything is held");
    let taken = order(&state, 1).moves.remove(0);
    let MoveTask::Take { from, shard } = taken.task else { panic!("{taken:?}") };
    assert_eq!((from.node.0, shard, taken.slots.to_string()), (5, IDS[2], gone.to_owned()));
    assert!(tasks(&state, 3).is_empty());

    commit(&mut state, 1, (1, 1)).expect_err("clients may write");
    fence(&mut state, 1, true).expect("fence");
    assert!(order(&state, 5).hurried && order(&state, 1).hurried && !order(&state, 3).hurried);
    commit(&mut state, 1, (1, 2)).expect_err("another master");
    let former = fenced_at(&state, 1);
    fence(&mut state, 1, false).expect("commands go on");
    fence(&mut state, 1, true).expect("fence");
    let before = state.clone();
    let (fence, to_version) = (fenced_at(&state, 1), state.shards[&IDS[0]].set_version);
    for (fence, to_version, why) in
        [(fence, to_version + 1, "another set of nodes"), (former, to_version, "an earlier fence")]
    {
        let (from_epoch, to_epoch) = (Epoch(1), Epoch(1));
        let late = SlotChange::CommitMove { id: 1, fence, from_epoch, to_epoch, to_version };
        change(&mut state, late).expect_err(why);
    }
    assert_eq!(state, before);
    commit(&mut state, 1, (1, 1)).expect("commit");
    let slots = |id: usize| state.shards[&IDS[id]].slots.to_string();
    assert_eq!([slots(0), slots(2)], ["0-5460,10923-13652", "13653-16383"].map(str::to_owned));
    assert_eq!((tasks(&state, 5), tasks(&state, 1)), (vec!["drop"], Vec::new()));
    assert_eq!(moving(&state), "");
    commit(&mut state, 1, (1, 1)).expect_err("only once");
}

#[test]
fn a_move_ends_with_either_mastership() {
    for (shard, node) in [(0, 2), (2, 6)] {
        let mut state = shrinking();
        begin(&mut state, 2, 0, "10923-13652").expect("a move");
        fence(&mut state, 1, true).expect("fence");
        promote(&mut state, shard, node);
        assert!(tasks(&state, 1).is_empty() && tasks(&state, 5).is_empty(), "nothing is held");
        for epochs in [(1, 1), (1, 2), (2, 1)] {
            commit(&mut state, 1, epochs).expect_err("another master");
        }
        let given_up = SlotChange::GiveUpMove { id: 1, reason: "because".into() };
        change(&mut state, given_up).expect("give it up");
        assert_eq!(tasks(&state, 1), ["drop"], "what was copied");
        begin(&mut state, 2, 0, "10923-13652").expect_err("it has something left");
        let epoch = state.shards[&IDS[0]].epoch;
        change(&mut state, SlotChange::EndLeftover { id: 1, epoch }).expect("removed");
        begin(&mut state, 2, 0, "10923-13652").expect("again");
        assert_eq!(order(&state, 1).moves[0].id, 2, "under another number");
    }
}

#[test]
fn a_shard_without_slots_is_forgotten() {
    let mut state = shrinking();
    let forget = |shard: usize| SlotChange::ForgetShard { shard: IDS[shard], epoch: Epoch(1) };
    change(&mut state, forget(2)).expect_err("it has slots");
    for (id, to, slots) in [(1, 0, "10923-13653"), (2, 1, "13654-16383")] {
        begin(&mut state, 2, to, slots).expect("a move");
        fence(&mut state, id, true).expect("fence");
        commit(&mut state, id, (1, 1)).expect("commit");
    }
    let routed = |state: &State| routes(state, "a")["shop"].shards.len();
    assert_eq!(routed(&state), 2, "clients have no business there");
    change(&mut state, SlotChange::EndScaling { name: "shop".into() }).expect_err("it is there");
    change(&mut state, forget(1)).expect_err("it stays");
    change(&mut state, forget(2)).expect("forget it");
    assert_eq!((state.shards.len(), state.nodes.len(), state.deleted_nodes.len()), (2, 4, 2));
    change(&mut state, SlotChange::EndScaling { name: "shop".into() }).expect("done");
    assert_eq!(state.events.back().map(|event| event.kind), Some(EventKind::ScalingEnded));
    set_shards(&mut state, 2).expect_err("it has so many");
    set_shards(&mut state, 3).expect("one more");
    let added = &state.shards[&ShardId(3)];
    assert_eq!((added.nodes.len(), added.slots.is_empty(), added.hash_seed), (2, true, 7));
}

#[test]
fn nothing_moves_in_an_instance_that_is_deleted_or_restored() {
    let mut state = shrinking();
    begin(&mut state, 2, 0, "10923-13652").expect("a move");
    fence(&mut state, 1, true).expect("fence");
    let restored = state.clone().after_loss();
    apply(&mut state, Command::DeleteInstance { name: "shop".into() }).expect("delete");
    commit(&mut state, 1, (1, 1)).expect_err("it is over");
    begin(&mut state, 2, 0, "10923-13652").expect_err("nor does another begin");
    for state in [&state, &restored] {
        assert!(state.moves.is_empty() && state.leftovers.is_empty() && state.scalings.is_empty());
    }
    assert!(restored.moves_made > 1, "numbers are never reused");
    apply(&mut state, Command::PurgeInstance { name: "shop".into() }).expect("purge");
    assert!(state.shards.is_empty() && state.nodes.is_empty());
}

/// There are no routes then, so nobody would hear of the commit.
#[test]
fn no_slots_move_while_a_master_is_not_known() {
    let mut state = shrinking();
    state.shards.get_mut(&IDS[1]).expect("a shard").unsettled = true;
    assert!(!routes(&state, "a").contains_key("shop"));
    let told = status(&state, &Observed::new(Tick(0)), Tick(0)).instances;
    let shop = told.into_iter().find(|one| one.name == "shop").expect("an instance");
    assert_eq!(shop.scaling.expect("it shrinks").waits, ["all masters to be known again"]);
}

/// Slots have moved, and a shard was made, after the backup which is now the state.
#[test]
fn hosts_remember_which_shard_has_which_slots() {
    let mut state = world().after_loss();
    set_shards(&mut state, 2).expect_err("it is not known where the slots are");
    let route = |shard: &str, slots: &str| json!({"shard": shard, "slots": slots, "master": null, "replicas": []});
    let shards = [route("shard-0", "0-99"), route("shard-9", "100-16383")];
    let mut observed = Observed::new(Tick(0));
    let recalled = |state: &State, observed: &Observed| {
        let plan = decide(state, observed, Tick(0)).into_iter();
        plan.filter(|command| matches!(command, Command::RecallSlots { .. })).collect::<Vec<_>>()
    };
    for (host, version) in [("a", 3), ("b", 7), ("c", 5)] {
        assert!(recalled(&state, &observed).is_empty(), "host {host} may know more");
        let told = status(&state, &observed, Tick(0)).warnings;
        let hint = format!("which slots now; they wait for host {host} to report");
        assert!(told.iter().any(|text| text.contains(&hint)), "{told:?}");
        let shards = if version == 7 { &shards[..] } else { &shards[..1] };
        let report = json!({
            "cluster": CLUSTER, "host": host, "agent": {"start": 1, "pid": 1, "seq": 1}, "nodes": [],
            "revision": state.revision, "routes": {"shop": {"version": version, "shards": shards}},
        });
        let report: HostReport = serde_json::from_value(report).expect("a report");
        observed.accept(CLUSTER, &state, &report, Tick(0)).expect("a good report");
    }
    let plan = recalled(&state, &observed);
    assert_eq!(plan.len(), 1);
    apply(&mut state, plan[0].clone()).expect("recall");
    let slots: Vec<String> = state.shards.values().map(|shard| shard.slots.to_string()).collect();
    assert_eq!(slots, ["0-99", "", "", "100-16383"]);
    assert!(state.shards[&ShardId(9)].unsettled && state.unsure.is_empty());
    assert_eq!(state.instances["shop"].shards.last(), Some(&ShardId(9)));
}

#[test]
fn an_instance_becomes_another_edition_when_the_other_side_is_ready() {
    let mut state = shrinking();
    let start = |edition: Edition| Command::StartConversion {
        name: "shop".into(),
        edition,
        proxies: 2,
        silent: BTreeSet::new(),
    };
    let end = || Command::EndConversion { name: "shop".into(), taken: BTreeSet::new() };
    let refused = apply(&mut state, start(Edition::Standard)).expect_err("slots are moving");
    assert!(
        refused.to_string().contains("is being scaled, which excludes a change of"),
        "{refused}"
    );

    let mut state = crate::state::world();
    let start = |edition: Edition| Command::StartConversion {
        name: "cache".into(),
        edition,
        proxies: 2,
        silent: BTreeSet::new(),
    };
    let end_it = || Command::EndConversion { name: "cache".into(), taken: BTreeSet::new() };
    apply(&mut state, end()).expect_err("there is no such instance");
    apply(&mut state, end_it()).expect_err("it has not begun");
    apply(&mut state, start(Edition::Cluster)).expect("to the cluster edition");
    let is_cluster = |state: &State| state.instances["cache"].edition == Edition::Cluster;
    assert!(!is_cluster(&state) && order(&state, 1).client.is_none(), "the master serves");
    assert_eq!((proxy_orders(&state, "a").len(), proxy_orders(&state, "b").len()), (1, 1));
    assert!(routes(&state, "a").is_empty(), "proxies take no clients yet");
    apply(&mut state, start(Edition::Standard)).expect("back");
    assert!(proxy_orders(&state, "a").is_empty());

    apply(&mut state, start(Edition::Cluster)).expect("again");
    apply(&mut state, end_it()).expect("the proxies are ready");
    assert!(is_cluster(&state) && order(&state, 1).client.is_some());
    assert_eq!(routes(&state, "a")["cache"].shards.len(), 1);
    apply(&mut state, start(Edition::Standard)).expect("back again");
    assert!(is_cluster(&state) && proxy_orders(&state, "a").is_empty(), "clients are let go");
    apply(&mut state, end_it()).expect("they have left");
    assert!(!is_cluster(&state) && order(&state, 1).client.is_none() && state.proxies.is_empty());
    assert_eq!(state.conversions["cache"], Conversion::HadProxies);
    assert!(routes(&state, "a")["cache"].shards.is_empty(), "it is over");
}

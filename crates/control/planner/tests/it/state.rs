//! Applying commands: what they change, and when they are refused.

use std::collections::BTreeMap;

use api::{
    Agent, Capabilities, Cause, Edition, Ending, EventKind, HostReport, MoveRecord, NodeReport,
    Place, ProcessId, ProcessState, ReportNumber, Role, Source,
};
use base::{ClusterId, Durability, Epoch, Incarnation, NodeId, ShardId, UnixMs};
use planner::hosts::model::Invite;
use planner::orders::{orders, removals};
use planner::state::{Applied, Command, Mastership, Proposal, Rejected, State, SwitchoverPhase};

const SHARD: ShardId = ShardId(0);

pub(crate) fn apply(state: &mut State, command: Command) -> Result<Applied, Rejected> {
    state.apply(&Proposal { at: UnixMs(1), command })
}

pub(crate) fn create(name: &str, replicas: u8, endpoint: &str) -> Command {
    Command::CreateInstance {
        name: name.into(),
        edition: Edition::Standard,
        replicas,
        endpoint: endpoint.into(),
        params: BTreeMap::new(),
        durability: Durability::Async,
        hash_seed: 5,
        share_hosts: true,
        silent: Default::default(),
    }
}

pub(crate) fn record(cause: Cause) -> MoveRecord {
    MoveRecord::new(cause, "because".into())
}

fn promote(from_epoch: u64, node: u32, cause: Cause) -> Command {
    Command::Promote {
        shard: SHARD,
        from_epoch: Epoch(from_epoch),
        node: NodeId(node),
        process: ProcessId { pid: node, started: 1 },
        report: ReportNumber::default(),
        record: record(cause),
    }
}

/// One instance of three nodes on two hosts, the first of them master in epoch 1.
pub(crate) fn world() -> State {
    let mut state = State::default();
    for host in ["a", "b"] {
        apply(&mut state, Command::JoinHost { host: host.into(), place: Place::default() })
            .expect("join");
    }
    apply(&mut state, create("cache", 2, "127.0.0.1:7000")).expect("create");
    for node in 1..=3 {
        let address = format!("127.0.0.1:{}", 8000 + node);
        apply(&mut state, Command::SetAddress { node: NodeId(node), address }).expect("address");
    }
    apply(&mut state, promote(0, 1, Cause::First)).expect("promote");
    state
}

#[test]
fn an_instance_follows_its_source_from_the_beginning_to_the_cutover() {
    let mut state = world();
    let source = Source {
        host: "old".into(),
        port: 6379,
        user: String::new(),
        password: "secret".into(),
        ending: Ending::No,
    };
    let from = |instance: Command| Command::CreateFrom {
        instance: Box::new(instance),
        source: source.clone(),
    };
    let told = |state: &State| {
        let orders = orders(state, "a");
        orders.into_iter().find(|order| order.instance == "shop").and_then(|order| order.source)
    };
    apply(&mut state, from(create("cache", 1, "127.0.0.1:7001"))).expect_err("it has data");
    assert!(state.sources.is_empty(), "nothing is left of a command that was refused");
    apply(&mut state, from(Command::DeleteInstance { name: "cache".into() })).expect_err("no");
    apply(&mut state, from(create("shop", 1, "127.0.0.1:7001"))).expect("create");
    assert_eq!(told(&state), Some(source.clone()));
    let end = Command::EndSource { name: "shop".into() };
    apply(&mut state, end.clone()).expect_err("its source takes writes");
    let ending = |name: &str| Command::SetEnding { name: name.into(), ending: Ending::Fence };
    apply(&mut state, ending("cache")).expect_err("it follows nobody");
    apply(&mut state, ending("shop")).expect("to end");
    assert_eq!(told(&state).map(|source| source.ending), Some(Ending::Fence));
    assert!(state.clone().after_loss().sources.is_empty(), "it may have taken writes since");

    apply(&mut state, end.clone()).expect("cut over");
    assert_eq!(told(&state), None);
    apply(&mut state, end).expect_err("only once");
    let event = state.events.back().expect("an event");
    assert!(event.message.contains("redis://old:6379") && !event.message.contains("secret"));
}

/// What happened after the backup may have used any of the next numbers.
#[test]
fn a_state_from_a_backup_gives_no_number_twice_and_names_no_master() {
    let backup = world();
    let mut state = State::default();
    let restore = |state: State| Command::Restore { state: Box::new(state), from: "a file".into() };
    apply(&mut state, restore(backup.clone().after_loss())).expect("restore");
    let again = apply(&mut state, restore(backup.clone().after_loss()));
    assert!(matches!(again, Err(Rejected::Conflict(_))), "{again:?}");
    assert!(state.revision > backup.revision + 1_000_000 && state.events_made > 1_000_000);
    let shard = &state.shards[&SHARD];
    assert!(shard.unsettled && shard.mastership == Mastership::Vacant);
    assert_eq!(state.unknown_nodes, Some((NodeId(4), NodeId(1003))));

    let adopt = |node: u32, host: &str| Command::AdoptNode {
        node: NodeId(node),
        shard: SHARD,
        host: host.into(),
        incarnation: Incarnation(1),
        had_data: true,
    };
    apply(&mut state, adopt(7, "b")).expect("found");
    apply(&mut state, adopt(7, "b")).expect_err("known by now");
    apply(&mut state, adopt(8, "c")).expect_err("an unknown host");
    let settle = |node: u32| Command::Settle {
        shard: SHARD,
        from_epoch: Epoch(1),
        epoch: Epoch(9),
        node: NodeId(node),
        acts: Some(ProcessId { pid: node, started: 1 }),
        report: ReportNumber::default(),
        reason: "it acts".into(),
    };
    apply(&mut state, settle(9)).expect_err("nobody knows it");
    apply(&mut state, settle(7)).expect("settled");
    assert_eq!(state.shards[&SHARD].master(), Some(NodeId(7)));
    apply(&mut state, promote(9, 2, Cause::ProcessDied)).expect_err("it is not in sync yet");
    apply(&mut state, promote(9, 7, Cause::ProcessDied)).expect("promote");
    let epoch = state.shards[&SHARD].epoch;
    assert!(epoch > Epoch(1000), "epochs that may have been used are left out: {epoch}");
    apply(&mut state, promote(epoch.0, 7, Cause::Forced)).expect("promote");
    assert_eq!(state.shards[&SHARD].epoch, epoch.next(), "once");
    apply(&mut state, create("new", 1, "127.0.0.1:7001")).expect("create");
    assert!(state.nodes.contains_key(&NodeId(1004)), "{:?}", state.nodes);
}

#[test]
fn only_a_replica_that_is_not_in_sync_may_lose_its_data() {
    let mut state = world();
    let lost = |epoch: u64, node: u32| Command::NoteDataLost {
        shard: SHARD,
        epoch: Epoch(epoch),
        node: NodeId(node),
        damage: None,
    };
    for node in 1..=3 {
        apply(&mut state, Command::NoteData { node: NodeId(node) }).expect("data");
    }
    add_in_sync(&mut state, 2);
    assert!(matches!(apply(&mut state, lost(1, 1)), Err(Rejected::Conflict(_))), "the master");
    assert!(matches!(apply(&mut state, lost(1, 2)), Err(Rejected::Conflict(_))), "in sync");
    assert!(matches!(apply(&mut state, lost(0, 3)), Err(Rejected::StaleEpoch { .. })));
    let applied = apply(&mut state, lost(1, 3)).expect("a replica that may start anew");
    let event = state.event(applied.event.expect("an event")).expect("kept");
    assert_eq!(event.kind, EventKind::DataLost);
    let had_data = |host| orders(&state, host).into_iter().map(|o| (o.node.0, o.had_data));
    let mut all: Vec<_> = ["a", "b"].into_iter().flat_map(had_data).collect();
    all.sort_unstable();
    assert_eq!(all, [(1, true), (2, true), (3, false)]);
}

fn add_in_sync(state: &mut State, node: u32) {
    let (shard, epoch, node) = (SHARD, Epoch(1), NodeId(node));
    apply(state, Command::JoinInSync { shard, epoch, node }).expect("join");
    let (version, reason) = (state.shards[&SHARD].set_version, String::from("why"));
    apply(state, Command::AddInSync { shard, epoch, node, version, reason }).expect("add");
}

#[test]
fn nobody_becomes_a_member_whom_the_master_does_not_count_with() {
    let mut state = world();
    let (shard, epoch, node) = (SHARD, Epoch(1), NodeId(2));
    let add = |version| {
        let reason = String::from("why");
        Command::AddInSync { shard, epoch, node, version, reason }
    };
    let refused = |state: &mut State, command| {
        let before = state.clone();
        assert!(matches!(apply(state, command), Err(Rejected::Conflict(_))));
        assert_eq!(*state, before);
    };
    let version = state.shards[&SHARD].set_version;
    refused(&mut state, add(version));
    apply(&mut state, Command::JoinInSync { shard, epoch, node }).expect("join");
    let version = state.shards[&SHARD].set_version;
    // It leaves and comes again: what the master said of the first time is worth nothing.
    let reason = String::from("why");
    apply(&mut state, Command::RemoveInSync { shard, epoch, node, reason }).expect("remove");
    refused(&mut state, add(version));
    apply(&mut state, Command::JoinInSync { shard, epoch, node }).expect("join");
    refused(&mut state, add(version));
    let set = state.shards[&SHARD].set(Durability::Sync);
    assert_eq!((set.members, set.joining), (vec![NodeId(1)], vec![node]));
    let version = state.shards[&SHARD].set_version;
    apply(&mut state, add(version)).expect("add");
}

#[test]
fn who_waits_for_replicas_does_not_wait_for_a_dead_master() {
    for (durability, cause, stays) in [
        (Durability::Async, Cause::ProcessDied, true),
        (Durability::Sync, Cause::ProcessDied, false),
        (Durability::Strict, Cause::MasterHung, false),
        // It is alive and has everything.
        (Durability::Sync, Cause::Requested, true),
        // So is one with a bad disk; a disk that stays bad is noticed as with any member.
        (Durability::Strict, Cause::DiskTrouble, true),
    ] {
        let mut state = world();
        add_in_sync(&mut state, 2);
        let name = String::from("cache");
        if durability != Durability::Async {
            let applied = apply(&mut state, Command::SetDurability { name, durability });
            let event = applied.expect("set").event.and_then(|id| state.event(id));
            assert_eq!(event.expect("an event").kind, EventKind::DurabilityChanged);
        }
        apply(&mut state, promote(1, 2, cause)).expect("promote");
        assert_eq!(state.shards[&SHARD].in_sync.contains(&NodeId(1)), stays, "{durability}");
    }
}

#[test]
fn only_members_of_the_in_sync_set_are_promoted() {
    let mut state = world();
    for cause in [Cause::ProcessDied, Cause::Requested, Cause::HostSilent] {
        let refused = apply(&mut state, promote(1, 2, cause));
        assert!(matches!(refused, Err(Rejected::Conflict(_))), "{refused:?}");
    }
    add_in_sync(&mut state, 2);
    apply(&mut state, promote(1, 2, Cause::ProcessDied)).expect("a member");
}

#[test]
fn nodes_are_spread_over_hosts() {
    let state = world();
    let hosts: Vec<&str> = state.nodes.values().map(|node| node.host.as_str()).collect();
    assert_eq!(hosts, ["a", "b", "a"]);
}

#[test]
fn names_endpoints_and_hosts_are_unique_and_needed() {
    let mut state = State::default();
    assert_eq!(apply(&mut state, create("x", 1, "e")), Err(Rejected::NoHost));
    let mut state = world();
    let before = state.clone();
    let exists = apply(&mut state, create("cache", 1, "127.0.0.1:7001"));
    assert_eq!(exists, Err(Rejected::InstanceExists("cache".into())));
    let taken = apply(&mut state, create("other", 1, "127.0.0.1:7000"));
    assert!(matches!(taken, Err(Rejected::EndpointTaken { .. })));
    assert_eq!(state, before, "a rejected command changes nothing");
}

#[test]
fn an_address_that_goes_with_a_master_is_for_one_instance_and_no_host() {
    let mut state = world();
    let place = |last: u8| Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
    for (host, last) in [("a", 1), ("b", 2)] {
        apply(&mut state, Command::PlaceHost { host: host.into(), place: place(last) })
            .expect("at");
    }
    apply(&mut state, create("x", 1, "vip:10.0.0.100:7001")).expect("a free address");
    for endpoint in ["vip:10.0.0.100:7002", "10.0.0.100:7002", "vip:10.0.0.2:7002"] {
        let refused = apply(&mut state, create("y", 1, endpoint));
        assert!(matches!(refused, Err(Rejected::Conflict(_))), "{endpoint}: {refused:?}");
    }
    let taken = apply(&mut state, create("y", 1, "vip:10.0.0.100:7001"));
    assert!(matches!(taken, Err(Rejected::EndpointTaken { .. })), "{taken:?}");

    let set =
        |endpoint: &str| Command::SetEndpoint { name: "cache".into(), endpoint: endpoint.into() };
    assert!(matches!(apply(&mut state, set("vip:10.0.0.1:7000")), Err(Rejected::Conflict(_))));
    let applied = apply(&mut state, set("vip:10.0.0.101:7000")).expect("set");
    let event = state.event(applied.event.expect("an event")).expect("kept");
    assert_eq!(event.message, "endpoint of cache: 10.0.0.101:7000 (was 127.0.0.1:7000)");
    let master = orders(&state, "a").into_iter().find(|order| order.node == NodeId(1));
    let master = master.expect("an order");
    let Role::Master { endpoint, .. } = master.role else { panic!("{:?}", master.role) };
    assert_eq!(endpoint, "vip:10.0.0.101:7000");
    assert_eq!(master.endpoint, "10.0.0.101:7000".parse().ok(), "where clients reach it");
    assert_eq!(master.readers, Some([10, 0, 0, 1].into()), "replicas are read from at their hosts");
    let instance = &state.instances["cache"];
    assert_eq!(state.endpoints(instance), ["10.0.0.101:7000"]);
    assert_eq!(instance.rebound("host").as_deref(), Some("host:7000"));
    assert_eq!(instance.rebound("vip:10.0.0.101"), None, "it is there already");
}

#[test]
fn an_epoch_is_for_one_promotion() {
    let mut state = world();
    add_in_sync(&mut state, 2);
    apply(&mut state, promote(1, 2, Cause::ProcessDied)).expect("promote");
    let late = apply(&mut state, promote(1, 3, Cause::ProcessDied));
    assert_eq!(late, Err(Rejected::StaleEpoch { current: Epoch(2), found: Epoch(1) }));
    assert_eq!(state.shards[&SHARD].master(), Some(NodeId(2)));
}

#[test]
fn the_target_of_a_switchover_is_hurried_while_writes_are_held() {
    let hurried = |state: &State| -> Vec<NodeId> {
        let all = ["a", "b"].into_iter().flat_map(|host| orders(state, host));
        all.filter(|order| order.hurried).map(|order| order.node).collect()
    };
    let mut state = world();
    add_in_sync(&mut state, 2);
    let (shard, epoch, target, cause) = (SHARD, Epoch(1), NodeId(2), Cause::Requested);
    let reason = String::new();
    let start = Command::StartSwitchover { shard, epoch, target, timeout_ms: 1000, cause, reason };
    let id = apply(&mut state, start).expect("start").event.expect("event");
    assert!(hurried(&state).is_empty(), "no client waits while the target catches up");
    apply(&mut state, Command::FenceSwitchover { shard, epoch, id }).expect("fence");
    assert_eq!(hurried(&state), [target]);
    let abort = Command::AbortSwitchover { shard, epoch, id, record: record(Cause::Requested) };
    for end in [abort, promote(1, 2, Cause::Requested)] {
        let mut state = state.clone();
        apply(&mut state, end).expect("end");
        assert!(hurried(&state).is_empty());
    }
}

#[test]
fn abort_and_promotion_exclude_each_other() {
    let switchover = |state: &mut State| {
        let (shard, epoch, target) = (SHARD, Epoch(1), NodeId(2));
        let start = Command::StartSwitchover {
            shard,
            epoch,
            target,
            timeout_ms: 1000,
            cause: Cause::Requested,
            reason: String::new(),
        };
        let id = apply(state, start).expect("start").event.expect("event");
        apply(state, Command::FenceSwitchover { shard, epoch, id }).expect("fence");
        let phase = state.shards[&SHARD].switchover.expect("under way").phase;
        assert_eq!(phase, SwitchoverPhase::Fence { revision: state.revision });
        Command::AbortSwitchover { shard, epoch, id, record: record(Cause::Requested) }
    };
    let mut state = world();
    let abort = switchover(&mut state);
    assert!(matches!(orders(&state, "a")[0].role, Role::Fenced { .. }));
    add_in_sync(&mut state, 2);
    apply(&mut state, promote(1, 2, Cause::Requested)).expect("promote");
    assert!(matches!(apply(&mut state, abort), Err(Rejected::StaleEpoch { .. })));

    let mut state = world();
    let abort = switchover(&mut state);
    apply(&mut state, abort.clone()).expect("abort");
    assert!(matches!(orders(&state, "a")[0].role, Role::Master { .. }));
    assert!(matches!(apply(&mut state, abort), Err(Rejected::Conflict(_))));
}

#[test]
fn the_master_stays_in_the_in_sync_set() {
    let mut state = world();
    let (shard, epoch, reason) = (SHARD, Epoch(1), String::from("why"));
    let remove = |node| Command::RemoveInSync { shard, epoch, node, reason: reason.clone() };
    assert!(matches!(apply(&mut state, remove(NodeId(1))), Err(Rejected::Conflict(_))));
    add_in_sync(&mut state, 2);
    apply(&mut state, remove(NodeId(2))).expect("remove");
}

#[test]
fn forcing_forgets_who_was_in_sync() {
    let mut state = world();
    apply(&mut state, promote(1, 3, Cause::Forced)).expect("promote");
    let in_sync: Vec<NodeId> = state.shards[&SHARD].in_sync.iter().copied().collect();
    assert_eq!(in_sync, [NodeId(3)]);
}

#[test]
fn orders_follow_the_mastership() {
    let mut state = world();
    let role = |state: &State, host: &str, at: usize| orders(state, host)[at].role.clone();
    let replica = Role::Replica { master: NodeId(1), address: "127.0.0.1:8001".into() };
    assert_eq!(role(&state, "b", 0), replica);
    let suspect = Command::Suspect {
        shard: SHARD,
        epoch: Epoch(1),
        cause: Cause::MasterHung,
        record: record(Cause::MasterHung),
    };
    apply(&mut state, suspect).expect("suspect");
    assert_eq!((role(&state, "a", 0), role(&state, "b", 0)), (Role::Killed, replica));
    let vacate =
        Command::Vacate { shard: SHARD, epoch: Epoch(1), record: record(Cause::MasterHung) };
    apply(&mut state, vacate).expect("vacate");
    assert_eq!(state.shards[&SHARD].mastership, Mastership::Vacant);
    assert_eq!(role(&state, "a", 0), Role::Wait);
    apply(&mut state, Command::DeleteInstance { name: "cache".into() }).expect("delete");
    assert_eq!(role(&state, "b", 0), Role::Removed);
    apply(&mut state, Command::PurgeInstance { name: "cache".into() }).expect("purge");
    assert_eq!(orders(&state, "a"), []);
    assert_eq!(state.nodes_made, 3, "numbers are never reused");
}

/// A host that has directories of these nodes.
fn returned(host: &str, nodes: &[(u32, ProcessState)]) -> HostReport {
    let told = |(node, process): &(u32, ProcessState)| NodeReport {
        process: process.clone(),
        ..NodeReport::absent(NodeId(*node))
    };
    let agent = Agent { start: 1, pid: 1, seq: 1, ..Agent::default() };
    HostReport {
        nodes: nodes.iter().map(told).collect(),
        ..HostReport::new(ClusterId(1), host, agent)
    }
}

#[test]
fn only_data_of_deleted_instances_is_removed_from_a_host_that_returns() {
    use ProcessState::{Absent, Removed};
    const NONE: [u32; 0] = [];
    let removed = |state: &State, host: &str, nodes: &[(u32, ProcessState)]| {
        let orders = removals(state, &returned(host, nodes));
        assert!(orders.iter().all(|order| order.role == Role::Removed));
        orders.iter().map(|order| order.node.0).collect::<Vec<_>>()
    };
    let all = [(1, Absent), (2, Absent), (3, Absent), (4, Absent)];
    let mut deleted = world();
    let on_b: Vec<u32> = deleted.nodes_of("b").map(|node| node.id.0).collect();
    assert!(!on_b.is_empty());
    let mut lost = deleted.clone();

    apply(&mut deleted, Command::DeleteInstance { name: "cache".into() }).expect("delete");
    assert_eq!(removed(&deleted, "b", &all), NONE, "its usual orders say it");
    apply(&mut deleted, Command::PurgeInstance { name: "cache".into() }).expect("purge");
    assert_eq!(removed(&deleted, "b", &all), on_b);
    assert_eq!(removed(&deleted, "c", &all), NONE, "they were not on this host");
    assert_eq!(removed(&deleted, "b", &[(on_b[0], Removed)]), NONE);

    // Its data may turn out to be the last copy.
    apply(&mut lost, Command::RemoveHost { host: "b".into(), lost: true }).expect("remove");
    assert_eq!(removed(&lost, "b", &all), NONE);
}

#[test]
fn discarded_ops_find_the_event_that_cost_them() {
    let mut state = world();
    add_in_sync(&mut state, 2);
    let mut lost = record(Cause::ProcessDied);
    lost.from = Some(NodeId(1));
    let promote = Command::Promote {
        shard: SHARD,
        from_epoch: Epoch(1),
        node: NodeId(2),
        process: ProcessId { pid: 2, started: 1 },
        report: ReportNumber::default(),
        record: lost,
    };
    let event = apply(&mut state, promote).expect("promote").event.expect("event");
    let note = Command::NoteDiscarded { node: NodeId(1), total: 12, last: 12 };
    apply(&mut state, note.clone()).expect("note");
    let event = state.event(event).expect("kept");
    assert_eq!(event.kind, EventKind::Failover);
    assert_eq!(event.record.as_ref().and_then(|record| record.discarded_ops), Some(12));
    assert!(matches!(apply(&mut state, note), Err(Rejected::Conflict(_))), "told once");
}

#[test]
fn a_token_is_good_until_its_time_is_over() {
    let mut state = State::default();
    let invite = Invite { hash: "h".into(), expires: UnixMs(100) };
    let admit = |host: &str| Command::AdmitHost {
        invite: "1".into(),
        host: host.into(),
        place: Place::default(),
    };
    let at = |state: &mut State, ms: u64, command: Command| {
        state.apply(&Proposal { at: UnixMs(ms), command })
    };
    at(&mut state, 1, Command::Invite { id: "1".into(), invite }).expect("invite");
    at(&mut state, 99, admit("a")).expect("in time");
    at(&mut state, 99, admit("a")).expect("asked again, the answer was lost");
    assert!(matches!(at(&mut state, 100, admit("b")), Err(Rejected::NotFound(_))));
    assert_eq!(state.hosts.len(), 1);
}

#[test]
fn a_name_with_nodes_belongs_to_its_host() {
    let mut state = world();
    let invite = Invite { hash: "h".into(), expires: UnixMs(100) };
    apply(&mut state, Command::Invite { id: "1".into(), invite }).expect("invite");
    let admit =
        Command::AdmitHost { invite: "1".into(), host: "a".into(), place: Place::default() };
    assert!(matches!(apply(&mut state, admit), Err(Rejected::Conflict(_))));
}

#[test]
fn a_host_with_nodes_goes_only_by_a_persons_word() {
    let mut state = world();
    let remove = |lost| Command::RemoveHost { host: "a".into(), lost };
    assert!(matches!(apply(&mut state, remove(false)), Err(Rejected::Conflict(_))));
    let shard = &state.shards[&SHARD];
    assert_eq!((shard.master(), shard.nodes.len()), (Some(NodeId(1)), 3));
    let gone: Vec<NodeId> = state.nodes_of("a").map(|node| node.id).collect();
    apply(&mut state, remove(true)).expect("lost");
    let shard = &state.shards[&SHARD];
    // Only node 1 had what was acknowledged, so nobody follows it by himself.
    assert_eq!(shard.mastership, Mastership::Vacant);
    assert!(shard.in_sync.contains(&NodeId(1)) && !shard.nodes.contains(&NodeId(1)));
    assert_eq!((shard.nodes.len(), shard.nodes_wanted()), (3 - gone.len(), 3));
    let stays = shard.nodes[0];
    let refused = apply(&mut state, promote(1, stays.0, Cause::ProcessDied));
    assert!(matches!(refused, Err(Rejected::Conflict(_))));
    apply(&mut state, promote(1, stays.0, Cause::Forced)).expect("a person accepts the loss");
    let back = Command::JoinHost { host: "a".into(), place: Place::default() };
    assert!(matches!(apply(&mut state, back), Err(Rejected::Conflict(_))), "it was removed");
}

#[test]
fn a_node_leaves_only_a_shard_that_has_one_too_many() {
    let mut state = world();
    let retire = |node: u32| Command::RetireNode {
        shard: SHARD,
        epoch: Epoch(1),
        node: NodeId(node),
        reason: "because".into(),
    };
    let add = |host: &str| Command::AddNode {
        shard: SHARD,
        epoch: Epoch(1),
        host: host.into(),
        reason: "because".into(),
    };
    apply(&mut state, Command::JoinHost { host: "c".into(), place: Place::default() })
        .expect("join");
    assert!(matches!(apply(&mut state, retire(2)), Err(Rejected::Conflict(_))), "it is needed");
    assert!(matches!(apply(&mut state, add("a")), Err(Rejected::Conflict(_))), "it has one");
    apply(&mut state, add("c")).expect("a free host");
    assert!(matches!(apply(&mut state, add("c")), Err(Rejected::Conflict(_))), "one at a time");
    assert!(matches!(apply(&mut state, retire(1)), Err(Rejected::Conflict(_))), "the master");
    apply(&mut state, retire(2)).expect("one too many");
    let host = state.nodes[&NodeId(2)].host.clone();
    let order = orders(&state, &host).into_iter().find(|order| order.node == NodeId(2));
    assert_eq!(order.expect("an order").role, Role::Removed);
    let forget = |node| Command::ForgetNode { node: NodeId(node) };
    apply(&mut state, forget(2)).expect("removed");
    assert!(matches!(apply(&mut state, forget(3)), Err(Rejected::Conflict(_))));
    assert_eq!(state.shards[&SHARD].nodes, [1, 3, 4].map(NodeId));
}

#[test]
fn a_retired_node_on_an_older_disk_is_removed_while_its_shard_has_a_master() {
    let (mut state, node) = (world(), NodeId(2));
    let report = returned(&state.nodes[&node].host, &[(node.0, ProcessState::Absent)]);
    let removed = |state: &State| Vec::from_iter(removals(state, &report).iter().map(|it| it.node));
    apply(&mut state, Command::SetReplicas { name: "cache".into(), replicas: 1 }).expect("fewer");
    let retire = Command::RetireNode { shard: SHARD, epoch: Epoch(1), node, reason: String::new() };
    apply(&mut state, retire).expect("one too many");

    let mut released = state.clone();
    apply(&mut released, Command::ForgetNode { node }).expect("retired");
    assert!(released.deleted_nodes.is_empty(), "the log of a released version replays unchanged");

    apply(&mut state, Command::SetCapabilities { common: Capabilities::ALL }).expect("upgraded");
    apply(&mut state, Command::ForgetNode { node }).expect("retired");
    assert_eq!(removed(&state), [node]);

    let mut state = state.after_loss();
    assert!(removed(&state).is_empty(), "the node may have the last copy");
    apply(&mut state, Command::DeleteInstance { name: "cache".into() }).expect("delete");
    apply(&mut state, Command::PurgeInstance { name: "cache".into() }).expect("purge");
    assert_eq!(removed(&state), [node]);
}

#[test]
fn nodes_share_a_host_only_where_that_is_accepted() {
    let mut state = State::default();
    for (host, ip) in [("a", [10, 0, 0, 1]), ("b", [10, 0, 0, 2])] {
        let place = Place { address: Some(ip.into()), ..Place::default() };
        apply(&mut state, Command::JoinHost { host: host.into(), place }).expect("join");
    }
    let create = |share_hosts: bool, silent: &[&str]| {
        let mut command = create("cache", 1, "host:7000");
        if let Command::CreateInstance { share_hosts: share, silent: known, .. } = &mut command {
            *share = share_hosts;
            *known = silent.iter().map(|host| (*host).to_owned()).collect();
        }
        command
    };
    let refused = apply(&mut state, create(false, &["b"]));
    assert_eq!(refused, Err(Rejected::FewHosts { nodes: 2, hosts: 1 }));
    apply(&mut state, create(false, &[])).expect("two hosts");
    let hosts: Vec<&str> = state.nodes.values().map(|node| node.host.as_str()).collect();
    assert_eq!(hosts, ["a", "b"]);
    // The endpoint goes with the master.
    let instance = &state.instances["cache"];
    assert_eq!(state.endpoints(instance), ["10.0.0.1:7000", "10.0.0.2:7000"]);
    let taken = apply(&mut state, self::create("other", 1, "10.0.0.2:7000"));
    assert!(matches!(taken, Err(Rejected::EndpointTaken { .. })));
}

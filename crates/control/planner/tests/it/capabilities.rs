//! The common capabilities: which process blocks a capability, and when the leader commits the set.

use api::{Capabilities, Capability};
use base::{NodeId, ProxyId};
use planner::backups::model::BackupChange;
use planner::reconcile::decide;
use planner::restore::model::RecoveryChange;
use planner::state::{Command, State};
use planner::status::status;

use crate::state::{apply, create, world};
use crate::world::World;

const ALL: Capabilities = Capabilities::ALL;
const NONE: Capabilities = Capabilities::NONE;
/// The capabilities that an agent of 0.2.0 holds back.
const OF_AGENTS: &[Capability] = &[
    Capability::Json,
    Capability::Search,
    Capability::Bloom,
    Capability::StoreTasks,
    Capability::StoreEncryption,
    Capability::RoutedAddress,
    Capability::NetworkDrill,
    Capability::Regions,
    Capability::StoreChecks,
    Capability::RedisVersion,
    Capability::Upgrades,
    Capability::GlobalTransactions,
    Capability::ParallelMoves,
    Capability::Migrations,
    Capability::ProxyAddress,
    Capability::ProxyHandover,
    Capability::AutoGroups,
    Capability::ClientBound,
    Capability::NoDisk,
    Capability::Lrfu,
    Capability::UnicodeSearch,
    Capability::LiveTls,
    Capability::Relays,
    Capability::InstanceCertificates,
    Capability::Logs,
    Capability::TagPatterns,
    Capability::Feeds,
    Capability::Patches,
    Capability::DataFirstOrder,
    Capability::ProxyCache,
    Capability::KeyGroups,
    Capability::ProxyOrder,
    Capability::Transactions,
];

type Change = fn(&mut World);

fn set(capabilities: &[Capability]) -> Capabilities {
    capabilities.iter().fold(NONE, |set, capability| set | *capability)
}

/// Every process runs this version, and the log has a command that 0.2.0 cannot read.
fn upgraded() -> World {
    let mut world = World::read(
        "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
         node-1 host a runs 10 master 3 ready at 3-500 acts\n\
         node-2 host b runs 20 replica 3 ready at 3-500\n\
         host a\n\
         host b\n\
         proxies 1\n\
         proxy-1 host a serves",
    );
    let observed = &mut world.observed;
    observed.server_capabilities = (1..=3).map(|id| (id, Some(ALL))).collect();
    for host in observed.hosts.values_mut() {
        host.agent.capabilities = ALL;
    }
    for state in observed.nodes.values_mut().filter_map(|seen| seen.state.as_mut()) {
        state.capabilities = ALL;
    }
    for state in observed.proxies.values_mut().filter_map(|seen| seen.state.as_mut()) {
        state.capabilities = ALL;
    }
    world.desired.capabilities.used = Capability::Operations.into();
    world
}

/// The set that the leader commits next.
fn planned(world: &World) -> Option<Capabilities> {
    let plan = decide(&world.desired, &world.observed, world.now);
    plan.into_iter().find_map(|command| match command {
        Command::SetCapabilities { common } => Some(common),
        _ => None,
    })
}

fn old_server(world: &mut World) {
    world.observed.server_capabilities.insert(2, Some(Capability::Release02.into()));
}

fn silent_server(world: &mut World) {
    world.observed.server_capabilities.insert(2, None);
}

fn old_agent(world: &mut World) {
    let agent = &mut world.observed.hosts.get_mut("b").expect("host b").agent;
    (agent.version, agent.capabilities) = ("0.2.0".into(), NONE);
}

fn silent_agent(world: &mut World) {
    world.observed.hosts.remove("b");
}

fn old_node(world: &mut World) {
    let seen = world.observed.nodes.get_mut(&NodeId(2)).expect("node-2");
    let state = seen.state.as_mut().expect("a state");
    (state.takes_settings, state.capabilities) = (true, NONE);
}

fn old_proxy(world: &mut World) {
    let seen = world.observed.proxies.get_mut(&ProxyId(1)).expect("proxy-1");
    seen.state.as_mut().expect("a state").capabilities = NONE;
}

#[test]
fn a_process_holds_back_only_the_capabilities_that_concern_it() {
    use Capability::{
        ProxyOrder, RedisVersion, Release02, RouteQueries, SlotComparison, Transactions,
    };
    let of_agents = set(OF_AGENTS);
    let of_nodes = set(&[
        Capability::Json,
        Capability::Search,
        Capability::Bloom,
        SlotComparison,
        RouteQueries,
        Capability::Regions,
        RedisVersion,
        Capability::GlobalTransactions,
        Capability::ParallelMoves,
        Capability::Migrations,
        ProxyOrder,
        Capability::ProxyHandover,
        Capability::AutoGroups,
        Capability::ClientBound,
        Capability::NoDisk,
        Capability::Lrfu,
        Capability::UnicodeSearch,
        Capability::LiveTls,
        Capability::Relays,
        Capability::InstanceCertificates,
        Capability::TagPatterns,
        Capability::Feeds,
        Capability::Patches,
        Capability::DataFirstOrder,
        Capability::ProxyCache,
        Capability::KeyGroups,
        Transactions,
    ]);
    // The change, the committed set, the process that the status names, and the capabilities that are not common.
    let cases: [(Change, _, _, _); 8] = [
        (old_server, NONE, "config server 2", ALL - Release02),
        (old_agent, NONE, "agent of host b", of_agents),
        (old_agent, ALL, "agent of host b", of_agents),
        (old_node, ALL, "node-2 on host b", of_nodes),
        (
            old_proxy,
            ALL,
            "proxy-1 on host a",
            set(&[
                RouteQueries,
                Capability::ProxyHandover,
                Capability::Json,
                Capability::Search,
                Capability::Bloom,
                Capability::AutoGroups,
                Capability::ClientBound,
                Capability::NoDisk,
                Capability::Lrfu,
                Capability::UnicodeSearch,
                Capability::LiveTls,
                Capability::Relays,
                Capability::InstanceCertificates,
                Capability::TagPatterns,
                Capability::Feeds,
                Capability::DataFirstOrder,
                Capability::ProxyCache,
                Capability::KeyGroups,
                RedisVersion,
                ProxyOrder,
                Transactions,
            ]),
        ),
        (silent_agent, NONE, "agent of host b", of_agents | Release02),
        (silent_agent, ALL, "", NONE),
        (silent_server, ALL, "", NONE),
    ];
    for (change, committed, process, lacks) in cases {
        let mut world = upgraded();
        world.desired.capabilities.common = committed;
        change(&mut world);
        let found = status(&world.desired, &world.observed, world.now).capabilities;
        let named: String = found.missing.iter().map(|missing| missing.process.as_str()).collect();
        assert_eq!((named.as_str(), found.common), (process, ALL - lacks), "{committed:?}");
    }
}

#[test]
fn the_set_is_committed_only_where_that_cannot_prevent_a_roll_back() {
    let cases: [(&str, Change, _); 6] = [
        ("all are upgraded", |_| {}, Some(ALL)),
        ("it is committed already", |world| world.desired.capabilities.common = ALL, None),
        ("0.2.0 can read the whole log", |world| world.desired.capabilities.used = NONE, None),
        ("a config server runs 0.2.0", old_server, None),
        ("a config server may run 0.2.0", silent_server, None),
        ("an agent runs 0.2.0", old_agent, Some(ALL - set(OF_AGENTS))),
    ];
    for (case, change, expect) in cases {
        let mut world = upgraded();
        change(&mut world);
        assert_eq!(planned(&world), expect, "{case}");
    }
}

#[test]
fn a_command_needs_the_capabilities_of_the_commands_inside_it() {
    use Capability::{CommonSet, ExactRestore, Release02};
    let wrapped = |command: Command| Command::KeepApart { command: Box::new(command) };
    let exact = RecoveryChange::NoteRemovals { instance: "a".into(), removals: Default::default() };
    for (command, expect) in [
        (create("cache", 1, "host:7000"), NONE),
        (wrapped(create("cache", 1, "host:7000")), set(&[Release02])),
        (BackupChange::Purge { number: 1 }.into(), set(&[Release02])),
        (exact.clone().into(), set(&[ExactRestore])),
        (wrapped(exact.into()), set(&[Release02, ExactRestore])),
        (Command::SetCapabilities { common: NONE }, set(&[CommonSet])),
    ] {
        assert_eq!(command.capabilities(), expect, "{command:?}");
    }
}

#[test]
fn the_state_remembers_the_commands_that_0_2_0_cannot_read() {
    let mut state = world();
    apply(&mut state, Command::NoteMachine { host: "a".into(), machine: "m".into() }).expect("a");
    assert_eq!(state.capabilities.used, NONE);
    apply(&mut state, Command::SetCapabilities { common: ALL }).expect("a set");
    let stored = serde_json::to_string(&state).expect("json");
    let stored = serde_json::from_str::<State>(&stored).expect("a state").capabilities;
    assert_eq!((stored.common, stored.used), (ALL, set(&[Capability::CommonSet])));
}

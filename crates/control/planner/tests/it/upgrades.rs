//! Upgrades: the check, the next step in both directions, and the actions without a request.

use api::ProgramState::{Failed, Idle, New, Preparing, Previous, Ready};
use api::{
    Capabilities, Capability, LastExit, MaintenanceWindow, MetricsReport, MetricsSample, ProcessId,
    Program, ProgramReport, Sha256, UpgradeRequest, Usage,
};
use base::{NodeId, UnixMs};
use planner::state::Command;
use planner::upgrades::model::{Service, Step, Terms, UpgradeChange};
use planner::upgrades::plan::{self, Next};
use planner::upgrades::policy::{self, Due};

use crate::state::apply;
use crate::world::{CLUSTER, World};

const HEALTHY: &str = "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
    node-1 host a runs 10 master 3 ready at 3-500 acts\n\
    node-2 host b runs 20 replica 3 ready at 3-500\n\
    host a\nhost b\nproxies 1\nproxy-1 host a serves";

fn sha256() -> Sha256 {
    [7; 32].into()
}

pub(crate) fn terms(force: bool) -> Terms {
    let allowed = Capabilities::ALL - Capability::Zones;
    Terms { sha256: sha256(), allowed, trial_ms: 5000, timeout_ms: 10_000, force }
}

fn services() -> [Service; 4] {
    [Service::Server(1), Service::Server(2), Service::Agent("a".into()), Service::Agent("b".into())]
}

fn change(world: &mut World, change: UpgradeChange) {
    apply(&mut world.desired, change.into()).expect("a command of this stage");
}

/// A healthy cluster, except for the words of `facts`. Config server 1 leads.
fn world(facts: &str) -> World {
    let text = facts.split(' ').fold(HEALTHY.to_owned(), |text, fact| match fact {
        "behind" => text.replace("node-1,node-2", "node-1"),
        "no-successor" => text.replace("host b runs", "host b priority 0 runs"),
        "indexing" => text.replace("replica 3 ready", "replica 3 ready indexing 4000"),
        "strict" => text + "\ndurability strict",
        "proxy-down" => text.replace("serves", "down"),
        "alone" => text
            .replace(",node-2", "")
            .replace("node-2 host b runs 20 replica 3 ready at 3-500\n", ""),
        _ => text,
    });
    let mut world = World::read(&text);
    let observed = &mut world.observed;
    let all = Capabilities::ALL;
    let second = if facts.contains("old") { all - Capability::Upgrades } else { all };
    observed.server_capabilities = [(1, Some(all)), (2, Some(second))].into();
    observed.hosts.values_mut().for_each(|host| host.agent.capabilities = all);
    observed.programs.leader = 1;
    if facts.contains("crashed") {
        let (process, how) = (ProcessId { pid: 19, started: 1 }, "ended".to_owned());
        let seen = observed.nodes.get_mut(&NodeId(2)).expect("node-2");
        seen.last_exit = Some(LastExit { process, how, is_unexpected: true });
    }
    if facts.contains("no-disk") {
        let instance = world.desired.instances.get_mut("a").expect("the instance of a world");
        instance.params.insert("persistence".into(), "none".into());
    }
    if facts.contains("full") {
        fill_host_of_master(&mut world);
    }
    world
}

/// The master has more data than its host has free memory.
fn fill_host_of_master(World { desired, observed, .. }: &mut World) {
    let master = observed.nodes.get_mut(&NodeId(1)).and_then(|seen| seen.state.as_mut());
    let usage = Usage { keys: 1, data_bytes: 1 << 30, ..Usage::default() };
    master.expect("node-1 runs").usage = Some(usage);
    let values = [("host_memory_bytes", 2 << 30), ("host_memory_available_bytes", 1 << 20)];
    let values = values.map(|(name, value)| (name.to_owned(), value)).into();
    let samples = vec![MetricsSample { subject: "host/a".to_owned(), process: 1, values }];
    let report = MetricsReport { cluster: CLUSTER, host: "a".into(), at_ms: UnixMs(0), samples };
    observed.resources.hear(desired, &report);
}

/// A letter for each service: idle, waiting, fetching, ready, new, previous, `x` for failed, `-` for silent.
/// The nodes and proxies among the `facts` are outdated.
fn report(world: &mut World, letters: &str, facts: &str) {
    let states = [
        ('i', Idle),
        ('w', Idle),
        ('f', Preparing),
        ('r', Ready),
        ('n', New),
        ('p', Previous),
        ('x', Failed),
    ];
    for (service, letter) in services().into_iter().zip(letters.chars()) {
        let report = states.iter().find(|it| it.0 == letter).map(|(_, state)| ProgramReport {
            upgrade: world.desired.upgrades.open.as_ref().map_or(0, |open| open.number),
            state: *state,
            running: facts.contains("installed-first").then(sha256),
            details: "details".to_owned(),
            outdated: facts.split(' ').map(str::to_owned).collect(),
            waiting: (letter == 'w').then(|| Program { sha256: sha256(), version: "9".into() }),
            ..ProgramReport::default()
        });
        world.observed.programs.note(service, report, world.now);
    }
}

/// An upgrade that has switched the first `switched` services.
fn begun(facts: &str, switched: usize) -> World {
    let mut world = world(facts);
    change(&mut world, UpgradeChange::Begin(terms(facts.contains("force"))));
    for service in services().into_iter().take(switched) {
        change(&mut world, UpgradeChange::Take(Step::Service(service)));
    }
    world
}

fn next(mut world: World, letters: &str, facts: &str) -> String {
    if facts.contains("ordered") {
        let step = Step::Node(NodeId(2), ProcessId { pid: 20, started: 1 });
        change(&mut world, UpgradeChange::Take(step));
    }
    report(&mut world, letters, facts);
    let open = world.desired.upgrades.open.as_ref().expect("an upgrade");
    match plan::next(&world.desired, &world.observed, open, facts.contains("overdue"), world.now).1
    {
        Next::Wait(why) => format!("wait: {why}"),
        Next::Take(step) => step.to_string(),
        Next::Switchover(commands) => match commands[0] {
            Command::StartSwitchover { .. } => "switchover".to_owned(),
            _ => "new node".to_owned(),
        },
        Next::GoBack(why) => format!("back: {why}"),
        Next::Done => "done".to_owned(),
    }
}

#[test]
fn each_step_forward_needs_a_healthy_cluster() {
    for (letters, facts, expect) in [
        ("rrrf", "", "wait: agent of host b details"),
        ("rrfx", "", "back: agent of host b: details"),
        ("rrrr", "", "config server 2"),
        ("r-rr", "", "wait: config server 2 does not report"),
        ("rnrr", "", "config server 1"),
        ("nnnr", "proxy-1", "agent of host b"),
        ("nnnn", "proxy-1 node-1 node-2", "proxy-1"),
        ("nnnn", "node-1 node-2 proxy-down", "wait: proxy-1 of a does not serve"),
        ("nnnn", "node-1 node-2", "node-2"),
        ("nnnn", "node-1 ordered", "wait: node-2 restarts"),
        ("nnnn", "node-1 behind", "wait: node-2 of a is not in sync"),
        ("nnnn", "behind overdue", "back: no progress for 10 s: node-2 of a is not in sync"),
        ("nnnn", "node-1 crashed", "back: node-2 on host b ended"),
        ("nnnn", "crashed repeated", "done"),
        ("nnnr", "crashed", "agent of host b"),
        ("nnnn", "node-1", "switchover"),
        ("nnnn", "node-1 no-successor", "wait: no replica of shard-0 of a can take over"),
        ("nnnn", "node-1 no-successor force", "node-1"),
        (
            "nnnn",
            "node-1 indexing",
            "wait: node-2 of a is building its search indexes (160000 keys, about 4 s)",
        ),
        ("nnnn", "node-1 no-disk", "switchover"),
        ("nnnn", "node-1 alone no-disk", "new node"),
        ("nnnn", "node-1 alone no-disk full force", "node-1"),
        ("nnnn", "", "done"),
    ] {
        let switched = if letters == "nnnn" && !facts.contains("repeated") { 4 } else { 0 };
        assert_eq!(next(begun(facts, switched), letters, facts), expect, "{letters} {facts}");
    }
}

#[test]
fn a_proxy_is_replaced_only_if_the_previous_version_hands_clients_over() {
    let step = |lacking: Capability| {
        let mut world = begun("", 4);
        report(&mut world, "nnnn", "proxy-1");
        let mut open = world.desired.upgrades.open.clone().expect("an upgrade");
        open.terms.allowed = Capabilities::ALL - lacking;
        plan::next(&world.desired, &world.observed, &open, false, world.now).1
    };
    assert!(matches!(step(Capability::Zones), Next::Take(Step::ReplaceProxy { .. })));
    assert!(matches!(step(Capability::ProxyHandover), Next::Take(Step::Proxy(..))));
}

#[test]
fn the_way_back_goes_on_in_an_unhealthy_cluster() {
    for (switched, letters, facts, expect) in [
        (0, "rr-x", "behind", "done"),
        // The order to run the new program may still be on its way.
        (1, "rrrr", "", "config server 1"),
        (4, "nxnn", "behind", "config server 2"),
        (4, "n-nn", "", "agent of host a"),
        (4, "n-pp", "", "wait: config server 2 does not report"),
        (4, "n-pp", "overdue", "config server 1"),
        (4, "pp-n", "", "agent of host b"),
        (4, "pp-p", "overdue", "wait: agent of host a does not report"),
        (4, "pppp", "proxy-1 proxy-down", "proxy-1"),
        (4, "pppp", "node-1 node-2 behind crashed", "node-2"),
        (4, "pppp", "node-1 ordered", "wait: node-2 restarts"),
        (4, "pppp", "node-1", "switchover"),
        (4, "pppp", "node-1 overdue", "switchover"),
        (4, "pppp", "node-1 behind", "wait: node-2 of a is not in sync"),
        (4, "pppp", "node-1 behind overdue", "node-1"),
        (4, "pppp", "node-2 installed-first", "done"),
        (4, "pppp", "", "done"),
    ] {
        let mut world = begun(facts, switched);
        change(&mut world, UpgradeChange::GoBack);
        assert_eq!(next(world, letters, facts), expect, "{letters} {facts}");
    }
}

#[test]
fn the_check_names_the_obstacle() {
    for (letters, facts, force, expect) in [
        ("iiii", "", false, "passed"),
        ("i-ii", "old", true, "config server 2 runs a version without"),
        ("iii-", "", true, "agent of host b does not report"),
        ("iiii", "behind", true, "node-2 of a is not in sync"),
        ("iiii", "no-successor", false, "is down while its master restarts"),
        ("iiii", "alone no-disk", false, "passed"),
        ("iiii", "alone no-disk full", false, "no room for a second copy, so it loses its data"),
        ("iiii", "strict", false, "refuses writes while a replica restarts"),
        ("iiii", "strict no-successor", true, "passed"),
    ] {
        let mut world = world(facts);
        report(&mut world, letters, "");
        let request = UpgradeRequest {
            sha256: sha256(),
            finish_after_seconds: None,
            timeout_seconds: None,
            force,
        };
        let checked = policy::check(&world.desired, &world.observed, &request, world.now);
        let found = checked.map_or_else(|error| error.message, |_| "passed".to_owned());
        assert!(found.contains(expect), "{letters} {facts}: {found}");
    }
}

#[test]
fn new_capabilities_wait_for_the_end_of_the_trial() {
    let mut world = begun("", 4);
    assert!(apply(&mut world.desired, UpgradeChange::Finish.into()).is_err());
    change(&mut world, UpgradeChange::Complete);
    let end = world.desired.upgrades.open.as_ref().and_then(|it| it.finish_at).expect("a trial");
    for (letters, time, expect) in [
        ("nnnn", end.shifted(-1), None),
        ("nnnn", end, Some(Due::Finish)),
        ("nnn-", end, None),
        ("nnnr", end, None),
        ("nxnn", end, Some(Due::GoBack("config server 2: details".to_owned()))),
    ] {
        report(&mut world, letters, "");
        assert_eq!(policy::due(&world.desired, &world.observed, world.now, time), expect);
    }
    assert_eq!(world.desired.upgrades.held_back(), Capabilities::from(Capability::Zones));
    change(&mut world, UpgradeChange::Finish);
    assert_eq!(world.desired.upgrades.held_back(), Capabilities::NONE);
    assert!(apply(&mut world.desired, UpgradeChange::GoBack.into()).is_err());
}

#[test]
fn the_window_rolls_out_a_program_that_all_hosts_have() {
    for (letters, facts, minute, begins) in [
        ("wwww", "", 179, false),
        ("wwww", "", 180, true),
        ("wwww", "", 239, true),
        ("wwww", "", 240, false),
        ("wwwi", "", 180, false),
        ("wwww", "strict", 180, false),
        ("wwww", "tried", 180, false),
    ] {
        let mut world = world(facts);
        let window = MaintenanceWindow { schedule: "0 3 * * *".to_owned(), seconds: 3600 };
        change(&mut world, UpgradeChange::SetWindow(Some(window)));
        world.desired.upgrades.tried = (facts == "tried").then(sha256);
        report(&mut world, letters, "");
        let due = policy::due(&world.desired, &world.observed, world.now, UnixMs(minute * 60_000));
        assert_eq!(due.is_some(), begins, "{letters} {facts} {minute}");
    }
}

//! Many hosts: a report decides for the shards of its host, and a sweep decides for everything.

mod hosts;
mod ledger;

use std::collections::BTreeSet;

use api::{Capabilities, ProgramReport, ProgramState};
use base::{ShardId, Tick};
use hosts::Fleet;
use planner::observed::{Moving, Observed};
use planner::reconcile::{decide, decide_urgent, sweep};
use planner::state::{Command, EVENTS_COUNT_MAX, State};
use planner::upgrades::model::{Service, Step, Terms, UpgradeChange};
use planner::upgrades::plan::{Next, next};

use crate::state::apply;

/// The plan of a sweep. Checks that an urgent step for all shards has the same commands for masters and in-sync sets, in the same order.
pub(crate) fn checked_plan(state: &State, observed: &mut Observed, now: Tick) -> Vec<Command> {
    let shards = BTreeSet::from_iter(state.shards.keys().copied());
    observed.refresh_shards(state, &shards, now);
    let urgent = decide_urgent(state, observed, &shards, now);
    observed.refresh(state, now);
    let (plan, found) = (decide(state, observed, now), sweep(state, observed, now));
    // A fleet commits only the rest of a sweep, and then takes an urgent step for the shards that the sweep names.
    let again = decide_urgent(state, observed, &found.urgent_shards, now);
    assert!(found.urgent.iter().all(|command| again.contains(command)), "{found:?}");
    let mut urgent = urgent.iter().peekable();
    for command in &plan {
        let must_be_urgent = matches!(
            command,
            Command::Promote { .. }
                | Command::Suspect { .. }
                | Command::Vacate { .. }
                | Command::JoinInSync { .. }
                | Command::AddInSync { .. }
                | Command::RemoveInSync { .. }
                | Command::FenceSwitchover { .. }
                | Command::AbortSwitchover { .. }
        );
        assert!(urgent.next_if_eq(&command).is_some() || !must_be_urgent, "late: {command:?}");
    }
    assert_eq!(urgent.next(), None, "a sweep would not decide this");
    plan
}

#[test]
fn reports_alone_replace_the_masters_of_a_lost_host() {
    let mut fleet = Fleet::new(12);
    assert!(!fleet.lose_host().is_empty());
    (0..6).for_each(|_| fleet.round());
    assert_eq!(fleet.orphans(), []);
}

/// A debug build counts the rows of instances, shards, nodes and proxies that are read.
#[cfg(debug_assertions)]
#[test]
fn a_report_and_the_status_of_an_instance_read_as_many_rows_in_a_larger_fleet() {
    let rows = |hosts| {
        let mut fleet = Fleet::new(hosts);
        fleet.ms += 1;
        let (report, now, Fleet { state, mut observed, .. }) =
            (fleet.report("h1"), fleet.now(), fleet);
        let first = planner::state::rows_read();
        observed.accept(crate::world::CLUSTER, &state, &report, now).unwrap();
        assert_eq!(decide_urgent(&state, &observed, &state.shards_on("h1"), now), []);
        assert!(!planner::mastership::lease::grants(&state, &observed, "h1", now).is_empty());
        let decided = planner::state::rows_read();
        // The first answer after a commit renews the slot maps for all hosts.
        observed.slot_maps.for_agent(&state, "h0", &report.held_routes);
        let renewed = planner::state::rows_read();
        let mut nodes = planner::orders::known_to(&state, &report);
        planner::orders::follow_reports(&state, &observed, &mut nodes, now);
        planner::orders::answer(&state, &mut observed, &report, &Default::default(), now);
        assert_eq!(nodes.len(), 4);
        let answered = planner::state::rows_read();
        planner::status::instance_status(&state, &observed, &state.instances["i1"], now);
        [decided - first, answered - renewed, planner::state::rows_read() - answered]
    };
    let (small, large) = (rows(40), rows(160));
    assert!(
        small.iter().zip(large).all(|(small, large)| *small > 0 && large <= small + small / 10),
        "{small:?}, then {large:?}"
    );
}

#[test]
fn a_failover_wakes_only_the_hosts_of_its_shard() {
    let mut fleet = Fleet { checks_news: true, ..Fleet::new(12) };
    let (before, orphans) = (fleet.state.clone(), fleet.lose_host());
    (0..6).for_each(|_| fleet.round());
    let touched = fleet.state.shards.values().filter(|it| before.shards[&it.id] != **it);
    let hosts = BTreeSet::from_iter(
        touched.flat_map(|it| &it.nodes).map(|id| before.nodes[id].host.as_str()),
    );
    assert!(!orphans.is_empty() && hosts.len() < 6, "{hosts:?}");
    assert_eq!(fleet.state.hosts_concerned(&before), hosts);
}

#[test]
fn an_upgrade_restarts_a_tenth_of_the_hosts_at_once_and_one_node_of_a_shard() {
    let mut fleet = Fleet::new(40);
    fleet.commit(
        UpgradeChange::Begin(Terms { allowed: Capabilities::ALL, ..crate::upgrades::terms(false) })
            .into(),
    );
    fleet.observed.server_capabilities.insert(1, Some(Capabilities::ALL));
    let (mut outdated, mut waves) =
        (BTreeSet::from_iter(fleet.state.nodes.keys().copied()), Vec::new());
    loop {
        (0..4).for_each(|_| fleet.round());
        let (mut open, now) = (fleet.state.upgrades.open.clone().unwrap(), fleet.now());
        for service in
            fleet.state.hosts.keys().cloned().map(Service::Agent).chain([Service::Server(1)])
        {
            let state = if open.switched.contains(&service) {
                ProgramState::New
            } else {
                ProgramState::Ready
            };
            let outdated = outdated.iter().map(ToString::to_string).collect();
            let report =
                ProgramReport { upgrade: open.number, state, outdated, ..ProgramReport::default() };
            fleet.observed.programs.note(service, Some(report), now);
        }
        // The nodes of this fleet keep their processes, so the last step is taken as complete.
        open.step = None;
        match next(&fleet.state, &fleet.observed, &open, false, now).1 {
            Next::Take(step) => {
                let (mut hosts, mut shards) = (BTreeSet::new(), BTreeSet::new());
                for part in step.parts() {
                    if let Step::Node(id, _) = part {
                        let node = &fleet.state.nodes[id];
                        assert!(
                            outdated.remove(id)
                                && hosts.insert(&node.host)
                                && shards.insert(node.shard),
                            "{step:?}"
                        );
                        assert_ne!(fleet.state.shards[&node.shard].master(), Some(*id));
                    }
                }
                waves.push(step.parts().len());
                fleet.commit(UpgradeChange::Take(step).into());
            }
            Next::Switchover(commands) => fleet.apply(commands),
            Next::Done => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(waves[..6], [1, 1, 1, 2, 4, 4], "the config server, and then the agents");
    assert!(
        outdated.is_empty() && waves.iter().all(|count| *count <= 4) && waves.len() < 70,
        "{waves:?}"
    );
}

#[test]
fn repeated_pauses_of_the_leader_keep_no_lost_host_alive() {
    let mut fleet = Fleet::new(4);
    assert!(!fleet.lose_host().is_empty());
    let pause = |fleet: &mut Fleet, ms| {
        fleet.ms += ms;
        fleet.observed.forgive_pause(ms, fleet.now());
    };
    for _ in 0..2 {
        pause(&mut fleet, 60_000);
        assert_eq!(fleet.sweep(), [], "a pause is no silence");
    }
    for _ in 0..10 {
        fleet.round();
        pause(&mut fleet, 600);
    }
    assert_eq!(fleet.orphans(), []);
}

#[test]
fn the_nodes_of_a_drained_host_spread_evenly() {
    let mut fleet = Fleet::new(8);
    let replica = fleet.state.shards[&ShardId(0)].nodes[1];
    let host = fleet.state.nodes[&replica].host.clone();
    apply(&mut fleet.state, Command::DrainHost { host, draining: true }).unwrap();
    let target = |command| match command {
        Command::AddNode { host, .. } | Command::PlaceNode { host, .. } => Some(host),
        _ => None,
    };
    let targets = Vec::from_iter(fleet.sweep().into_iter().filter_map(target));
    assert!(targets.len() >= 2, "{targets:?}");
    assert_eq!(BTreeSet::from_iter(&targets).len(), targets.len(), "{targets:?}");
}

#[test]
fn a_promotion_whose_event_was_dropped_is_not_completed_for_ever() {
    let mut fleet = Fleet::new(2);
    let (event, now) = (fleet.state.events_made, fleet.now());
    let moving = Moving { event, decided: now, committed: now };
    fleet.observed.shards.get_mut(&ShardId(0)).unwrap().moving = Some(moving);
    assert!(matches!(fleet.sweep()[..], [Command::CompleteMove { .. }]));
    for _ in 0..EVENTS_COUNT_MAX {
        let command = Command::PreferZone { name: "i0".into(), zone: String::new() };
        apply(&mut fleet.state, command).unwrap();
    }
    assert_eq!(fleet.sweep(), []);
}

#[test]
fn the_status_says_when_the_shards_draw_no_cuts() {
    let mut fleet = Fleet::new(4);
    let (now, instance) = (fleet.now(), fleet.state.instances["i1"].clone());
    let master = fleet.state.shards[&instance.shards[0]].master().unwrap();
    for (seconds, is_said) in [(59, false), (130, true)] {
        let seen = fleet.observed.nodes.get_mut(&master).unwrap();
        seen.state.as_mut().unwrap().cut_overdue_seconds = Some(seconds);
        let status =
            planner::status::instance_status(&fleet.state, &fleet.observed, &instance, now);
        let warnings = status.recovery.map(|it| it.warnings).unwrap_or_default().join("\n");
        assert_eq!(warnings.contains("the last 2 min cannot be restored"), is_said, "{warnings}");
    }
}

//! The orders of a migration never let both sides take writes.

use api::{CopyOptions, MigrationGoal, NodeOrder, Survey};
use base::Epoch;
use planner::migration::inherit::omissions;
use planner::migration::model::MigrationChange::{self, Begin, Drain, End, Resume, Start, Switch};
use planner::orders::orders;
use planner::restore::file::{self, FileLoad};
use planner::state::{Command, Rejected, State};

use crate::state::{apply, world};

fn change(state: &mut State, change: MigrationChange) -> Result<(), Rejected> {
    apply(state, Command::ChangeMigration { name: "cache".into(), change }).map(drop)
}

fn started() -> State {
    let mut state = world();
    let start =
        Start { server: Box::default(), options: CopyOptions::default(), enables_events: false };
    change(&mut state, start).expect("a start");
    state
}

fn switch(order: u64, epoch: u64) -> MigrationChange {
    Switch { order, epochs: vec![Epoch(epoch)], keys: 0, ends: false }
}

/// The sides that take writes, and the ticket.
fn writers(state: &State) -> (&'static str, String) {
    let all: Vec<NodeOrder> = [orders(state, "a"), orders(state, "b")].concat();
    assert!(
        all.iter().all(|order| order.reservation == all[0].reservation),
        "replicas must know it too"
    );
    let [process] = &Vec::from_iter(all.iter().flat_map(|order| &order.migration))[..] else {
        panic!("one process")
    };
    let sides = match (
        process.fence == Some(true),
        all[0].reservation.as_ref().is_some_and(|it| it.is_closed),
    ) {
        (false, true) => "old",
        (true, false) => "new",
        (true, true) => "none",
        (false, false) => "both",
    };
    (sides, process.ticket.clone())
}

#[test]
fn a_switch_needs_the_newest_order_and_the_present_masters() {
    let mut state = started();
    for (is_cut_over, from, to) in
        [(false, "old", "new"), (true, "new", "old"), (false, "old", "new")]
    {
        let (_, ticket) = writers(&state);
        let prepare = |is_cut_over| Begin { goal: MigrationGoal::Prepare, is_cut_over };
        assert!(change(&mut state, prepare(!is_cut_over)).is_err());
        let attempt = [(prepare(is_cut_over), from), (Drain { fences: true }, "none")];
        for (step, expect) in attempt.iter().chain(&[(Resume, from)]).chain(&attempt) {
            change(&mut state, step.clone()).unwrap();
            assert_eq!(writers(&state), (*expect, ticket.clone()), "{step:?}");
        }
        let order = state.revision;
        assert!(
            change(&mut state, switch(order - 3, 1)).is_err(),
            "the proof of the first attempt"
        );
        assert!(change(&mut state, switch(order, 0)).is_err(), "the proof of a former master");
        change(&mut state, switch(order, 1)).unwrap();
        assert_eq!(writers(&state).0, to);
        assert_ne!(writers(&state).1, ticket);
    }
    change(&mut state, End { without_cutover: false }).unwrap();
    assert!(
        orders(&state, "a").iter().all(|it| it.reservation.is_none() && it.migration.is_none())
    );
}

/// The cutover may have happened after that state was saved, and the source's keys would replace newer keys.
#[test]
fn an_old_state_of_the_config_servers_copies_nothing() {
    assert!(started().after_loss().migrations.is_empty());
}

#[test]
fn a_part_of_a_file_replaces_no_instance() {
    let (mut state, name) = (world(), "cache.restored".to_owned());
    let load = FileLoad { endpoint: "host:7777".into(), ..FileLoad::default() };
    for command in file::commands(&state, &state.instances["cache"], load).unwrap() {
        apply(&mut state, command).unwrap();
    }
    let change = End { without_cutover: true };
    apply(&mut state, Command::ChangeMigration { name: name.clone(), change }).unwrap_err();
    assert!(state.is_loading_file(&name));
    assert!(state.clone().after_loss().replacing.is_empty());
    apply(&mut state, Command::DeleteInstance { name }).unwrap();
    assert!(state.replacing.is_empty() && state.migrations.is_empty());
}

#[test]
fn the_check_names_a_memory_bound_and_a_version_that_the_instance_lacks() {
    let state = world();
    let mut instance = state.instances["cache"].clone();
    let survey = Survey { version: "8.8.0".into(), maxmemory: 20 << 20, ..Survey::default() };
    instance.params.clear();
    let text = omissions(&state, &instance, (&api::OldServer::default(), &survey)).concat();
    assert!(text.contains("maxmemory=20mb") && text.contains("--redis-version 8.6"), "{text}");
    instance.params.insert("maxmemory".into(), "1gb".into());
    instance.params.insert("redis-version".into(), "8.6".into());
    assert_eq!(omissions(&state, &instance, (&api::OldServer::default(), &survey)).concat(), "");
}

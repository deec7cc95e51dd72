//! How a cutover ends whose request is gone, and how one ends whose source is.

use api::{Ending, Source, SourceState, SourceStop, ValueCheck};
use base::{NodeId, UnixMs};
use planner::import::cutover::is_unfenced;
use planner::import::model::SourceCopy;
use planner::operations::model::{Operation, Phase};
use planner::reconcile::decide;
use planner::state::Command;
use planner::status::status;

use crate::state::{apply, create, world};
use crate::world::World;

const SHARD: &str = "shard epoch 3 held node-1 pid 10 in-sync node-1
node-1 runs 10 master 3 ready at 3-500 acts revision 100
";

pub(crate) fn source(ending: Ending) -> Source {
    let (host, user, password) = ("old".to_owned(), String::new(), String::new());
    Source { host, port: 6379, user, password, ending }
}

/// The instance follows, and has the last write.
fn complete() -> SourceState {
    SourceState {
        ending: Ending::Fence,
        link: "connected".to_owned(),
        differing_keys: Some(0),
        is_complete: true,
        silent_ms: Some(10),
        ..SourceState::default()
    }
}

fn whole(ordered: u64) -> SourceCopy {
    SourceCopy { ordered, is_whole: true, ..SourceCopy::default() }
}

/// The world `ms` after its leader was elected, whose master says `told`.
fn following(ms: u64, ending: Ending, copy: SourceCopy, told: SourceState) -> World {
    let mut world = World::read(&format!("now {ms}\n{SHARD}"));
    world.desired.sources.insert("a".into(), source(ending));
    world.desired.copies.insert("a".into(), copy);
    let master = world.observed.nodes.get_mut(&NodeId(1)).expect("the master was seen");
    master.state.as_mut().expect("it answers").source = Some(told);
    world
}

fn plan(world: &World) -> Vec<Command> {
    let mut plan = decide(&world.desired, &world.observed, world.now);
    plan.retain(|command| {
        matches!(
            command,
            Command::SetEnding { .. } | Command::EndSource { .. } | Command::NoteCopy { .. }
        )
    });
    plan
}

#[test]
fn a_cutover_whose_request_is_gone_is_completed_or_given_up() {
    let end = Command::EndSource { name: "a".into() };
    let give_up = Command::SetEnding { name: "a".into(), ending: Ending::No };
    let mut ready = following(5000, Ending::Fence, whole(100), complete());
    assert_eq!(plan(&ready), [end]);
    let kind = api::OperationKind::Cutover;
    let operation = Operation::new(kind, Some("a"), String::new(), "", Phase::Work);
    ready.observed.work.operations.begin(operation).expect("it begins");
    assert_eq!(plan(&ready), [], "its operation does that");

    let stale = following(5000, Ending::Fence, whole(101), complete());
    assert_eq!(plan(&stale), [], "the answer is about an earlier cutover");

    let differing = SourceState { differing_keys: Some(1), ..complete() };
    let check = |ms: u64, expect: &[Command]| {
        let world = following(ms, Ending::Fence, whole(100), differing.clone());
        assert_eq!(plan(&world), expect, "after {ms} ms");
    };
    check(5000, &[]);
    check(10_000, &[give_up]);

    let values = Some(ValueCheck { differing: 1, ..ValueCheck::default() });
    let too_large = SourceState { data_bytes: 2, maxmemory: 1, ..complete() };
    for told in [SourceState { values, ..complete() }, too_large] {
        assert_eq!(plan(&following(5000, Ending::Fence, whole(100), told)), []);
    }
}

#[test]
fn only_a_report_after_the_order_proves_that_the_fence_is_lifted() {
    for (ordered, told, expect) in [(100, true, true), (101, true, false), (100, false, false)] {
        let told = SourceState { ending: Ending::No, is_unfenced: told, ..complete() };
        let world = following(5000, Ending::No, whole(ordered), told);
        assert_eq!(is_unfenced(&world.desired, &world.observed, "a", world.now), expect);
    }
}

#[test]
fn a_source_that_came_back_empty_is_lost_and_a_shard_of_a_cluster_is_not_whole() {
    for (stop, is_whole, lost_ms) in
        [(SourceStop::SourceEmptied, true, Some(10)), (SourceStop::PartOfCluster, false, None)]
    {
        let told = SourceState { stopped: Some(stop), link: "connect".to_owned(), ..complete() };
        let noted = Command::NoteCopy { name: "a".into(), is_whole, lost_ms, keys: None };
        assert_eq!(plan(&following(5000, Ending::No, whole(100), told)), [noted]);
    }
}

#[test]
fn it_is_noted_when_a_source_is_lost() {
    let gone = |silent_ms: Option<u64>| SourceState {
        link: "connect".to_owned(),
        source_keys: Some(7),
        silent_ms,
        problem: Some("cannot connect".to_owned()),
        ..SourceState::default()
    };
    let check = |copy: SourceCopy, told: SourceState, expect: Option<(bool, Option<u64>)>| {
        let keys = told.source_keys;
        let noted = expect.map(|(is_whole, lost_ms)| Command::NoteCopy {
            name: "a".into(),
            is_whole,
            lost_ms,
            keys,
        });
        let found = plan(&following(5000, Ending::No, copy, told));
        assert_eq!(found, Vec::from_iter(noted));
    };
    check(SourceCopy::default(), complete(), Some((true, None)));
    check(whole(0), complete(), None);
    let busy = SourceState { silent_ms: Some(4000), ..complete() };
    check(whole(0), busy, None);
    check(whole(0), gone(Some(2000)), None);
    check(whole(0), gone(Some(4000)), Some((true, Some(4000))));
    // The next master of the instance has never heard it.
    check(whole(0), gone(None), Some((true, Some(0))));
    let replacing = SourceState { is_replacing: true, link: "sync".to_owned(), ..complete() };
    check(whole(0), replacing, Some((false, None)));
}

#[test]
fn people_are_told_what_to_do_without_the_source() {
    let gone = SourceState {
        host: "old".to_owned(),
        port: 6379,
        link: "connect".to_owned(),
        problem: Some("cannot connect".to_owned()),
        ..SourceState::default()
    };
    let silent = SourceState { host: "old".to_owned(), port: 6379, ..complete() };
    let lost =
        |is_whole: bool| SourceCopy { is_whole, lost_at: Some(UnixMs(1)), ..SourceCopy::default() };
    for (copy, told, expect) in [
        (whole(0), silent.clone(), None),
        (whole(0), gone.clone(), Some("CANNOT FOLLOW redis://old:6379: cannot connect")),
        (lost(true), gone.clone(), Some("`pollux instance cutover a --source-lost`")),
        (lost(true), silent, Some("redis://old:6379 does not answer")),
        // As after an import of a file that was killed.
        (lost(false), gone, Some("`pollux instance delete a --yes`")),
    ] {
        let world = following(5000, Ending::No, copy, told);
        let found = status(&world.desired, &world.observed, world.now);
        let warnings = found.instances[0].warnings.join("; ");
        assert!(warnings.contains(expect.unwrap_or_default()), "{warnings}");
        assert_eq!(warnings.contains("redis://"), expect.is_some(), "{warnings}");
    }
}

#[test]
fn an_instance_goes_on_without_a_source_that_is_lost() {
    let mut state = world();
    let instance = Box::new(create("shop", 1, "127.0.0.1:7001"));
    apply(&mut state, Command::CreateFrom { instance, source: source(Ending::No) }).unwrap();
    let lose = Command::LoseSource { name: "shop".into() };
    let note = |is_whole: bool, lost_ms: Option<u64>| Command::NoteCopy {
        name: "shop".into(),
        is_whole,
        lost_ms,
        keys: Some(7),
    };
    apply(&mut state, lose.clone()).expect_err("nothing was copied");
    apply(&mut state, note(true, None)).unwrap();
    apply(&mut state, lose.clone()).expect_err("the source answers");
    apply(&mut state, note(false, Some(0))).unwrap();
    apply(&mut state, lose.clone()).expect_err("only a part is here");
    apply(&mut state, note(true, Some(0))).unwrap();
    apply(&mut state, lose).unwrap();
    assert!(state.sources.is_empty() && state.copies.is_empty());
}

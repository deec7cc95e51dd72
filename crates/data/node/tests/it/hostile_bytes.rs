//! The fuzz targets on their seeds and on seeded mutations of them; longer runs: `tools/fuzz/README.md`.

#![expect(unreachable_pub, reason = "in the folder of the targets it is a library")]

#[path = "../../../../../tools/fuzz/src/aof.rs"]
mod aof;
#[path = "../../../../../tools/fuzz/src/documents.rs"]
mod documents;
#[path = "../../../../../tools/fuzz/src/entries.rs"]
mod entries;
#[path = "../../../../../tools/fuzz/src/mutate.rs"]
pub(crate) mod mutate;
#[path = "../../../../../tools/fuzz/src/rdb.rs"]
mod rdb;
#[path = "../../../../../tools/fuzz/src/rig.rs"]
pub(crate) mod rig;
#[path = "../../../../../tools/fuzz/src/targets.rs"]
mod targets;

use mutate::Mutator;
pub(crate) use targets::is_about_data;
use targets::{ALL, Target};

/// Inputs of each target; those that go through a node or a model are dearer.
const RUNS: usize = 3000;
const DEAR_RUNS: usize = 250;

fn is_dear(target: &Target) -> bool {
    matches!(
        target.name,
        "restore"
            | "hyperloglog"
            | "acl"
            | "lua"
            | "commands"
            | "script"
            | "aof"
            | "entries"
            | "json"
            | "search"
    )
}

fn play(target: &Target) {
    let seeds = (target.seeds)();
    seeds.iter().for_each(|seed| (target.run)(seed));
    let mut mutator = Mutator::new(1, seeds);
    for _ in 0..if is_dear(target) { DEAR_RUNS } else { RUNS } {
        (target.run)(&mutator.next_input());
    }
}

#[test]
fn stop_no_decoder() {
    ALL.iter().filter(|target| !is_dear(target)).for_each(play);
}

#[test]
fn entries_behave_like_plain_maps() {
    play_named("entries");
}

fn play_named(name: &str) {
    play(ALL.iter().find(|target| target.name == name).expect("it is a target"));
}

#[test]
fn restored_values_are_values() {
    play_named("restore");
}

#[test]
fn damaged_sketches_are_answered() {
    play_named("hyperloglog");
}

#[test]
fn rules_of_any_kind_are_answered() {
    play_named("acl");
}

#[test]
fn scripts_decode_anything() {
    play_named("lua");
}

#[test]
fn scripts_of_any_kind_are_answered() {
    play_named("script");
}

#[test]
fn commands_of_any_kind_are_answered() {
    play_named("commands");
}

#[test]
fn files_of_redis_are_read_or_refused() {
    play_named("aof");
}

#[test]
fn paths_and_queries_of_any_kind_are_answered() {
    play_named("json");
    play_named("search");
}

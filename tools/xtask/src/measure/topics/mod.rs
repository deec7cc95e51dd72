//! The cases, by topic.

mod cache;
mod cluster;
mod commands;
mod feeds;
mod flood;
mod loading;
mod memory;
mod migration;
mod misses;
mod moves;
mod regions;
mod service;
mod stalls;

use super::case::Topic;

/// All topics, in the order in which the report shows them.
pub(super) static ALL: [Topic; 17] = [
    commands::COMMANDS,
    commands::SWEEP,
    commands::THREADS,
    memory::MEMORY,
    service::SERVICE,
    cache::CACHE,
    service::WAKES,
    cluster::PROXY,
    cluster::HOT_KEY,
    cluster::TRANSACTIONS,
    moves::MOVES,
    loading::LOADING,
    stalls::STALLS,
    regions::REGIONS,
    migration::MIGRATION,
    feeds::FEEDS,
    flood::FLOOD,
];

pub(super) fn help() -> String {
    let line = |topic: &Topic| format!("\n  {:14}{}", topic.name, topic.title);
    format!("Topics:{}", String::from_iter(ALL.iter().map(line)))
}

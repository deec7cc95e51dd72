//! Three regions take writes while links are cut, clocks differ, masters fail, slots move and members come and go.
//!
//! When all faults have ended:
//! - all regions have equal digests,
//! - each judged key has the value that the [oracle] works out: counters are exact, and no removed key is back,
//! - a consumer group has skipped no entry, and delivers none again that was acknowledged,
//! - no region has applied a change twice,
//! - no region has stamps left, and idle regions send no writes.
//!
//! One seed is one world. `SEEDS=n` runs more of them, `SEED=n` begins there, and `SEED=n` alone prints each step.

mod clients;
mod long_cuts;
mod members;
mod oracle;
mod server;
mod world;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use store::dict::HashSeed;

use crate::node::{DATABASES, elements_of, list_of, text};
use world::World;

const REGIONS: usize = 3;
/// Seeds of every run of the tests.
const SEEDS: u64 = 400;
const STEPS: usize = 300;
/// Rounds of heartbeats in which everything must settle once the faults have ended.
const ROUNDS_MAX: usize = 200;

/// How often things have happened, so that a simulation in which nothing happens fails.
#[derive(Default, Debug)]
struct Story(BTreeMap<&'static str, usize>);

impl Story {
    fn count(&mut self, what: &'static str, times: usize) {
        *self.0.entry(what).or_default() += times;
    }
}

pub(crate) fn setting(name: &str) -> Option<u64> {
    std::env::var_os(name)?.to_str()?.parse().ok()
}

#[expect(clippy::print_stdout, reason = "the steps of one seed are its bug report")]
fn trace(line: impl FnOnce() -> String) {
    static IS_ON: LazyLock<bool> =
        LazyLock::new(|| setting("SEED").is_some() && setting("SEEDS").is_none());
    if *IS_ON {
        println!("{}", line());
    }
}

/// What can happen, and how often compared to the rest.
type Event = (u64, fn(&mut World));

const EVENTS: [Event; 15] = [
    (100, World::write),
    (30, |world| {
        let region = world.rng.index(REGIONS);
        world.broadcast(region, false);
    }),
    (20, |world| {
        let (region, server) = world.any_server();
        world.mark(region, server);
        world.hold(region, server);
    }),
    (30, |world| {
        let (from, to, count) = (world.any_server(), world.any_server(), 1 + world.rng.index(3));
        world.send(from, to, count);
    }),
    (30, |world| {
        let ((region, server), budget) = (world.any_server(), 1 + world.rng.index(8));
        trace(|| format!("{region}.{server} collects"));
        world.node(region, server).shard.collect(budget);
    }),
    (40, World::advance_members),
    (5, World::stray),
    (3, World::fail),
    (4, World::move_slots),
    (2, |world| {
        let (region, server) = world.any_server();
        world.hold(region, server);
        world.sites[region].servers[server].checkpoint();
    }),
    (2, World::cut),
    (2, World::remove_member),
    (1, World::flush),
    (1, |world| {
        let (region, error_ms) =
            (world.rng.index(REGIONS), [0, 0, 3_600_000, -3_600_000][world.rng.index(4)]);
        world.sites.iter_mut().for_each(|site| site.error_ms = 0);
        world.sites[region].error_ms = error_ms;
    }),
    (1, |world| {
        let region = world.rng.index(REGIONS);
        world.sites[region].is_read_only ^= true;
    }),
];

fn live_through(seed: u64) -> Story {
    let mut world = World::new(seed);
    if world.rng.below(4) > 0 {
        calm_down(&mut world);
    }
    // Each world has its own mix, and lacks some of the rarer events.
    let weights = EVENTS.map(|(weight, _)| weight * (world.rng.below(3) + u64::from(weight >= 20)));
    for _ in 0..STEPS {
        world.pass_time();
        EVENTS[draw(&mut world, &weights)].1(&mut world);
    }
    calm_down(&mut world);
    judge(&mut world);
    world.story
}

/// An index, chosen by these weights.
fn draw(world: &mut World, weights: &[u64]) -> usize {
    let mut left = world.rng.below(weights.iter().sum());
    let is_drawn = |weight: &u64| left.checked_sub(*weight).map(|rest| left = rest).is_none();
    weights.iter().position(is_drawn).unwrap()
}

/// Ends all faults, and goes on until all regions are members and have no stamps.
fn calm_down(world: &mut World) {
    world.cuts = Default::default();
    (0..REGIONS).for_each(|region| world.end_move(region));
    world.sites.iter_mut().for_each(|site| (site.error_ms, site.is_read_only) = (0, false));
    let mut quiet_rounds = 0;
    for _ in 0..ROUNDS_MAX {
        (0..16).for_each(|_| world.advance_members());
        let merged = world.story.0.get("writes merged").copied();
        (0..REGIONS).for_each(|region| world.broadcast(region, true));
        let shards = world
            .sites
            .iter_mut()
            .flat_map(|site| &mut site.servers)
            .map(|server| &mut server.node.shard);
        let bytes: usize =
            shards.map(|shard| (shard.collect(usize::MAX), shard.stamp_bytes()).1).sum();
        let is_quiet = world.phase.is_done()
            && bytes == 0
            && merged == world.story.0.get("writes merged").copied();
        quiet_rounds = if is_quiet { quiet_rounds + 1 } else { 0 };
        if quiet_rounds == 2 {
            return;
        }
    }
    panic!("the regions do not come to rest");
}

fn judge(world: &mut World) {
    let digests = |region: usize| {
        let stores = world.sites[region].servers.iter().map(|server| &server.node.data.store);
        let entries = stores.flat_map(|store| {
            (0..DATABASES).flat_map(|db| store.db(db).iter().map(move |entry| (db, entry)))
        });
        let shared = entries.filter(|(_, entry)| world.filter.shares(entry.key()));
        let shown = |entry| {
            (merge::digest(entry), entry.expiry(), elements_of(Some(entry)), list_of(Some(entry)))
        };
        shared
            .map(|(db, entry)| ((db, text(entry.key())), shown(entry)))
            .collect::<BTreeMap<_, _>>()
    };
    for region in 1..REGIONS {
        assert_eq!(digests(0), digests(region), "regions 0 and {region} differ");
    }
    for (db, key) in world.keys.iter().filter(|(_, key)| clients::is_judged(key)) {
        let (history, entry) =
            (world.oracle.history(*db, key), world.owner(0, key).node.entry(*db, key));
        let is_open = history.is_open() || world.oracle.open.contains(&(*db, key.clone()));
        if !is_open {
            assert_eq!(
                (clients::judged_elements(entry), list_of(entry)),
                (history.elements(), history.list()),
                "{key}, and the oracle"
            );
            let (done, [must, may]) = (clients::judged_done(entry), history.done());
            assert!(
                must.is_subset(&done) && done.is_subset(&may),
                "{key} has done {done:?}; the oracle says {must:?} to {may:?}"
            );
            world.story.count("entries done for a group", done.len());
        }
        world.story.count(if is_open { "keys left open by a flush" } else { "keys judged" }, 1);
    }
}

#[test]
fn regions_converge_through_all_faults() {
    // The order of the keys in a table is part of a world.
    _ = HashSeed::new(1).install();
    assert!(
        (0..).zip(world::TAGS).all(|(quarter, tag)| world::quarter_of(tag.as_bytes()) == quarter)
    );
    let first = setting("SEED").unwrap_or(0);
    let count = setting("SEEDS").unwrap_or(if setting("SEED").is_some() { 1 } else { SEEDS });
    let mut total = Story::default();
    for seed in first..first + count {
        let Ok(story) = std::panic::catch_unwind(|| live_through(seed)) else {
            panic!("to repeat it: SEED={seed} cargo nextest run -p merge through_all_faults");
        };
        story.0.into_iter().for_each(|(what, times)| total.count(what, times));
    }
    println!("{count} seeds: {:#?}", total.0);
    let is_lively = total.0.len() == 17 && total.0.values().all(|times| *times >= 10);
    assert!(count < SEEDS || is_lively, "too little has happened");
}

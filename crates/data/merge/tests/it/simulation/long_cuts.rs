//! A region is cut off for days, while clients write thousands of times on both sides.
//!
//! Nothing settles meanwhile. The stamps must grow with the keys and elements, and not with the writes to them.

use store::dict::HashSeed;

use super::clients::{JUDGED, WILD};
use super::members::Reason;
use super::world::{TAGS, World};
use super::{Event, REGIONS, calm_down, draw, judge, setting};
use crate::node::DATABASES;

/// Seeds of every run of the tests. `SEEDS=n` runs more, and `SEED=n` begins there.
const SEEDS: u64 = 8;
const STEPS: usize = 6000;
/// The keys whose elements have three names at most.
const BOUNDED: [char; 6] = ['n', 's', 't', 'h', 'm', 'z'];
/// The stamps of a region: for each key, and for each write if lists, streams and sets gain elements (bytes).
const KEY_BYTES_MAX: usize = 1000;
const WRITE_BYTES_MAX: usize = 100;

const EVENTS: [Event; 6] = [
    (500, World::write),
    (20, |world| {
        let region = world.rng.index(REGIONS);
        world.broadcast(region, false);
    }),
    (10, |world| {
        let (region, server) = world.any_server();
        world.node(region, server).shard.collect(usize::MAX);
    }),
    (2, World::move_slots),
    (1, World::fail),
    (1, |world| {
        let (region, server) = world.any_server();
        world.hold(region, server);
        world.sites[region].servers[server].checkpoint();
    }),
];

/// The seeds take turns: keys that gain elements or not, and a region that resumes or is shut out.
fn live_through(seed: u64) -> String {
    let (is_growing, is_shut_out) = (seed & 1 == 1, seed & 2 == 2);
    let mut world = World::new(seed);
    calm_down(&mut world);
    let letters = if is_growing { [&JUDGED[..], &WILD].concat() } else { BOUNDED.to_vec() };
    let names = TAGS.iter().flat_map(|tag| letters.iter().map(move |it| format!("{tag}{it}")));
    world.keys = names.flat_map(|key| (0..DATABASES).map(move |db| (db, key.clone()))).collect();
    (0..200).for_each(|_| world.write());
    calm_down(&mut world);

    let away = world.rng.index(REGIONS);
    for other in 0..REGIONS {
        (world.cuts[away][other], world.cuts[other][away]) = (u64::MAX, u64::MAX);
    }
    let (weights, before) = (EVENTS.map(|(weight, _)| weight), world.story.0["commands"]);
    for _ in 0..STEPS {
        world.pass_time();
        EVENTS[draw(&mut world, &weights)].1(&mut world);
    }
    let (keys, writes) = (world.keys.len(), world.story.0["commands"] - before);
    let bytes = world.sites.iter_mut().map(|site| {
        let shards = site.servers.iter_mut().map(|server| &mut server.node.shard);
        shards.map(|shard| (shard.collect(usize::MAX), shard.stamp_bytes()).1).sum::<usize>()
    });
    let bytes = bytes.max().unwrap();
    let summary = format!("{writes} writes to {keys} keys, {bytes} bytes of stamps");
    let bytes_max = keys * KEY_BYTES_MAX + usize::from(is_growing) * writes * WRITE_BYTES_MAX;
    assert!(writes > STEPS / 2 && (1..=bytes_max).contains(&bytes), "{summary}");

    if is_shut_out {
        world.remove(away, Reason::ShutOut);
    }
    calm_down(&mut world);
    judge(&mut world);
    summary
}

#[test]
fn regions_converge_after_long_cuts_with_bounded_stamps() {
    _ = HashSeed::new(1).install();
    let first = setting("SEED").unwrap_or(0);
    let count = setting("SEEDS").unwrap_or(if setting("SEED").is_some() { 1 } else { SEEDS });
    for seed in first..first + count {
        let Ok(summary) = std::panic::catch_unwind(|| live_through(seed)) else {
            panic!("to repeat it: SEED={seed} cargo nextest run -p merge long_cuts");
        };
        println!("seed {seed}: {summary}");
    }
}

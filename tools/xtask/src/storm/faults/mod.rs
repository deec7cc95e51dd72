//! The faults of a storm, one after the other.

mod kinds;

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

pub(super) use kinds::{CLASSES, Fault, Scene, Struck};
use kinds::{CLOCK, COMMON, MILD, SEVERAL};
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::{Machines, Master, NAMES};
use testkit::random::Random;

use super::{INSTANCE, Storm, instance, locked};

/// Mild faults are chosen this many times as often as the others. They leave the instance up, so operations run during them.
const MILD_WEIGHT: usize = 3;
/// The maximum duration of a fault. It exceeds a lease, and the time that a proxy waits for a shard.
const LONGEST: Duration = Duration::from_secs(15);
const PAUSE_MS_MAX: usize = 6_000;

pub(super) fn of_storm() -> impl Iterator<Item = &'static Fault> {
    COMMON.iter().chain(MILD)
}

pub(super) fn of_scripts() -> impl Iterator<Item = &'static Fault> {
    COMMON.iter().chain([&CLOCK, &SEVERAL])
}

/// Injects faults until the storm is over, and returns their number. No fault is active on return.
pub(super) fn run(storm: &Storm, machines: &Mutex<Machines>, kinds: &[&Fault], seed: u64) -> u64 {
    let weight = |kind: &Fault| match MILD.iter().any(|mild| mild.name == kind.name) {
        true => MILD_WEIGHT,
        false => 1,
    };
    let lots: Vec<&Fault> = kinds.iter().flat_map(|kind| vec![*kind; weight(kind)]).collect();
    let (mut random, mut count) = (Random::new(seed), 0);
    let mut masters = Vec::new();
    while !storm.is_over() {
        thread::sleep(Duration::from_millis(random.between(500, PAUSE_MS_MAX) as u64));
        let machines = &mut *locked(machines);
        let found = machines.status().map(|status| masters_of(&status)).unwrap_or_default();
        if !found.is_empty() {
            masters = found;
        }
        if !lots.is_empty() && !masters.is_empty() && !storm.is_calm.load(Ordering::Relaxed) {
            let kind = random.pick(&lots);
            storm.log(format_args!("fault {} begins", kind.name));
            let (masters, random) = (masters.clone(), Random::new(random.next_u64()));
            (kind.strike)(&mut Scene { machines, masters, random, longest: LONGEST });
            storm.log(format_args!("fault {} ends", kind.name));
            count += 1;
        }
        for ended in (0..NAMES.len()).flat_map(|host| machines.start(host)) {
            storm.log(format_args!("started again: {ended}"));
        }
    }
    count
}

/// The masters of all shards.
fn masters_of(status: &Value) -> Vec<Master> {
    let master = |shard: &Value| {
        let node = list(&shard["nodes"]).iter().find(|node| node["id"] == shard["master"])?;
        Some(Master {
            instance: INSTANCE.to_owned(),
            host: NAMES.iter().position(|name| node["host"] == *name)?,
            pid: u32::try_from(node["pid"].as_u64()?).ok()?,
        })
    };
    list(&instance(status)["shards"]).iter().filter_map(master).collect()
}

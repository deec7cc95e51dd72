//! The faults of a storm, one after the other: those of `cargo xtask faults`, and some that need slow or wrong hardware.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::{Machines, Master, NAMES, ROLES};
use testkit::random::Random;
use testkit::site::{kill, signal};

use super::{INSTANCE, Storm, instance, locked};
use crate::faults::kinds::{KINDS, Kind, Scene, Struck};

/// Kinds of `cargo xtask faults` that know its instances.
const LEFT_OUT: [&str; 2] = ["clock", "several"];

const OWN_KINDS: &[Kind] = &[
    Kind { name: "kill-one", what: "`kill -9` of any process", strike: kill_one },
    Kind { name: "stop-one", what: "SIGSTOP of any process, for a while", strike: stop_one },
    Kind { name: "slow-line", what: "a host sends 0.5 to 5 Mbit/s", strike: slow_line },
    Kind { name: "slow-disk", what: "each fsync of a host takes 50 to 800 ms", strike: slow_disk },
    Kind {
        name: "wrong-clock",
        what: "the clock of a host is off by up to two hours, either way",
        strike: wrong_clock,
    },
];
/// These kinds leave the instance running, so that operations meet them. They are chosen this many times as often as the others.
const OWN_WEIGHT: usize = 3;

/// Longer than a lease, and than a proxy waits for a shard.
const LONGEST: Duration = Duration::from_secs(15);
const PAUSE_MS_MAX: usize = 6_000;

/// All kinds of fault that a storm can have.
pub(super) fn kinds() -> impl Iterator<Item = &'static Kind> {
    KINDS.iter().filter(|kind| !LEFT_OUT.contains(&kind.name)).chain(OWN_KINDS)
}

/// Strikes until the storm is over, and returns the number of faults. Everything is whole again at the end.
pub(super) fn run(storm: &Storm, machines: &Mutex<Machines>, kinds: &[&Kind], seed: u64) -> u64 {
    let weight = |kind: &Kind| match OWN_KINDS.iter().any(|own| own.name == kind.name) {
        true => OWN_WEIGHT,
        false => 1,
    };
    let lots: Vec<&Kind> = kinds.iter().flat_map(|kind| vec![*kind; weight(kind)]).collect();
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

fn any_host(scene: &mut Scene<'_>) -> usize {
    scene.random.between(0, NAMES.len() - 1)
}

/// A process of any role, with its host and role.
fn any_process(scene: &mut Scene<'_>) -> Option<(usize, &'static str, u32)> {
    let (host, role) = (any_host(scene), *scene.random.pick(&ROLES));
    let pids = scene.machines.pids_of(host, role);
    (!pids.is_empty()).then(|| (host, role, *scene.random.pick(&pids)))
}

fn kill_one(scene: &mut Scene<'_>) -> Struck {
    let Some((host, _, pid)) = any_process(scene) else { return Struck::new() };
    kill(pid);
    scene.on(host)
}

fn stop_one(scene: &mut Scene<'_>) -> Struck {
    let Some((host, role, pid)) = any_process(scene) else { return Struck::new() };
    signal(pid, Signal::STOP);
    scene.last();
    // The agent may have replaced the process meanwhile.
    if scene.machines.pids_of(host, role).contains(&pid) {
        signal(pid, Signal::CONT);
    }
    scene.on(host)
}

fn slow_line(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    scene.machines.network.throttle(host, Some(scene.random.between(500, 5_000)));
    scene.last();
    scene.machines.network.throttle(host, None);
    scene.on(host)
}

fn slow_disk(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    let delay = Duration::from_millis(scene.random.between(50, 800) as u64);
    scene.machines.handicap(host).delay_fsync(delay);
    scene.last();
    scene.machines.handicap(host).delay_fsync(Duration::ZERO);
    scene.on(host)
}

fn wrong_clock(scene: &mut Scene<'_>) -> Struck {
    let host = any_host(scene);
    scene.machines.handicap(host).set_clock(scene.random.between(0, 14_400) as i64 - 7_200);
    scene.last();
    scene.machines.handicap(host).set_clock(0);
    scene.on(host)
}

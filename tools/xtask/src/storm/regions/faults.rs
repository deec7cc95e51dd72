//! The faults of the storm for regions, one after the other.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use testkit::cluster::list;
use testkit::random::Random;
use testkit::regions::Regions;
use testkit::site::{kill, pids_in, pids_of_in, signal};

use super::is_calm;
use crate::storm::{Storm, instance};

pub(super) struct Fault {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    /// Returns when the fault is over.
    strike: fn(&mut Scene<'_>),
}

pub(super) const FAULTS: &[Fault] = &[
    Fault {
        name: "kill-master",
        what: "`kill -9` of a master",
        strike: |it| it.kill(Scene::master),
    },
    Fault {
        name: "stop-master",
        what: "SIGSTOP of a master, for a while",
        strike: |it| it.stop(Scene::master),
    },
    Fault { name: "kill-one", what: "`kill -9` of any process", strike: |it| it.kill(Scene::any) },
    Fault {
        name: "stop-one",
        what: "SIGSTOP of any process, for a while",
        strike: |it| it.stop(Scene::any),
    },
    Fault { name: "cut-region", what: "a region is cut off from all others", strike: cut_region },
    Fault { name: "cut-link", what: "one region's packets to another are lost", strike: cut_link },
    Fault { name: "slow-line", what: "a region sends 0.2 to 2 Mbit/s", strike: slow_line },
    Fault { name: "power", what: "all processes of a region are killed", strike: power },
];

const ROLES: [&str; 5] = ["node", "proxy", "agent", "config", "transfer"];
/// Longer than a lease.
const LONGEST_MS: usize = 15_000;
const PAUSE_MS_MAX: usize = 6_000;

/// Where a fault strikes.
struct Scene<'r> {
    clusters: &'r mut Regions,
    region: usize,
    random: &'r mut Random,
}

impl Scene<'_> {
    fn last(&mut self) {
        thread::sleep(Duration::from_millis(self.random.between(500, LONGEST_MS) as u64));
    }

    fn master(&mut self) -> Option<u32> {
        let status = self.clusters.json(self.region, "status").ok()?;
        let shards = list(&instance(&status)["shards"]);
        let shard = (!shards.is_empty()).then(|| self.random.pick(shards))?;
        let node = list(&shard["nodes"]).iter().find(|node| node["id"] == shard["master"])?;
        u32::try_from(node["pid"].as_u64()?).ok()
    }

    fn any(&mut self) -> Option<u32> {
        let role = *self.random.pick(&ROLES);
        let pids = pids_of_in(&self.clusters.data(self.region), role);
        (!pids.is_empty()).then(|| *self.random.pick(&pids))
    }

    /// A pid from a status may be out of date.
    fn is_ours(&self, pid: u32) -> bool {
        pids_in(&self.clusters.data(self.region)).contains(&pid)
    }

    fn kill(&mut self, choose: fn(&mut Self) -> Option<u32>) {
        if let Some(pid) = choose(self).filter(|pid| self.is_ours(*pid)) {
            kill(pid);
        }
    }

    fn stop(&mut self, choose: fn(&mut Self) -> Option<u32>) {
        let Some(pid) = choose(self).filter(|pid| self.is_ours(*pid)) else { return };
        signal(pid, Signal::STOP);
        self.last();
        // The agent may have replaced the process meanwhile.
        if self.is_ours(pid) {
            signal(pid, Signal::CONT);
        }
    }
}

/// Strikes until the storm is over, and returns the number of faults. Everything is whole again at the end.
pub(super) fn run(storms: &[Storm], clusters: &mut Regions, kinds: &[&Fault], seed: u64) -> u64 {
    let (mut random, mut count) = (Random::new(seed), 0);
    loop {
        thread::sleep(Duration::from_millis(random.between(500, PAUSE_MS_MAX) as u64));
        if storms[0].is_over() {
            return count;
        }
        if kinds.is_empty() || is_calm(storms) {
            continue;
        }
        let (kind, region) = (*random.pick(kinds), random.between(0, storms.len() - 1));
        storms[region].log(format_args!("fault {} begins", kind.name));
        (kind.strike)(&mut Scene { clusters, region, random: &mut random });
        storms[region].log(format_args!("fault {} ends", kind.name));
        count += 1;
    }
}

fn cut_region(scene: &mut Scene<'_>) {
    scene.clusters.cut_off(scene.region);
    scene.last();
    scene.clusters.network.mend_all();
}

fn cut_link(scene: &mut Scene<'_>) {
    let count = scene.clusters.count();
    let other = (scene.region + scene.random.between(1, count - 1)) % count;
    scene.clusters.network.cut(scene.region, other);
    scene.last();
    scene.clusters.network.mend_all();
}

fn slow_line(scene: &mut Scene<'_>) {
    scene.clusters.network.throttle(scene.region, Some(scene.random.between(200, 2_000)));
    scene.last();
    scene.clusters.network.throttle(scene.region, None);
}

fn power(scene: &mut Scene<'_>) {
    scene.clusters.lose_power(scene.region);
    scene.last();
    scene.clusters.start(scene.region);
}

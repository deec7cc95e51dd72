//! The whole protocol of mastership in a simulated world: the decisions of the config server and the rules of the nodes (`mastership`)
//! are the real ones; logs, agents, the network and processes are models that crash, stop, pause and are cut off at random,
//! also one way, while the durability changes and replicas lose their disks.
//!
//! ```text
//!   node models <--- look, orders --- agent models <=== late, lost, reordered messages ===> leader (real decisions)
//!      |  ^                                                                                     |
//!      +--+ replication, cut at times                                    State (real), as Raft would keep it
//! ```
//!
//! Hosts are drained, burn down and are replaced: their nodes are made anew on others.
//!
//! Safety, looked at after every step of 10 ms:
//! - at no instant two nodes could take a write, by their own clocks, which run at different speeds;
//! - an epoch has one process, and epochs only grow;
//! - nobody is promoted who is not in the in-sync set;
//! - a member of that set leaves the shard only when enough other members stay;
//! - no write is lost that was acknowledged where replies wait for other nodes; of the others none that is older than the
//!   bound that is published, and none by a switchover;
//! - what a master holds when it is promoted is a piece of the one history: no ops are mixed.
//!
//! Liveness: when the trouble ends, a master takes writes, and all nodes hold the same log.
//!
//! One seed is one world: a failure prints the command that runs it alone. `SEEDS=n` runs more of them, `SEED=n` begins there.

mod fleet;
mod host;
mod links;
mod node;
mod site;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use base::NodeId;
use planner::state::Shard;
use site::Site;

/// Worlds of an ordinary run. `./test --only seeds` runs 100 more.
const SEEDS: u64 = 16;
/// Length of the trouble, ms.
const TROUBLE_MS: u64 = 60_000;
/// What runs one world alone, behind its number.
const REPEAT: &str = "cargo nextest run --workspace -E 'test(masters_come_and_go)'";
/// In which all must be well again, ms.
const HEALING_MS: u64 = 40_000;

/// SplitMix64: small, and the same everywhere.
#[derive(Clone, Debug, Default)]
pub(super) struct Chance(u64);

impl Chance {
    pub(super) fn new(seed: u64) -> Chance {
        Chance(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// In `low..high`.
    pub(super) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.next() % (high - low)
    }

    pub(super) fn index(&mut self, count: usize) -> usize {
        usize::try_from(self.next() % u64::try_from(count).expect("a count")).expect("an index")
    }

    /// True once in `count` on average.
    pub(super) fn once_in(&mut self, count: u64) -> bool {
        self.next().is_multiple_of(count)
    }
}

/// A complete copy leaves only when enough others are complete.
fn check_copies(before: &Shard, after: &Shard, left: NodeId) {
    let is_safe = !before.in_sync.contains(&left) || after.in_sync.len() >= after.nodes_wanted();
    assert!(is_safe, "{left} leaves and too few copies stay: {before:#?}");
}

fn live_through(seed: u64) -> site::Story {
    let mut site = Site::new(seed);
    while site.now < TROUBLE_MS {
        site.trouble();
        site.step();
    }
    site.heal();
    let end = site.now + HEALING_MS;
    while site.now < end && !site.is_well() {
        site.step();
    }
    assert!(
        site.is_well(),
        "seed {seed}: not well {HEALING_MS} ms after the trouble\n{}",
        site.scene()
    );
    site.story
}

/// With this seed, a replica leaves the in-sync set just when another replica is due to be retired.
#[test]
fn no_node_is_retired_while_the_in_sync_set_shrinks() {
    assert!(live_through(548).moves > 0);
}

#[test]
fn masters_come_and_go_and_there_is_never_more_than_one() {
    let number = |name| std::env::var_os(name)?.to_str()?.parse::<u64>().ok();
    let seeds = match number("SEED") {
        Some(seed) => seed..seed + number("SEEDS").unwrap_or(1),
        None => 0..number("SEEDS").unwrap_or(SEEDS),
    };
    let is_one = seeds.end - seeds.start == 1;
    let (next, total) = (AtomicU64::new(seeds.start), Mutex::new(site::Story::default()));
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let Ok(story) = std::panic::catch_unwind(|| live_through(seed)) else {
                next.store(seeds.end, Ordering::Relaxed);
                panic!("to repeat it: SEED={seed} {REPEAT}");
            };
            total.lock().expect("nobody dies with it").add(&story);
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        // All of them are waited for.
        let failed = workers.into_iter().filter_map(|worker| worker.join().err()).count();
        assert_eq!(failed, 0, "the seed stands above");
    });
    let total = total.into_inner().expect("nobody died with it");
    // The worlds were troubled enough to prove something.
    let numbers = [
        total.failovers,
        total.switchovers,
        total.aborts,
        total.leaders,
        total.lost,
        total.writes,
        total.waited,
        total.backed,
        total.emptied,
        total.moves,
        total.hosts_lost,
    ];
    println!("{} seeds: {total:?}", seeds.end - seeds.start);
    assert!(is_one || numbers.iter().all(|number| *number > 0), "{total:?}");
}

/// A world without trouble, with clients at work.
fn healthy(seed: u64) -> Site {
    let mut site = Site::new(seed);
    site.heal();
    while !site.is_well() {
        site.step();
        assert!(site.now < HEALING_MS, "seed {seed}: never well\n{}", site.scene());
    }
    site.let_write();
    site
}

/// Losing the config servers alone costs a healthy shard nothing, in any durability, and nobody takes over when they return.
#[test]
fn a_healthy_shard_goes_on_without_the_config_servers() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        let epoch = site.epoch();
        site.lose_config_servers(site.now + 30_000);
        let end = site.now + 40_000;
        while site.now < end {
            let before = site.writes();
            for _ in 0..2 {
                site.step();
            }
            assert_eq!(site.writes(), before + 1, "seed {seed}: it stopped\n{}", site.scene());
        }
        assert_eq!(site.epoch(), epoch, "seed {seed}");
    }
}

/// The config servers lose sight of a master whose replicas still keep their promises, and these are started anew at every moment
/// around the choice of a successor.
#[test]
fn a_replica_that_is_started_anew_keeps_its_promises() {
    for moment in 0..60 {
        let mut site = healthy(moment);
        let (begun, epoch) = (site.now, site.epoch());
        site.cut_off_master(begun + 20_000);
        while site.now < begun + 20_000 {
            if site.now == begun + 3_000 + moment / 2 * 100 {
                site.kill_replicas();
            }
            site.step();
        }
        assert!(site.epoch() > epoch, "nobody followed\n{}", site.scene());
    }
}

/// Whoever is to succeed a master that the config servers do not hear of says no to it from then on: else it would go on, and its
/// successor wait, for as long as it is cut off.
#[test]
fn a_master_that_only_its_replicas_hear_is_followed_in_the_end() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        let (begun, epoch) = (site.now, site.epoch());
        site.cut_off_master(begun + 60_000);
        while site.written_in() == epoch {
            assert!(site.now < begun + 40_000, "seed {seed}: nobody follows\n{}", site.scene());
            site.step();
        }
    }
}

/// A machine with a master burns down: another node takes over, and one more is made on a host that had none.
#[test]
fn a_lost_host_is_replaced() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        let epoch = site.epoch();
        site.lose_master();
        site.stop_writing();
        let end = site.now + HEALING_MS;
        while !site.is_well() {
            assert!(site.now < end, "seed {seed}: not replaced\n{}", site.scene());
            site.step();
        }
        assert!(site.epoch() > epoch, "seed {seed}: {}", site.scene());
    }
}

/// A host with a master is emptied while clients write; that a switchover loses nothing is looked at in each step.
#[test]
fn a_drained_host_becomes_empty() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        let host = site.drain_master();
        let end = site.now + HEALING_MS;
        while site.has_nodes(&host) {
            assert!(site.now < end, "seed {seed}: {host} is not empty\n{}", site.scene());
            site.step();
        }
        site.stop_writing();
        while !site.is_well() {
            assert!(site.now < end, "seed {seed}: not well\n{}", site.scene());
            site.step();
        }
    }
}

/// An instance is deleted, and comes back after a moment or some seconds. In half of the worlds its master does not hear of that: it goes
/// on until its lease is over, and nobody follows before.
#[test]
fn a_deleted_instance_comes_back_with_one_master() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        let epoch = site.epoch();
        if seed % 2 == 0 {
            site.cut_off_master(site.now + 20_000);
        }
        site.delete();
        for _ in 0..seed * 50 {
            site.step();
        }
        site.undelete();
        let end = site.now + HEALING_MS;
        for _ in 0..500 {
            site.step();
        }
        site.stop_writing();
        while !site.is_well() {
            assert!(site.now < end, "seed {seed}: it is not back\n{}", site.scene());
            site.step();
        }
        assert!(site.epoch() > epoch, "seed {seed}: {}", site.scene());
    }
}

/// The host of a replica is drained, and before the copy that replaces it is complete, the host of that one as well.
#[test]
fn a_second_drain_costs_no_complete_copy() {
    for seed in 0..12 {
        let mut site = healthy(seed);
        site.drain_replica();
        let end = site.now + HEALING_MS;
        while !site.drain_half_made() {
            assert!(site.now < end, "seed {seed}: nothing is made anew\n{}", site.scene());
            site.step();
        }
        for _ in 0..500 {
            let (complete, wanted) = site.copies();
            assert!(complete >= wanted, "seed {seed}: {complete} of {wanted}\n{}", site.scene());
            site.step();
        }
    }
}

/// The disk of the master or of a replica goes back by more than `async` may lose. Each step checks that no write is lost.
#[test]
fn an_older_copy_of_a_disk_waits_for_a_current_copy() {
    for (seed, node) in (0..8).zip([1, 2].into_iter().cycle()) {
        let mut site = healthy(seed);
        site.put_disk_back(NodeId(node), 15_000);
        site.stop_writing();
        let end = site.now + HEALING_MS;
        while !site.is_well() {
            assert!(site.now < end, "seed {seed}: not well\n{}", site.scene());
            site.step();
        }
    }
}

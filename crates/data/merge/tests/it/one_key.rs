//! A few commands on one key, with many rounds of marks between them.
//!
//! Some faults need one region to have forgotten a stamp that another still has. That takes a precise order of
//! a dozen batches, which the large simulation hardly ever makes for one key.

use merge::KeyFilter;
use store::Rng;

use crate::simulation::setting;
use crate::trio::{A, B, C, Trio};

/// Seeds of every run of the tests. `SEEDS=n` runs more.
const SEEDS: u64 = 1200;
const STEPS: usize = 60;

/// Each seed uses one row.
const COMMANDS: [&[&str]; 24] = [
    &["APPEND k ab", "APPEND k cd", "SETRANGE k 1 x", "SET k ef", "DEL k", "evict k"],
    &["APPEND k 12", "APPEND k 3", "INCRBY k 1", "INCRBY k 10", "SET k 45", "DEL k"],
    &["APPEND k ab", "APPEND k cd", "PFADD k 1:1", "SETRANGE k 0 x", "SADD k m", "FLUSHDB"],
    &["APPEND k ab", "APPEND k cd", "EXPIRE k 5", "EXPIRE k 9", "expire k", "DEL k"],
    &["JSON.SET k $ {}", "JSON.SET k $.a 1", "JSON.SET k $.b []", "APPEND k ab", "DEL k"],
    &["INCRBY k 1", "INCRBY k 10", "DEL k", "evict k"],
    &["INCRBY k 1", "SET k 100", "EXPIRE k 5", "PERSIST k", "expire k", "DEL k"],
    &["HINCRBY k f 1", "HINCRBY k f 10", "DEL k", "HDEL k f", "evict k"],
    &["HINCRBY k f 1", "HSET k f 100", "HEXPIRE k 5 FIELDS 1 f", "expire k f", "DEL k"],
    &["HINCRBY k f 1", "HSET k g 1", "HEXPIRE k 5 FIELDS 1 f", "EXPIRE k 5", "expire k", "DEL k"],
    &["HINCRBY k f 1", "INCRBY k 1", "HEXPIRE k 5 FIELDS 1 f", "EXPIRE k 5", "FLUSHDB", "DEL k"],
    &["RPUSH k a b", "LPOP k", "EXPIRE k 5", "EXPIRE k 9", "expire k", "DEL k"],
    &["PFADD k 1:1", "PFADD k 2:1", "ZINCRBY k 0.1 m", "EXPIRE k 5", "EXPIRE k 9", "expire k"],
    &[CREATE, "XADD k * f v", TAKE, "EXPIRE k 5", "EXPIRE k 9", "expire k"],
    &["ZINCRBY k 0.1 m", "ZADD k 100 m", "ZREM k m", "DEL k", "evict k"],
    &["RPUSH k a b", "LPUSH k c", "LPOP k", "LSET k 0 d", "DEL k", "evict k"],
    &["INCRBY k 1", "SADD k m", "HINCRBY k f 1", "DEL k", "evict k"],
    &["INCRBY k 1", "INCRBY k 10", "FLUSHDB", "DEL k", "evict k"],
    &["PFADD k 1:1", "PFADD k 1:2 2:1", "PFADD k 1:3", "PFADD k 3:40", "DEL k", "evict k"],
    &["PFADD k 1:1", "PFADD k 2:1", "PFADD k", "INCRBY k 1", "SET k 5", "DEL k", "evict k"],
    &["PFADD k 1:1", "PFADD k 1:2", "SADD k m", "FLUSHDB", "EXPIRE k 5", "DEL k"],
    &[
        CREATE,
        "XADD k * f v",
        "XADD k * f v",
        TAKE,
        TAKE,
        "XGROUP SETID k g 0",
        "XGROUP SETID k g $",
    ],
    &[
        CREATE,
        CREATE,
        "XADD k * f v",
        "XADD k 1-0 f v",
        TAKE,
        "XGROUP DESTROY k g",
        "DEL k",
        "evict k",
    ],
    &[
        CREATE,
        "XADD k 1-0 f v",
        "XADD k 2-0 f v",
        TAKE,
        "XCLAIM k g c 0 1-0 FORCE",
        "XACK k g 1-0",
        "XGROUP SETID k g 1-0",
    ],
];
const CREATE: &str = "XGROUP CREATE k g $ MKSTREAM";
const TAKE: &str = "XREADGROUP GROUP g c COUNT 1 NOACK STREAMS k >";

/// Returns the steps, and the regions at the end.
fn play(seed: u64) -> (Vec<String>, Trio) {
    let (mut rng, mut trio, mut steps) = (Rng::new(seed), Trio::new(&KeyFilter::default()), vec![]);
    let commands = COMMANDS[rng.index(COMMANDS.len())];
    trio.settle();
    for _ in 0..STEPS {
        let region = rng.index(3);
        let node = &mut trio.nodes[region];
        node.now = node.now.plus_ms(rng.below(2) * rng.below(10));
        steps.push(format!("{region} at {}: ", node.now.0));
        let step = steps.last_mut().unwrap();
        if rng.index(4) == 0 {
            let command = commands[rng.index(commands.len())];
            *step += command;
            node.run(0, command).unwrap();
        } else {
            let to = (region + 1 + rng.index(2)) % 3;
            *step += &format!("sends to {to}, which collects");
            trio.send(region, to).unwrap();
            trio.nodes[to].shard.collect(usize::MAX);
        }
    }
    trio.settle();
    (steps, trio)
}

#[test]
fn regions_converge_on_one_busy_key() {
    for seed in 0..setting("SEEDS").unwrap_or(SEEDS) {
        let (steps, trio) = play(seed);
        let [a, b, c] = [A, B, C].map(|region| trio.show(region));
        assert!(
            a == b && b == c && trio.has_equal_digests(),
            "seed {seed}: {a} | {b} | {c}\n{}",
            steps.join("\n")
        );
    }
}

//! The misses of a full cache, with equal resident memory, on loads with the shapes of published traces.
//!
//! The shapes are those of Twitter's clusters (github.com/twitter/cache-trace, `stat/2020Mar.md`, CC BY 4.0). The requests are made up:
//! each draws its key independently, which favours LFU over LRU.

use anyhow::Result;
use testkit::client::{Client, Response};
use testkit::random::Random;

use crate::measure::case::Limit::TimesBest;
use crate::measure::case::{Case, Figures};
use crate::measure::deployment::{Deployment, ask};
use crate::measure::meters::resident;
use crate::measure::setup::{Lab, POLLUX, REDIS_8, Setup, VALKEY};

struct Shape {
    figure: &'static str,
    key_bytes: usize,
    value_bytes: usize,
    /// The key of rank `n` is read `n` to this power times less often than the first.
    zipf_alpha: f64,
    /// The share of requests whose key is never read again: the share of such keys, divided by the mean requests for a key.
    once: f64,
}

#[rustfmt::skip]
const SHAPES: [Shape; 3] = [
    Shape { figure: "cluster 4, %", key_bytes: 67, value_bytes: 2439, zipf_alpha: 1.1004, once: 0.2933 / 26.5 },
    Shape { figure: "cluster 19, %", key_bytes: 42, value_bytes: 101, zipf_alpha: 0.735, once: 0.0746 / 4.7 },
    Shape { figure: "cluster 29, %", key_bytes: 36, value_bytes: 799, zipf_alpha: 1.2323, once: 0.2304 / 22.5 },
];
/// The keys of a load take this many times the memory of the cache.
const OVERSIZE: usize = 8;
/// Requests that are sent together.
const PIPELINE: usize = 64;
/// The steps in which `maxmemory` is corrected, and the equally long steps in which misses are counted.
const WARM_STEPS: usize = 6;
const COUNTED_STEPS: usize = 3;

pub(super) fn case() -> Case {
    let setups = [
        REDIS_8.named("Redis 8, LRU").with("--appendonly no --maxmemory-policy allkeys-lru"),
        REDIS_8.named("Redis 8, LFU").with("--appendonly no --maxmemory-policy allkeys-lfu"),
        VALKEY.named("Valkey, LFU").with("--appendonly no --maxmemory-policy allkeys-lfu"),
        POLLUX.named("Pollux, LRFU").with("--appendonly no --maxmemory-policy allkeys-lrfu"),
    ];
    let case = Case::procedure("misses", &setups, misses).rounds(1);
    SHAPES.iter().fold(case, |case, shape| case.goal(shape.figure, TimesBest(0.85)))
}

fn misses(lab: &Lab, setup: Setup) -> Result<Figures> {
    let (bytes, requests) =
        lab.size.pick((4 << 20, 640), (64 << 20, 400_000), (512 << 20, 4_000_000));
    let mut figures = Figures::default();
    for shape in &SHAPES {
        let cache = Deployment::start(lab, setup)?;
        let mut client = cache.client()?;
        let mut load = Load::new(shape, bytes);
        let empty: f64 = client.info_field("memory", "used_memory")?;
        let idle = resident(cache.master_pid())?;
        // From below, because allocators keep the pages that they have had.
        let mut limit: f64 = bytes as f64 / 2.0;
        for _ in 0..WARM_STEPS {
            ask(&mut client, &format!("CONFIG SET maxmemory {:.0}", empty + limit))?;
            load.read(&mut client, requests);
            let used = client.info_field::<f64>("memory", "used_memory")? - empty;
            let left = bytes as f64 - (resident(cache.master_pid())? - idle);
            limit = limit.max(used + 0.8 * left);
        }
        let counted = COUNTED_STEPS * requests;
        figures.add(shape.figure, 100.0 * load.read(&mut client, counted) as f64 / counted as f64);
        let name = shape.figure.replace('%', "resident MB");
        figures.add(name, (resident(cache.master_pid())? - idle) / 1e6);
    }
    Ok(figures)
}

/// An application that stores each key that it misses.
struct Load {
    key_bytes: usize,
    value: String,
    once: f64,
    /// For each key, the sum of the weights up to that key.
    sums: Vec<f64>,
    newest_key: usize,
    random: Random,
}

impl Load {
    fn new(shape: &Shape, cache_bytes: usize) -> Load {
        let Shape { key_bytes, value_bytes, zipf_alpha, once, .. } = *shape;
        let keys = OVERSIZE * cache_bytes / (key_bytes + value_bytes);
        let add = |sum: &mut f64, rank: usize| {
            *sum += (rank as f64).powf(-zipf_alpha);
            Some(*sum)
        };
        let (value, sums) = ("v".repeat(value_bytes), (1..=keys).scan(0.0, add).collect());
        Load { key_bytes, value, once, sums, newest_key: keys, random: Random::new(1) }
    }

    fn next_key(&mut self) -> String {
        let [first, second] = [(); 2].map(|()| self.random.next_u64() as f64 / u64::MAX as f64);
        let number = if first < self.once {
            self.newest_key += 1;
            self.newest_key
        } else {
            let drawn = second * self.sums[self.sums.len() - 1];
            self.sums.partition_point(|sum| *sum < drawn)
        };
        format!("{number:0width$}", width = self.key_bytes)
    }

    /// Returns the number of misses.
    fn read(&mut self, client: &mut Client, requests: usize) -> usize {
        let mut misses = 0;
        for _ in 0..requests / PIPELINE {
            let mut keys = Vec::from_iter((0..PIPELINE).map(|_| self.next_key()));
            // STRLEN is a use as GET is, and spares the load generator the values.
            client.ask_all(&Vec::from_iter(keys.iter().map(|key| format!("STRLEN {key}"))));
            keys.retain(|_| client.hear() == Response::Integer(0));
            client.ask_all(&Vec::from_iter(
                keys.iter().map(|key| format!("SET {key} {}", self.value)),
            ));
            keys.iter().for_each(|_| _ = client.hear());
            misses += keys.len();
        }
        misses
    }
}

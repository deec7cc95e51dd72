//! The CPU time of commands in one server.

use std::time::Duration;

use testkit::load::Length;

use crate::measure::case::Limit::{Times, TimesBest};
use crate::measure::case::{Case, Size, Topic};
use crate::measure::load::{CPU, Data, EXACT_CPU, EXECUTOR_CPU, Load, RATE};
use crate::measure::setup::{Cores, POLLUX, REDIS_7, REDIS_8, Setup, VALKEY};

pub(super) const COMMANDS: Topic = Topic {
    name: "commands",
    title: "Throughput and CPU",
    about: "A million keys, values of 64 bytes, 50 connections, fsync every second. The server has one core.\n\
            CPU time is for one request. Only a run with `--large` includes the compaction of the log.",
    cases: commands,
};

pub(super) const SWEEP: Topic = Topic {
    name: "sweep",
    title: "The slowest commands",
    about: "CPU time of one request, without compaction. One connection sends pipelines of up to 32.\n\
            The number in a key is its count of elements.",
    cases: sweep,
};

pub(super) const THREADS: Topic = Topic {
    name: "threads",
    title: "I/O threads",
    about: "With enough cores, the executor's CPU time limits the throughput of a node.",
    cases: threads,
};

const NO_COMPACTION: &str = "--auto-aof-rewrite-percentage 0";
const GET: &str = "GET key:64:{key}";
const SET: &str = "SET key:64:{key} {value}";
const SIMPLE: [(&str, &str); 2] = [("GET", GET), ("SET", SET)];
/// For each depth of the pipeline, the share of the CPU time of Redis 7 that a GET or SET may take.
const SHARES_MAX: [(u64, f64); 3] = [(1, 0.90), (16, 0.55), (64, 0.45)];

/// In a round of normal length, chance would decide which servers compact their logs.
fn servers(size: Size) -> [Setup; 4] {
    [REDIS_7, REDIS_8, VALKEY, POLLUX].map(|setup| setup.with(size.pick("", NO_COMPACTION, "")))
}

fn load(size: Size, request: &str, keys: u64) -> Load {
    let time = Duration::from_millis(size.pick(10, 500, 2000));
    Load::new(request, size.scale(keys), Length::Time(time))
}

fn on_strings(size: Size, request: &str) -> Load {
    load(size, request, 1_000_000).after(SET)
}

fn commands(size: Size) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut add = |name: &str, more: &str, setups: &[Setup], load: Load| {
        let name = format!("{name}, pipeline {}{more}", load.pipeline);
        cases.push(Case::load(name, setups, load, &[CPU]));
    };
    for (name, request) in SIMPLE {
        for &clients in size.pick::<&[usize]>(&[500], &[500], &[1, 500, 5000]) {
            let load = on_strings(size, request).clients(clients);
            add(name, &format!(", clients: {clients}"), &servers(size), load);
        }
    }
    for (name, load, usual_pipeline) in other_requests(size) {
        for &pipeline in size.pick(&[16][..], usual_pipeline.as_slice(), &[1, 16, 64]) {
            add(name, "", &servers(size), load.clone().pipeline(pipeline));
        }
    }
    let with_tls = servers(size).map(|setup| Setup { has_tls: true, ..setup });
    for (name, request) in SIMPLE {
        for &pipeline in size.pick::<&[u64]>(&[1], &[1], &[1, 16]) {
            add(name, ", TLS", &with_tls, on_strings(size, request).pipeline(pipeline));
        }
    }
    promised(size).chain(cases).collect()
}

fn promised(size: Size) -> impl Iterator<Item = Case> {
    SIMPLE.into_iter().flat_map(move |(name, request)| {
        SHARES_MAX.map(|(pipeline, share)| {
            let load = on_strings(size, request).pipeline(pipeline);
            Case::load(format!("{name}, pipeline {pipeline}"), &servers(size), load, &[CPU, RATE])
                .bound(CPU, Times(share, servers(size)[0]))
        })
    })
}

/// Further requests to measure: name, load, and the pipeline depth for a run of normal size. Such a run skips `None`.
#[rustfmt::skip]
fn other_requests(size: Size) -> [(&'static str, Load, Option<u64>); 19] {
    let strings = |request: &str| on_strings(size, request);
    let million = |request: &str, data: &str| load(size, request, 1_000_000).after(data);
    let thousand = |request: &str, data: &str| load(size, request, 1000).after(data);
    let growing = |request: &str| Load { cleanup: Some("UNLINK growing"), ..load(size, request, 1_000_000) };
    let (incr, hset) = ("INCR counter:{key}", "HSET hash field:{key} {value}");
    let (sadd, zadd) = ("SADD set member:{key}", "ZADD zset {key} member:{key}");
    let set_16k = "SET key:16K:{key} {16K}";
    [
        ("MGET of 10", strings(&format!("MGET{}", " key:64:{key}".repeat(10))), Some(16)),
        ("MSET of 10", strings(&format!("MSET{}", " key:64:{key} {value}".repeat(10))), Some(16)),
        ("EVAL", strings("EVAL return(redis.call('GET',KEYS[1])) 1 key:64:{key}"), Some(16)),
        ("MULTI of 10", strings(&format!("MULTI; {}EXEC", format!("{SET}; ").repeat(10))), None),
        ("INCR", million(incr, incr), Some(16)),
        ("HGET", million("HGET hash field:{key}", hset), Some(16)),
        ("HSET", million(hset, hset), Some(16)),
        ("SADD", million(sadd, sadd), None),
        ("ZRANGE", million("ZRANGE zset 0 9", zadd), None),
        ("ZADD", million(zadd, zadd), None),
        ("EXPIRE", load(size, "EXPIRE key:64:{key} 1000000", 100_000).after(SET), None),
        ("LPUSH", growing("LPUSH growing {value}"), Some(16)),
        ("LPUSH and RPOP", growing("LPUSH growing {value}; RPOP growing"), None),
        ("XADD", growing("XADD growing * field {value}"), None),
        ("PFADD", growing("PFADD growing {key}"), None),
        ("LRANGE of 100", thousand("LRANGE range 0 99", "RPUSH range {value}"), None),
        ("BITCOUNT of 16 KiB", thousand("BITCOUNT key:16K:{key}", set_16k), None),
        ("GET of 16 KiB", thousand("GET key:16K:{key}", set_16k), Some(1)),
        ("SET of 16 KiB", thousand(set_16k, set_16k), Some(1)),
    ]
}

/// Many short measurements over all types and sizes, to find the commands in which Pollux is furthest behind.
fn sweep(size: Size) -> Vec<Case> {
    let setups = [REDIS_8, VALKEY, POLLUX].map(|it| it.with(NO_COMPACTION));
    let (mut data, mut requests) = (Vec::new(), Vec::new());
    let lines = include_str!("sweep.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let sizes = size.pick::<&[u64]>(&[100], &[10, 100, 10_000], &[10, 100, 10_000]);
        for &keys in if line.contains("{size}") { sizes } else { &[10_000] } {
            let text = line.replace("{size}", &keys.to_string());
            match text.strip_prefix("+ ") {
                Some(text) if text.contains("{n}") => data.push(Data::new(text, keys)),
                Some(text) => data.push(Data::new(text, 1)),
                None => requests.push((text, keys)),
            }
        }
    }
    // The speed of a shared machine hardly changes within such a round.
    let length = size.pick(Length::Requests(2), ms(10), ms(30));
    let case = |(text, keys): (String, u64)| {
        let load = Load { data: data.clone(), ..Load::new(&text, keys, length) };
        Case::load(format!("`{text}`"), &setups, load.clients(1).pipeline(32), &[EXACT_CPU])
            .goal(EXACT_CPU, TimesBest(0.9))
    };
    requests.into_iter().map(case).collect()
}

fn ms(count: u64) -> Length {
    Length::Time(Duration::from_millis(count))
}

fn threads(size: Size) -> Vec<Case> {
    // On one core, the threads of the server would interrupt each other.
    let server = POLLUX.on(Cores { load: &[1], ..Cores::shared(&[0, 1]) });
    let one = server.named("`io-threads 1`").with("--io-threads 1");
    let two = server.named("`io-threads 2`").with("--io-threads 2");
    let mut cases = Vec::new();
    for (pipeline, has_tls) in [(1, false), (16, false), (1, true)] {
        for (name, request) in SIMPLE.into_iter().filter(|_| !has_tls || size == Size::Large) {
            let name = format!("{name}, pipeline {pipeline}{}", if has_tls { ", TLS" } else { "" });
            let setups = [one, two].map(|setup| Setup { has_tls, ..setup });
            let load = on_strings(size, request).pipeline(pipeline);
            let case = Case::load(name, &setups, load, &[EXECUTOR_CPU, CPU]);
            cases.push(if pipeline == 1 { case.goal(EXECUTOR_CPU, TimesBest(0.25)) } else { case });
        }
    }
    cases
}

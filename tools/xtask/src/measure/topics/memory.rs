//! The memory of keys, of elements and of connections. Each round starts a new server.

use anyhow::Result;

use crate::measure::case::Limit::{AtMost, Times};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, ask};
use crate::measure::load::Data;
use crate::measure::setup::{Lab, POLLUX, REDIS_7, REDIS_8, Setup, VALKEY};
use crate::servers::resident_bytes;

pub(super) const MEMORY: Topic = Topic {
    name: "memory",
    title: "Memory",
    about: "Bytes are for one key or element. Used bytes are the server's own count, `used_memory`.",
    cases,
};

const RESIDENT: &str = "resident bytes";
const USED: &str = "used bytes";
const KEYS: &str = "resident MB";
const CONNECTIONS: &str = "MB for idle connections";

#[rustfmt::skip]
fn cases(size: Size) -> Vec<Case> {
    let each = |name: &str, figure, data: Data| {
        // Without a log, nothing but the data grows.
        let setups = [REDIS_8, VALKEY, POLLUX].map(|setup| setup.with("--appendonly no"));
        let data = Data::new(data.request, size.scale(data.count));
        Case::procedure(name, &setups, move |lab, setup| bytes_for_each(lab, setup, &data, figure))
    };
    let resident = |name: &str, request: &str, count| each(name, RESIDENT, Data::new(request, count));
    let collection = |name: &str, command: &str, element: &str, size: u64| {
        let elements = (0..size).map(|at| format!(" {}", element.replace('#', &at.to_string())));
        resident(name, &format!("{command} key:{{key}}{}", String::from_iter(elements)), 1_000_000 / size)
    };
    let (keys, connections) = (size.scale(5_000_000), size.scale(10_000));
    let name = format!("{keys} strings of 64 bytes, {connections} connections");
    vec![
        resident("string of 64 bytes", "SET key:{key} {value}", 1_000_000),
        resident("string of 64 bytes with a TTL", "SET key:{key} {value} EX 1000000", 1_000_000),
        resident("integer", "SET key:{key} {n}", 1_000_000),
        collection("hash of 3 fields", "HSET", "field# value:{six}", 3),
        collection("hash of 10 fields", "HSET", "field# value:{six}", 10),
        collection("list of 10 elements", "RPUSH", "value:{six}", 10),
        collection("set of 3 members", "SADD", "member:{six}", 3),
        collection("set of 10 members", "SADD", "member:{six}", 10),
        collection("set of 10 integers", "SADD", "1{six}", 10),
        collection("sorted set of 10 members", "ZADD", "# member:{six}", 10),
        resident("stream of 10 entries", &["XADD key:{key} * field value:000000"; 10].join("; "), 100_000),
        resident("field of a large hash", "HSET big key:{key} value:000000", 1_000_000),
        resident("member of a large set", "SADD big key:{key}", 1_000_000),
        resident("member of a large sorted set", "ZADD big {n} key:{key}", 1_000_000),
        resident("element of a large list", "RPUSH big value:000000", 1_000_000),
        resident("string of 64 bytes with a key of 14", "SET k:{key} {value}", 865_000)
            .goal(RESIDENT, AtMost(100.0)),
        each("hash of 3 short fields", USED, Data::new("HSET k:{key} name1 text1 name2 text2 name3 text3", 200_000))
            .goal(USED, AtMost(95.0)),
        each("set of 3 short members", USED, Data::new("SADD k:{key} tag1 tag2 tag3", 200_000))
            .goal(USED, AtMost(70.0)),
        Case::procedure(name, &[REDIS_7, POLLUX], move |lab, setup| totals(lab, setup, keys, connections))
            .bound(KEYS, Times(1.0, REDIS_7))
            .bound(CONNECTIONS, Times(1.0, REDIS_7)),
    ]
}

fn bytes_for_each(lab: &Lab, setup: Setup, data: &Data, figure: &str) -> Result<Figures> {
    let server = Deployment::start(lab, setup)?;
    let bytes = || -> Result<u64> {
        let used = server.client()?.info_field("memory", "used_memory")?;
        if figure == USED { Ok(used) } else { resident_bytes(server.master_pid()) }
    };
    let before = bytes()?;
    data.fill(server.port)?;
    Ok([(figure, bytes()?.saturating_sub(before) as f64 / data.count as f64)].into())
}

fn totals(lab: &Lab, setup: Setup, keys: u64, connections: u64) -> Result<Figures> {
    let server = Deployment::start(lab, setup)?;
    let megabytes = || resident_bytes(server.master_pid()).map(|bytes| bytes as f64 / 1e6);
    Data::new("SET key:{key} {value}", keys).fill(server.port)?;
    let with_keys = megabytes()?;
    let mut idle = Vec::new();
    for _ in 0..connections {
        let mut client = server.client()?;
        ask(&mut client, "PING")?;
        idle.push(client);
    }
    Ok([(KEYS, with_keys), (CONNECTIONS, (megabytes()? - with_keys).max(0.0))].into())
}

//! The time from the start of a server with an RDB file until its first command.

use std::cell::OnceCell;
use std::fs;
use std::time::Instant;

use anyhow::Result;
use testkit::random::Random;
use wire::rdb::save::{Head, Usage, Writer};

use crate::measure::case::Limit::Times;
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{ask, connect, expect_keys, server, wait};
use crate::measure::setup::{Lab, POLLUX, REDIS_7, Setup};
use crate::servers::scratch;

pub(super) const LOADING: Topic = Topic {
    name: "loading",
    title: "Loading",
    about: "The time until the first command is served. At its first start Pollux also copies the file into its log.",
    cases,
};

const DUMP: &str = "seconds from a `dump.rdb` of Redis";
const OWN: &str = "seconds from its own snapshot";

fn cases(size: Size) -> Vec<Case> {
    let (redis, keys, file) =
        (REDIS_7.with("--appendonly no"), size.scale(5_000_000), OnceCell::new());
    let round = move |lab: &Lab, setup| load(lab, setup, keys, file.get_or_init(|| rdb(keys)));
    vec![
        Case::procedure(format!("{keys} strings of 64 bytes"), &[redis, POLLUX], round)
            .rounds(3)
            .bound(DUMP, Times(1.0 / 2.5, redis))
            .bound(OWN, Times(1.0 / 3.0, redis)),
    ]
}

/// Measures how long a server takes to load the RDB `file`. The server may use all cores.
fn load(lab: &Lab, setup: Setup, keys: u64, file: &[u8]) -> Result<Figures> {
    let scratch = scratch()?;
    let (program, dir) = (lab.path(setup.program)?, scratch.path().join("server"));
    fs::create_dir(&dir)?;
    fs::write(dir.join("dump.rdb"), file)?;
    let start = || -> Result<f64> {
        let begun = Instant::now();
        let mut server = server(&program, setup, &dir, setup.args)?;
        let mut client = connect(server.port)?;
        wait("the end of loading", || Ok(ask(&mut client, "DBSIZE").is_ok()))?;
        let seconds = begun.elapsed().as_secs_f64();
        expect_keys(&mut client, keys)?;
        client.ask("SHUTDOWN NOSAVE");
        server.child.wait()?;
        Ok(seconds)
    };
    let first = start()?;
    Ok([(DUMP, first), (OWN, if setup.is_pollux() { start()? } else { first })].into())
}

fn rdb(keys: u64) -> Vec<u8> {
    let (mut writer, mut random) = (Writer::new(false), Random::new(1));
    writer.aux("redis-ver", b"7.0.15");
    writer.select(0);
    writer.sizes(keys, 0);
    for number in 0..keys {
        // Redis writes its keys in the order of their hashes.
        let key = format!("key:{:012}", number.wrapping_mul(0x9e37_79b1) % (1 << 36));
        let head = Head { key: key.as_bytes(), expire: None, usage: Usage::Unknown };
        writer.string(&head, &random.bytes(64));
    }
    writer.finish()
}

//! Lag, traffic and the stop of writes while a large stream, list and sorted set keep changing, as clients see them.
//!
//! ```text
//!   writer --> old server <--> meter <--> replica, or migration and instance <-- writer, after the cutover
//! ```
//!
//! Each change adds one element, so the length of a copy shows the oldest change that the copy lacks.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use base::text::size;
use testkit::client::{Client, Response};
use testkit::site::Site;
use testkit::wait::try_within;

use super::meter::Meter;
use super::{ELEMENTS_PROMISED, Options, PATIENCE, Redis, ask, count, migrate};
use crate::bounds::{Bounds, median};

const LENGTHS: [&str; 3] = ["XLEN stream", "LLEN list", "ZCARD zset"];
const CONTENTS: [&str; 3] =
    ["XRANGE stream - +", "LRANGE list 0 -1", "ZRANGE zset 0 -1 WITHSCORES"];
/// The changes of each key in one pipeline of the writer.
const BATCH_COUNT: u32 = 5;
const FILL_COUNT: usize = 1000;
const LOOK_EVERY: Duration = Duration::from_millis(20);
const LAG_SECONDS_MAX: f64 = 1.0;
const STOP_SECONDS_MAX: f64 = 1.0;
const TRAFFIC_RATIO_MAX: f64 = 3.0;

pub(super) fn run(
    pollux: &str,
    redis: &Path,
    options: &Options,
    bounds: &mut Bounds,
) -> Result<()> {
    let Options { elements, rate, .. } = *options;
    println!(
        "\na stream, a list and a sorted set of {elements} elements, each changed {rate} times a second"
    );
    let baseline = of_replica(redis, options)?;
    let (mut old, site) = (filled(redis, elements)?, Site::running(pollux, &[]));
    let (meter, mut instance) =
        (Meter::start(&old.address)?, Client::connect_within(&site.endpoint(), PATIENCE)?);
    let writer = Writer::start(&[&old.address, &site.endpoint()], options)?;
    println!("  standard edition");
    let start = format!("start default --from redis://{}", meter.address);
    step("first copy", &writer, &meter, || migrate(&site, &start))?;
    for (title, follower, switch) in [
        ("the instance follows", &mut instance, "cutover"),
        ("the old server follows", &mut old.client, "back"),
    ] {
        let (lag, bytes) = watch(title, follower, &writer, &meter, options)?;
        println!("      {:.2} x the traffic of a replica", bytes / baseline);
        let stop = step(switch, &writer, &meter, || migrate(&site, &format!("{switch} default")))?;
        if elements >= ELEMENTS_PROMISED {
            bounds.at_most(&format!("{title}: the lag in s"), lag, LAG_SECONDS_MAX);
            bounds.at_most(
                &format!("{title}: traffic / replica"),
                bytes / baseline,
                TRAFFIC_RATIO_MAX,
            );
            bounds.at_most(&format!("{switch}: the stop of writes in s"), stop, STOP_SECONDS_MAX);
        }
    }
    let changes = writer.stop()?;
    migrate(&site, "verify default")?;
    for ((length, content), changes) in LENGTHS.iter().zip(CONTENTS).zip(changes) {
        let (found, expect) = (count(&mut old.client, length)?, elements + changes);
        ensure!(found == expect, "{length} is {found}, and {expect} elements were acknowledged");
        ensure!(
            ask(&mut old.client, content)? == ask(&mut instance, content)?,
            "{content} differs"
        );
    }
    println!(
        "    both sides end equal, with all {} acknowledged changes",
        changes.iter().sum::<usize>()
    );
    Ok(())
}

/// Returns a replica's bytes for each change.
fn of_replica(redis: &Path, options: &Options) -> Result<f64> {
    let (old, mut replica) = (filled(redis, options.elements)?, Redis::start(redis)?);
    let (meter, writer) = (Meter::start(&old.address)?, Writer::start(&[&old.address], options)?);
    println!("  REPLICAOF");
    step("first copy", &writer, &meter, || replica.follow(&meter.address))?;
    let (_, bytes) = watch("the replica follows", &mut replica.client, &writer, &meter, options)?;
    writer.stop().map(|_| bytes)
}

/// A new element for each key, in the order of [`LENGTHS`].
fn changes(number: usize) -> [String; 3] {
    [
        format!("XADD stream * job {number}"),
        format!("RPUSH list job:{number}"),
        format!("ZADD zset {number} job:{number}"),
    ]
}

fn filled(redis: &Path, elements: usize) -> Result<Redis> {
    let mut old = Redis::start(redis)?;
    for first in (0..elements).step_by(FILL_COUNT) {
        let commands = Vec::from_iter((first..elements.min(first + FILL_COUNT)).flat_map(changes));
        old.client.ask_all(&commands);
        commands.iter().try_for_each(|_| old.client.receive().map(drop))?;
    }
    Ok(old)
}

/// Prints the time and the traffic of `work`. Returns the longest time without an acknowledged write, in seconds.
fn step(
    title: &str,
    writer: &Writer,
    meter: &Meter,
    work: impl FnOnce() -> Result<()>,
) -> Result<f64> {
    let (begun, bytes) = (Instant::now(), meter.bytes());
    work()?;
    let (ended, bytes) = (Instant::now(), size((meter.bytes() - bytes) as f64));
    try_within(PATIENCE, LOOK_EVERY, "an acknowledged write", || {
        ensure!(!writer.thread.is_finished(), "the writer has failed");
        Ok((lock(&writer.log).acknowledged[0].last() > Some(&ended)).then_some(()))
    })?;
    let log = lock(&writer.log);
    let gaps = log.acknowledged[0].windows(2).filter(|it| it[1] > begun).map(|it| it[1] - it[0]);
    let stop = gaps.max().unwrap_or_default().as_secs_f64();
    println!(
        "    {title}: {:.2?}, {bytes} of traffic; writes stopped for {stop:.3} s",
        ended - begun
    );
    Ok(stop)
}

/// Prints and returns the largest lag in seconds, and the bytes for each change.
fn watch(
    title: &str,
    follower: &mut Client,
    writer: &Writer,
    meter: &Meter,
    options: &Options,
) -> Result<(f64, f64)> {
    let written = || lock(&writer.log).acknowledged.iter().map(Vec::len).sum::<usize>();
    let (begun, bytes, changes, mut lags) = (Instant::now(), meter.bytes(), written(), Vec::new());
    while lags.is_empty() || begun.elapsed().as_secs() < options.seconds {
        for (key, length) in LENGTHS.iter().enumerate() {
            let copied = count(follower, length)?.saturating_sub(options.elements);
            let oldest = lock(&writer.log).acknowledged[key].get(copied).copied();
            lags.push(oldest.map_or(0.0, |at| at.elapsed().as_secs_f64()));
        }
        thread::sleep(LOOK_EVERY);
    }
    let changes = (written() - changes) as f64;
    let (lag, bytes) =
        (lags.iter().copied().fold(0.0, f64::max), (meter.bytes() - bytes) as f64 / changes);
    println!(
        "    {title}: lag {:.3} s (median), {lag:.3} s (largest); {bytes:.0} bytes for each of {:.0} changes a second",
        median(lags),
        changes / begun.elapsed().as_secs_f64()
    );
    Ok((lag, bytes))
}

#[derive(Default)]
struct WriteLog {
    /// For each key, when each change was acknowledged.
    acknowledged: [Vec<Instant>; 3],
    is_stopped: bool,
}

fn lock(log: &Mutex<WriteLog>) -> MutexGuard<'_, WriteLog> {
    log.lock().expect("no thread panics with the log")
}

/// Writes to the side that takes writes: after a refusal it tries the next side.
struct Writer {
    log: Arc<Mutex<WriteLog>>,
    thread: JoinHandle<Result<()>>,
}

impl Writer {
    fn start(sides: &[&str], options: &Options) -> Result<Writer> {
        let sides = sides.iter().map(|address| Client::connect_within(address, PATIENCE));
        let (mut sides, log) = (sides.collect::<Result<Vec<_>, _>>()?, Arc::default());
        let (shared, first) = (Arc::clone(&log), options.elements);
        let pause = Duration::from_secs(1) * BATCH_COUNT / options.rate;
        let thread = thread::spawn(move || {
            write(&mut sides, first, pause, &shared)
                .inspect_err(|error| eprintln!("the writer: {error}"))
        });
        Ok(Writer { log, thread })
    }

    /// Returns the number of acknowledged changes of each key.
    fn stop(self) -> Result<[usize; 3]> {
        lock(&self.log).is_stopped = true;
        self.thread.join().expect("the writer's connection works")?;
        Ok(lock(&self.log).acknowledged.each_ref().map(Vec::len))
    }
}

fn write(sides: &mut [Client], first: usize, pause: Duration, log: &Mutex<WriteLog>) -> Result<()> {
    let (mut numbers, mut due) = (first.., Instant::now());
    while !lock(log).is_stopped {
        let commands =
            Vec::from_iter(numbers.by_ref().take(BATCH_COUNT as usize).flat_map(changes));
        sides[0].ask_all(&commands);
        let mut is_refused = false;
        for index in 0..commands.len() {
            match sides[0].receive()?.0 {
                Response::Error(why)
                    if why.starts_with("NOREPLICAS") || why.starts_with("READONLY") =>
                {
                    is_refused = true
                }
                Response::Error(why) => bail!(why),
                _ => lock(log).acknowledged[index % LENGTHS.len()].push(Instant::now()),
            }
        }
        sides.rotate_left(usize::from(is_refused));
        due += pause;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

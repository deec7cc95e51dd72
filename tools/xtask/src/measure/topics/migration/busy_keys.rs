//! Measures lag, traffic and the write pause of a migration while a large stream, list and sorted set keep changing.
//!
//! ```text
//!   writer --> source <--> relay <--> replica, or instance <-- writer, after the cutover
//! ```
//!
//! Each change adds one element, so the length of a copy shows the oldest change that the copy lacks.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use testkit::client::{Client, Response};

use super::relay::Relay;
use super::{REDIS, copy, migrate};
use crate::measure::case::Figures;
use crate::measure::deployment::{Deployment, ask, count, wait};
use crate::measure::load::Data;
use crate::measure::setup::{Lab, Setup};

pub(super) const LAG: &str = "largest lag, seconds";
pub(super) const BYTES: &str = "bytes for a change";
pub(super) const STOP: &str = "stop of writes at the cutover, seconds";
pub(super) const LAG_BACK: &str = "largest lag after the cutover, seconds";
pub(super) const BYTES_BACK: &str = "bytes for a change after the cutover";
pub(super) const STOP_BACK: &str = "stop of writes at the rollback, seconds";

const CHANGES: [&str; 3] = ["XADD stream * job {n}", "RPUSH list job:{n}", "ZADD zset {n} job:{n}"];
const LENGTHS: [&str; 3] = ["XLEN stream", "LLEN list", "ZCARD zset"];
const CONTENTS: [&str; 3] =
    ["XRANGE stream - +", "LRANGE list 0 -1", "ZRANGE zset 0 -1 WITHSCORES"];
/// A batch changes each key this many times.
const BATCH_CHANGES: usize = 5;
const BATCH_EVERY: Duration = Duration::from_millis(5);

pub(super) fn measure(lab: &Lab, setup: Setup, elements: u64) -> Result<Figures> {
    let (source, target) = (Deployment::start(lab, REDIS)?, Deployment::start(lab, setup)?);
    Data::new(CHANGES.join("; "), elements).fill(source.port)?;
    let relay = Relay::start(source.port)?;
    let writer = Writer::start([source.client()?, target.client()?], elements);
    let time = Duration::from_millis(lab.size.pick(200, 10_000, 10_000));
    copy(relay.port, &target)?;
    let (lag, bytes) = writer.watch(&target, &relay, time)?;
    let mut figures = Figures::from([(LAG, lag), (BYTES, bytes)]);
    if !setup.is_pollux() {
        // A replica's traffic is the baseline for both directions.
        figures.add(BYTES_BACK, bytes);
        return writer.stop().map(|_| figures);
    }
    figures.add(STOP, writer.longest_stop(|| migrate(&target, "cutover"))?);
    let (lag, bytes) = writer.watch(&source, &relay, time)?;
    figures.add(LAG_BACK, lag);
    figures.add(BYTES_BACK, bytes);
    figures.add(STOP_BACK, writer.longest_stop(|| migrate(&target, "back"))?);
    let changes = writer.stop()?;
    migrate(&target, "verify")?;
    let (source, target) = (&mut source.client()?, &mut target.client()?);
    for ((length, content), changes) in LENGTHS.iter().zip(CONTENTS).zip(changes) {
        let (found, expected) = (count(source, length)?, elements + changes as u64);
        ensure!(found == expected, "{length} is {found}, and {expected} were acknowledged");
        ensure!(ask(source, content)? == ask(target, content)?, "{content} differs");
    }
    Ok(figures)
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

/// Writes to the side that accepts writes: after a refusal, the writer tries the other side.
struct Writer {
    /// The length of each key before the first change.
    elements: u64,
    log: Arc<Mutex<WriteLog>>,
    thread: JoinHandle<Result<()>>,
}

impl Writer {
    fn start(sides: [Client; 2], elements: u64) -> Writer {
        let log = Arc::default();
        let shared = Arc::clone(&log);
        let thread = thread::spawn(move || {
            write(sides, elements, &shared).inspect_err(|error| eprintln!("the writer: {error}"))
        });
        Writer { elements, log, thread }
    }

    /// Returns the largest lag of `follower` in seconds, and the bytes that pass the relay for each change.
    fn watch(&self, follower: &Deployment, relay: &Relay, time: Duration) -> Result<(f64, f64)> {
        let changes = || lock(&self.log).acknowledged.iter().map(Vec::len).sum::<usize>();
        let (mut client, mut lag) = (follower.client()?, Duration::ZERO);
        let (begun, bytes_before, changes_before) = (Instant::now(), relay.bytes(), changes());
        while begun.elapsed() < time {
            for (key, length) in LENGTHS.iter().enumerate() {
                let copied = count(&mut client, length)?.saturating_sub(self.elements) as usize;
                let oldest = lock(&self.log).acknowledged[key].get(copied).copied();
                lag = lag.max(oldest.map(|at| at.elapsed()).unwrap_or_default());
            }
            thread::sleep(Duration::from_millis(20));
        }
        let bytes = (relay.bytes() - bytes_before) as f64;
        Ok((lag.as_secs_f64(), bytes / (changes() - changes_before) as f64))
    }

    /// The longest time without an acknowledged write during `work`, in seconds.
    fn longest_stop(&self, work: impl FnOnce() -> Result<()>) -> Result<f64> {
        let begun = Instant::now();
        work()?;
        let ended = Instant::now();
        wait("an acknowledged write", || {
            ensure!(!self.thread.is_finished(), "the writer has failed");
            Ok(lock(&self.log).acknowledged[0].last() > Some(&ended))
        })?;
        let log = lock(&self.log);
        let pairs = log.acknowledged[0].windows(2).filter(|pair| pair[1] > begun);
        Ok(pairs.map(|pair| pair[1] - pair[0]).max().unwrap_or_default().as_secs_f64())
    }

    /// Returns the number of acknowledged changes of each key.
    fn stop(self) -> Result<[usize; 3]> {
        lock(&self.log).is_stopped = true;
        self.thread.join().expect("the writer's connection works")?;
        Ok(lock(&self.log).acknowledged.each_ref().map(Vec::len))
    }
}

fn write(mut sides: [Client; 2], first: u64, log: &Mutex<WriteLog>) -> Result<()> {
    let changes = |number: u64| CHANGES.map(|change| change.replace("{n}", &number.to_string()));
    let is_refusal = |why: &str| why.starts_with("NOREPLICAS") || why.starts_with("READONLY");
    let (mut numbers, mut due) = (first.., Instant::now());
    while !lock(log).is_stopped {
        let commands = Vec::from_iter(numbers.by_ref().take(BATCH_CHANGES).flat_map(changes));
        sides[0].ask_all(&commands);
        let mut is_refused = false;
        for index in 0..commands.len() {
            match sides[0].receive()?.0 {
                Response::Error(why) if is_refusal(&why) => is_refused = true,
                Response::Error(why) => bail!(why),
                _ => lock(log).acknowledged[index % CHANGES.len()].push(Instant::now()),
            }
        }
        sides.rotate_left(usize::from(is_refused));
        due += BATCH_EVERY;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

//! What a consumer of a change feed costs, how late its entries come, and what other clients notice while it catches up.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use testkit::feed::Skimmer;
use testkit::load::{Clients, Length, Numbers, Template};
use wire::stream::StreamId;

use crate::measure::case::Limit::AtMost;
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, ask, timed};
use crate::measure::latency::percentile;
use crate::measure::load::{CPU, Data};
use crate::measure::meters::Reading;
use crate::measure::setup::{Lab, POLLUX, Setup, Shape};

pub(super) const FEEDS: Topic = Topic {
    name: "feeds",
    title: "Change feeds",
    about: "One consumer reads and acknowledges all changes. CPU time is that of all processes of the instance, for a SET at pipeline 16.",
    cases,
};

const ADDED: &str = "CPU added by the consumer, %";
const ADDED_TO_NODES: &str = "the same without the archive's share, %";
const LAG: &str = "p99 of the lag at about 20,000 writes a second, ms";
const WAIT: &str = "p99 of another client's wait, ms";
const SET: &str = "SET key:{key} {64}";
const STREAM: &str = "pollux:feed:all";
/// The writers wait for the consumer after each round of this many writes, so that the consumer keeps up.
const ROUND: u64 = 32_000;
/// The worker archives the log at least this often.
const ARCHIVE_TIME: Duration = Duration::from_secs(6);

fn cases(_: Size) -> Vec<Case> {
    let case = |name: &str, shape| {
        Case::procedure(name, &[POLLUX.shaped(shape)], keep_up)
            .goal(ADDED, AtMost(50.0))
            .goal(LAG, AtMost(100.0))
    };
    vec![
        case("standard edition", Shape::Standard),
        case("3 shards", Shape::Cluster(3)),
        Case::procedure("2 GB behind", &[POLLUX.shaped(Shape::Standard)], catch_up)
            .goal(WAIT, AtMost(10.0)),
        Case::procedure(
            "a snapshot of 2 million keys",
            &[POLLUX.shaped(Shape::Cluster(3))],
            snapshot,
        )
        .goal(WAIT, AtMost(10.0)),
    ]
}

fn start(lab: &Lab, setup: Setup) -> Result<Deployment> {
    let instance = Deployment::start_undisturbed(lab, setup)?;
    instance.site().run_line("feed create all");
    Ok(instance)
}

/// Reads and acknowledges `count` entries, and counts them in `done`. Returns the lag of the oldest entry of each batch, ms.
fn consume(port: u16, count: u64, done: &AtomicU64) -> Result<Vec<f64>> {
    let (mut consumer, mut lags) = (Skimmer::connect(port)?, Vec::new());
    while done.load(Ordering::Relaxed) < count {
        let ids = consumer.consume(STREAM, "g")?;
        let oldest = ids.first().and_then(|id| StreamId::parse(id)).context("no ID")?.0;
        lags.push(SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64() * 1e3 - oldest as f64);
        done.fetch_add(ids.len() as u64, Ordering::Relaxed);
    }
    ensure!(done.load(Ordering::Relaxed) == count, "more entries than writes");
    Ok(lags)
}

/// Runs `write`, which makes `count` changes, beside a consumer of these changes.
/// `write` gets a function that waits until the consumer has this many entries.
fn beside_consumer(
    instance: &Deployment,
    count: u64,
    write: impl FnOnce(&dyn Fn(u64)) -> Result<()>,
) -> Result<Vec<f64>> {
    let (mut client, port, done) = (instance.client()?, instance.port, AtomicU64::new(0));
    ask(&mut client, &format!("XGROUP CREATE {STREAM} g $"))?;
    let lags = thread::scope(|scope| {
        let consumer = scope.spawn(|| consume(port, count, &done));
        write(&|wanted| {
            while done.load(Ordering::Relaxed) < wanted && !consumer.is_finished() {
                thread::sleep(Duration::from_millis(1));
            }
        })?;
        consumer.join().expect("no panic")
    })?;
    ask(&mut client, &format!("XGROUP DESTROY {STREAM} g")).map(|_| lags)
}

fn keep_up(lab: &Lab, setup: Setup) -> Result<Figures> {
    let (instance, mut figures) = (start(lab, setup)?, Figures::default());
    let (mut clients, request) = (Clients::connect(instance.port, 50, None)?, Template::new(SET));
    let mut numbers = Numbers::random(100_000, 1);
    let mut write =
        |count| Ok(clients.run(&request, &mut numbers, 16, Length::Requests(count)).map(drop)?);
    let rounds = lab.size.pick(1, 10, 10);
    let (count, pids, workers) =
        (rounds * ROUND, instance.pids(), instance.site().pids_of("transfer"));
    let mut write_all = |wait_for: &dyn Fn(u64)| {
        (0..rounds).try_for_each(|round| write(ROUND).map(|()| wait_for(round * ROUND)))
    };
    // The worker runs seconds after the writes, so its time is spread over all writes.
    let cpu = |work: &mut dyn FnMut() -> Result<()>| {
        let before = [Reading::take(&pids), Reading::take(&workers)];
        work().and_then(|()| instance.settle())?;
        let all = Reading::take(&pids).since(&before[0], |it| it.cpu);
        let of_workers = Reading::take(&workers).since(&before[1], |it| it.cpu);
        anyhow::Ok((all - of_workers) * 1e6 / count as f64)
    };
    // A shared machine changes its speed within seconds, so many short phases alternate.
    let (before, pairs) = (Reading::take(&workers), lab.size.pick(1, 24, 60));
    cpu(&mut || write_all(&drop))?;
    let (mut alone, mut read) = (0.0, 0.0);
    for _ in 0..pairs {
        alone += cpu(&mut || write_all(&drop))? / f64::from(pairs);
        read += cpu(&mut || beside_consumer(&instance, count, &mut write_all).map(drop))?
            / f64::from(pairs);
    }
    thread::sleep(lab.size.pick(Duration::ZERO, ARCHIVE_TIME, ARCHIVE_TIME));
    instance.settle()?;
    let writes = f64::from(2 * pairs + 1) * count as f64;
    let archive = Reading::take(&workers).since(&before, |it| it.cpu) * 1e6 / writes;
    figures.add(format!("without a consumer, {CPU}"), alone + archive);
    figures.add(CPU, read + archive);
    figures.add(ADDED, 100.0 * (read - alone) / (alone + archive));
    figures.add(ADDED_TO_NODES, 100.0 * (read - alone) / alone);
    let bursts = lab.size.scale(1000);
    let lags = beside_consumer(&instance, bursts * 160, |_| {
        (0..bursts).try_for_each(|_| write(160).map(|()| thread::sleep(Duration::from_millis(7))))
    })?;
    figures.add(LAG, percentile(&lags, 99));
    Ok(figures)
}

fn catch_up(lab: &Lab, setup: Setup) -> Result<Figures> {
    let instance = start(lab, setup)?;
    ask(&mut instance.client()?, &format!("XGROUP CREATE {STREAM} g $"))?;
    let count = lab.size.scale(2_000_000);
    Data { keys: 10_000, ..Data::new(format!("SET key:{{key}} {}", "x".repeat(1000)), count) }
        .fill(instance.port)?;
    read_beside_client(&instance, count)
}

fn snapshot(lab: &Lab, setup: Setup) -> Result<Figures> {
    let (instance, count) = (Deployment::start_undisturbed(lab, setup)?, lab.size.scale(2_000_000));
    Data::new(SET.to_owned(), count).fill(instance.port)?;
    instance.site().run_line("feed create all --keys key:* --snapshot");
    ask(&mut instance.client()?, &format!("XGROUP CREATE {STREAM} g 0"))?;
    // The first and the last entry have no key.
    read_beside_client(&instance, count + 2)
}

/// Reads `count` entries that are due, while another client reads a key.
fn read_beside_client(instance: &Deployment, count: u64) -> Result<Figures> {
    let mut other = instance.client()?;
    instance.settle()?;
    let is_over = AtomicBool::new(false);
    let (seconds, waits) = thread::scope(|scope| {
        let bystander = scope.spawn(|| {
            let mut waits = Vec::new();
            while waits.is_empty() || !is_over.load(Ordering::Relaxed) {
                waits.push(timed(|| ask(&mut other, "GET key:0"))? * 1e3);
                thread::sleep(Duration::from_millis(1));
            }
            anyhow::Ok(waits)
        });
        let seconds = timed(|| consume(instance.port, count, &AtomicU64::new(0)));
        is_over.store(true, Ordering::Relaxed);
        anyhow::Ok((seconds?, bystander.join().expect("no panic")?))
    })?;
    Ok([
        ("time to catch up, s", seconds),
        (WAIT, percentile(&waits, 99)),
        ("longest wait, ms", percentile(&waits, 100)),
    ]
    .into())
}

//! What a consumer of a change feed costs, how late its entries come, and what other clients notice while it catches up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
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
    about: "One consumer reads and acknowledges all changes. CPU time is that of the servers, for a SET at pipeline 16.",
    cases,
};

const ADDED: &str = "CPU added by the consumer, %";
const LAG: &str = "p99 of the lag at about 20,000 writes a second, ms";
const WAIT: &str = "p99 of another client's wait, ms";
const SET: &str = "SET key:{key} {64}";
const STREAM: &str = "pollux:feed:all";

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
    ]
}

fn start(lab: &Lab, setup: Setup) -> Result<Deployment> {
    let instance = Deployment::start_undisturbed(lab, setup)?;
    instance.site().run_line("feed create all");
    Ok(instance)
}

/// Reads and acknowledges `count` entries. Returns the lag of the oldest entry of each batch, ms.
fn consume(port: u16, count: u64) -> Result<Vec<f64>> {
    let (mut consumer, mut left, mut lags) = (Skimmer::connect(port)?, count, Vec::new());
    while left > 0 {
        let ids = consumer.consume(STREAM, "g")?;
        let oldest = ids.first().and_then(|id| StreamId::parse(id)).context("no ID")?.0;
        lags.push(SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64() * 1e3 - oldest as f64);
        left = left.checked_sub(ids.len() as u64).context("more entries than writes")?;
    }
    Ok(lags)
}

/// Runs `write`, which makes `count` changes, beside a consumer of these changes.
fn beside_consumer(
    instance: &Deployment,
    count: u64,
    write: impl FnOnce() -> Result<()>,
) -> Result<Vec<f64>> {
    let (mut client, port) = (instance.client()?, instance.port);
    ask(&mut client, &format!("XGROUP CREATE {STREAM} g $"))?;
    let lags = thread::scope(|scope| {
        let consumer = scope.spawn(move || consume(port, count));
        write()?;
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
    let (count, pids) = (lab.size.scale(800_000), instance.pids());
    let cpu = |work: &mut dyn FnMut() -> Result<()>| {
        let before = Reading::take(&pids);
        work().and_then(|()| instance.settle())?;
        anyhow::Ok(Reading::take(&pids).since(&before, |it| it.cpu) * 1e6 / count as f64)
    };
    cpu(&mut || write(count))?;
    for _ in 0..lab.size.pick(1, 3, 9) {
        let alone = cpu(&mut || write(count))?;
        let read = cpu(&mut || beside_consumer(&instance, count, || write(count)).map(drop))?;
        figures.add(format!("without a consumer, {CPU}"), alone);
        figures.add(CPU, read);
        figures.add(ADDED, 100.0 * (read / alone - 1.0));
    }
    let bursts = lab.size.scale(1000);
    let lags = beside_consumer(&instance, bursts * 160, || {
        (0..bursts).try_for_each(|_| write(160).map(|()| thread::sleep(Duration::from_millis(7))))
    })?;
    figures.add(LAG, percentile(&lags, 99));
    Ok(figures)
}

fn catch_up(lab: &Lab, setup: Setup) -> Result<Figures> {
    let instance = start(lab, setup)?;
    let (mut client, mut other) = (instance.client()?, instance.client()?);
    ask(&mut client, &format!("XGROUP CREATE {STREAM} g $"))?;
    let count = lab.size.scale(2_000_000);
    Data { keys: 10_000, ..Data::new(format!("SET key:{{key}} {}", "x".repeat(1000)), count) }
        .fill(instance.port)?;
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
        let seconds = timed(|| consume(instance.port, count));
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

//! A cache without a disk, beside the storm's instance. It may lose acknowledged writes only where an event says that a shard
//! began again, and it never needs an operator for that.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster::list;

use super::operations::{erase, failover_of};
use super::operator::Operator;
use super::{Storm, locked};

const CACHE: &str = "no-disk";
/// The keys that are there at the start are more than the ring of a shard holds, so an empty node needs a full sync.
const FIRST_KEYS: u64 = 4_000;
const VALUE_BYTES: usize = 2_000;
const KEYS_MAX: u64 = 12_000;
const STEPS: usize = 4;
const PAUSE: Duration = Duration::from_millis(20);
const REPLY_TIME: Duration = Duration::from_secs(15);

/// The numbers of the acknowledged keys. Each key is written once.
type Ledger = Mutex<BTreeSet<u64>>;

pub(super) fn run(operator: &mut Operator<'_>, port: u16) -> Result<()> {
    let line = format!(
        "instance create {CACHE} --port {port} --no-disk --edition cluster --shards 2 --replicas 1 --durability strict \
         --set protected-mode=no --set maxmemory=48mb"
    );
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| {
        operator.delete_others()?;
        operator.run(&line)
    })?;
    let (storm, ledger, is_over) = (operator.storm, Ledger::default(), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| write(storm, port, &ledger, &is_over));
        let mut excused = 0;
        let result = (0..STEPS).try_for_each(|_| {
            let count = locked(&ledger).len();
            operator.wait(|_| {
                ensure!(
                    locked(&ledger).len() > count + 100 || count as u64 > KEYS_MAX / 2,
                    "no writes"
                );
                Ok(())
            })?;
            step(operator)?;
            check(operator, port, &ledger, &mut excused)
        });
        is_over.store(true, Ordering::Relaxed);
        result
    })?;
    erase(operator, CACHE)
}

fn step(operator: &mut Operator<'_>) -> Result<()> {
    match operator.random.between(0, 4) {
        0 => failover_of(operator, |operator| {
            let status = operator.json("status")?;
            let cache = list(&status["instances"]).iter().find(|it| it["name"] == CACHE);
            cache.cloned().context("the status lacks the cache")
        }),
        1 => {
            // Until its first checkpoint, an instance with a disk would ask the operator about a loss.
            let _no_faults = operator.hold_machines();
            operator.command("health")?;
            operator.command(&format!("instance set {CACHE} --disk"))?;
            operator.command(&format!("backup create {CACHE}"))?;
            operator.command(&format!("instance set {CACHE} --no-disk --yes"))
        }
        _ => {
            let shards = operator.random.between(1, 3);
            operator.command(&format!("instance scale {CACHE} --shards {shards} --yes"))
        }
    }
}

fn value(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(VALUE_BYTES / 8)
}

fn connect(storm: &Storm, port: u16) -> impl Iterator<Item = Client> {
    let addresses = storm.hosts().into_iter().map(move |host| format!("{host}:{port}"));
    addresses.filter_map(|address| Client::connect_within(&address, REPLY_TIME).ok())
}

fn write(storm: &Storm, port: u16, ledger: &Ledger, is_over: &AtomicBool) {
    let mut number = 0;
    let goes_on = |number: u64| number < KEYS_MAX && !is_over.load(Ordering::Relaxed);
    while goes_on(number) {
        for mut client in connect(storm, port) {
            while goes_on(number) {
                let reply = client.call(&[b"SET", number.to_string().as_bytes(), &value(number)]);
                if !matches!(reply, Ok(Response::Simple(_))) {
                    break;
                }
                locked(ledger).insert(number);
                number += 1;
                if number > FIRST_KEYS {
                    thread::sleep(PAUSE);
                }
            }
        }
        thread::sleep(PAUSE);
    }
}

/// Keys may be missing only after a loss. `excused` is the number of the newest event of a loss that an earlier check has seen.
fn check(operator: &mut Operator<'_>, port: u16, ledger: &Ledger, excused: &mut u64) -> Result<()> {
    let before = newest_loss(operator)?;
    let expected = Vec::from_iter(locked(ledger).iter().copied());
    let missing = operator.wait(|operator| {
        let mut results = connect(operator.storm, port).map(|mut it| missing(&mut it, &expected));
        results.find(Result::is_ok).context("no proxy of the cache reads its keys")?
    })?;
    let (count, all) = (missing.len(), expected.len());
    ensure!(
        missing.is_empty() || newest_loss(operator)? > *excused,
        "{count} of {all} keys of {CACHE} are wrong or missing, and no shard began again: {:?}",
        &missing[..count.min(10)]
    );
    operator.storm.log(format_args!("{CACHE} has {} of {all} keys", all - count));
    missing.iter().for_each(|number| _ = locked(ledger).remove(number));
    *excused = before;
    Ok(())
}

fn missing(client: &mut Client, expected: &[u64]) -> Result<Vec<u64>> {
    let mut missing = Vec::new();
    for numbers in expected.chunks(200) {
        let keys = Vec::from_iter(numbers.iter().map(u64::to_string));
        let words = [b"MGET".as_slice()].into_iter().chain(keys.iter().map(String::as_bytes));
        let Response::Array(values) = client.call(&Vec::from_iter(words))? else {
            bail!("an error")
        };
        let pairs = numbers.iter().zip(values);
        missing.extend(
            pairs.filter(|(at, found)| *found != Response::Bulk(value(**at))).map(|it| it.0),
        );
    }
    Ok(missing)
}

/// The number of the newest event in which a shard of the cache gave up data; 0: none.
fn newest_loss(operator: &mut Operator<'_>) -> Result<u64> {
    let events =
        operator.insist(|it| it.json(&format!("events --instance {CACHE} --limit 500")))?;
    let is_creation = |event: &&Value| event["kind"] == "instance-created";
    let newest = |is: &dyn Fn(&&Value) -> bool| {
        list(&events).iter().filter(is).filter_map(|it| it["id"].as_u64()).max()
    };
    let loss = newest(&|event| event["record"]["cause"] == "forced");
    Ok(loss.filter(|loss| Some(*loss) > newest(&is_creation)).unwrap_or(0))
}

//! Point-in-time recovery: an instance goes through random commands and changes, and then past moments are restored.
//!
//! ```text
//!   clients     ~~~~~|~~~~~|~~~~~|~~~~~|~~~~~|~~~~~     pause each second, while all keys are recorded
//!   instance    ---- new masters, parameters, a backup, a restart, more shards ----
//!   afterwards  a recorded second --> restore --at      the new instance has exactly the recorded data
//!               between two seconds --> --op or --at    each transaction is whole or absent
//! ```
//!
//! The commands use all types and several databases, and flush databases at random. The ledger cannot follow that,
//! so restores are compared with *records*: the contents of all keys, noted once a second.

mod clients;
mod records;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use base::{Durability, clock};
use records::Record;
use rustix::process::Signal;
use testkit::differential::contents;
use testkit::random::Random;
use testkit::site::{master, pid};

use super::host::{Host, Shape};
use super::{Figures, Setup};
use crate::storm::{Ending, INSTANCE, operations};

/// Disables the event for mass removals, because the clients flush databases on purpose.
/// Also keeps the logs small, so that the archive gets many snapshots.
const SETTINGS: &str = "--set mass-removal-percent=0 --set auto-aof-rewrite-min-size=1mb";
/// For every this many records, the script also restores one moment between two records.
const RECORDS_PER_MOMENT: usize = 4;

type Change = fn(&mut Host<'_>) -> Result<()>;

pub(super) fn standard(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let changes: &[Change] = &[switchover, kill_master, parameter, backup, restart, kill_master];
    play(setup, figures, &Shape::STANDARD, changes)
}

pub(super) fn cluster(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let changes: &[Change] =
        &[switchover, parameter, kill_master, add_shard, backup, restart, kill_master];
    play(setup, figures, &Shape::CLUSTER, changes)
}

fn play(
    setup: &Setup<'_>,
    figures: &mut Figures,
    shape: &Shape<'_>,
    changes: &[Change],
) -> Result<()> {
    let flags = &[shape.flags, &[SETTINGS]].concat();
    // With `sync` a failover loses no write, so the records stay true.
    Shape { flags, durability: Durability::Sync, writers: 0, ..*shape }.play(setup, |host| {
        // Restored instances inherit the policy, and are erased too soon to need a backup.
        host.run(&format!("backup policy {INSTANCE} --schedule off"))?;
        let records = live(host, setup, changes)?;
        ensure!(records.len() > 1, "only {} seconds were recorded", records.len());
        figures.add("recorded seconds", records.len() as f64);

        let (mut random, count) =
            (Random::new(setup.seed), usize::try_from(setup.size.rounds.unwrap_or(200))?);
        let mut shuffled = Vec::from_iter(&records);
        shuffled.sort_by_cached_key(|_| random.next_u64());
        for record in shuffled.into_iter().take(count) {
            restore(host, figures, &record.point(), Some(record))?;
        }
        for _ in 0..count.div_ceil(RECORDS_PER_MOMENT) {
            let at = random.between(1, records.len() - 1);
            if let Some(point) = records[at - 1].point_before(&records[at], &mut random) {
                restore(host, figures, &point, None)?;
            }
        }
        Ok(())
    })
}

/// Makes the changes at even intervals while the clients write, and returns the records.
fn live(host: &mut Host<'_>, setup: &Setup<'_>, changes: &[Change]) -> Result<Vec<Record>> {
    let (storm, is_cluster) = (host.storm, host.wait_ready()["edition"] == "cluster");
    let (begun, interval) =
        (Instant::now(), setup.size.time(5) / u32::try_from(changes.len() + 1)?);
    let sleep_until = |time: Duration| thread::sleep(time.saturating_sub(begun.elapsed()));
    thread::scope(|scope| {
        let ending = Ending(storm);
        clients::start(scope, storm, setup.seed);
        let recorder = scope.spawn(|| records::take(storm, is_cluster));
        for (number, change) in (1..).zip(changes) {
            sleep_until(interval * number);
            change(host)?;
            host.wait_ready();
        }
        sleep_until(setup.size.time(5));
        drop(ending);
        Ok(recorder.join().expect("the recorder does not panic"))
    })
}

/// Restores a point. Without a record, only the transactions are checked.
fn restore(
    host: &mut Host<'_>,
    figures: &mut Figures,
    point: &str,
    record: Option<&Record>,
) -> Result<()> {
    let begun = Instant::now();
    let found = host.restore(point, |client| Ok(contents(client)?))?;
    let mut wrong = clients::torn_pairs(&found);
    wrong.extend(record.iter().flat_map(|record| record.differences(&found, clock::unix_ms())));
    host.operator.accept(&format!("the restore {point}"), &wrong)?;
    let kind = if record.is_some() { "a recorded second" } else { "a moment between writes" };
    figures.add_time(&format!("restore, read and erase {kind}"), begun.elapsed());
    Ok(())
}

fn switchover(host: &mut Host<'_>) -> Result<()> {
    operations::failover(&mut host.operator)
}

fn parameter(host: &mut Host<'_>) -> Result<()> {
    operations::parameter(&mut host.operator)
}

fn backup(host: &mut Host<'_>) -> Result<()> {
    operations::backup(&mut host.operator).map(drop)
}

fn add_shard(host: &mut Host<'_>) -> Result<()> {
    host.run(&format!("instance scale {INSTANCE} --shards 4")).map(drop)
}

fn kill_master(host: &mut Host<'_>) -> Result<()> {
    let old = master(&host.wait_ready()["shards"][0]).clone();
    host.storm.log(format_args!("master {} is killed", old["id"]));
    host.site.signal(pid(&old), Signal::KILL);
    host.wait("another master", |instance| {
        let master = &instance["shards"][0]["master"];
        master.is_string() && *master != old["id"]
    });
    Ok(())
}

fn restart(host: &mut Host<'_>) -> Result<()> {
    host.storm.log(format_args!("all processes are killed and started again"));
    host.site.kill_all();
    host.site.up(&[]);
    Ok(())
}

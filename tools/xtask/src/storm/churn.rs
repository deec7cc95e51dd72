//! A cache beside the storm's instance writes more than the disks have free. Logs and archives must give way, so that no write stays
//! refused.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::machines::NAMES;

use super::operations::erase;
use super::operator::Operator;
use super::{INSTANCE, locked};

const CACHE: &str = "cache";
/// What each disk has free at the beginning.
const FREE_BYTES: u64 = 320 << 20;
const VALUE_BYTES: usize = 100_000;
const VALUES_PER_BATCH: usize = 100;
/// Each host of the cache writes these twice: into its log, and into its archive.
const BATCHES: usize = 40;
const REPLY_TIME: Duration = Duration::from_secs(15);

pub(super) fn run(operator: &mut Operator<'_>, port: u16) -> Result<()> {
    let line = format!(
        "instance create {CACHE} --port {port} --replicas 1 --set protected-mode=no --set maxmemory=20mb --set maxmemory-policy=allkeys-lru"
    );
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| {
        operator.delete_others()?;
        operator.run(&line)
    })?;
    leave(operator, Some(FREE_BYTES));
    let values: Vec<Vec<u8>> =
        (0..VALUES_PER_BATCH).map(|_| operator.random.bytes(VALUE_BYTES)).collect();
    for batch in 0..BATCHES {
        operator.wait(|operator| write(operator, port, batch, &values))?;
    }
    let acknowledged = locked(&operator.storm.ledger).acknowledged;
    operator.wait(|operator| {
        ensure!(
            locked(&operator.storm.ledger).acknowledged > acknowledged,
            "{INSTANCE} takes no writes"
        );
        Ok(())
    })?;
    operator.storm.log(format_args!(
        "the cache has taken {} MB",
        BATCHES * VALUES_PER_BATCH * VALUE_BYTES / 1_000_000
    ));
    leave(operator, None);
    erase(operator, CACHE)?;
    forget_removed_backups(operator)
}

fn leave(operator: &Operator<'_>, free: Option<u64>) {
    let machines = operator.hold_machines();
    (0..NAMES.len()).for_each(|host| machines.disk(host).leave(free));
}

/// Writes a batch at the host that has the master.
fn write(operator: &Operator<'_>, port: u16, batch: usize, values: &[Vec<u8>]) -> Result<()> {
    let connect =
        |host: &String| Client::connect_within(&format!("{host}:{port}"), REPLY_TIME).ok();
    let mut refusal = None;
    for mut client in operator.storm.hosts().iter().filter_map(connect) {
        let mut replies = values
            .iter()
            .enumerate()
            .map(|(at, value)| client.call(&[b"SET", format!("{batch}:{at}").as_bytes(), value]));
        refusal = replies.find(|reply| !matches!(reply, Ok(Response::Simple(_))));
        if refusal.is_none() {
            return Ok(());
        }
    }
    bail!("the cache takes no writes: {refusal:?}")
}

/// Older backups on a full disk may have given way to the nodes. The newest backup must be left.
fn forget_removed_backups(operator: &mut Operator<'_>) -> Result<()> {
    let line = format!("backup list {INSTANCE} {}", operator.store);
    let listed = operator.insist(|operator| operator.json(&line))?;
    let newest =
        operator.backups.iter().max_by_key(|(_, window)| window.until).map(|(id, _)| id.clone());
    let is_listed =
        |id: &str| list(&listed).iter().any(|it| it["id"] == id && it["is_complete"] == true);
    operator.backups.retain(|id, _| newest.as_ref() == Some(id) || is_listed(id));
    Ok(())
}

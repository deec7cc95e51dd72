//! The operations of the storm for regions, as a table.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::bank::Bank;
use testkit::cluster::list;

use self::Run::{Here, InBoth, Towards};
use super::{GLOBAL, Region, guest, members};
use crate::storm::INSTANCE;
use crate::storm::operations::{backup, close_bank, failover, parameter};
use crate::storm::operator::Operator;

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    /// How often it is chosen, beside the others.
    pub(super) weight: usize,
    pub(super) run: Run,
}

pub(super) enum Run {
    Here(fn(&mut Operator<'_>) -> Result<()>),
    /// Also takes the name of another region.
    Towards(fn(&mut Operator<'_>, &str) -> Result<()>),
    InBoth(for<'s> fn(&mut Region<'s>, &mut Region<'s>) -> Result<()>),
}

#[rustfmt::skip]
pub(super) const OPERATIONS: &[Operation] = &[
    Operation { name: "shards", what: "1 to 4 shards", weight: 4, run: Here(shards) },
    Operation { name: "failover", what: "a master hands over", weight: 3, run: Here(failover) },
    Operation { name: "parameter", what: "encodings change", weight: 1, run: Here(parameter) },
    Operation { name: "backup", what: "a backup", weight: 1, run: Here(|one| backup(one).map(drop)) },
    Operation { name: "replica", what: "a new replica, which becomes master", weight: 1, run: Here(replica) },
    Operation { name: "pause", what: "channels pause and resume", weight: 2, run: Towards(pause) },
    Operation { name: "throttle", what: "channels are limited for a while", weight: 1, run: Here(throttle) },
    Operation { name: "verify", what: "the regions are compared", weight: 1, run: Here(verify) },
    Operation { name: "leave", what: "a region leaves and joins again, perhaps read-only until a promotion", weight: 2, run: InBoth(members::leave) },
    Operation { name: "remove", what: "the same for a region that is removed", weight: 2, run: InBoth(members::remove) },
    Operation { name: "in-place", what: "a region is restored in place, and catches up", weight: 1, run: InBoth(members::restore_in_place) },
    Operation { name: "keys", what: "a restore of keys undoes a flush in all regions", weight: 1, run: InBoth(members::undo_flush) },
    Operation { name: "bank", what: "transfers between shards, with audits", weight: 2, run: InBoth(bank) },
    Operation { name: "guest", what: "a second global instance: join, promote, leave, remove", weight: 1, run: InBoth(guest::run) },
];

const SHARDS_MAX: usize = 4;
/// The longest pause or limit of a channel.
const HELD_MS_MAX: usize = 8_000;

fn shards(operator: &mut Operator<'_>) -> Result<()> {
    let status = operator.look()?;
    if status["edition"] != "cluster" {
        return failover(operator);
    }
    let now = list(&status["shards"]).len();
    let others: Vec<usize> = (1..=SHARDS_MAX).filter(|count| *count != now).collect();
    let wanted = *operator.random.pick(&others);
    operator.command(&format!("instance scale {INSTANCE} --shards {wanted}"))
}

fn replica(operator: &mut Operator<'_>) -> Result<()> {
    operator.command(&format!("instance scale {INSTANCE} --replicas 2"))?;
    failover(operator)?;
    operator.command(&format!("instance scale {INSTANCE} --replicas 1"))
}

/// Transactions are atomic in their own region. Another region ends with the same balances.
fn bank<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    let (bank, balances) = region.on(|operator| {
        let storm = operator.storm;
        let name = format!("account-{}", operator.random.next_u64());
        let mut bank = Bank::open(&name, &storm.endpoints);
        shards(operator)?;
        failover(operator)?;
        close_bank(operator, &mut bank)?;
        let balances = operator.insist(|_| Ok(bank.balances_at(&storm.endpoints[0])?))?;
        let (wrong, successes) = (bank.wrong_totals(), bank.successes());
        ensure!(wrong.is_empty(), "audits have read the totals {wrong:?}");
        ensure!(balances.iter().sum::<i64>() == 0, "the accounts hold {balances:?}");
        storm.log(format_args!("the bank: {successes:?} transactions"));
        Ok((bank, balances))
    })?;
    partner.on(|operator| {
        operator.wait(|operator| {
            let found = bank.balances_at(&operator.storm.endpoints[0])?;
            ensure!(found == balances, "the accounts hold {found:?}, and not {balances:?}");
            Ok(())
        })
    })
}

fn pause(operator: &mut Operator<'_>, other: &str) -> Result<()> {
    operator.command(&format!("global pause {GLOBAL} {other}"))?;
    hold(operator);
    operator.command(&format!("global resume {GLOBAL} {other}"))
}

fn throttle(operator: &mut Operator<'_>) -> Result<()> {
    let limit = operator.random.between(2, 64) << 10;
    operator.command(&format!("global set {GLOBAL} --bytes-per-second {limit}"))?;
    hold(operator);
    operator.command(&format!("global set {GLOBAL} --bytes-per-second 0"))
}

fn hold(operator: &mut Operator<'_>) {
    thread::sleep(Duration::from_millis(operator.random.between(500, HELD_MS_MAX) as u64));
}

/// A comparison may fail to end during a fault, and is then repeated. A difference that it finds is final.
pub(super) fn verify(operator: &mut Operator<'_>) -> Result<()> {
    let words = ["global", "verify", GLOBAL, "--json"];
    operator.storm.log(format_args!("pollux {}", words.join(" ")));
    let (is_equal, report) = operator.insist(|operator| {
        let output = operator.terminals[0].pollux(&words, Duration::from_secs(90));
        let report = serde_json::from_slice::<Value>(&output.stdout);
        ensure!(report.is_ok(), "no comparison: {}", String::from_utf8_lossy(&output.stderr));
        Ok((output.status.success(), report?))
    })?;
    ensure!(is_equal, "the regions differ: {report}");
    Ok(())
}

//! A region of the writers' instance parts and joins again, or is restored.
//!
//! Its own writers pause, and their writes reach another region first. So the ledgers stay exact.
//! The other regions go on writing and deleting, and the returning region must bring no deleted key back.

use std::sync::RwLockWriteGuard;

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::client::Response;
use testkit::cluster::list;

use super::{GLOBAL, Region, connect};
use crate::storm::INSTANCE;
use crate::storm::operations::backup;
use crate::storm::operator::Operator;

/// No ledger covers this database.
const MARKERS_DB: &str = "2";
/// Enough keys to pass from each shard of one region to each shard of another.
const MARKERS: usize = 1024;

pub(super) fn leave<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    let (_paused, name) = (pause_writers(region, partner)?, region.operator.storm.region);
    part(&mut region.operator, name, &format!("global leave {GLOBAL}"))?;
    join_again(region, partner)
}

pub(super) fn remove<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    let (_paused, name) = (pause_writers(region, partner)?, region.operator.storm.region);
    part(&mut partner.operator, name, &format!("global remove {GLOBAL} {name} --yes"))?;
    region.on(|operator| {
        operator.wait(|operator| {
            let reply = call(operator, "SET refused 1")?;
            let is_refused = matches!(&reply, Response::Error(text) if text.contains("read-only"));
            ensure!(is_refused, "the removed region answers {reply:?}");
            Ok(())
        })
    })?;
    join_again(region, partner)
}

pub(super) fn restore_in_place<'s>(
    region: &mut Region<'s>,
    partner: &mut Region<'s>,
) -> Result<()> {
    let id = backup(&mut region.operator)?;
    let _paused = pause_writers(region, partner)?;
    region.operator.command(&format!("restore {INSTANCE} --backup {id} --in-place --force"))?;
    await_return(region, partner)
}

pub(super) fn undo_flush<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    let value = send_markers(region, partner)?;
    let id = backup(&mut region.operator)?;
    write(partner, "FLUSHDB")?;
    await_markers(region, &Response::Null)?;
    region.operator.command(&format!(
        "restore {INSTANCE} --backup {id} --keys * --db {MARKERS_DB} --keep-new"
    ))?;
    await_markers(partner, &value)
}

/// Repeats a command until the region `name` is no member. A command that has failed may still have had its effect.
fn part(operator: &mut Operator<'_>, name: &str, line: &str) -> Result<()> {
    operator.storm.log(format_args!("pollux {line}"));
    operator.counts.membership_changes += 1;
    operator.insist(|operator| match status_of(operator, name)? {
        Value::Null => Ok(()),
        _ => operator.run(line).map(drop),
    })
}

fn join_again<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    let name = region.operator.storm.region;
    let token = partner.operator.wait(|operator| {
        ensure!(status_of(operator, name)?.is_null(), "region {name} is still a member");
        operator.run(&format!("global token {GLOBAL}"))
    })?;
    let mode = if region.operator.random.chance(50) { " --read-only" } else { "" };
    let options = format!("--instance {INSTANCE} --region {name} --old-keys replace{mode}");
    region.operator.storm.log(format_args!("pollux global join {options}"));
    region.operator.insist(|operator| {
        let status = status_of(operator, name)?;
        if status.is_null() || status["is_removed"] == true {
            operator.run(&format!("global join {} {options}", token.trim()))?;
        }
        if status_of(operator, name)?["is_read_only"] == true {
            operator.run(&format!("global promote {GLOBAL} --keep-writable --yes"))?;
        }
        Ok(())
    })?;
    await_return(region, partner)
}

fn await_return<'s>(region: &mut Region<'s>, partner: &mut Region<'s>) -> Result<()> {
    region.operator.counts.membership_changes += 1;
    region.operator.wait(|operator| operator.run(&format!("global health {GLOBAL} --writable")))?;
    send_markers(region, partner).map(drop)
}

/// A region as the operator's cluster sees it. Null: it is not known there.
fn status_of(operator: &mut Operator<'_>, name: &str) -> Result<Value> {
    let globals = operator.json("global list")?;
    let mut regions =
        list(&globals).iter().filter(|it| it["name"] == GLOBAL).flat_map(|it| list(&it["regions"]));
    Ok(regions.find(|region| region["name"] == name).cloned().unwrap_or_default())
}

fn pause_writers<'s>(
    region: &mut Region<'s>,
    partner: &mut Region<'s>,
) -> Result<RwLockWriteGuard<'s, ()>> {
    let paused = region.operator.storm.pause_writers();
    send_markers(region, partner)?;
    Ok(paused)
}

/// Gives the markers a new value, and returns that value when `to` has it. Channels keep the order of writes.
fn send_markers(from: &mut Region<'_>, to: &mut Region<'_>) -> Result<Response> {
    let value = from.operator.random.next_u64().to_string();
    let pairs: String = (0..MARKERS).map(|number| format!(" marker:{number} {value}")).collect();
    write(from, &format!("MSET{pairs}"))?;
    let value = Response::Bulk(value.into_bytes());
    await_markers(to, &value)?;
    Ok(value)
}

fn await_markers(region: &mut Region<'_>, value: &Response) -> Result<()> {
    let keys: String = (0..MARKERS).map(|number| format!(" marker:{number}")).collect();
    let wanted = Response::Array(vec![value.clone(); MARKERS]);
    region.on(|operator| {
        operator.wait(|operator| {
            ensure!(
                call(operator, &format!("MGET{keys}"))? == wanted,
                "not all markers are {value:?}"
            );
            Ok(())
        })
    })
}

fn write(region: &mut Region<'_>, command: &str) -> Result<()> {
    region.on(|operator| {
        operator.insist(|operator| {
            let reply = call(operator, command)?;
            ensure!(!matches!(reply, Response::Error(_)), "{command:.20}: {reply:?}");
            Ok(())
        })
    })
}

/// Runs a command in the database of the markers.
fn call(operator: &Operator<'_>, command: &str) -> Result<Response> {
    let mut client = connect(operator.storm)?;
    let selected = client.call(&[b"SELECT", MARKERS_DB.as_bytes()])?;
    ensure!(!matches!(selected, Response::Error(_)), "SELECT: {selected:?}");
    Ok(client.call(&Vec::from_iter(command.split(' ').map(str::as_bytes)))?)
}

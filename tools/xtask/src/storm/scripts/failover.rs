//! The master of a standard instance changes again and again under full write load.
//!
//! ```text
//!   failover    signal to the master --> first good write on the same port --> the old master is in sync again
//!   switchover  pollux instance failover --> another master
//! ```

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use base::Durability;
use rustix::process::Signal;
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::dataset::Dataset;
use testkit::site::{discarded_ops, master, node_of, pid};
use testkit::wait::{DEADLINE, within};

use super::host::{Host, Shape};
use super::{Figures, Setup};
use crate::storm::INSTANCE;

/// The bounds of SPECIFICATION.md.
const KILLED_MEDIAN_MS: f64 = 1_000.0;
const KILLED_RETURN_MS: f64 = 5_000.0;
const STOPPED_MS: f64 = 5_000.0;

pub(super) fn killed(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    fail_masters(setup, figures, Signal::KILL)?;
    figures.check_median("first good write, ms", KILLED_MEDIAN_MS)?;
    // The old master has to load its data first, so the bound holds only without a dataset.
    if shape(setup).dataset.keys == 0 {
        figures.check_largest("in sync again, ms", KILLED_RETURN_MS)?;
    }
    Ok(())
}

pub(super) fn stopped(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    fail_masters(setup, figures, Signal::STOP)?;
    figures.check_largest("first good write, ms", STOPPED_MS)
}

/// A switchover loses no write, even with `async`.
pub(super) fn planned(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    shape(setup).play(setup, |host| {
        for _ in 0..setup.size.rounds.unwrap_or(50) {
            let old = shard(host)["master"].take();
            let meter = host.measure(|host| {
                figures.add_time("command", host.run(&format!("instance failover {INSTANCE}"))?);
                ensure!(shard(host)["master"] != old, "{old} is still the master");
                Ok(())
            })?;
            figures.add_time("longest pause", meter.longest_pause);
        }
        Ok(())
    })
}

fn shape(setup: &Setup<'_>) -> Shape<'static> {
    Shape {
        durability: setup.size.durability.unwrap_or(Durability::Async),
        dataset: Dataset { keys: setup.size.keys.unwrap_or(0), fields: 0 },
        ..Shape::STANDARD
    }
}

/// The status of the only shard, once it is ready.
fn shard(host: &Host<'_>) -> Value {
    host.wait_ready()["shards"][0].take()
}

/// Sends `signal` to the current master in each round, and checks that the status reports every lost write.
fn fail_masters(setup: &Setup<'_>, figures: &mut Figures, signal: Signal) -> Result<()> {
    shape(setup).play(setup, |host| {
        let lost = host.count_losses(|host| {
            for _ in 0..setup.size.rounds.unwrap_or(20) {
                fail_master(host, figures, signal)?;
            }
            host.client()?.call(&[b"DEL", b"probe"])?;
            Ok(())
        })?;
        let reported = discarded_ops(&shard(host));
        figures.add("lost writes", lost as f64);
        figures.add("discarded ops", reported as f64);
        ensure!(lost <= reported, "{lost} writes are lost, but the status reports {reported}");
        Ok(())
    })
}

fn fail_master(host: &Host<'_>, figures: &mut Figures, signal: Signal) -> Result<()> {
    host.wait_for_writes()?;
    let old = master(&shard(host)).clone();
    host.site.signal(pid(&old), signal);
    let begun = Instant::now();
    // Each attempt has a new connection: a stopped master still accepts connections, but answers none.
    within(DEADLINE, Duration::from_millis(1), "a good write", || {
        let client = Client::connect_within(&host.storm.endpoints[0], Duration::from_millis(100));
        let reply = client.and_then(|mut client| client.call(&[b"SET", b"probe", b"1"]));
        matches!(reply, Ok(Response::Simple(_))).then_some(())
    })?;
    figures.add_time("first good write", begun.elapsed());
    host.wait("the old master in sync again", |instance| {
        let shard = &instance["shards"][0];
        let node = node_of(shard, &old["id"]);
        shard["master"] != old["id"]
            && node["pid"] != old["pid"]
            && node["state"] == "in-sync"
            && node["in_sync"] == true
    });
    figures.add_time("in sync again", begun.elapsed());
    Ok(())
}

//! Compares a migration from Redis with REPLICAOF: the first copy of small keys, and large keys that keep changing.
//!
//! A case fails if the two sides end with different data.

mod busy_keys;
mod relay;

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use busy_keys::{BYTES, BYTES_BACK, LAG, LAG_BACK, STOP, STOP_BACK};

use crate::measure::case::Limit::{AtMost, TimesBest};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, ask, expect_keys, timed, wait_for_text};
use crate::measure::meters::Reading;
use crate::measure::setup::{Cores, Lab, POLLUX, REDIS_8, Setup, Shape};

pub(super) const MIGRATION: Topic = Topic {
    name: "migration",
    title: "Migration",
    about: "The source is Redis 8 without persistence. CPU time includes the source.\n\
            The busy keys are a stream, a list and a sorted set, and each changes 1,000 times a second.",
    cases,
};

const REDIS: Setup =
    REDIS_8.named("REPLICAOF").on(Cores::ALL).with("--appendonly no --enable-debug-command local");
const SECONDS: &str = "seconds";
const CPU_SECONDS: &str = "CPU seconds";

fn cases(size: Size) -> Vec<Case> {
    let instance = POLLUX.shaped(Shape::Standard);
    let (keys, elements) = (size.scale(1_000_000), size.scale(500_000));
    let first_copy = |edition: &str, target| {
        let name = format!("first copy of {keys} keys, {edition}");
        Case::procedure(name, &[REDIS, target], move |lab, setup| first_copy(lab, setup, keys))
            .bound(SECONDS, TimesBest(2.0))
            .bound(CPU_SECONDS, TimesBest(2.0))
    };
    let busy_keys = move |lab: &Lab, setup| busy_keys::measure(lab, setup, elements);
    vec![
        first_copy("no replica", instance.with("--edition single")),
        first_copy("with a replica", instance),
        Case::procedure(format!("busy keys of {elements} elements"), &[REDIS, instance], busy_keys)
            .bound(LAG, AtMost(1.0))
            .bound(LAG_BACK, AtMost(1.0))
            .bound(BYTES, TimesBest(3.0))
            .bound(BYTES_BACK, TimesBest(3.0))
            .bound(STOP, AtMost(1.0))
            .bound(STOP_BACK, AtMost(1.0)),
    ]
}

fn first_copy(lab: &Lab, setup: Setup, keys: u64) -> Result<Figures> {
    let (source, target) = (Deployment::start(lab, REDIS)?, Deployment::start(lab, setup)?);
    ask(&mut source.client()?, &format!("DEBUG POPULATE {keys} key 32"))?;
    let pids = [source.pids(), target.pids()].concat();
    let before = Reading::take(&pids);
    let seconds = timed(|| copy(source.port, &target))?;
    // The target's replica may still be at work.
    sleep(Duration::from_millis(lab.size.scale(1000)));
    let cpu = Reading::take(&pids).since(&before, |it| it.cpu);
    expect_keys(&mut target.client()?, keys)?;
    let mut figures = Figures::from([(SECONDS, seconds), (CPU_SECONDS, cpu)]);
    if setup.is_pollux() {
        figures.add("seconds to verify", timed(|| migrate(&target, "verify"))?);
    }
    Ok(figures)
}

/// Makes `target` follow the server at `port`, and returns when the first copy is loaded.
fn copy(port: u16, target: &Deployment) -> Result<()> {
    if target.setup.is_pollux() {
        return migrate(target, &format!("start --from redis://127.0.0.1:{port}"));
    }
    ask(&mut target.client()?, &format!("REPLICAOF 127.0.0.1 {port}"))?;
    wait_for_text(target.port, "INFO replication", "master_link_status:up")
}

fn migrate(target: &Deployment, words: &str) -> Result<()> {
    target.site().run_line(&format!("migrate {words} default"));
    Ok(())
}

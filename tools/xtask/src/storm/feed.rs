//! Readers rebuild an instance from its change feed alone, while the instance grows, fails over and regroups its keys.
//!
//! The operation has its own instance, because the storm's instance also shrinks and migrates, which a feed refuses.

use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testkit::client::Client;
use testkit::cluster::list;
use testkit::feed::{Clients, PATTERN};

use super::Storm;
use super::operations::{erase, failover_of};
use super::operator::Operator;

const INSTANCE: &str = "fed";
const STEPS: usize = 6;
const SHARDS_MAX: usize = 4;
/// The writes between two steps.
const WRITES: u64 = 300;
const REPLY_TIME: Duration = Duration::from_secs(15);

pub(super) fn run(operator: &mut Operator<'_>, port: u16) -> Result<()> {
    let durability = operator.random.pick(&["async", "sync"]);
    let line = format!(
        "instance create {INSTANCE} --port {port} --edition cluster --shards 1 --replicas 1 --durability {durability} \
         --set protected-mode=no --set keep-together-auto=no --set feeds=all={PATTERN}"
    );
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| {
        operator.delete_others()?;
        operator.run(&line)
    })?;
    let storm = operator.storm;
    let clients = operator.wait(|_| Ok(Clients::new("all", move || connect(storm, port))?))?;
    clients.beside(operator.random.next_u64() >> 1, || {
        let mut shards = 1;
        for _ in 0..STEPS {
            let before = clients.counts().0;
            operator.wait(|_| {
                ensure!(clients.counts().0 >= before + WRITES, "no writes");
                Ok(())
            })?;
            step(operator, &mut shards)?;
        }
        let _paused = clients.pause();
        operator.wait(|_| Ok(clients.compare()?))
    })?;
    let (writes, deaths) = clients.counts();
    storm.log(format_args!(
        "both copies equal {INSTANCE}: {writes} writes, {deaths} deaths of readers"
    ));
    erase(operator, INSTANCE)
}

fn step(operator: &mut Operator<'_>, shards: &mut usize) -> Result<()> {
    match operator.random.between(0, 2) {
        0 if *shards < SHARDS_MAX => {
            *shards = operator.random.between(*shards + 1, SHARDS_MAX);
            operator.command(&format!("instance scale {INSTANCE} --shards {shards} --yes"))
        }
        1 => {
            let groups = operator.random.pick(&["", "in:l*", "in:s*,in:h*", "in:*,pollux:*"]);
            operator.command(&format!("instance set {INSTANCE} keep-together={groups} --yes"))
        }
        _ => failover_of(operator, |operator| {
            let status = operator.json("status")?;
            let found = list(&status["instances"]).iter().find(|it| it["name"] == INSTANCE);
            found.cloned().context("the status lacks the instance")
        }),
    }
}

fn connect(storm: &Storm, port: u16) -> io::Result<Client> {
    let addresses = storm.hosts().into_iter().map(|host| format!("{host}:{port}"));
    let mut clients =
        addresses.filter_map(|address| Client::connect_within(&address, REPLY_TIME).ok());
    clients.next().ok_or_else(|| io::Error::other("no proxy takes a connection"))
}

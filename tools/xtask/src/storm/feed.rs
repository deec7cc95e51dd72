//! Readers rebuild an instance from its change feed alone, while the instance is scaled, upgraded, fails over and regroups its keys.
//!
//! Beside the readers of `testkit::feed`, `pollux changes` runs as a process that is killed after a few seconds.
//! It runs only between some steps, so it needs the archives of shards that are gone by then.
//!
//! The operation has its own instance, because the storm's instance also migrates, which a feed refuses.

use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::Bytes;
use serde_json::Value;
use testkit::client::Client;
use testkit::cluster::list;
use testkit::feed::{Clients, Copy, Entry, PATTERN};

use super::operations::{erase, failover_of};
use super::operator::Operator;
use super::{Storm, upgrade};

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
         --set protected-mode=no --set keep-together-auto=no --set feeds=all+snapshot={PATTERN}"
    );
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| {
        operator.delete_others()?;
        operator.run(&line)
    })?;
    let storm = operator.storm;
    let clients = operator.wait(|_| Ok(Clients::new("all", move || connect(storm, port))?))?;
    let mut process = Process { position: "0".to_owned(), ..Process::default() };
    clients.beside(operator.random.next_u64() >> 1, || {
        let mut shards = 1;
        for _ in 0..STEPS {
            let before = clients.counts().0;
            operator.wait(|_| {
                ensure!(clients.counts().0 >= before + WRITES, "no writes");
                Ok(())
            })?;
            if operator.random.chance(50) {
                process.live(operator)?;
            }
            step(operator, &mut shards)?;
        }
        let _paused = clients.pause();
        operator.wait(|_| Ok(clients.compare()?))?;
        operator.wait(|operator| {
            process.live(operator)?;
            let differences = process.copy.differences(&mut connect(storm, port)?)?;
            ensure!(differences.is_empty(), "by `pollux changes`, {}", differences.join("\n"));
            Ok(())
        })
    })?;
    let (writes, deaths) = clients.counts();
    storm.log(format_args!(
        "three copies equal {INSTANCE}: {writes} writes, {deaths} deaths of readers, {} kills, {} snapshots",
        process.kills,
        process.copy.ops.get("flushall").unwrap_or(&0)
    ));
    erase(operator, INSTANCE)
}

fn step(operator: &mut Operator<'_>, shards: &mut usize) -> Result<()> {
    match operator.random.between(0, 9) {
        0..=4 => {
            *shards = (*shards + operator.random.between(0, SHARDS_MAX - 2)) % SHARDS_MAX + 1;
            operator.command(&format!("instance scale {INSTANCE} --shards {shards} --yes"))
        }
        5 => upgrade::run(operator),
        6 | 7 => {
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

/// A reader that stores its position with its copy.
#[derive(Default)]
struct Process {
    position: String,
    copy: Copy,
    kills: u64,
}

impl Process {
    /// Runs `pollux changes` until it is killed, and applies its complete lines.
    fn live(&mut self, operator: &mut Operator<'_>) -> Result<()> {
        let terminal = &operator.terminals[*operator.random.pick(&operator.reachable)];
        let words =
            ["changes", "all", "--instance", INSTANCE, "--follow", "--from", &self.position];
        let output =
            terminal.pollux(&words, Duration::from_secs(operator.random.between(1, 4) as u64));
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(!errors.contains("FEEDGAP"), "{errors}");
        self.kills += 1;
        for line in
            output.stdout.split_inclusive(|byte| *byte == b'\n').filter(|it| it.ends_with(b"\n"))
        {
            let entry = entry_of(&serde_json::from_slice(line)?).context("a line is no entry")?;
            ensure!(
                entry.get("op") == b"progress" || self.copy.apply(&entry),
                "{entry:?} comes late"
            );
            self.position = entry.id;
        }
        Ok(())
    }
}

/// The entry in a line of `pollux changes`. All names in the storm's data are text.
fn entry_of(line: &serde_json::Map<String, Value>) -> Option<Entry> {
    let mut pairs = Vec::new();
    for (name, value) in line {
        match (name.as_str(), value) {
            ("fields" | "members", Value::Object(all)) => {
                pairs
                    .extend(all.iter().map(|(it, value)| {
                        (format!("{}:{it}", name.trim_end_matches('s')), value)
                    }));
            }
            ("items", Value::Array(all)) => {
                pairs.extend(all.iter().map(|it| ("item:".to_owned(), it)))
            }
            _ => pairs.push((name.clone(), value)),
        }
    }
    let field = |(name, value): (String, &Value)| match value {
        Value::String(text) => Some((name.into_bytes(), text.clone().into_bytes())),
        Value::Number(number) => Some((name.into_bytes(), number.to_string().into_bytes())),
        other => Some((
            name.into_bytes(),
            serde_json::from_value::<Bytes>(other.clone()).ok()?.to_vec()?,
        )),
    };
    Some(Entry {
        id: line.get("id")?.as_str()?.to_owned(),
        fields: pairs.into_iter().map(field).collect::<Option<_>>()?,
    })
}

fn connect(storm: &Storm, port: u16) -> io::Result<Client> {
    let addresses = storm.hosts().into_iter().map(|host| format!("{host}:{port}"));
    let mut clients =
        addresses.filter_map(|address| Client::connect_within(&address, REPLY_TIME).ok());
    clients.next().ok_or_else(|| io::Error::other("no proxy takes a connection"))
}

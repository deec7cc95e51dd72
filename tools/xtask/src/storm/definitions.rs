//! A client that changes functions, indexes and aliases, so that moves, failovers and restores meet these changes.
//!
//! ```text
//!   a name:  library, index and alias are created --> all three are changed --> they stay, or are dropped
//! ```
//!
//! Invariant: no name is used twice, so a later change cannot repair what a shard has missed.

use std::sync::Mutex;
use std::time::Duration;
use std::{io, thread};

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};
use testkit::random::Random;

use super::ledger::Time;
use super::searcher::{call, connect};
use super::values::words;
use super::{Storm, batches, locked};

const PAUSE: Duration = Duration::from_millis(200);
/// No other client uses this database.
const DATABASE: u16 = 4;
/// The names that exist at a time.
const NAMES_MAX: usize = 12;
/// A zone may lose changes from this long before its operation.
const LOSS_LEAD: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Created,
    Changed,
    Dropped,
    /// A command has failed, and may have reached only some shards.
    Unsure,
}

#[derive(Debug)]
struct Name {
    text: String,
    stage: Stage,
    changed_at: Vec<Time>,
}

/// All names that the client has used.
#[derive(Debug, Default)]
pub(super) struct Definitions(Mutex<Vec<Name>>);

fn library(name: &str, version: i64) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return {version} end)")
}

fn load(client: &mut Client, name: &str, version: i64) -> io::Result<()> {
    let code = library(name, version);
    words(client.call(&[b"FUNCTION", b"LOAD", b"REPLACE", code.as_bytes()])?).map(drop)
}

/// Brings a name to the next stage.
fn advance(client: &mut Client, name: &str, stage: Stage) -> io::Result<()> {
    let lines = match stage {
        Stage::Created => vec![
            format!("FT.CREATE {name} PREFIX 1 {name}: SCHEMA a TAG"),
            format!("FT.CREATE {name}-next PREFIX 1 {name}: SCHEMA a TAG"),
            format!("FT.ALIASADD {name}-alias {name}"),
        ],
        Stage::Changed => vec![
            format!("FT.ALTER {name}-next SCHEMA ADD b TAG"),
            format!("FT.ALIASUPDATE {name}-alias {name}-next"),
            format!("FT.DROPINDEX {name}"),
        ],
        Stage::Dropped | Stage::Unsure => {
            vec![format!("FT.DROPINDEX {name}-next"), format!("FUNCTION DELETE {name}")]
        }
    };
    match stage {
        Stage::Created => load(client, name, 1)?,
        Stage::Changed => load(client, name, 2)?,
        Stage::Dropped | Stage::Unsure => {}
    }
    lines.iter().try_for_each(|line| batches::confirm(call(client, line)?))
}

impl Name {
    /// Whether every change of the name was acknowledged, and no lost zone can have taken a change along.
    fn is_sure(&self, storm: &Storm) -> bool {
        let losses = locked(&storm.losses);
        let may_be_lost =
            |at: &Time| losses.iter().any(|it| it.from <= *at + LOSS_LEAD && *at <= it.until);
        self.stage != Stage::Unsure && !self.changed_at.iter().any(may_be_lost)
    }

    /// Calls the function at the shard of `key`, and queries the alias at all shards. Returns what is wrong.
    fn probe(&self, client: &mut Client, key: &str) -> io::Result<Option<String>> {
        let Name { text: name, stage, .. } = self;
        let called = call(client, &format!("FCALL {name} 1 {key}"))?;
        let field = if *stage == Stage::Created { "a" } else { "b" };
        let found = call(client, &format!("FT.SEARCH {name}-alias @{field}:{{x}}"))?;
        let says = |reply: &Response, parts: &[&str]| matches!(reply, Response::Error(text) if parts.iter().any(|part| text.to_lowercase().contains(part)));
        let is_missing = says(&called, &["not found"])
            || says(&found, &["no such index", "definitions", "unknown"]);
        let is_wrong = match (stage, &called) {
            (Stage::Dropped, _) => {
                matches!(called, Response::Integer(_)) || matches!(found, Response::Array(_))
            }
            (Stage::Created, Response::Integer(2)) | (Stage::Changed, Response::Integer(1)) => true,
            _ => is_missing,
        };
        Ok(is_wrong
            .then(|| format!("{name} is {stage:?}; FCALL says {called:?}, and a query {found:?}")))
    }
}

impl Definitions {
    /// Runs the client until the storm is over.
    pub(super) fn run(&self, storm: &Storm, seed: u64) {
        let (mut random, mut names, mut changes) = (Random::new(seed), locked(&self.0), 0);
        while !storm.is_over() {
            thread::sleep(PAUSE);
            let Ok(_writing) = storm.writing.try_read() else { continue };
            let Some(mut client) = connect(random.pick::<String>(&storm.endpoints), DATABASE)
            else {
                continue;
            };
            let is_live = |at: &usize| matches!(names[*at].stage, Stage::Created | Stage::Changed);
            let live = Vec::from_iter((0..names.len()).filter(is_live));
            let (at, next) = match live.get(random.between(0, NAMES_MAX - 1)) {
                Some(&at) if names[at].stage == Stage::Created => (at, Stage::Changed),
                Some(&at) => (at, Stage::Dropped),
                None => {
                    let text = format!("d{}", names.len());
                    names.push(Name { text, stage: Stage::Unsure, changed_at: Vec::new() });
                    (names.len() - 1, Stage::Created)
                }
            };
            let name = &mut names[at];
            name.changed_at.push(storm.now());
            let is_done = advance(&mut client, &name.text, next).is_ok();
            name.stage = if is_done { next } else { Stage::Unsure };
            changes += u64::from(is_done);
            // The newer names are those that a running operation may have missed.
            let name = &names[names.len() - random.between(1, names.len().min(4 * NAMES_MAX))];
            if let Ok(Some(why)) = name.probe(&mut client, &random.next_u64().to_string())
                && name.is_sure(storm)
            {
                storm.fail(why);
            }
            if !is_done {
                // The rest of a failed name would count towards the bound on indexes.
                _ = remove(&mut client, &names[at].text);
            }
        }
        storm.log(format_args!(
            "definitions: {changes} changes of a library, an index and an alias"
        ));
        if changes == 0 && !storm.has_failed() {
            storm.fail("no definition was changed".to_owned());
        }
    }

    /// At rest: removes what failed commands have left, and checks all other names.
    /// The check at rest then compares the definitions of all nodes.
    pub(super) fn conclude(&self, storm: &Storm) -> Result<()> {
        let client = storm.endpoints.iter().find_map(|address| connect(address, DATABASE));
        let mut client = client.context("no endpoint")?;
        for name in locked(&self.0).iter() {
            if name.is_sure(storm) {
                let wrong = name.probe(&mut client, &name.text)?;
                ensure!(wrong.is_none(), "{}", wrong.unwrap_or_default());
            } else {
                remove(&mut client, &name.text)?;
            }
        }
        Ok(batches::remove_all(&mut client)?)
    }
}

/// Removes a name from all shards, whichever of them have it. An alias goes with its index.
fn remove(client: &mut Client, name: &str) -> io::Result<()> {
    load(client, name, 0)?;
    batches::confirm(call(client, &format!("FUNCTION DELETE {name}"))?)?;
    for index in [name.to_owned(), format!("{name}-next")] {
        call(client, &format!("FT.CREATE {index} PREFIX 1 {name}: SCHEMA a TAG"))?;
        batches::confirm(call(client, &format!("FT.DROPINDEX {index}"))?)?;
    }
    Ok(())
}

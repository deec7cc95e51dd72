//! `pollux log`: what is in a log directory, whether it is sound, and what may go.
//!
//! ```text
//!   list, verify, dump    read only, without the directory's lock: a node may be at work in it
//!   prune                 takes the lock, as a node does that starts there
//! ```

mod dump;
mod effect;
mod list;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use base::OpId;
use base::text::size;
use binlog::{Directory, OpenError, Prune, Survey};

use crate::args::{self, LogPoint};
use crate::out::{Trouble, say};

/// Where a node keeps its log in its own directory.
const LOG_DIRECTORY: &str = "binlog";
/// What every log directory has.
use binlog::MANIFEST;

pub(crate) fn run(command: args::Log) -> Result<()> {
    match command {
        args::Log::List { dir, json } => list::run(&survey(&dir)?, json),
        args::Log::Verify { dir } => verify(&survey(&dir)?),
        args::Log::Dump(args) => dump::run(&args),
        args::Log::Prune(args) => prune(&args),
    }
}

/// The log directory that is meant: the one given, or that of the node whose directory was given.
fn log_directory(dir: &Path) -> PathBuf {
    let within = dir.join(LOG_DIRECTORY);
    if !dir.join(MANIFEST).exists() && within.join(MANIFEST).exists() {
        within
    } else {
        dir.to_owned()
    }
}

fn survey(dir: &Path) -> Result<Survey> {
    let path = log_directory(dir);
    if !path.join(MANIFEST).exists() {
        let what = format!("{} holds no log: there is no {MANIFEST} in it", dir.display());
        let remedy = "give the directory of a node, or the one named binlog within it".to_owned();
        return Err(Trouble::new(what, remedy).into());
    }
    Survey::take(&path).with_context(|| format!("cannot look into {}", path.display()))
}

fn verify(survey: &Survey) -> Result<()> {
    let verdict = binlog::verify(survey)?;
    for (file, visited) in &verdict.files {
        let name = file.path.file_name().unwrap_or_default().to_string_lossy();
        say(format_args!("{name}  {} records, {}", visited.records, list::end_text(&visited.end)));
    }
    for checkpoint in &verdict.checkpoints {
        say(format_args!("{}  {}", checkpoint.file, size(checkpoint.bytes as f64)));
    }
    if verdict.findings.is_empty() {
        say("sound");
        return Ok(());
    }
    for finding in &verdict.findings {
        say(finding);
    }
    bail!("{} of {} is damaged", verdict.findings.len(), survey.path.display())
}

fn prune(args: &args::Prune) -> Result<()> {
    let (before, before_time) = match args.before {
        None => (None, None),
        Some(LogPoint::OpId(opid)) => (OpId::new(opid), None),
        Some(LogPoint::Time(time)) => (None, Some(time)),
    };
    let prune = Prune { before, before_time, keep_bytes: args.keep_bytes };
    let path = survey(&args.dir)?.path;
    let gone = if args.dry_run {
        prune.plan(&Survey::take(&path)?)?
    } else {
        let mut directory = Directory::open_as_found(&path).map_err(|error| match error {
            OpenError::Locked { .. } => Trouble::new(
                error.to_string(),
                "stop the node first; a node that runs removes old segments by itself (log-retention-bytes, \
                 log-retention-seconds)",
            )
            .into(),
            other => anyhow::Error::from(other),
        })?;
        if let Some(name) = &args.forget {
            anyhow::ensure!(directory.forget_named(name)?, "the log has no consumer '{name}'");
            say(format_args!("consumer {name}: forgotten"));
        }
        directory.prune(&prune)?
    };
    let verb = if args.dry_run { "would be removed" } else { "removed" };
    for segment in &gone {
        let name = segment.path.file_name().unwrap_or_default().to_string_lossy();
        let (first, last, size) = (segment.first, segment.last, size(segment.bytes as f64));
        say(format_args!("{name}  {first} to {last}, {size}: {verb}"));
    }
    let bytes: u64 = gone.iter().map(|segment| segment.bytes).sum();
    say(format_args!("{} segments, {}: {verb}", gone.len(), size(bytes as f64)));
    let holder = Survey::take(&path)?.slowest();
    let needed_after = holder.position.opid;
    say(format_args!("what follows OpID {needed_after} stays: {holder} needs it"));
    Ok(())
}

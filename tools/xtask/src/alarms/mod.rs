//! Provokes faults under a running cluster, and checks that the right alarm comes within 10 s and says why; and that there is none while
//! nothing is wrong.
//!
//! ```text
//!   quiet stretch --> for each fault: strike, again and again if it takes that --> the alarm, with its time --> mend, forget the alarm
//! ```

mod full_load;
mod hosts;
mod local;

use std::path::Path;
use std::process::Output;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hosts::Cluster;
use local::Machine;
use serde_json::Value;
use testkit::wait::{try_within, within};

use crate::servers::Binary;

/// An alarm comes within this.
const LATEST: Duration = Duration::from_secs(10);
/// Nobody waits longer for one.
const PATIENCE: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Everything is in order again within this.
const MENDED: Duration = Duration::from_secs(120);

/// Something that breaks.
pub(crate) struct Fault<S> {
    name: &'static str,
    /// One of these alarms tells of it.
    alarms: &'static [&'static str],
    /// Part of its message.
    says: &'static str,
    /// Called again and again until there is an alarm, with the number of the call.
    strike: fn(&mut S, usize) -> Result<()>,
    mend: fn(&mut S) -> Result<()>,
}

/// Where it breaks.
pub(crate) trait Place {
    /// `GET /v1/alarms`; `None` while nobody leads.
    fn alarms(&self) -> Option<Value>;
    /// Runs a command of the operator.
    fn pollux(&self, words: &[&str]) -> Output;
    /// The message of an alarm that recipients have heard of, and that nobody could note.
    fn heard(&self, rule: &str) -> Option<String>;

    /// Runs a command that has to succeed, words with one space between them.
    fn run(&self, command: &str) -> Result<String> {
        let output = self.pollux(&command.split(' ').collect::<Vec<&str>>());
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "pollux {command}: {errors}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Provoke faults: the right alarm must come within 10 s, and none while all is well
///
/// Starts `pollux up` with three config servers under a light load, which must raise no alarm. Then breaks processes, memory,
/// clients, time and backups in turn. As root with iproute2, also breaks hosts, links and disks in network namespaces.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only faults whose name contains this word; skips the quiet period unless --quiet is given
    #[arg(long)]
    only: Option<String>,
    /// Seconds of the quiet period [default: 60]
    #[arg(long)]
    quiet: Option<u64>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let bin = options.bin.path(root)?;
    let word = options.only.clone().unwrap_or_default();
    let (mut good, mut bad) = (0, Vec::new());
    let mut machine = Machine::start(&bin)?;
    if options.only.is_none() || options.quiet.is_some() {
        quiet(&machine, Duration::from_secs(options.quiet.unwrap_or(60)))?;
    }
    provoke(&mut machine, local::FAULTS, &word, &mut good, &mut bad);
    drop(machine);
    if hosts::FAULTS.iter().any(|fault| fault.name.contains(&word)) {
        match Cluster::found(&bin) {
            Ok(mut cluster) => provoke(&mut cluster, hosts::FAULTS, &word, &mut good, &mut bad),
            Err(why) => eprintln!("faults of hosts are left out: {why:#}"),
        }
    }
    ensure!(
        bad.is_empty(),
        "{good} faults had their alarm in time, {} had not:\n{}",
        bad.len(),
        bad.join("\n")
    );
    eprintln!("\n{good} faults, each with its alarm in time");
    Ok(())
}

/// A light load, under which nothing is wrong.
fn quiet(machine: &Machine, stretch: Duration) -> Result<()> {
    eprintln!("{} s of light load ...", stretch.as_secs());
    let (begun, mut client) = (Instant::now(), machine.site.client());
    while begun.elapsed() < stretch {
        for number in 0..100 {
            client.say(&format!("SET quiet:{number} value"));
            client.say(&format!("GET quiet:{number}"));
        }
        thread::sleep(Duration::from_millis(100));
    }
    let alarms = machine.alarms().context("nobody leads")?;
    let count = |list: &str| alarms[list].as_array().map_or(0, Vec::len);
    ensure!(count("raised") + count("over") == 0, "there were alarms: {alarms:#}");
    Ok(())
}

fn provoke<S: Place>(
    place: &mut S,
    faults: &[Fault<S>],
    word: &str,
    good: &mut usize,
    bad: &mut Vec<String>,
) {
    for fault in faults.iter().filter(|fault| fault.name.contains(word)) {
        let outcome = one(place, fault);
        match &outcome {
            Ok((time, alarm, message)) => {
                *good += 1;
                println!("{:<24} {alarm:<18} {:>4.1} s  {message}", fault.name, time.as_secs_f64());
            }
            Err(why) => {
                println!("{:<24} FAILED: {why:#}", fault.name);
                bad.push(format!("{}: {why:#}", fault.name));
            }
        }
        let mended = (fault.mend)(place).and_then(|()| forget(place));
        if let Err(why) = mended {
            bad.push(format!("{} could not be mended: {why:#}", fault.name));
            return;
        }
    }
}

/// The time until the alarm came, its name, and what it says.
fn one<S: Place>(place: &mut S, fault: &Fault<S>) -> Result<(Duration, String, String)> {
    // It may have to prepare something, and breaks it at last.
    (fault.strike)(place, 0)?;
    let (begun, mut calls) = (Instant::now(), 1);
    let found = try_within(PATIENCE, LOOK_EVERY, fault.name, || {
        let found = raised(place, fault);
        if found.is_none() {
            (fault.strike)(place, calls)?;
            calls += 1;
        }
        anyhow::Ok(found)
    });
    let (alarm, message) = found.with_context(|| format!("raised: {:?}", rules(place)))?;
    let time = begun.elapsed();
    ensure!(time <= LATEST, "{alarm} came after {:.1} s", time.as_secs_f64());
    ensure!(message.contains(fault.says), "{alarm} does not say {:?}: {message}", fault.says);
    Ok((time, alarm, message))
}

fn raised<S: Place>(place: &S, fault: &Fault<S>) -> Option<(String, String)> {
    let alarms = place.alarms();
    let raised = alarms.as_ref().and_then(|alarms| alarms["raised"].as_array());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut raised = raised.into_iter().flatten();
    let known = raised.find(|alarm| fault.alarms.iter().any(|name| alarm["rule"] == *name));
    known.map(|alarm| (text(&alarm["rule"]), text(&alarm["message"]))).or_else(|| {
        fault.alarms.iter().find_map(|name| Some(((*name).to_owned(), place.heard(name)?)))
    })
}

/// The names of the alarms that are raised.
fn rules<S: Place>(place: &S) -> Option<Vec<String>> {
    let alarms = place.alarms()?;
    let raised = alarms["raised"].as_array()?.iter();
    raised.map(|alarm| alarm["rule"].as_str().map(str::to_owned)).collect()
}

/// Ends all alarms at once, so that the next fault can raise the same: one whose rule is off is over.
fn forget<S: Place>(place: &S) -> Result<()> {
    let mut off = Vec::new();
    within(MENDED, LOOK_EVERY, "the end of all alarms", || {
        let rules = rules(place)?;
        for rule in &rules {
            if !off.contains(rule) && place.run(&format!("alarm set {rule} --off")).is_ok() {
                off.push(rule.clone());
            }
        }
        rules.is_empty().then_some(())
    })?;
    off.iter().try_for_each(|rule| place.run(&format!("alarm set {rule} --default")).map(drop))
}

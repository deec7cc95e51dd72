//! Crash after crash: lives of logs on a disk that keeps a trace, and the states that crashes may leave of them.
//!
//! ```text
//!   seed, life 7:   [] --open, live--> trace --states 0..n: crash, open, judge
//!                                        |
//!                                        crash or kill --open, live--> trace --states n..2n: crash, open, judge
//!                                                                        |
//!                                                                        ...
//! ```
//!
//! Judged is ([`check`]), for each state, that the log starts unattended; that it holds an exact prefix of what was
//! appended, which ends with a group and holds all that was told to be fsynced; that manifest, epochs, history,
//! checkpoints and the records that were set aside are those of that prefix. [`Mistake`]s show that it can tell.
//!
//! Invariants
//! - A seed gives the same lives and states on every machine.

mod check;
mod faulty;
mod life;
mod model;
mod records;

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use binlog::{Disk, RealDisk};

pub use faulty::Mistake;

use crate::disk::{RecordingDisk, State, Trace};
use crate::random::Random;
use faulty::FaultyDisk;
use life::Life;
use model::Model;

/// Name of the log's directory; it lies in one that is created with it.
const LOG: &str = "node/log";

/// Traces of a life, each but the first going on from a crash or a kill in the one before.
const STAGES: u64 = 4;

/// States of a stage that are judged.
const STATES_OF_STAGE: u64 = 125;

/// What is to be run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub seed: u64,
    /// Of the first life.
    pub life: u64,
    /// How many states, rounded up to whole lives.
    pub states: u64,
    pub mistake: Option<Mistake>,
}

/// What was judged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub lives: u64,
    pub states: u64,
    /// States whose files differ from those of every other one.
    pub distinct: u64,
    /// Steps of all traces.
    pub steps: u64,
}

/// A state that no correct log leaves, or one that did not start.
#[derive(Debug)]
pub struct Failure {
    pub seed: u64,
    pub life: u64,
    /// What was found, and behind which step.
    pub why: String,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Failure { seed, life, why } = self;
        write!(f, "{why}\nagain: cargo xtask crash-states --seed {seed} --life {life} --states 1")
    }
}

impl std::error::Error for Failure {}

/// Lives of logs, and the states that crashes leave of them.
pub fn run(plan: Plan) -> Result<Report, Failure> {
    let mut report = Report::default();
    let mut distinct = HashSet::new();
    for life in plan.life.. {
        if report.states >= plan.states {
            break;
        }
        let mut run = Run {
            random: Random::new(plan.seed.wrapping_mul(0x9e37_79b9).wrapping_add(life)),
            mistake: plan.mistake,
            report: &mut report,
            distinct: &mut distinct,
        };
        run.life().map_err(|why| Failure { seed: plan.seed, life, why })?;
    }
    report.distinct = distinct.len() as u64;
    Ok(report)
}

/// A directory that lies in memory where that is possible: it is written and removed for each state.
fn scratch() -> Result<tempfile::TempDir, String> {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.map_err(|error| format!("a scratch directory: {error}"))
}

struct Run<'a> {
    random: Random,
    mistake: Option<Mistake>,
    report: &'a mut Report,
    distinct: &'a mut HashSet<u64>,
}

impl Run<'_> {
    fn life(&mut self) -> Result<(), String> {
        self.report.lives += 1;
        let (mut trace, mut model) = (Trace::default(), Model::new());
        for stage in 0..STAGES {
            let from = trace.steps().len();
            (trace, model) =
                self.stage(trace, model).map_err(|why| format!("stage {stage}: {why}"))?;
            self.report.steps += (trace.steps().len() - from) as u64;
            for _ in 0..STATES_OF_STAGE {
                let steps = self.random.between(from, trace.steps().len());
                self.judge(&trace, &model, steps)?;
            }
            let steps = self.random.between(from, trace.steps().len());
            (trace, model) = if self.random.chance(50) {
                (trace.kill(steps, &mut self.random), model.killed(steps))
            } else {
                let state = trace.crash(steps, &mut self.random);
                (state.to_trace(), model.crashed(steps, probed(&trace, &model, steps)))
            };
        }
        Ok(())
    }

    /// Opens the log that `trace` leaves and lets it live; gives back the longer trace.
    fn stage(&mut self, trace: Trace, mut model: Model) -> Result<(Trace, Model), String> {
        let root = scratch()?;
        let path = root.path().join(LOG);
        let steps = trace.steps().len();
        let probed = probed(&trace, &model, steps);
        let recording = RecordingDisk::resume(root.path(), trace).map_err(|e| e.to_string())?;
        let recording = Arc::new(recording);
        let disk: Arc<dyn Disk> = match self.mistake {
            None => Arc::clone(&recording) as Arc<dyn Disk>,
            Some(mistake) => Arc::new(FaultyDisk { inner: Arc::clone(&recording), mistake }),
        };
        let opened = check::open(&path, Arc::clone(&disk), &model, steps, probed);
        let (directory, number) = opened.map_err(|why| format!("it goes on: {why}"))?;
        let found = model.version(number).ending_with(directory.position().opid);
        model.opened(recording.steps(), found);
        let actions = self.random.between(3, 25);
        let life = Life::new(&recording, disk, &mut model, &mut self.random, &path);
        life.live(directory, actions).map_err(|error| format!("it lives: {error}"))?;
        Ok((recording.trace(), model))
    }

    /// One state: crash, open, compare; now and then once more, as the first start may have died, too.
    fn judge(&mut self, trace: &Trace, model: &Model, steps: usize) -> Result<(), String> {
        let state = trace.crash(steps, &mut self.random);
        self.report.states += 1;
        self.distinct.insert(fingerprint(&state));
        let probed = probed(trace, model, steps);
        let root = scratch()?;
        state.write_to(root.path()).map_err(|error| error.to_string())?;
        let path: PathBuf = root.path().join(LOG);
        let open = || check::open(&path, Arc::new(RealDisk), model, steps, probed);
        let judged = open().and_then(|(directory, _)| {
            let first = directory.position();
            drop(directory);
            if !steps.is_multiple_of(4) {
                return Ok(());
            }
            let (again, _) = open()?;
            if again.position() != first || again.torn().is_some() {
                return Err(format!(
                    "started twice, it ends with {}, not {first}",
                    again.position()
                ));
            }
            Ok(())
        });
        judged.map_err(|why| {
            let total = trace.steps().len();
            let from = steps.saturating_sub(20);
            let around = trace.steps().iter().enumerate().take(steps + 1).skip(from);
            let around: String =
                around.map(|(at, step)| format!("\n  {at:4} {}", step.op)).collect();
            format!("{why}\na crash behind step {steps} of {total}:{around}")
        })
    }
}

/// What the log's threads had been told to be durable by the time of the crash.
fn probed(trace: &Trace, model: &Model, steps: usize) -> u64 {
    let end = trace.steps().len().min(steps + 1);
    let counted = trace.steps().get(model.since(steps)..end).unwrap_or_default();
    counted.iter().map(|step| step.promised).max().unwrap_or(0)
}

fn fingerprint(state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}

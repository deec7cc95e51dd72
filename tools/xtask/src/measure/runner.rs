//! Runs cases. The setups take turns in each round, so that both sides of a ratio are measured close in time.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow};
use testkit::client::Client;
use testkit::load::Length;

use super::case::{Case, Figures, Topic, Work};
use super::deployment::{Deployment, ask, wait_for_text};
use super::load::{Data, Load};
use super::setup::{Lab, Program, Setup, Shape};

pub(super) struct Outcome {
    pub(super) case: Case,
    /// The figures of each setup. They are empty if the case is skipped.
    pub(super) figures: Result<Vec<Figures>>,
}

/// A running deployment and its data. The next case reuses it if that case has the same setup.
struct Running {
    deployment: Deployment,
    /// `None` before the first case.
    data: Option<Vec<Data>>,
    compacted_log_bytes: Cell<u64>,
}

/// Runs the cases of a topic. A case that fails does not stop the other cases.
pub(super) fn run(lab: &Lab, topic: &Topic, cases: Vec<Case>, rounds: Option<u32>) -> Vec<Outcome> {
    let mut running = Vec::new();
    let run = |mut case: Case| {
        let begun = Instant::now();
        case.rounds = rounds.unwrap_or(lab.size.pick(1, case.rounds, case.rounds));
        if lab.older.is_some() {
            add_older_pollux(&mut case);
        }
        // The test kit panics when a cluster misbehaves, and prints the reason.
        let figures = catch_unwind(AssertUnwindSafe(|| measure(lab, &case, &mut running)))
            .unwrap_or_else(|_| Err(anyhow!("the case panicked")));
        if let Err(error) = &figures {
            eprintln!("error: {error:#}");
            running.clear();
        }
        eprintln!("{:6.1} s  {}: {}", begun.elapsed().as_secs_f64(), topic.name, case.name);
        Outcome { case, figures }
    };
    cases.into_iter().map(run).collect()
}

fn add_older_pollux(case: &mut Case) {
    let last = case.setups.len() - 1;
    let older = Setup { name: "before", program: Program::OlderPollux, ..case.setups[last] };
    case.setups.insert(last, older);
    if let Work::Loads(loads, _) = &mut case.work {
        loads.push(loads[last].clone());
    }
}

fn measure(lab: &Lab, case: &Case, running: &mut Vec<Running>) -> Result<Vec<Figures>> {
    match &case.work {
        _ if case.lacks.is_some() => Ok(vec![Figures::default(); case.setups.len()]),
        Work::Procedure(round) => {
            running.clear();
            in_turns(case, |at| round(lab, case.setups[at]))
        }
        Work::Loads(loads, wanted) => {
            let prepared = prepare(lab, &case.setups, loads, running)?;
            let requests = requests(&prepared, loads)?;
            in_turns(case, |at| {
                prepared[at].compact()?;
                loads[at].measure(&prepared[at].deployment, requests, wanted)
            })
        }
    }
}

/// Runs all rounds. In each round, calls `round` with the index of each setup in turn.
fn in_turns(case: &Case, round: impl Fn(usize) -> Result<Figures>) -> Result<Vec<Figures>> {
    let mut all = vec![Figures::default(); case.setups.len()];
    for _ in 0..case.rounds {
        for (at, figures) in all.iter_mut().enumerate() {
            figures.0.extend(round(at).context(case.setups[at].name)?.0);
        }
    }
    Ok(all)
}

/// Returns a deployment for each setup, with the data of its load. Stops all other deployments.
fn prepare<'a>(
    lab: &Lab,
    setups: &[Setup],
    loads: &[Load],
    running: &'a mut Vec<Running>,
) -> Result<Vec<&'a Running>> {
    let is_of = |it: &Running, setup: &Setup| it.deployment.setup.named(setup.name) == *setup;
    running.retain(|it| setups.iter().any(|setup| is_of(it, setup)));
    let mut places = Vec::new();
    for (setup, load) in setups.iter().zip(loads) {
        let place = running.iter().position(|it| is_of(it, setup)).unwrap_or(running.len());
        if place == running.len() {
            running.push(Running::start(lab, *setup).context(setup.name)?);
        }
        running[place].hold(&load.data).context(setup.name)?;
        places.push(place);
    }
    Ok(places.into_iter().map(|place| &running[place]).collect())
}

/// The number of requests that each setup gets in a round.
fn requests(prepared: &[&Running], loads: &[Load]) -> Result<u64> {
    let time = match loads[0].length {
        Length::Requests(requests) => return Ok(requests),
        Length::Time(time) => time,
    };
    let mut sum_of_logs = 0.0;
    for (Running { deployment, .. }, load) in prepared.iter().zip(loads) {
        sum_of_logs += load.warm_up(deployment, time).context(deployment.setup.name)?.ln();
        deployment.settle()?;
    }
    let mean_rate = (sum_of_logs / loads.len() as f64).exp();
    Ok((mean_rate * time.as_secs_f64()).ceil() as u64)
}

impl Running {
    fn start(lab: &Lab, setup: Setup) -> Result<Running> {
        let deployment = Deployment::start_undisturbed(lab, setup)?;
        Ok(Running { deployment, data: None, compacted_log_bytes: Cell::new(0) })
    }

    /// Replaces the deployment's keys with `data`. Keys left by other cases would make compactions longer and rarer.
    fn hold(&mut self, data: &[Data]) -> Result<()> {
        let deployment = &self.deployment;
        if self.data.as_deref() == Some(data) {
            return Ok(());
        }
        if self.data.replace(data.to_vec()).is_some() {
            ask(&mut deployment.client()?, "FLUSHALL")?;
        }
        if deployment.setup.shape == Shape::Server {
            wait_for_text(deployment.port, "INFO memory", "lazyfree_pending_objects:0")?;
        }
        data.iter().try_for_each(|data| data.fill(deployment.port))?;
        deployment.settle()
    }

    /// Compacts a log that has changed, so that a round pays only for its own writes.
    fn compact(&self) -> Result<()> {
        if !self.deployment.compacts() {
            return Ok(());
        }
        let mut client = self.deployment.client()?;
        let log_bytes = |client: &mut Client| client.info_field("persistence", "aof_current_size");
        if self.compacted_log_bytes.get() != log_bytes(&mut client)? {
            self.deployment.settle()?;
            ask(&mut client, "BGREWRITEAOF")?;
            self.deployment.settle()?;
            self.compacted_log_bytes.set(log_bytes(&mut client)?);
        }
        Ok(())
    }
}

//! Coordinators: threads that run transactions over several shards. The crate `transactions` has the protocol.
//!
//! ```text
//!   worker --Job--> coordinator --steps, on its own links--> masters
//!          <--Outcome--'
//! ```
//!
//! One coordinator of each worker interleaves the transactions without scripts, so their steps share system calls and
//! replication. A script waits for replies in the middle of its code, so each script has a coordinator to itself.

mod across;
mod backlog;
mod job;
mod links;
mod plan;
mod regroup;
mod run;
mod script;

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::{io, thread};

pub(crate) use job::Job;
use job::{Runner, first_id};
use links::{Caller, MasterLinks, TRANSACTIONS_MAX};
use net::Wake;
pub(crate) use plan::{is_confined, is_supported, reads_any_key};
pub(crate) use regroup::Regrouper;
use transactions::message::Id;

use crate::env::Env;
use crate::hub::Message;

/// The most coordinators of one worker for scripts. Further scripts wait in a queue.
const SCRIPT_THREADS_MAX: usize = 16;
/// The same as for the thread that runs scripts in a node.
const STACK_BYTES: usize = 8 << 20;

/// The coordinators of one worker. They start on demand, and end with the worker.
#[derive(Debug)]
pub(crate) struct Coordinators {
    interleaving: Option<(Sender<Job>, Wake)>,
    scripts: Sender<Job>,
    script_queue: Arc<Mutex<Receiver<Job>>>,
    script_threads: usize,
    /// Jobs without an outcome yet.
    pub(crate) unfinished: usize,
    /// The id of the last WATCH.
    pub(crate) watch_id: Id,
}

impl Coordinators {
    pub(crate) fn new() -> Coordinators {
        let (scripts, queue) = channel();
        Coordinators {
            interleaving: None,
            scripts,
            script_queue: Arc::new(Mutex::new(queue)),
            script_threads: 0,
            unfinished: 0,
            watch_id: first_id(),
        }
    }

    pub(crate) fn submit(&mut self, env: &Env, job: Job) -> io::Result<()> {
        if job.has_script() {
            self.submit_script(env, job)?
        } else {
            self.submit_plain(env, job)?
        }
        self.unfinished += 1;
        Ok(())
    }

    fn submit_script(&mut self, env: &Env, job: Job) -> io::Result<()> {
        if self.script_threads <= self.unfinished && self.script_threads < SCRIPT_THREADS_MAX {
            let queue = Arc::clone(&self.script_queue);
            spawn(env, move |caller, worker| run_scripts(caller, worker, &queue))?;
            self.script_threads += 1;
        }
        self.scripts.send(job).map_err(io::Error::other)
    }

    fn submit_plain(&mut self, env: &Env, job: Job) -> io::Result<()> {
        let (jobs, wake) = match &mut self.interleaving {
            Some(started) => started,
            absent @ None => {
                let (jobs, queue) = channel();
                absent.insert((
                    jobs,
                    spawn(env, move |caller, worker| interleave(caller, worker, &queue))?,
                ))
            }
        };
        jobs.send(job).map_err(io::Error::other)?;
        // An idle coordinator waits at the queue, and a busy coordinator at its links.
        if self.unfinished > 0
            && let Err(error) = wake.wake()
        {
            tracing::warn!(%error, "a coordinator could not be woken");
        }
        Ok(())
    }
}

/// Starts a coordinator. `serve` gets the links and the number of the worker.
fn spawn(env: &Env, serve: impl FnOnce(Caller<'_>, usize) + Send + 'static) -> io::Result<Wake> {
    let (worker, hub) = (env.number, Arc::clone(&env.hub));
    let links = MasterLinks::new(Env::new(worker, Arc::clone(&env.conf), Arc::clone(&hub)))?;
    let wake = links.wake_handle();
    let builder = thread::Builder::new().name("coordinator".to_owned()).stack_size(STACK_BYTES);
    builder.spawn(move || {
        serve(Caller { hub: &hub, links: &RefCell::new(links), number: 0 }, worker)
    })?;
    Ok(wake)
}

fn run_scripts(caller: Caller<'_>, worker: usize, queue: &Mutex<Receiver<Job>>) {
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv();
    let mut runner = Runner::new(caller);
    while let Ok(job) = next() {
        caller.hub.post(worker, Message::Transaction(caller.block_on(runner.outcome(job))));
    }
}

fn interleave(caller: Caller<'_>, worker: usize, queue: &Receiver<Job>) {
    let runner = |number| Runner::new(Caller { number, ..caller });
    let (mut idle, mut running): (Vec<_>, _) =
        ((0..TRANSACTIONS_MAX).rev().map(runner).collect(), Vec::new());
    loop {
        while !idle.is_empty() {
            let job = if running.is_empty() { queue.recv().ok() } else { queue.try_recv().ok() };
            let Some(job) = job else { break };
            let mut runner = idle.pop().expect("a runner is idle");
            running.push((
                runner.caller.number,
                Box::pin(async move { (runner.outcome(job).await, runner) }),
            ));
        }
        if running.is_empty() {
            return;
        }
        let is_ready = |number| caller.links.borrow().is_ready(number);
        if !running.iter().any(|(number, _)| is_ready(*number)) {
            caller.links.borrow_mut().turn();
        }
        let mut outcomes = Vec::new();
        running.retain_mut(|(number, future)| {
            let mut context = Context::from_waker(Waker::noop());
            let polled = is_ready(*number).then(|| future.as_mut().poll(&mut context));
            let Some(Poll::Ready((outcome, runner))) = polled else { return true };
            outcomes.push(Message::Transaction(outcome));
            idle.push(runner);
            false
        });
        if !outcomes.is_empty() {
            caller.hub.post_all(worker, outcomes);
        }
    }
}

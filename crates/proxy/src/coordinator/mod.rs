//! Coordinators: threads that run transactions over several shards, each one transaction at a time.
//!
//! ```text
//!   worker --Job--> coordinator --steps, on its own links--> masters
//!          <--Outcome--'
//! ```
//!
//! A script waits for the reply to each of its commands in the middle of its code, so a coordinator blocks and a worker cannot be
//! a coordinator. The crate `transactions` has the protocol.

mod across;
mod links;
mod plan;
mod run;
mod script;

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use acl::User;
use links::{MasterLinks, block_on};
pub(crate) use plan::{is_confined, is_supported, reads_any_key};
use run::Run;
use script::Interpreters;
use transactions::coordinator::Attempt;
use transactions::message::{Failure, Id, Locks};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use crate::env::Env;
use crate::hub::{Message, Outcome};
use crate::link::{PATIENCE_MS, RETRY_MS};
use crate::request::Command;

/// The most coordinators of one worker. Further transactions wait in a queue.
const THREADS_MAX: usize = 16;
/// The same as for the thread that runs scripts in a node.
const STACK_BYTES: usize = 8 << 20;

const NOT_CARRIED_OUT: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN the shards have not taken the transaction for 10 s: it was not carried out",
);
const UNKNOWN: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN a shard was lost while the transaction committed: it may have been carried out, and if so as a whole",
);

#[derive(Debug)]
pub(crate) struct Job {
    /// The gather that waits for the reply.
    pub(crate) gather: usize,
    pub(crate) user: Arc<User>,
    pub(crate) db: u16,
    pub(crate) protocol: Protocol,
    pub(crate) commands: Vec<Command>,
    /// The commands came between MULTI and EXEC. Otherwise there is one command.
    pub(crate) is_exec: bool,
    pub(crate) watch: Option<(Id, BTreeSet<Vec<u8>>)>,
    pub(crate) since_ms: u64,
}

/// The coordinators of one worker. They start on demand, and end with the worker.
#[derive(Debug)]
pub(crate) struct Coordinators {
    jobs: Sender<Job>,
    queue: Arc<Mutex<Receiver<Job>>>,
    threads: usize,
    /// Jobs without an outcome yet.
    pub(crate) unfinished: usize,
    /// The id of the last WATCH.
    pub(crate) watch_id: Id,
}

fn first_id() -> Id {
    let issuer = base::random::bytes().expect("the system has random numbers");
    Id { issuer: u64::from_le_bytes(issuer), number: 0 }
}

impl Coordinators {
    pub(crate) fn new() -> Coordinators {
        let (jobs, queue) = channel();
        Coordinators {
            jobs,
            queue: Arc::new(Mutex::new(queue)),
            threads: 0,
            unfinished: 0,
            watch_id: first_id(),
        }
    }

    pub(crate) fn submit(&mut self, env: &Env, job: Job) -> io::Result<()> {
        if self.unfinished >= self.threads && self.threads < THREADS_MAX {
            let env = Env::new(env.number, Arc::clone(&env.conf), Arc::clone(&env.hub));
            let (links, queue) = (MasterLinks::new(env)?, Arc::clone(&self.queue));
            let builder =
                thread::Builder::new().name("coordinator".to_owned()).stack_size(STACK_BYTES);
            builder.spawn(move || {
                Coordinator { links, interpreters: Interpreters::default(), id: first_id() }
                    .serve(&queue)
            })?;
            self.threads += 1;
        }
        self.unfinished += 1;
        self.jobs.send(job).expect("the receiver lives as long as the sender");
        Ok(())
    }
}

struct Coordinator {
    links: MasterLinks,
    interpreters: Interpreters,
    /// The id of the last attempt.
    id: Id,
}

impl Coordinator {
    fn serve(&mut self, queue: &Mutex<Receiver<Job>>) {
        loop {
            let Ok(job) = queue.lock().unwrap_or_else(PoisonError::into_inner).recv() else {
                return;
            };
            let (reply, db) =
                self.run(&job).unwrap_or_else(|failure| (reply_to(&job, failure), job.db));
            let outcome = Outcome {
                gather: job.gather,
                reply,
                selected: (db != job.db).then_some(db),
                ends_watch: job.watch.is_some(),
            };
            self.links.env.hub.post(self.links.env.number, Message::Transaction(outcome));
        }
    }

    /// Makes attempts until the transaction has an outcome. Returns the reply, and the database that is selected afterwards.
    fn run(&mut self, job: &Job) -> Result<(Vec<u8>, u16), Failure> {
        let mut locks = Locks::default();
        locks.keys.extend(job.watch.iter().flat_map(|(_, keys)| keys).cloned());
        job.commands.iter().for_each(|command| locks.add(plan::locks_of(command)));
        loop {
            match self.attempt(job, &locks) {
                Err(Failure::Conflict(more)) => locks.add(more),
                Err(Failure::Unavailable) => thread::sleep(Duration::from_millis(RETRY_MS)),
                outcome => return outcome,
            }
            if self.links.env.hub.now_ms() > job.since_ms + PATIENCE_MS {
                return Err(Failure::Unavailable);
            }
        }
    }

    fn attempt(&mut self, job: &Job, locks: &Locks) -> Result<(Vec<u8>, u16), Failure> {
        self.links.refresh();
        let (view, map) = (Arc::clone(&self.links.env.view), Arc::clone(&self.links.map));
        let mut declared = plan::distribute(locks, &map)?;
        if let Some((id, keys)) = &job.watch {
            for key in keys {
                let work = declared.entry(plan::owner(key, &map)?).or_default();
                work.watch.get_or_insert((*id, Vec::new())).1.push(key.clone());
            }
        }
        let home = declared.keys().next().copied().or(map.shards().first().map(|it| it.shard));
        let home = home.ok_or(Failure::Unavailable)?;
        let user = job.user.name().to_vec();
        let attempt = Attempt::new(
            &mut self.links,
            self.id.advance(),
            view.confirmed_version(),
            user,
            declared,
        );
        let mut run = Run {
            attempt,
            map: &map,
            settings: &view.settings,
            user: &job.user,
            home,
            db: job.db,
            protocol: job.protocol,
        };
        let reply = run.all(&job.commands, &mut self.interpreters).map(|replies| {
            let mut text = Vec::new();
            if job.is_exec {
                ReplyWriter::new(&mut text, job.protocol).array(replies.len());
            }
            text.extend(replies.concat());
            (text, run.db)
        });
        block_on(run.attempt.finish(reply))
    }
}

fn reply_to(job: &Job, failure: Failure) -> Vec<u8> {
    let mut text = Vec::new();
    let mut reply = ReplyWriter::new(&mut text, job.protocol);
    match failure {
        Failure::Changed => reply.null_array(),
        Failure::Conflict(_) | Failure::Unavailable => reply.error(&NOT_CARRIED_OUT),
        Failure::Unknown => reply.error(&UNKNOWN),
        Failure::Refused(why) if job.is_exec => {
            let why = why.strip_prefix("ERR ").unwrap_or(&why);
            reply.error(&format!("EXECABORT Transaction discarded because of: {why}").into());
        }
        Failure::Refused(why) => reply.error(&why.into()),
    }
    text
}

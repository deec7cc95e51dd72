//! Keys on their way to another server (MIGRATE): threads speak with the others, and the executor goes on.
//!
//! ```text
//!   MIGRATE --dump--> thread: connect, RESTORE ... --wake--> the command runs again: what arrived is deleted, reply
//!                        '- meanwhile commands that may change these keys are held
//! ```
//!
//! Invariants
//! - Nobody changes a key that is on its way, so what is deleted here is what has arrived there. In Redis nothing at all runs
//!   meanwhile.
//! - What has arrived is deleted even if the client is gone by then.
//! - Nothing is deleted after a change of roles: the data may be another.

use std::{io, thread};

use catalog::{Args, CommandSpec, Flag, Property};
use crossbeam_channel::{Receiver, TryRecvError, bounded};
use net::{Token, Wake};
use wire::effect::Effect;
use wire::resp::reply::ErrorReply;

use crate::basics::queued::Queued;
use crate::clients::client::Session;
use crate::data::keyspace::Keyspace;

/// Each has a thread that mostly waits.
const MIGRATIONS_MAX: usize = 64;
const TOO_MANY: ErrorReply =
    ErrorReply::new("ERR too many MIGRATE commands wait for other servers, try again later");
const NO_THREAD: ErrorReply =
    ErrorReply::new("ERR the system gives no thread to speak with the target, try again later");

/// What became of the keys of one command.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Keys that are there, and are to be deleted here.
    pub(crate) moved: Vec<Vec<u8>>,
    /// The first thing that went wrong.
    pub(crate) failure: Option<ErrorReply>,
}

impl Outcome {
    pub(crate) fn failed(error: ErrorReply) -> Outcome {
        Outcome { moved: Vec::new(), failure: Some(error) }
    }

    /// Deletes what has arrived, in the database that is selected.
    pub(crate) fn apply(&self, keys: &mut Keyspace) -> crate::data::keyspace::Applied<()> {
        self.moved.iter().try_for_each(|key| keys.apply(Effect::Delete { key }).map(drop))
    }
}

/// A command whose keys are on their way.
#[derive(Debug)]
struct Migration {
    token: Token,
    db: u16,
    keys: Vec<Vec<u8>>,
    thread: Receiver<Outcome>,
    outcome: Option<Outcome>,
}

/// All of a node.
#[derive(Debug, Default)]
pub(crate) struct Migrations {
    all: Vec<Migration>,
    /// One has ended: what was held for its keys may go on.
    pub(crate) has_ended: bool,
    /// A parked command (BLMOVE) was not served because of a key that is on its way.
    pub(crate) has_postponed: bool,
}

/// Does `work` on a thread, and wakes the executor when it is done.
pub(crate) fn start(
    wake: Wake,
    work: impl FnOnce() -> Outcome + Send + 'static,
) -> Result<Receiver<Outcome>, ErrorReply> {
    let (sender, receiver) = bounded(1);
    let run = move || {
        // The command may have been given up.
        drop(sender.send(work()));
        if let Err(error) = wake.wake() {
            tracing::warn!(%error, "the executor could not be woken for the end of a MIGRATE");
        }
        store::memory::settle();
    };
    let spawned: io::Result<_> = thread::Builder::new().name("migrate".to_owned()).spawn(run);
    spawned.map(|_| receiver).map_err(|_| NO_THREAD)
}

impl Migrations {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn has_room(&self) -> Result<(), ErrorReply> {
        if self.all.len() < MIGRATIONS_MAX { Ok(()) } else { Err(TOO_MANY) }
    }

    /// The client is parked until the thread is done.
    pub(crate) fn add(&mut self, session: &Session, keys: Vec<Vec<u8>>, thread: Receiver<Outcome>) {
        let (token, db) = (session.token, session.db);
        self.all.push(Migration { token, db, keys, thread, outcome: None });
    }

    /// Forgets them all: what has arrived stays here as well.
    pub(crate) fn abandon(&mut self) {
        self.has_ended |= !self.all.is_empty();
        self.has_postponed = false;
        self.all.clear();
    }

    /// Whether a parked command stays parked, as it may change a key that is on its way. It is tried again when one has ended.
    #[inline]
    pub(crate) fn postpone(&mut self, command: &Queued) -> bool {
        let waits = !self.is_empty() && self.concern_keys(command.spec, &command.args());
        self.has_postponed |= waits;
        waits
    }

    /// The end of a client's command, if it has come; its database, and what is to be done there.
    pub(crate) fn take_outcome(&mut self, token: Token) -> Option<(u16, Outcome)> {
        let is_done = |one: &Migration| one.token == token && one.outcome.is_some();
        let at = self.all.iter().position(is_done)?;
        let done = self.all.swap_remove(at);
        self.has_ended = true;
        done.outcome.map(|outcome| (done.db, outcome))
    }

    /// Clients whose threads are done.
    pub(crate) fn poll(&mut self) -> Vec<Token> {
        for one in self.all.iter_mut().filter(|one| one.outcome.is_none()) {
            one.outcome = match one.thread.try_recv() {
                Ok(outcome) => Some(outcome),
                Err(TryRecvError::Empty) => None,
                Err(TryRecvError::Disconnected) => Some(Outcome::failed(NO_THREAD)),
            };
        }
        self.all.iter().filter(|one| one.outcome.is_some()).map(|one| one.token).collect()
    }

    /// Whether the command, or a command that EXEC would run, may change a key that is on its way.
    #[cold]
    pub(crate) fn concern(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session) -> bool {
        match &session.transaction {
            None => self.concern_keys(spec, args),
            Some(transaction) => {
                let mut queue = transaction.queue.iter();
                spec.is(Property::Exec)
                    && queue.any(|queued| self.concern_keys(queued.spec, &queued.args()))
            }
        }
    }

    /// The same without a transaction. Databases are not told apart: a command may choose another one.
    #[cold]
    pub(crate) fn concern_keys(&self, spec: &CommandSpec, args: &Args<'_>) -> bool {
        let mut is_found = spec.name == "swapdb";
        if spec.has(Flag::Write) || spec.is(Property::MayReplicate) {
            // Arguments that do not say what their keys are end in an error.
            let _ = catalog::keys(spec, args, |at, _| {
                let mut keys = self.all.iter().flat_map(|one| &one.keys);
                is_found |= keys.any(|key| key.as_slice() == args.key(at));
            });
        }
        is_found
    }
}

//! May this command run now? The questions, in the order in which Redis asks them.

use acl::Denial;
use base::{Slot, Tick};
use binlog::Health;
use catalog::{Args, Category, CommandSpec, Flag, Property};
use wire::resp::reply::{ErrorReply, Protocol};

use crate::client::Session;
use crate::clock::monotonic_clock;
use crate::environment::Environment;
use crate::holds::Holds;
use crate::keyspace::Keyspace;
use crate::migrations::Migrations;
use crate::node::Node;
use crate::replicate::{NO_REPLICAS, Replication};
use crate::script::flags::ScriptFlag;
use crate::script::{self, Scripts};
use crate::sharding::Sharding;

/// What is to be done with a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Run,
    /// Kept for EXEC.
    Queue,
    /// Waits, unanswered, until the hold ends.
    Hold,
    /// Waits, unanswered, until a key that it may change has been moved to another server, or until it is decided which shard has
    /// its slot.
    HoldForKey,
    Refuse(ErrorReply),
    /// Is for another node: the client is told where to go.
    Redirect(ErrorReply),
    /// Is refused, and the client is closed when all that it has sent so far is answered.
    Dismiss(ErrorReply),
    /// Is not answered: the client is closed when it has its other replies.
    Leave,
    /// The client's user may not run it.
    Deny(Denial),
}

pub(crate) const READ_ONLY: ErrorReply =
    ErrorReply::new("READONLY You can't write against a read only replica.");
pub(crate) const LOADING: ErrorReply =
    ErrorReply::new("LOADING Redis is loading the dataset in memory");
pub(crate) const MASTER_DOWN: ErrorReply = ErrorReply::new(
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
);
pub(crate) const OUT_OF_MEMORY: ErrorReply =
    ErrorReply::new("OOM command not allowed when used memory > 'maxmemory'.");
pub(crate) const DISK_SCARCE: ErrorReply = ErrorReply::new(
    "MISCONF The disk of this node is full: commands that add data are refused until there is space. \
     Free space on the disk, or delete keys (DEL, UNLINK, FLUSHALL)",
);
const DISK_FULL: ErrorReply = ErrorReply::new(
    "MISCONF The disk of this node is full: nothing can be written, not even that keys are deleted, until there is \
     space. Free space on the disk",
);
/// `enable-module-command` is always `no`. A transaction gets this error as soon as it queues such a command.
pub(crate) const NO_MODULES: ErrorReply = ErrorReply::new(
    "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run \
         it from a local connection, otherwise you need to set this option in the configuration file, and \
         then restart the server.",
);
pub(crate) const NOT_IN_TRANSACTION: ErrorReply =
    ErrorReply::new("ERR Command not allowed inside a transaction");

/// The state of the node that decides whether a command may run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdmissionContext<'a> {
    pub(crate) holds: &'a Holds,
    /// What this node's own master says waits like the rest: CLIENT PAUSE stops a replica of Redis, too.
    pub(crate) holds_master: bool,
    pub(crate) is_loading: bool,
    /// Data of a master is on its way into memory, while the data so far is served.
    pub(crate) is_loading_aside: bool,
    pub(crate) replication: Option<&'a Replication>,
    pub(crate) sharding: Option<&'a Sharding>,
    /// Of the first key of the command, if it is known already.
    pub(crate) slot: Option<Slot>,
    /// `min-replicas-to-write` asks for more than follow by the protocol of Redis.
    pub(crate) wants_replicas: bool,
    /// When the command begins.
    pub(crate) tick: Tick,
    /// The data takes more than `maxmemory`, and no key may go.
    pub(crate) is_full: bool,
    /// `replica-read-only`.
    pub(crate) is_read_only: bool,
    /// The link to the master is down, and `replica-serve-stale-data` rules out to answer from what is here.
    pub(crate) is_stale: bool,
    pub(crate) migrations: &'a Migrations,
    /// Which of them declare that they do not write.
    pub(crate) scripts: &'a Scripts,
}

impl AdmissionContext<'_> {
    #[inline]
    pub(crate) fn admit(
        &self,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        session: &Session,
        keys: &Keyspace,
    ) -> Admission {
        // With several shards, clients are told below where the new master is.
        if let Some(replaced) = self.replication.and_then(Replication::replaced)
            && (self.sharding.is_none() || session.is_master)
            && let Some(admission) = admit_at_former_master(replaced, spec, session)
        {
            return admission;
        }
        if session.is_master {
            let is_queued = session.transaction.is_some() && !spec.is(Property::NeverQueued);
            return if self.holds_master && self.is_held(spec, args, session) {
                Admission::Hold
            } else if is_queued {
                Admission::Queue
            } else {
                Admission::Run
            };
        }
        if spec.is(Property::ChangesModules) {
            return Admission::Refuse(NO_MODULES);
        }
        if !session.is_authenticated && !spec.has(Flag::NoAuth) {
            return Admission::Refuse(ErrorReply::NOT_LOGGED_IN);
        }
        if session.transaction.is_some() && spec.has(Flag::NoMulti) {
            return Admission::Refuse(NOT_IN_TRANSACTION);
        }
        if let Err(denial) = session.check(spec, args) {
            return Admission::Deny(denial);
        }
        if let Some(sharding) = self.sharding
            && let Some(elsewhere) =
                sharding.refuse(spec, args, session, keys.grouping(), self.slot)
        {
            return Admission::Redirect(elsewhere);
        }
        if let (Some(terms), Some(replication)) = (&session.read_terms, self.replication)
            && let Some(behind) = replication.refuse_read(terms, keys, self.tick)
        {
            return Admission::Refuse(behind);
        }
        if self.is_full && self.needs_memory(spec, args, session) {
            return Admission::Refuse(OUT_OF_MEMORY);
        }
        if self.is_any(spec, args, session, Flag::Write)
            && let Some(refusal) = self.refuse_change(spec, args, session, keys)
        {
            return Admission::Refuse(refusal);
        }
        if let Some(error) = refuse_subscriber(spec, session) {
            return Admission::Refuse(error);
        }
        if self.is_stale && !self.is_every(spec, args, session, Flag::Stale) {
            return Admission::Refuse(MASTER_DOWN);
        }
        if self.is_loading && !spec.has(Flag::Loading)
            || self.is_loading_aside && spec.has(Flag::NoAsyncLoading)
        {
            return Admission::Refuse(LOADING);
        }
        if let Some(running) = &self.scripts.running
            && !spec.has(Flag::AllowBusy)
        {
            return Admission::Refuse(script::busy(running.kind));
        }
        if (keys.waits_for_log || !self.holds.is_empty()) && self.is_held(spec, args, session) {
            return Admission::Hold;
        }
        if self.sharding.is_some_and(|it| it.holds(spec, args, session, keys.grouping())) {
            return Admission::HoldForKey;
        }
        if !self.migrations.is_empty() && self.migrations.concern(spec, args, session) {
            return Admission::HoldForKey;
        }
        if session.transaction.is_some() && !spec.is(Property::NeverQueued) {
            return Admission::Queue;
        }
        Admission::Run
    }

    /// Why a client may change nothing at present.
    #[inline]
    fn refuse_change(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        keys: &Keyspace,
    ) -> Option<ErrorReply> {
        if !keys.is_log_sound() {
            return Some(log_trouble(keys));
        }
        if keys.is_disk_scarce() && self.is_any(spec, args, session, Flag::Denyoom) {
            return Some(DISK_SCARCE);
        }
        if keys.is_replica() && self.is_read_only {
            return Some(READ_ONLY);
        }
        if keys.has_reserved_keys()
            && let Some(refusal) = refuse_reserved(spec, args, session, keys)
        {
            return Some(refusal);
        }
        match self.replication {
            Some(replication) => replication.refuse_write(self.tick),
            None => self.wants_replicas.then_some(NO_REPLICAS),
        }
    }

    /// A fence, CLIENT PAUSE or a log that is behind holds what may write, and EXEC when it would; queueing goes on. Links
    /// of the cluster are never held: they end the fence. Neither are replicas: who does not acknowledge is closed.
    fn is_held(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session) -> bool {
        if session.is_internal || session.is_replica() {
            return false;
        }
        if self.holds.hold_all() {
            return true;
        }
        let is_queueing = session.transaction.is_some() && !spec.is(Property::Exec);
        let may_write = |spec: &CommandSpec, args: &Args<'_>| {
            spec.has(Flag::Write)
                || spec.is(Property::MayReplicate) && !self.scripts.only_reads(spec.name, args)
        };
        let mut queue = session.transaction.iter().flat_map(|transaction| &transaction.queue);
        let is_exec = spec.is(Property::Exec);
        !is_queueing
            && (may_write(spec, args)
                || is_exec && queue.any(|queued| may_write(queued.spec, &queued.args())))
    }

    /// Whether a command has a flag: one that calls a script which declares what it does has the flags of the script.
    #[inline]
    fn has(&self, spec: &CommandSpec, args: &Args<'_>, flag: Flag) -> bool {
        // All commands that call scripts have this flag, so that the others are asked no more.
        if spec.has(Flag::NoMandatoryKeys)
            && let Some(declared) = self.scripts.declared(spec.name, args)
        {
            let only_reads = declared.has(ScriptFlag::NoWrites);
            return match flag {
                Flag::Write => !only_reads,
                Flag::Denyoom => !only_reads && !declared.has(ScriptFlag::AllowOom),
                Flag::Stale => declared.has(ScriptFlag::AllowStale),
                other => spec.has(other),
            };
        }
        spec.has(flag)
    }

    /// Whether the command, or for EXEC any command that it would run, has a flag.
    #[inline]
    fn is_any(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session, flag: Flag) -> bool {
        if self.has(spec, args, flag) {
            return true;
        }
        let Some(transaction) = &session.transaction else { return false };
        spec.is(Property::Exec)
            && transaction.queue.iter().any(|queued| self.has(queued.spec, &queued.args(), flag))
    }

    /// Whether the command, and for EXEC every command that it would run, has a flag.
    #[cold]
    fn is_every(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session, flag: Flag) -> bool {
        let is_exec = spec.is(Property::Exec);
        let mut queue = session.transaction.iter().flat_map(|transaction| &transaction.queue);
        self.has(spec, args, flag)
            && (!is_exec || queue.all(|queued| self.has(queued.spec, &queued.args(), flag)))
    }

    /// Whether the command may take more memory; a transaction's queue takes it for every command.
    #[cold]
    fn needs_memory(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session) -> bool {
        let is_queued = session.transaction.is_some() && !spec.is(Property::EndsQueue);
        is_queued || self.is_any(spec, args, session, Flag::Denyoom)
    }
}

/// Why the command, or for EXEC a queued command, may not write its keys.
fn refuse_reserved(
    spec: &CommandSpec,
    args: &Args<'_>,
    session: &Session,
    keys: &Keyspace,
) -> Option<ErrorReply> {
    if session.is_migrator {
        return None;
    }
    let Some(transaction) = session.transaction.as_ref().filter(|_| spec.is(Property::Exec)) else {
        return keys.refuse_reserved(Some(session.db), spec, args);
    };
    let db = transaction.queue.iter().all(|it| it.spec.name != "select").then_some(session.db);
    transaction.queue.iter().find_map(|it| keys.refuse_reserved(db, it.spec, &it.args()))
}

/// What a client may still do at a master that was replaced, until it is closed. `None`: what it may do at any replica.
///
/// Writes are refused as by a replica of Redis. A read is not answered, as the answer may be outdated. In both cases the connection
/// ends, as Sentinel ends them (`sentinelSendSlaveOf` in sentinel.c): client libraries connect again, and repeat what was not answered.
#[cold]
fn admit_at_former_master(
    replaced: ErrorReply,
    spec: &CommandSpec,
    session: &Session,
) -> Option<Admission> {
    if session.is_master {
        return Some(Admission::Refuse(replaced));
    }
    if spec.has(Flag::Readonly) {
        let is_queued = session.transaction.is_some() && !spec.is(Property::NeverQueued);
        return (!is_queued).then_some(Admission::Leave);
    }
    let is_of_connection = spec.categories.contains(Category::Connection);
    let is_for_master = spec.has(Flag::Write)
        || spec.is(Property::MayReplicate)
        || spec.is(Property::Exec)
        || spec.has(Flag::Admin) && !is_of_connection;
    is_for_master.then_some(Admission::Dismiss(replaced))
}

/// What a write hears while the log takes nothing.
#[cold]
pub(crate) fn log_trouble(keys: &Keyspace) -> ErrorReply {
    match keys.log_health() {
        // It was so when the turn began; a moment later it may be over.
        Health::Sound | Health::Full { .. } => DISK_FULL,
        Health::Failed { why } => {
            let text = format!(
                "MISCONF The disk of this node fails ({why}): nothing can be written until it works again. \
                 Reads go on. See to the disk"
            );
            text.into()
        }
    }
}

/// Why nothing may be written at this moment, though the node is a master and its log is sound.
pub(crate) fn refuse_write(node: &Node) -> Option<ErrorReply> {
    match &node.replication {
        Some(replication) => replication.refuse_write(monotonic_clock()),
        None => node.lacks_replicas().then_some(NO_REPLICAS),
    }
}

/// Why a client that listens to channels may not call the command: in RESP2 it could not tell the reply from a message.
#[inline]
pub(crate) fn refuse_subscriber(spec: &CommandSpec, session: &Session) -> Option<ErrorReply> {
    let is_listening = session.protocol == Protocol::Resp2 && session.is_subscribed();
    is_listening.then(|| catalog::refuse_subscriber(spec)).flatten()
}

/// Replaces the READONLY of a replica by the address of its master, if the client has asked for redirects.
#[cold]
pub(crate) fn to_master(env: &Environment, session: &Session, error: ErrorReply) -> ErrorReply {
    match env.config.settings().replicaof.split_once(' ') {
        Some((host, port)) if session.follows_redirects && error == READ_ONLY => {
            format!("REDIRECT {host}:{port}").into()
        }
        _ => error,
    }
}
